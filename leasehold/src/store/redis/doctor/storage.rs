//! Checks eviction, persistence and resource limits.

use super::format::settings_fix;
use super::probe::{Role, ServerInfo};
use crate::model::finding::{MORE_MEMORY_FIX, priced};
use crate::model::{Finding, Severity, Topic};

/// The usage, as a percentage of a limit, at which a warning is reported.
const WARNING_PERCENT: u64 = 90;
const FSYNC_COST: &str = "every write of the server's users then waits for the disk, and the \
                          server exits if that disk is full";

pub(super) fn findings(server: &ServerInfo, write_error: Option<&str>) -> Vec<Finding> {
    let all = [
        writes(server, write_error),
        eviction(server),
        memory(server),
        persistence(server),
        connections(server),
    ];
    all.into_iter().flatten().collect()
}

/// Names the values that these checks need, but the server does not report.
pub(super) fn unknown_values(server: &ServerInfo) -> Vec<&'static str> {
    let has_memory = max_memory(server) == Some(0) || memory_usage(server).is_some();
    let values = [
        ("maxmemory-policy", eviction_policy(server).is_some()),
        ("memory usage", has_memory),
        ("appendonly", aof_enabled(server).is_some()),
        ("appendfsync", server.setting("appendfsync").is_some()),
        ("connection usage", connection_usage(server).is_some()),
    ];
    let unknown = values.into_iter().filter(|(_, is_known)| !is_known);
    unknown.map(|(name, _)| name).collect()
}

fn writes(server: &ServerInfo, write_error: Option<&str>) -> Option<Finding> {
    let may_be_master = |message: &&str| {
        server.is_master() || (server.role == Role::Unknown && !message.starts_with("READONLY"))
    };
    let message = write_error.filter(may_be_master)?;
    let finding = Finding::new(
        "writes_rejected",
        Severity::Error,
        Topic::Writes,
        format!("the server rejects writes: {message}"),
        "no lock can be acquired",
    );
    let fix = match message.split(' ').next() {
        Some("OOM") => MORE_MEMORY_FIX.to_owned(),
        Some("MISCONF") => "fix the disk error reported in the server's log".to_owned(),
        Some("NOREPLICAS") => priced(
            "reconnect the replicas, or lower min-replicas-to-write",
            "with a lower value, a master that is cut off accepts writes that a failover loses",
        ),
        _ => "check the server's log for the cause".to_owned(),
    };
    Some(finding.with_fix(fix))
}

/// Returns `maxmemory` in bytes, which is 0 if it is unlimited.
fn max_memory(server: &ServerInfo) -> Option<u64> {
    // `INFO` comes first, because Envoy sums both this field and `used_memory` over its shards.
    let limit = server.number("maxmemory");
    limit.or_else(|| server.setting("maxmemory")?.parse().ok())
}

fn eviction_policy(server: &ServerInfo) -> Option<&str> {
    let policy = server.setting("maxmemory-policy");
    policy
        .or_else(|| server.field("maxmemory_policy"))
        .filter(|policy| !policy.is_empty())
}

fn eviction(server: &ServerInfo) -> Option<Finding> {
    let policy = eviction_policy(server)?;
    if policy == "noeviction" {
        return None;
    }
    let (severity, seen) = match max_memory(server) {
        Some(0) => (
            Severity::Note,
            format!("maxmemory-policy is {policy}, but maxmemory is not set"),
        ),
        Some(limit) => (
            Severity::Error,
            format!("maxmemory-policy is {policy}, and maxmemory is {limit} bytes"),
        ),
        None => (
            Severity::Warning,
            format!("maxmemory-policy is {policy}, and the server does not report maxmemory"),
        ),
    };
    let why = "at maxmemory, the server can evict a held lock and grant it to a second client";
    let finding = Finding::new("eviction_policy", severity, Topic::Eviction, seen, why);
    Some(finding.with_costly_fix(
        &settings_fix(server, &[("maxmemory-policy", "noeviction")]),
        "at maxmemory, the server then rejects the writes of all its users, so move the locks to \
         another server instead if this one is a cache",
    ))
}

