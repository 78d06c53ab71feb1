//! Checks that a shard has the nodes with which `replicas` and the failover grace cover a failover.

use std::collections::BTreeSet;

use super::format::{pluralize, settings_fix, unseen};
use super::probe::{Role, ServerInfo, replica_field};
use crate::model::{Finding, Severity, Topic};

/// Adapts the `findings` of `server`, one of `all`, to clients that have the grace, no sentinels, and
/// wait for `required` replicas.
pub(super) fn adapt_findings(
    findings: &mut Vec<Finding>,
    server: &ServerInfo,
    all: &[&ServerInfo],
    required: usize,
) {
    if matches!(server.role, Role::Master(Some(_))) {
        let id = server.field("master_replid");
        let shard = (all.iter().copied()).filter(|node| node.field("master_replid") == id);
        let replicas = count_replicas(shard);
        if required == 1 && (1..=2).contains(&replicas) {
            // The other protections of a failover would add nothing.
            findings.retain(|finding| finding.topic != Topic::Failover);
        }
        let has_chain = count_replicas([server]) < replicas;
        findings.push(check_size(server, replicas, required, has_chain));
    }
    findings.extend(check_migration(server, required));
}

/// Describes a node that could not be checked.
pub(super) fn missing_node() -> Finding {
    let seen = "the node may be down, and is then missing from the count of replicas";
    let why = "if it has been replaced and returns, the shard can have too many nodes to keep locks \
               exclusive";
    Finding::new(Severity::Note, Topic::Failover, seen, why).with_costly_fix(
        "if this node is a master and none of its replicas is left, restart it; otherwise, if it \
         has or will get a replacement, make sure that it cannot return, and promote a replica if \
         the shard stays without a master; in a cluster, wait until the node has no slots or \
         replicas, and then run CLUSTER FORGET with its ID on every other node within a minute",
        "the shard has one node less until the replacement is in sync; a master that is forgotten \
         too early gets no failover, and one that restarts without its data empties any replica \
         that returns",
    )
}

/// Counts the nodes that follow any of `servers`, even if they are still syncing.
fn count_replicas<'a>(servers: impl IntoIterator<Item = &'a ServerInfo>) -> usize {
    let entries = servers.into_iter().flat_map(ServerInfo::replica_entries);
    let address = |entry| Some((replica_field(entry, "ip")?, replica_field(entry, "port")?));
    // Tools such as `redis-cli --replica` have no port.
    let addresses = entries.filter_map(address).filter(|(_, port)| *port != "0");
    BTreeSet::from_iter(addresses).len()
}

/// Checks a master with this many `replicas`. With `has_chain`, one of them follows another.
fn check_size(master: &ServerInfo, replicas: usize, required: usize, has_chain: bool) -> Finding {
    let seen = format!(
        "the master has {}, and clients with `failover_grace` wait for {required}",
        pluralize(replicas, "replica")
    );
    let finding = |severity, why: &str| Finding::new(severity, Topic::Failover, &seen, why);
    if replicas > required * 2 {
        let why = "an old master can keep enough replicas while a new one has enough too, so both \
                   can grant the same lock";
        return finding(Severity::Warning, why).with_costly_fix(
            &format!(
                "shut down replicas for good until {} remain; in a cluster, then run CLUSTER FORGET \
                 with the ID of each on every other node within a minute",
                required * 2
            ),
            "the shard tolerates fewer failures, and has fewer replicas to serve reads",
        );
    }
    if has_chain {
        let why = "a replica follows another replica and acknowledges nothing, so the failure of \
                   one node can stop all locks; ROLE shows which node a replica follows";
        let command = match master.field("cluster_enabled") {
            Some("1") => "CLUSTER REPLICATE and the master's node ID",
            _ => "REPLICAOF, and save that in its configuration",
        };
        return finding(Severity::Warning, why).with_costly_fix(
            &format!("make every replica follow the master with {command}"),
            "the master sends its writes to each replica, and may have to send all its data once",
        );
    }
    let why = match replicas {
        _ if replicas < required => {
            "no lock is granted until enough replicas that announce a port are online"
        }
        _ if replicas == required => {
            "locks stay exclusive through a failover, but none is granted or renewed while any \
             node is down"
        }
        2 => {
            "locks stay exclusive through a failover even if the old master keeps running, and \
             they work while one node is down"
        }
        _ => {
            "the protection against an old master that keeps running is verified only for three \
             nodes, with `replicas` set to 1"
        }
    };
    finding(Severity::Note, why)
}

/// A replica decides by its own settings whether it migrates, and any node can become a replica.
fn check_migration(server: &ServerInfo, required: usize) -> Option<Finding> {
    let is_forbidden = server.setting("cluster-allow-replica-migration") == Some("no");
    if server.field("cluster_enabled") != Some("1") || is_forbidden {
        return None;
    }
    let barrier = server.setting("cluster-migration-barrier");
    let Some(barrier) = barrier.and_then(|barrier| barrier.parse::<usize>().ok()) else {
        let fix = "confirm with the provider that no replica moves to another shard";
        return Some(unseen("whether replicas can migrate is unknown".to_owned()).with_fix(fix));
    };
    let may_migrate = barrier < required * 2;
    let seen = format!("replica migration is allowed, and cluster-migration-barrier is {barrier}");
    let why = "a replica can move to a master that has lost its own; this shard then has no spare \
               replica, and the other one can end up with too many nodes to keep locks exclusive";
    let fix = settings_fix(server, &[("cluster-allow-replica-migration", "no")]);
    let cost = "a master that has lost its replicas gets no new one until you add it";
    let finding = Finding::new(Severity::Warning, Topic::Replicas, seen, why);
    may_migrate.then(|| finding.with_costly_fix(&fix, cost))
}
