//! Checks that a shard has the nodes with which `replicas` and the failover grace cover a failover.

use std::collections::BTreeSet;

use super::format::{pluralize, settings_fix, unseen};
use super::probe::{Role, ServerInfo, replica_field};
use super::replication::min_replicas;
use crate::model::{Finding, Severity, Topic};

const LOWER_SETTING_COST: &str =
    "those nodes then keep accepting writes with fewer replicas in sync";

/// The replicas that a shard has, and those that its users need.
#[derive(Clone, Copy)]
struct Size {
    replicas: usize,
    /// Clients wait for this many.
    required: usize,
    /// The highest `min-replicas-to-write` of any node.
    to_write: usize,
}

impl Size {
    /// Measures the shard of `master`, which is one of `all`.
    fn of(master: &ServerInfo, all: &[&ServerInfo], required: usize) -> Self {
        let id = master.field("master_replid");
        let nodes = (all.iter().copied()).filter(|node| node.field("master_replid") == id);
        let replicas = count_replicas(nodes.clone());
        // A failover can make any node the master.
        let to_write = nodes.filter_map(|node| min_replicas(node)?.parse().ok());
        Self {
            replicas,
            required,
            to_write: to_write.max().unwrap_or(0),
        }
    }
}

/// With more replicas, an old master and a new one could both have the `required` number.
fn most_replicas(required: usize) -> usize {
    required * 2
}

/// Returns `true` if another replica would make the shard of `master` too large for clients that
/// wait for `required` replicas.
pub(super) fn is_full(master: &ServerInfo, all: &[&ServerInfo], required: usize) -> bool {
    Size::of(master, all, required).replicas >= most_replicas(required)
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
        let size = Size::of(server, all, required);
        if required == 1 && (1..=2).contains(&size.replicas) {
            // The other protections of a failover would add nothing.
            findings.retain(|finding| finding.topic != Topic::Failover);
        }
        findings.push(check_size(server, size));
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

/// Counts the nodes that follow any of `servers`, even if they are still syncing.
fn count_replicas<'a>(servers: impl IntoIterator<Item = &'a ServerInfo>) -> usize {
    let entries = servers.into_iter().flat_map(ServerInfo::replica_entries);
    let address = |entry| Some((replica_field(entry, "ip")?, replica_field(entry, "port")?));
    // Tools such as `redis-cli --replica` have no port.
    let addresses = entries.filter_map(address).filter(|(_, port)| *port != "0");
    BTreeSet::from_iter(addresses).len()
}

fn check_size(master: &ServerInfo, size: Size) -> Finding {
    let most = most_replicas(size.required);
    if size.replicas > most {
        too_many_replicas(master, size)
    } else if count_replicas([master]) < size.replicas {
        chain_of_replicas(master, size)
    } else if size.replicas == most
        && let Some(fix) = lower_setting_fix(master, size)
    {
        let why = format!(
            "min-replicas-to-write is {} on at least one node; as the master, such a node rejects \
             the writes of all its users while any other node is down",
            size.to_write
        );
        size_finding(size, Severity::Note, &why).with_costly_fix(&fix, LOWER_SETTING_COST)
    } else {
        size_finding(size, Severity::Note, coverage(size))
    }
}

fn size_finding(size: Size, severity: Severity, why: &str) -> Finding {
    let seen = format!(
        "the master has {}, and clients with `failover_grace` wait for {}",
        pluralize(size.replicas, "replica"),
        size.required
    );
    Finding::new(severity, Topic::Failover, seen, why)
}

/// Returns a fix if a shard of the right size would need every node for its writes.
fn lower_setting_fix(master: &ServerInfo, size: Size) -> Option<String> {
    let required = size.required;
    (size.to_write >= most_replicas(required)).then(|| {
        let fix = settings_fix(master, &[("min-replicas-to-write", &required.to_string())]);
        format!("on each node whose min-replicas-to-write exceeds {required}: {fix}")
    })
}

fn too_many_replicas(master: &ServerInfo, size: Size) -> Finding {
    let why = "an old master can keep enough replicas while a new one has enough too, so both can \
               grant the same lock";
    let fix = format!(
        "shut down replicas for good until {} remain; in a cluster, then run CLUSTER FORGET with \
         the ID of each on every other node within a minute",
        most_replicas(size.required)
    );
    let cost = "the shard tolerates fewer failures, has fewer replicas to serve reads, and rejects \
                all writes while it has fewer than min-replicas-to-write";
    let finding = size_finding(size, Severity::Warning, why);
    match lower_setting_fix(master, size) {
        Some(first) => finding.with_costly_fix(
            &format!("{first}; only then {fix}"),
            &format!("{LOWER_SETTING_COST}; {cost}"),
        ),
        None => finding.with_costly_fix(&fix, cost),
    }
}

fn chain_of_replicas(master: &ServerInfo, size: Size) -> Finding {
    let why = "a replica follows another replica and acknowledges nothing, so the failure of one \
               node can stop all locks; ROLE shows which node a replica follows";
    let command = match master.field("cluster_enabled") {
        Some("1") => "CLUSTER REPLICATE on it with the master's node ID",
        _ => "REPLICAOF on it, and saving that in its configuration",
    };
    size_finding(size, Severity::Warning, why).with_costly_fix(
        &format!("make each replica follow the master by running {command}"),
        "the master sends its writes to each replica, and may have to send all its data once",
    )
}

/// Says what a shard that is not too large provides.
fn coverage(size: Size) -> &'static str {
    let Size {
        replicas, required, ..
    } = size;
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
             they work while one node is down"
        }
        _ => {
            "the protection against an old master that keeps running is verified only for three \
             nodes, with `replicas` set to 1"
        }
    }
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
    let may_migrate = barrier < most_replicas(required);
    let seen = format!("replica migration is allowed, and cluster-migration-barrier is {barrier}");
    let why = "a replica can move to a master that has lost its own; this shard then has no spare \
               replica, and the other one can end up with too many nodes to keep locks exclusive";
    let fix = settings_fix(server, &[("cluster-allow-replica-migration", "no")]);
    let cost = "a master that has lost its replicas gets no new one until you add it";
    let finding = Finding::new(Severity::Warning, Topic::Replicas, seen, why);
    may_migrate.then(|| finding.with_costly_fix(&fix, cost))
}
