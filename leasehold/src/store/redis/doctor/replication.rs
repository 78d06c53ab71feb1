//! Checks roles, replication and clock skew.

use super::format::pluralize;
use super::nodes::Shard;
use super::probe::{ClockOffset, Role, ServerInfo};
use super::write_limit::{self, MAX_LAG_SECS, min_replicas};
use crate::model::finding::priced;
use crate::model::{Finding, Severity, Topic};
use crate::store::redis::reply::{is_online, replica_field};

/// The largest clock skew that is not reported.
const MAX_SKEW_MILLIS: i64 = 500;

/// How clients find the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Discovery {
    /// The URL lists it.
    Listed,
    /// Sentinels or cluster nodes report it.
    Reported,
}

pub(super) fn findings(
    server: &ServerInfo,
    all: &[&ServerInfo],
    discovery: Discovery,
    has_no_slots: bool,
) -> Vec<Finding> {
    let mut findings = match &server.role {
        Role::Master(Some(replicas)) => check_master(
            &Shard::of(server, all),
            replicas.len(),
            discovery,
            has_no_slots,
        ),
        Role::Replica(_) => check_replica(server),
        Role::Master(None) | Role::ActiveReplica | Role::Unknown => vec![],
    };
    findings.extend(check_role(server, all, discovery));
    findings.extend(check_clock(server, all));
    findings
}

/// Names the values that these checks need, but the server does not report.
pub(super) fn unknown_values(server: &ServerInfo, discovery: Discovery) -> Vec<&'static str> {
    let mut unknown = vec![];
    match &server.role {
        Role::Unknown => unknown.push("role"),
        Role::Master(None) => unknown.push("replicas"),
        Role::Master(Some(replicas)) if !replicas.is_empty() => {
            let setting = min_replicas(server);
            unknown.extend(setting.is_none().then_some("min-replicas-to-write"));
            let online = online_entries(server);
            let known = online.filter_map(|entry| lag_secs(server, entry)).count();
            unknown.extend((known < replicas.len()).then_some("replication lag"));
        }
        Role::Replica(_) if server.field("master_link_status").is_none() => {
            unknown.push("link to the master");
        }
        Role::Master(_) | Role::Replica(_) | Role::ActiveReplica => {}
    }
    // Envoy hides a cluster, so the mode does not matter behind it.
    let needs_mode = discovery == Discovery::Listed && !server.is_envoy;
    let lacks_mode = needs_mode && server.field("cluster_enabled").is_none();
    unknown.extend(lacks_mode.then_some("cluster mode"));
    let lacks_timeout =
        server.is_cluster_node() && server.setting("cluster-node-timeout").is_none();
    unknown.extend(lacks_timeout.then_some("cluster-node-timeout"));
    unknown.extend(server.clock.is_none().then_some("clock"));
    unknown
}

/// Checks that the URL leads clients to exactly one master.
fn check_role(server: &ServerInfo, all: &[&ServerInfo], discovery: Discovery) -> Option<Finding> {
    let error = |code, seen: &str, why: &str, fix: String| {
        Some(Finding::new(code, Severity::Error, Topic::Role, seen, why).with_fix(fix))
    };
    let masters = all.iter().filter(|other| other.is_master()).count();
    let only_replicas = all
        .iter()
        .all(|other| matches!(other.role, Role::Replica(_)));
    if discovery != Discovery::Listed {
        return match &server.role {
            Role::Replica(_) if only_replicas => error(
                "no_master",
                "the server is a replica, and no master was found",
                "no lock can be acquired",
                "check again in a minute; a failover may be in progress".to_owned(),
            ),
            _ => None,
        };
    }
    if server.is_cluster_node() {
        let finding = error(
            "cluster_node_as_server",
            "the server is a cluster node, but the URL is for a standalone server",
            "locks in the hash slots of other nodes may be unavailable, and waiters may miss the \
             release notifications of cluster clients",
            "use a redis-cluster:// URL, or rediss-cluster:// for TLS".to_owned(),
        );
        return finding.map(Finding::predicted);
    }
    match &server.role {
        Role::Replica(master) if only_replicas => {
            let master = master
                .as_ref()
                .map(|master| format!("{}:{}", master.host, master.port));
            let master = master.unwrap_or_else(|| "a master".to_owned());
            error(
                "replica_as_server",
                &format!("the server is a replica of {master}"),
                "no lock can be acquired, because the URL lists no reachable master",
                format!("add {master} to the URL, or use a redis-sentinel:// URL"),
            )
        }
        Role::Master(_) if masters > 1 => error(
            "several_masters",
            &format!("the URL lists {masters} masters, including this server"),
            "new clients may refuse to connect, and running clients may acquire the same lock on \
             different masters",
            "list only one master and its replicas; after a failover, stop the old master or make \
             it a replica; for independent masters, use a RedLock with one URL per server"
                .to_owned(),
        ),
        _ => None,
    }
}

