//! Checks roles, replication and clock skew.

use super::format::{pluralize, settings_fix};
use super::probe::{ClockOffset, Role, ServerInfo, is_online, replica_field};
use crate::model::finding::priced;
use crate::model::{Finding, Severity, Topic};

/// The lag at which a replica counts as out of sync.
const MAX_LAG_SECS: u64 = 10;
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

/// `is_full` says that the server's shard must not get another replica.
pub(super) fn findings(
    server: &ServerInfo,
    all: &[&ServerInfo],
    discovery: Discovery,
    has_no_slots: bool,
    is_full: bool,
) -> Vec<Finding> {
    let mut findings = match &server.role {
        Role::Master(Some(replicas)) => {
            check_master(server, replicas.len(), discovery, has_no_slots, is_full)
        }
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
            let entries = server.replica_entries();
            let online = entries.filter(|it| replica_field(it, "state").is_some_and(is_online));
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
    let is_node = server.field("cluster_enabled") == Some("1") && !server.is_envoy;
    let lacks_timeout = is_node && server.setting("cluster-node-timeout").is_none();
    unknown.extend(lacks_timeout.then_some("cluster-node-timeout"));
    unknown.extend(server.clock.is_none().then_some("clock"));
    unknown
}

/// Checks that the URL leads clients to exactly one master.
fn check_role(server: &ServerInfo, all: &[&ServerInfo], discovery: Discovery) -> Option<Finding> {
    let error = |seen: &str, why: &str, fix: String| {
        Some(Finding::new(Severity::Error, Topic::Role, seen, why).with_fix(fix))
    };
    let masters = all.iter().filter(|other| other.is_master()).count();
    let only_replicas = (all.iter()).all(|other| matches!(other.role, Role::Replica(_)));
    if discovery != Discovery::Listed {
        return match &server.role {
            Role::Replica(_) if only_replicas => error(
                "the server is a replica, and no master was found",
                "no lock can be acquired",
                "check again in a minute; a failover may be in progress".to_owned(),
            ),
            _ => None,
        };
    }
    // Envoy reports cluster mode even for standalone shards, and routes requests itself.
    if server.field("cluster_enabled") == Some("1") && !server.is_envoy {
        let finding = error(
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

fn check_master(
    server: &ServerInfo,
    replicas: usize,
    discovery: Discovery,
    has_no_slots: bool,
    is_full: bool,
) -> Vec<Finding> {
    if replicas == 0 {
        if discovery == Discovery::Listed || has_no_slots {
            return vec![];
        }
        let seen = "the master has no connected replica";
        let why = "failover is impossible, so its locks are unavailable whenever it is down";
        let finding = Finding::new(Severity::Warning, Topic::Replicas, seen, why);
        return vec![finding.with_fix(add_replica_fix(server, "a replica", is_full))];
    }
    let min_replicas = min_replicas(server);
    let connected = pluralize(replicas, "replica");
    let seen = match min_replicas {
        _ if is_max_lag_zero(server) => format!(
            "the master has {connected}, and min-replicas-max-lag is 0, which disables \
             min-replicas-to-write"
        ),
        Some(min_replicas) => {
            format!("the master has {connected}, and min-replicas-to-write is {min_replicas}")
        }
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
    let finding = if scripts_ignore_min_replicas(server) {
        let seen = format!("{seen}; before Redis 6.2.7, scripts ignore min-replicas-to-write");
        Finding::new(Severity::Warning, Topic::Failover, seen, split_brain).with_fix(format!(
            "upgrade the server, which needs a restart, or {wait_for_replicas}"
        ))
    } else if min_replicas == Some("0") {
        Finding::new(Severity::Warning, Topic::Failover, seen, split_brain)
            .with_fix(split_brain_fix(server, replicas, is_full))
    } else if min_replicas.and_then(|count| count.parse().ok()) >= Some(replicas) {
        let why = "the failure of any node stops the writes of all the server's users, even after a \
                   failover, because too few replicas remain";
        Finding::new(Severity::Note, Topic::Failover, seen, why).with_fix(add_replica_fix(
            server,
            "a spare replica",
            is_full,
        ))
    } else {
        let why = "replication is asynchronous, so a failover can lose recently acquired locks \
                   unless clients wait for every replica";
        Finding::new(Severity::Note, Topic::Failover, seen, why).with_fix(wait_for_replicas)
    };
    let mut findings = vec![finding];
    let entries = server.replica_entries();
    findings.extend(entries.filter_map(|entry| check_lag(entry, lag_secs(server, entry))));
    findings
}

fn add_replica_fix(master: &ServerInfo, which: &str, is_full: bool) -> String {
    if is_full {
        // These checks count only the online replicas that follow the master itself.
        return "add no replica, because the shard has enough; follow the other fixes for this \
                master, and wait until its replicas are in sync"
            .to_owned();
    }
    let command = match master.field("cluster_enabled") {
        Some("1") => "CLUSTER REPLICATE with the master's node ID on an empty node of the cluster",
        _ => "REPLICAOF on an empty server, and saving that in its configuration",
    };
    priced(
        &format!("add {which} by running {command}"),
        "one more server, whose own data is replaced by a copy of the master's",
    )
}

/// With one replica, `min-replicas-to-write` would stop all writes whenever either node is down.
fn split_brain_fix(master: &ServerInfo, replicas: usize, is_full: bool) -> String {
    if replicas == 1 {
        let fix = add_replica_fix(master, "a second replica", is_full);
        return format!(
            "do not enable min-replicas-to-write while the master has one replica, or the failure \
             of either node stops the writes of all the server's users; {fix}"
        );
    }
    let max_lag = MAX_LAG_SECS.to_string();
    // In the other order, a higher `min-replicas-to-write` would take effect for a moment.
    let mut settings = vec![("min-replicas-to-write", "1")];
    settings.extend(is_max_lag_zero(master).then_some(("min-replicas-max-lag", &*max_lag)));
    let fix = settings_fix(master, &settings);
    priced(
        &format!("{fix}, and the same on each replica"),
        "a master then rejects the writes of all its users while it has no replica in sync, as \
         after each failover until another node follows it; locks need a TTL that outlasts that \
         time too",
    )
}

/// Only the version tells, because a probe would have to disconnect the replicas.
fn scripts_ignore_min_replicas(server: &ServerInfo) -> bool {
    let Some(("Redis", version)) = server.product() else {
        return false;
    };
    let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
    numbers.is_ok_and(|numbers| numbers < vec![6, 2, 7])
}

fn is_max_lag_zero(server: &ServerInfo) -> bool {
    server.setting("min-replicas-max-lag") == Some("0")
}

/// Returns the value of `min-replicas-to-write`, or zero if that setting is disabled.
pub(super) fn min_replicas(server: &ServerInfo) -> Option<&str> {
    if is_max_lag_zero(server) {
        return Some("0");
    }
    // `INFO` has this field only while the setting is in effect. Other products lack the
    // setting, and also `second_repl_offset`.
    let is_disabled = server.field("second_repl_offset").is_some()
        && server.field("min_slaves_good_slaves").is_none();
    let setting = server.setting("min-replicas-to-write");
    setting.or_else(|| is_disabled.then_some("0"))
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
    Finding::new(Severity::Warning, Topic::Replicas, seen, why).with_fix(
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
    let finding = Finding::new(Severity::Warning, Topic::Clock, seen, why);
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
