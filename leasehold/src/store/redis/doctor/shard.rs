//! Checks that a shard has the nodes with which `replicas` and the failover grace cover a failover.

use super::format::{pluralize, settings_fix, unseen};
use super::nodes::{Shard, allows_migration};
use super::probe::{Role, ServerInfo};
use super::write_limit::{self, LOWERING_COST};
use crate::model::{Finding, Severity, Topic};

/// With more replicas, an old master and a new one could both have the `required` number.
fn most_replicas(required: usize) -> usize {
    required * 2
}

/// Adapts the `findings` of `server`, one of `all`, to clients that have the grace, no sentinels, and
/// wait for `required` replicas.
pub(super) fn adapt_findings(
    findings: &mut Vec<Finding>,
    server: &ServerInfo,
    all: &[&ServerInfo],
    required: usize,
) {
    if matches!(server.role, Role::Master(Some(_))) {
        let shard = Shard::of(server, all);
        let is_covered = required == 1 && (1..=2).contains(&shard.replicas());
        if is_covered || shard.replicas() > most_replicas(required) {
            // The other protections of a failover would add nothing, or would need the replicas
            // that have to be removed.
            findings.retain(|finding| finding.topic != Topic::Failover);
        }
        findings.push(check_size(&shard, required));
    }
    findings.extend(check_migration(server, required));
}

/// Describes a node that could not be checked.
pub(super) fn missing_node() -> Finding {
    let seen = "the node may be down, and is then missing from the count of replicas";
    let why = "if it has been replaced and returns, the shard can have too many nodes to keep locks \
               exclusive";
    Finding::new(Severity::Note, Topic::Failover, seen, why).with_costly_fix(
        "if the node's whole shard is down, first restart the node that was its master last; if \
         you replace this node, make sure that it cannot return; to remove a replaced node from a \
         cluster, wait until it has no slots or replicas, and then run CLUSTER FORGET with its ID \
         on every other node within a minute",
        "the shard has one node less until the replacement is in sync; a master that is forgotten \
         too early gets no failover, and one that restarts without its data empties any replica \
         that returns",
    )
}

fn check_size(shard: &Shard<'_>, required: usize) -> Finding {
    let replicas = shard.replicas();
    let seen = format!(
        "the master has {}, and clients with `failover_grace` wait for {required}",
        pluralize(replicas, "replica")
    );
    if replicas > most_replicas(required) {
        too_many_replicas(shard, required, seen)
    } else if shard.direct_replicas() < replicas {
        chain_of_replicas(shard.master, seen)
    } else {
        Finding::new(
            Severity::Note,
            Topic::Failover,
            seen,
            coverage(replicas, required),
        )
    }
}

fn too_many_replicas(shard: &Shard<'_>, required: usize, seen: String) -> Finding {
    let why = "an old master can keep enough replicas while a new one has enough too, so both can \
               grant the same lock";
    let most = most_replicas(required);
    // The smaller shard could need every node for its writes, and some nodes may not be checked.
    let lowering = write_limit::lowering_fix(shard.master, most - 1);
    let fix = format!(
        "{lowering}; only then shut down replicas for good until {most} remain, starting with the \
         last replica of any chain, and remove them from the URL; in a cluster, then run CLUSTER \
         FORGET with the ID of each on every other node within a minute"
    );
    let cost = format!(
        "{LOWERING_COST}; the shard tolerates fewer failures, has fewer replicas to serve reads, \
         and rejects all writes while it has fewer than min-replicas-to-write"
    );
    Finding::new(Severity::Warning, Topic::Failover, seen, why).with_costly_fix(&fix, &cost)
}

fn chain_of_replicas(master: &ServerInfo, seen: String) -> Finding {
    let why = "a replica follows another replica and acknowledges nothing, so the failure of one \
               node can stop all locks; ROLE shows which node a replica follows";
    let command = if master.is_cluster_node() {
        "CLUSTER REPLICATE on it with the master's node ID"
    } else {
        "REPLICAOF on it, and saving that in its configuration"
    };
    Finding::new(Severity::Warning, Topic::Failover, seen, why).with_costly_fix(
        &format!("make each replica follow the master by running {command}"),
        "the master sends its writes to each replica, and may have to send all its data once",
    )
}

/// Says what a shard that is not too large provides.
fn coverage(replicas: usize, required: usize) -> &'static str {
    match replicas {
        _ if replicas < required => {
            "no lock is granted until enough replicas that announce a port are online"
        }
        _ if replicas == required => {
            "locks stay exclusive through a failover, but none is granted or renewed while any \
             node is down"
        }
        2 => {
            "locks stay exclusive through a failover even if the old master keeps running, and \
             they work while one node is down unless min-replicas-to-write exceeds 1"
        }
        _ => {
            "the protection against an old master that keeps running is verified only for three \
             nodes, with `replicas` set to 1"
        }
    }
}

/// A replica decides by its own settings whether it migrates, and any node can become a replica.
fn check_migration(server: &ServerInfo, required: usize) -> Option<Finding> {
    if !allows_migration(server) {
        return None;
    }
    let barrier = server.setting("cluster-migration-barrier");
    let Some(barrier) = barrier.and_then(|barrier| barrier.parse::<usize>().ok()) else {
        let fix = "confirm with the provider that no replica moves to another shard";
        return Some(unseen("whether replicas can migrate is unknown".to_owned()).with_fix(fix));
    };
    let may_migrate = barrier < most_replicas(required);
    let seen = format!("replica migration is allowed, and cluster-migration-barrier is {barrier}");
    let why = "a replica can move to a master that has lost its own; this shard then has no spare \
               replica, and the other one can end up with too many nodes to keep locks exclusive";
    let fix = settings_fix(server, &[("cluster-allow-replica-migration", "no")]);
    let cost = "a master that has lost its replicas gets no new one until you add it";
    let finding = Finding::new(Severity::Warning, Topic::Replicas, seen, why);
    may_migrate.then(|| finding.with_costly_fix(&fix, cost))
}
