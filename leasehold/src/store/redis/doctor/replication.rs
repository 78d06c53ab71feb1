//! Checks roles, replication and clock skew.

use super::probe::{Ahead, Role, Visit};
use super::{Way, count, set};
use crate::model::{Finding, Severity, Topic};

/// A replica that said nothing for so many seconds does not follow.
const SILENT: u64 = 10;
/// Clocks may differ by so many milliseconds.
const CLOCKS: i64 = 500;

pub(super) fn findings(visit: &Visit, others: &[Visit], way: Way) -> Vec<Finding> {
    let mut findings = match &visit.role {
        Role::Master(replicas) => of_master(visit, replicas.len(), way),
        Role::Replica(_) => of_replica(visit),
    };
    findings.extend(role(visit, others, way));
    findings.extend(clock(visit, others));
    findings
}

/// Whether clients find a master by the URL, and one only.
fn role(visit: &Visit, others: &[Visit], way: Way) -> Option<Finding> {
    let error = |seen: &str, why: &str, cure: String| {
        Some(Finding::new(Severity::Error, Topic::Role, seen, why).cured_by(cure))
    };
    let masters = others.iter().filter(|other| other.is_master()).count();
    if way != Way::Listed {
        return match &visit.role {
            Role::Replica(_) if masters == 0 => error(
                "the server is a replica, and no master was found",
                "no lock can be acquired",
                "check again in a minute; a failover may be in progress".to_owned(),
            ),
            _ => None,
        };
    }
    if visit.info("cluster_enabled") == Some("1") {
        return error(
            "the server is a cluster node, but the URL is for a standalone server",
            "locks whose hash slots are on other nodes cannot be acquired",
            "use a redis-cluster:// URL, or rediss-cluster:// for TLS".to_owned(),
        );
    }
    match &visit.role {
        Role::Replica(of) if masters == 0 => {
            let master = of.as_ref().map(|of| format!("{}:{}", of.host, of.port));
            let master = master.unwrap_or_else(|| "a master".to_owned());
            error(
                &format!("the server is a replica of {master}"),
                "no lock can be acquired, because the URL lists no reachable master",
                format!("add {master} to the URL, or use a redis-sentinel:// URL"),
            )
        }
        Role::Master(_) if masters > 1 => error(
            &format!("the URL lists {masters} masters, including this server"),
            "new clients refuse to connect, and running clients may acquire the same lock on \
             different masters",
            "list only one master and its replicas; for independent masters, use a RedLock with \
             one URL per server"
                .to_owned(),
        ),
        _ => None,
    }
}

fn of_master(visit: &Visit, replicas: usize, way: Way) -> Vec<Finding> {
    if replicas == 0 {
        if way == Way::Listed || visit.trial.is_idle {
            return vec![];
        }
        let seen = "the master has no connected replica";
        let why = "failover is impossible, so its locks are unavailable whenever it is down";
        let finding = Finding::new(Severity::Warning, Topic::Replicas, seen, why);
        let fix = "add a replica by running REPLICAOF or CLUSTER REPLICATE on another server";
        return vec![finding.cured_by(fix)];
    }
    let least = visit.setting("min-replicas-to-write");
    let connected = count(replicas, "replica");
    let seen = match least {
        Some(least) => format!("the master has {connected}, and min-replicas-to-write is {least}"),
        None => format!("the master has {connected}"),
    };
    let finding = match least {
        Some("0") => Finding::new(
            Severity::Warning,
            Topic::Failover,
            seen,
            "a master that is partitioned from its replicas keeps granting locks while a promoted \
             replica grants the same ones; a failover also loses locks not yet replicated",
        )
        .cured_by(set("min-replicas-to-write 1")),
        _ => Finding::new(
            Severity::Note,
            Topic::Failover,
            seen,
            "replication is asynchronous, so a failover can lose recently acquired locks unless \
             clients wait for every replica",
        )
        .cured_by(format!(
            "set `replicas` to {replicas} if you accept that locks are \
             unavailable while any replica is down"
        )),
    };
    let mut findings = vec![finding];
    findings.extend((0..replicas).filter_map(|number| lag(visit.info(&format!("slave{number}"))?)));
    findings
}

/// What a master says of a replica: `ip=…,port=…,state=online,offset=…,lag=0`.
fn lag(line: &str) -> Option<Finding> {
    let field = |name: &str| {
        let mut fields = line.split(',').filter_map(|field| field.split_once('='));
        fields.find(|(key, _)| *key == name).map(|(_, value)| value)
    };
    let (state, lag) = (field("state")?, field("lag")?.parse::<u64>().ok()?);
    if state == "online" && lag < SILENT {
        return None;
    }
    let (host, port) = (field("ip")?, field("port")?);
    let seen = format!("replica {host}:{port} is not in sync (state {state}, lag {lag}s)");
    Some(stale_replica(seen))
}

fn of_replica(visit: &Visit) -> Vec<Finding> {
    if visit.info("master_link_status") != Some("down") {
        return vec![];
    }
    let since = visit.info("master_link_down_since_seconds");
    let seen = match since.filter(|since| !since.starts_with('-')) {
        Some(since) => format!("the replica has been disconnected from its master for {since}s"),
        None => "the replica is not connected to its master".to_owned(),
    };
    vec![stale_replica(seen)]
}

fn stale_replica(seen: String) -> Finding {
    let why = "a failover to this replica loses the locks acquired since it was last in sync";
    Finding::new(Severity::Warning, Topic::Replicas, seen, why).cured_by(
        "wait for a running sync to finish, or check the replica's log and its link to the master",
    )
}

/// How far the clock is from this machine's; that of a replica also from its master's.
fn clock(visit: &Visit, others: &[Visit]) -> Option<Finding> {
    let ours = visit.clock?;
    let here = Ahead {
        millis: 0,
        error: 0,
    };
    let mut master = others.iter().filter(|other| {
        let (id, its) = (visit.info("master_replid"), other.info("master_replid"));
        !visit.is_master() && other.is_master() && id == its
    });
    let master = master.next().and_then(|master| master.clock);
    let from = [
        (here, "this machine's"),
        (master.unwrap_or(ours), "its master's"),
    ];
    let differs = from.iter().filter_map(|(other, whose)| {
        let apart = ours.millis.saturating_sub(other.millis);
        let is_far = apart.abs() > CLOCKS + ours.error + other.error;
        let way = if apart > 0 { "ahead of" } else { "behind" };
        let seconds = apart.abs() / 1000;
        let tenths = apart.abs() % 1000 / 100;
        is_far.then(|| format!("{seconds}.{tenths}s {way} {whose}"))
    });
    let differs: Vec<_> = differs.collect();
    if differs.is_empty() {
        return None;
    }
    let seen = format!("the server's clock is {}", differs.join(" and "));
    let why = "after a failover, locks expire early or late by the skew between master and \
               replica; fencing tokens may decrease after data loss; and Redisson clients use \
               their own clocks for fair locks and permits";
    let finding = Finding::new(Severity::Warning, Topic::Clock, seen, why);
    Some(finding.cured_by("synchronize all server and client clocks with NTP"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_silent_or_not_there_yet_is_told() {
        let line = |state, lag| format!("ip=::1,port=7,state={state},offset=1,lag={lag}");
        assert_eq!(lag(&line("online", 1)), None);
        for late in [line("online", 11), line("wait_bgsave", 0)] {
            let found = lag(&late).expect("it is late");
            assert!(found.seen.contains("::1:7"), "{found:?}");
        }
    }
}