/// Returns the bytes in use and their limit.
fn memory_usage(server: &ServerInfo) -> Option<(u64, u64)> {
    // Replication and AOF buffers do not count toward `maxmemory`.
    let excluded = server.number("mem_not_counted_for_evict").unwrap_or(0);
    let used = server.number("used_memory")?.saturating_sub(excluded);
    Some((used, max_memory(server)?))
}

fn memory(server: &ServerInfo) -> Option<Finding> {
    let (used, limit) = memory_usage(server)?;
    if limit == 0 || used < limit / 100 * WARNING_PERCENT {
        return None;
    }
    let seen = format!("the server uses {used} bytes, and maxmemory is {limit} bytes");
    let why = "at maxmemory, the server rejects new locks or evicts keys, depending on its policy";
    let finding = Finding::new("memory_usage", Severity::Warning, Topic::Memory, seen, why);
    Some(finding.with_fix(MORE_MEMORY_FIX))
}

fn aof_enabled(server: &ServerInfo) -> Option<bool> {
    match server
        .field("aof_enabled")
        .or_else(|| server.setting("appendonly"))?
    {
        "1" | "yes" => Some(true),
        "0" | "no" => Some(false),
        _ => None,
    }
}

pub(super) fn is_known_to_be_durable(server: &ServerInfo) -> bool {
    aof_enabled(server) == Some(true) && server.setting("appendfsync") == Some("always")
}

fn persistence(server: &ServerInfo) -> Option<Finding> {
    let aof_enabled = aof_enabled(server)?;
    let sync = server.setting("appendfsync");
    let fsync = ("appendfsync", "always");
    let fsync_fix = priced(&settings_fix(server, &[fsync]), FSYNC_COST);
    let (severity, seen, why, fix) = match (aof_enabled, sync, server.setting("save")) {
        (true, None | Some("always"), _) => return None,
        (true, Some("everysec"), _) => (
            Severity::Note,
            "appendfsync is everysec",
            "a power failure can lose the locks acquired in the last two seconds",
            fsync_fix,
        ),
        (true, Some(_), _) => (
            Severity::Warning,
            "appendfsync is no",
            "a power failure can lose the locks acquired in the last 30 seconds or so",
            fsync_fix,
        ),
        (false, _, save) => (
            Severity::Warning,
            match save {
                Some("") => "persistence is disabled (appendonly is no, and save is empty)",
                Some(_) => "only RDB snapshots are enabled (appendonly is no)",
                None => "the append-only file is disabled (appendonly is no)",
            },
            "a restart can lose held locks, which the server then grants to other clients",
            priced(
                &settings_fix(server, &[("appendonly", "yes"), fsync]),
                &format!(
                    "{FSYNC_COST}; turn appendonly on while the server runs, and let it finish \
                     writing the file, because a server that is only restarted with that setting \
                     starts without its data"
                ),
            ),
        ),
    };
    let finding = Finding::new("persistence", severity, Topic::Persistence, seen, why);
    Some(finding.with_fix(fix))
}

/// Returns the number of clients and its limit.
fn connection_usage(server: &ServerInfo) -> Option<(u64, u64)> {
    // Envoy reports the clients of several shards, but the limit of one.
    if server.is_envoy {
        return None;
    }
    // Dragonfly uses the second name.
    let limit = server
        .number("maxclients")
        .or_else(|| server.number("max_clients"));
    server.number("connected_clients").zip(limit)
}

fn connections(server: &ServerInfo) -> Option<Finding> {
    let (used, max) = connection_usage(server)?;
    if used < max * WARNING_PERCENT / 100 {
        return None;
    }
    let seen = format!("{used} clients are connected, and maxclients is {max}");
    let why = "at maxclients, a client that has to reconnect is rejected and can lose its locks";
    let finding = Finding::new(
        "connection_usage",
        Severity::Warning,
        Topic::Connections,
        seen,
        why,
    );
    Some(finding.with_costly_fix(
        "close unused connections (see CLIENT LIST), or raise maxclients",
        "each further connection takes memory and a file descriptor on the server",
    ))
}
