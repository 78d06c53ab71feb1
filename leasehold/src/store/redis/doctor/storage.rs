//! Checks eviction, persistence and resource limits.

use super::probe::Visit;
use super::set;
use crate::model::{Finding, Severity, Topic};

/// Of what may be used, this many hundredths are nearly all.
const NEARLY: u64 = 90;

pub(super) fn findings(visit: &Visit) -> Vec<Finding> {
    let all = [
        writes(visit),
        eviction(visit),
        memory(visit),
        persistence(visit),
        connections(visit),
    ];
    all.into_iter().flatten().collect()
}

fn writes(visit: &Visit) -> Option<Finding> {
    let words = visit.access.no_writes.as_ref();
    let words = words.filter(|_| visit.is_master())?;
    let finding = Finding::new(
        Severity::Error,
        Topic::Writes,
        format!("the server rejects writes: {words}"),
        "no lock can be acquired",
    );
    let cure = match words.split(' ').next() {
        Some("OOM") => "raise maxmemory, or delete unused keys",
        Some("MISCONF") => "fix the disk error reported in the server's log",
        Some("NOREPLICAS") => "reconnect the replicas, or lower min-replicas-to-write",
        _ => "check the server's log for the cause",
    };
    Some(finding.cured_by(cure))
}

/// The limit of the memory in bytes, if there is one.
fn limit(visit: &Visit) -> Option<u64> {
    let limit = visit
        .setting("maxmemory")
        .and_then(|limit| limit.parse().ok());
    let limit = limit.or_else(|| visit.count("maxmemory"));
    limit.filter(|&limit| limit > 0)
}

fn eviction(visit: &Visit) -> Option<Finding> {
    let policy = visit.setting("maxmemory-policy");
    let policy = policy.or_else(|| visit.info("maxmemory_policy"))?;
    if policy == "noeviction" {
        return None;
    }
    let (severity, seen) = match limit(visit) {
        Some(limit) => (
            Severity::Error,
            format!("maxmemory-policy is {policy}, and maxmemory is {limit} bytes"),
        ),
        None => (
            Severity::Note,
            format!("maxmemory-policy is {policy}, but maxmemory is not set"),
        ),
    };
    let why = "at maxmemory, the server can evict a held lock and grant it to a second client";
    let finding = Finding::new(severity, Topic::Eviction, seen, why);
    Some(finding.cured_by(set("maxmemory-policy noeviction")))
}

fn memory(visit: &Visit) -> Option<Finding> {
    let limit = limit(visit)?;
    // What is kept for replicas and files is not held against the limit.
    let spared = visit.count("mem_not_counted_for_evict").unwrap_or(0);
    let used = visit.count("used_memory")?.saturating_sub(spared);
    if used < limit / 100 * NEARLY {
        return None;
    }
    let seen = format!("the server uses {used} bytes, and maxmemory is {limit} bytes");
    let why = "at maxmemory, the server rejects new locks or evicts keys, depending on its policy";
    let finding = Finding::new(Severity::Warning, Topic::Memory, seen, why);
    Some(finding.cured_by("raise maxmemory, or delete unused keys"))
}

fn persistence(visit: &Visit) -> Option<Finding> {
    let on = visit.info("aof_enabled")? == "1";
    let sync = visit.setting("appendfsync");
    let always = set("appendfsync always");
    let (severity, seen, forgets, cure) = match (on, sync, visit.setting("save")) {
        (true, None | Some("always"), _) => return None,
        (true, Some("everysec"), _) => (
            Severity::Note,
            "appendfsync is everysec",
            "a power failure can lose the locks acquired in the last two seconds",
            always,
        ),
        (true, Some(_), _) => (
            Severity::Warning,
            "appendfsync is no",
            "a power failure can lose the locks acquired in the last 30 seconds or so",
            always,
        ),
        (false, _, save) => (
            Severity::Warning,
            match save {
                Some("") => "persistence is disabled (appendonly is no, and save is empty)",
                Some(_) => "only RDB snapshots are enabled (appendonly is no)",
                None => "the append-only file is disabled (appendonly is no)",
            },
            "a restart can lose held locks, which the server then grants to other clients",
            set("appendonly yes, CONFIG SET appendfsync always"),
        ),
    };
    let finding = Finding::new(severity, Topic::Persistence, seen, forgets);
    Some(finding.cured_by(cure))
}

fn connections(visit: &Visit) -> Option<Finding> {
    let (used, most) = (
        visit.count("connected_clients")?,
        visit.count("maxclients")?,
    );
    if used < most * NEARLY / 100 {
        return None;
    }
    let seen = format!("{used} clients are connected, and maxclients is {most}");
    let why = "at maxclients, a client that has to reconnect is rejected and can lose its locks";
    let finding = Finding::new(Severity::Warning, Topic::Connections, seen, why);
    Some(finding.cured_by("raise maxclients, or close unused connections (see CLIENT LIST)"))
}