fn check_master(
    shard: &Shard<'_>,
    replicas: usize,
    discovery: Discovery,
    has_no_slots: bool,
) -> Vec<Finding> {
    let server = shard.master;
    if replicas == 0 {
        if discovery == Discovery::Listed || has_no_slots {
            return vec![];
        }
        let seen = "the master has no connected replica";
        let why = "failover is impossible, so its locks are unavailable whenever it is down";
        let finding = Finding::new("no_replica", Severity::Warning, Topic::Replicas, seen, why);
        return vec![finding.with_fix(shard.add_replica_fix(1, "a replica"))];
    }
    let in_sync = count_in_sync(server, replicas);
    let connected = pluralize(replicas, "replica");
    let seen = match write_limit::describe(server) {
        Some(setting) => format!("the master has {connected}, and {setting}"),
        None => format!("the master has {connected}"),
    };
    let precondition = if server.is_envoy {
        "connect without Envoy, which rejects WAIT, and "
    } else {
        ""
    };
    let wait_for_replicas = format!("{precondition}set `replicas` to {replicas}");
    let wait_for_replicas = priced(
        &wait_for_replicas,
        "each acquire and renewal waits for the replicas, and fails while any of them is down",
    );
    let split_brain = "a master that is partitioned from its replicas keeps granting locks while a \
                       promoted replica grants the same ones; a failover also loses locks not yet \
                       replicated";
    let finding = if write_limit::scripts_ignore_it(server) {
        let seen = format!("{seen}; before Redis 6.2.7, scripts ignore min-replicas-to-write");
        Finding::new(
            "write_limit_ignored",
            Severity::Warning,
            Topic::Failover,
            seen,
            split_brain,
        )
        .with_fix(format!(
            "upgrade the server, which needs a restart, or {wait_for_replicas}"
        ))
    } else if min_replicas(server) == Some("0") {
        Finding::new(
            "no_write_limit",
            Severity::Warning,
            Topic::Failover,
            seen,
            split_brain,
        )
        .with_fix(write_limit::enabling_fix(shard, in_sync))
    } else {
        let why = "replication is asynchronous, so a failover can lose recently acquired locks \
                   unless clients wait for every replica";
        Finding::new(
            "asynchronous_replication",
            Severity::Note,
            Topic::Failover,
            seen,
            why,
        )
        .with_fix(wait_for_replicas)
    };
    let mut findings = vec![finding];
    findings.extend(write_limit::check_spare(shard, in_sync));
    let entries = server.replica_entries();
    findings.extend(entries.filter_map(|entry| check_lag(entry, lag_secs(server, entry))));
    findings
}

/// Counts the `online` replicas of `master` that do not lag.
fn count_in_sync(master: &ServerInfo, online: usize) -> usize {
    let lags = online_entries(master).filter_map(|entry| lag_secs(master, entry));
    online.saturating_sub(lags.filter(|lag| *lag >= MAX_LAG_SECS).count())
}

fn online_entries(master: &ServerInfo) -> impl Iterator<Item = &str> {
    let entries = master.replica_entries();
    entries.filter(|entry| replica_field(entry, "state").is_some_and(is_online))
}

