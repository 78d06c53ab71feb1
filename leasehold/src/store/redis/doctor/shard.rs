//! Checks that a shard has the nodes with which `replicas` and the failover grace cover a failover.

use super::format::{pluralize, settings_fix, unseen};
use super::nodes::{Shard, allows_migration};
use super::probe::{Role, ServerInfo, is_tool};
use super::write_limit::{self, LOWERING_COST};
use crate::model::grace::most_replicas;
use crate::model::{Finding, Severity, Topic};
use crate::store::redis::reply::replica_field;

/// The risk of a shard with too many links.
const TWO_MASTERS: &str = "an old master can keep enough replicas while a new one has enough too, so \
                           both can grant the same lock";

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
        let is_too_large = shard.links().len() > most_replicas(required);
        if is_covered || is_too_large {
            // The other protections of a failover would add nothing, or would need the replicas
            // that have to be removed.
            findings.retain(|finding| finding.topic != Topic::Failover);
        }
        if is_too_large {
            findings.extend(check_excess(&shard, required));
        } else {
            findings.push(check_size(&shard, required));
        }
    }
    findings.extend(check_migration(server, required));
}

/// Describes a node that could not be checked.
pub(super) fn missing_node() -> Finding {
    let seen = "the node may be down, and is then missing from the count of replicas";
    let why = "if it has been replaced and returns, the shard can have too many nodes to keep locks \
               exclusive";
    Finding::new("missing_node", Severity::Note, Topic::Failover, seen, why).with_costly_fix(
        "if the node's whole shard is down, first restart the node that was its master last; if \
         you replace this node, make sure that it cannot return; to remove a replaced node from a \
         cluster, wait until it has no slots or replicas, and then run CLUSTER FORGET with its ID \
         on every other node within a minute",
        "the shard has one node less until the replacement is in sync; a master that is forgotten \
         too early gets no failover, and one that restarts without its data empties any replica \
         that returns",
    )
}

fn describe_size(shard: &Shard<'_>, required: usize) -> String {
    format!(
        "the master has {}, and clients with `failover_grace` wait for {required}",
        pluralize(shard.replicas(), "replica")
    )
}

/// Describes a shard that is not too large.
fn check_size(shard: &Shard<'_>, required: usize) -> Finding {
    let (replicas, seen) = (shard.replicas(), describe_size(shard, required));
    if shard.direct_replicas() < replicas {
        return chain_of_replicas(shard.master, seen);
    }
    let why = coverage(replicas, required);
    Finding::new("shard_size", Severity::Note, Topic::Failover, seen, why)
}

/// Returns a warning for each reason why a shard has too many links.
fn check_excess(shard: &Shard<'_>, required: usize) -> Vec<Finding> {
    let (tools, replicas): (Vec<_>, Vec<_>) = shard.links().into_iter().partition(|it| is_tool(it));
    let mut findings = vec![];
    if shard.replicas() > most_replicas(required) {
        findings.push(too_many_replicas(shard, required));
    }
    if replicas.len() > shard.replicas() {
        findings.push(shared_addresses(shard, replicas.len(), required));
    }
    if !tools.is_empty() {
        findings.push(attached_tools(shard, &tools, required));
    }
    findings
}

fn attached_tools(shard: &Shard<'_>, tools: &[&str], required: usize) -> Finding {
    let hosts = tools.iter().filter_map(|entry| replica_field(entry, "ip"));
    let seen = format!(
        "{}; WAIT also counts each tool that reads the replication stream, as from {}",
        describe_size(shard, required),
        Vec::from_iter(hosts).join(", ")
    );
    Finding::new(
        "attached_tools",
        Severity::Warning,
        Topic::Failover,
        seen,
        TWO_MASTERS,
    )
    .with_costly_fix(
        "stop the tool, or let it copy keys with SCAN instead; CLIENT LIST TYPE replica shows its \
         connection",
        "the tool no longer receives each write",
    )
}

fn shared_addresses(shard: &Shard<'_>, links: usize, required: usize) -> Finding {
    let seen = format!(
        "the shard has {links} replication links, but only {}, and clients with \
         `failover_grace` wait for {required}",
        pluralize(shard.replicas(), "distinct replica")
    );
    Finding::new(
        "shared_addresses",
        Severity::Warning,
        Topic::Failover,
        seen,
        TWO_MASTERS,
    )
    .with_costly_fix(
        "if a replica has just reconnected, check again in a minute; otherwise several replicas \
         appear at one address, as behind NAT: give each its own replica-announce-ip or \
         replica-announce-port, let it reconnect, and check again",
        "a replica acknowledges nothing while it reconnects",
    )
}

fn too_many_replicas(shard: &Shard<'_>, required: usize) -> Finding {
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
    let seen = describe_size(shard, required);
    Finding::new(
        "too_many_replicas",
        Severity::Warning,
        Topic::Failover,
        seen,
        TWO_MASTERS,
    )
    .with_costly_fix(&fix, &cost)
}

fn chain_of_replicas(master: &ServerInfo, seen: String) -> Finding {
    let why = "a replica follows another replica and acknowledges nothing, so the failure of one \
               node can stop all locks; ROLE shows which node a replica follows";
    let command = if master.is_cluster_node() {
        "CLUSTER REPLICATE on it with the master's node ID"
    } else {
        "REPLICAOF on it, and saving that in its configuration"
    };
    Finding::new(
        "chained_replicas",
        Severity::Warning,
        Topic::Failover,
        seen,
        why,
    )
    .with_costly_fix(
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
    let finding = Finding::new(
        "replica_migration",
        Severity::Warning,
        Topic::Replicas,
        seen,
        why,
    );
    may_migrate.then(|| finding.with_costly_fix(&fix, cost))
}
