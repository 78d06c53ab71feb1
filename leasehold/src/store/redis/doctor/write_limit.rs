//! Checks `min-replicas-to-write`, with which a master that lacks replicas rejects all writes.

use super::format::{pluralize, settings_fix};
use super::nodes::{Shard, allows_migration};
use super::probe::ServerInfo;
use crate::model::finding::priced;
use crate::model::{Finding, Severity, Topic};

const TO_WRITE: &str = "min-replicas-to-write";
const MAX_LAG: &str = "min-replicas-max-lag";
/// The lag at which a replica counts as out of sync. Servers have the same default.
pub(super) const MAX_LAG_SECS: u64 = 10;
pub(super) const LOWERING_COST: &str =
    "those nodes then keep accepting writes with fewer replicas in sync";

/// Returns the value of `min-replicas-to-write`, or zero if that setting is disabled.
pub(super) fn min_replicas(server: &ServerInfo) -> Option<&str> {
    if server.setting(MAX_LAG) == Some("0") {
        return Some("0");
    }
    // `INFO` has this field only while the setting is in effect. Other products lack the
    // setting, and also `second_repl_offset`.
    let is_disabled = server.field("second_repl_offset").is_some()
        && server.field("min_slaves_good_slaves").is_none();
    server
        .setting(TO_WRITE)
        .or_else(|| is_disabled.then_some("0"))
}

/// Returns the highest value of any node.
fn highest(shard: &Shard<'_>) -> usize {
    let values = shard
        .nodes
        .iter()
        .filter_map(|node| min_replicas(node)?.parse().ok());
    values.max().unwrap_or(0)
}

/// Describes the setting of `server`, if it is known.
pub(super) fn describe(server: &ServerInfo) -> Option<String> {
    let value = min_replicas(server)?;
    Some(match (server.setting(TO_WRITE), server.setting(MAX_LAG)) {
        (_, Some("0")) => format!("{MAX_LAG} is 0, which disables {TO_WRITE}"),
        (None, _) => format!("{TO_WRITE} is not in effect"),
        (Some(_), _) => format!("{TO_WRITE} is {value}"),
    })
}

/// Only the version tells, because a probe would have to disconnect the replicas.
pub(super) fn scripts_ignore_it(server: &ServerInfo) -> bool {
    let Some(("Redis", version)) = server.product() else {
        return false;
    };
    let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
    numbers.is_ok_and(|numbers| numbers < vec![6, 2, 7])
}

/// Returns how to enable the setting for a master that has this many replicas `in_sync`.
pub(super) fn enabling_fix(shard: &Shard<'_>, in_sync: usize) -> String {
    if in_sync < 2 {
        return format!(
            "do not enable {TO_WRITE} until two replicas are in sync, or the failure of one node \
             stops the writes of all the server's users; {}",
            shard.add_replica_fix(2, "a second replica")
        );
    }
    let mut nodes = shard.nodes.iter();
    let max_lag = MAX_LAG_SECS.to_string();
    let mut settings = vec![(TO_WRITE, "1")];
    let mut cost = "a master then rejects the writes of all its users while it has no replica in \
                    sync, as after each failover until another node follows it; locks need a TTL \
                    that outlasts that time too"
        .to_owned();
    if nodes
        .clone()
        .any(|node| matches!(node.setting(MAX_LAG), None | Some("0")))
    {
        // This comes second, or a higher `min-replicas-to-write` would take effect for a moment.
        settings.push((MAX_LAG, &max_lag));
    }
    if nodes.any(|node| allows_migration(node)) {
        // A replica would take the setting to a shard that has no spare replica.
        settings.push(("cluster-allow-replica-migration", "no"));
        cost.push_str("; these replicas no longer move to a master that has lost its own");
    }
    let fix = settings_fix(shard.master, &settings);
    priced(&format!("{fix}, and the same on each replica"), &cost)
}

/// Returns how to lower the setting to `limit`, without its cost.
pub(super) fn lowering_fix(master: &ServerInfo, limit: usize) -> String {
    let fix = settings_fix(master, &[(TO_WRITE, &limit.to_string())]);
    format!("on each node whose {TO_WRITE} exceeds {limit}: {fix}")
}

/// Reports a shard whose writes need all of its nodes.
pub(super) fn check_spare(shard: &Shard<'_>, in_sync: usize) -> Option<Finding> {
    // A user without `INFO` sees only the replicas that are online.
    let replicas = shard.direct_replicas().max(in_sync);
    let to_write = highest(shard);
    if to_write < replicas.max(1) {
        return None;
    }
    let seen = format!(
        "the master has {}, and {TO_WRITE} is {to_write} on at least one node",
        pluralize(replicas, "replica")
    );
    let why = "while such a node is the master, the failure of any node stops the writes of all \
               the server's users, because too few replicas remain";
    let finding = Finding::new(
        "no_spare_replica",
        Severity::Note,
        Topic::Replicas,
        seen,
        why,
    );
    Some(if replicas < 2 {
        finding.with_fix(shard.add_replica_fix(2, "a spare replica"))
    } else {
        finding.with_costly_fix(&lowering_fix(shard.master, replicas - 1), LOWERING_COST)
    })
}