/// Returns the lag in a replica's entry in the `INFO` of `master`.
fn lag_secs(master: &ServerInfo, entry: &str) -> Option<u64> {
    let lag = replica_field(entry, "lag")?.parse().ok()?;
    // Dragonfly counts journal records instead of seconds.
    (lag == 0 || master.field("dragonfly_version").is_none()).then_some(lag)
}

/// Checks a replica's entry in its master's `INFO`.
fn check_lag(entry: &str, lag_secs: Option<u64>) -> Option<Finding> {
    let field = |name| replica_field(entry, name);
    let state = field("state")?;
    if is_online(state) && lag_secs.is_none_or(|lag| lag < MAX_LAG_SECS) {
        return None;
    }
    let (host, port) = (field("ip")?, field("port")?);
    let lag = lag_secs.map_or_else(String::new, |lag| format!(", lag {lag}s"));
    let seen = format!("replica {host}:{port} is not in sync (state {state}{lag})");
    Some(stale_replica(seen))
}

fn check_replica(server: &ServerInfo) -> Vec<Finding> {
    if server.field("master_link_status") != Some("down") {
        return vec![];
    }
    let since = server.field("master_link_down_since_seconds");
    let seen = match since.filter(|since| !since.starts_with('-')) {
        Some(since) => format!("the replica has been disconnected from its master for {since}s"),
        None => "the replica is not connected to its master".to_owned(),
    };
    vec![stale_replica(seen)]
}

fn stale_replica(seen: String) -> Finding {
    let why = "a failover to this replica loses the locks acquired since it was last in sync";
    Finding::new(
        "stale_replica",
        Severity::Warning,
        Topic::Replicas,
        seen,
        why,
    )
    .with_fix(
        "wait for a running sync to finish, or check the replica's log and its link to the master",
    )
}

/// Compares the server's clock with the local clock, and a replica's also with its master's.
fn check_clock(server: &ServerInfo, all: &[&ServerInfo]) -> Option<Finding> {
    let offset = server.clock?;
    let local = ClockOffset {
        millis: 0,
        error: 0,
    };
    let mut master = all.iter().filter(|other| {
        let (id, other_id) = (server.field("master_replid"), other.field("master_replid"));
        !server.is_master() && other.is_master() && id == other_id
    });
    let master = master.next().and_then(|master| master.clock);
    let references = [
        (local, "this machine's"),
        (master.unwrap_or(offset), "its master's"),
    ];
    let skews = references.iter().filter_map(|(other, label)| {
        let skew = offset.millis.saturating_sub(other.millis);
        let is_skewed = skew.abs() > MAX_SKEW_MILLIS + offset.error + other.error;
        let direction = if skew > 0 { "ahead of" } else { "behind" };
        let seconds = skew.abs() / 1000;
        let tenths = skew.abs() % 1000 / 100;
        is_skewed.then(|| format!("{seconds}.{tenths}s {direction} {label}"))
    });
    let skews: Vec<_> = skews.collect();
    if skews.is_empty() {
        return None;
    }
    let seen = format!("the server's clock is {}", skews.join(" and "));
    let why = "after a failover, locks expire early or late by the skew between master and \
               replica; fencing tokens may decrease after data loss; and Redisson clients use \
               their own clocks for fair locks and permits";
    let finding = Finding::new("clock_skew", Severity::Warning, Topic::Clock, seen, why);
    Some(finding.with_costly_fix(
        "synchronize all server and client clocks with NTP, and let it adjust them gradually",
        "if a master's clock jumps forward, locks and all other keys expire early",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_a_lagging_or_syncing_replica() {
        let check = |state, lag| check_lag(&format!("ip=::1,port=7,state={state}"), lag);
        assert_eq!(check("online", Some(1)), None);
        for finding in [check("online", Some(11)), check("wait_bgsave", None)] {
            let finding = finding.expect("the replica is out of sync");
            assert!(finding.seen.contains("::1:7"), "{finding:?}");
        }
    }
}
