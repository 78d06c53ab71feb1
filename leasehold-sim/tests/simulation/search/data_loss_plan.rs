//! What a seed chooses in the search for losses of data under the default settings.

use super::draw::{one_in, one_of, some_of};
use super::grace_plan::add_work;
use super::plan::{Plan, ServerFault};
use crate::world::deployment::Topology;

const TOPOLOGIES: [Topology; 5] = [
    Topology::Standalone,
    Topology::Cluster,
    Topology::Standalone,
    Topology::Sentinel,
    Topology::Standalone,
];

pub(super) fn topology(seed: u64) -> Topology {
    TOPOLOGIES[usize::try_from(seed).unwrap() % TOPOLOGIES.len()]
}

/// Adds contention to `plan`. Most plans keep no fault of a client, which could excuse two holders.
pub(super) fn add_contention(plan: &mut Plan) {
    plan.hosts = plan.hosts.max(2);
    plan.crowd = plan.crowd.min(300);
    add_work(plan);
    if !one_in(4) {
        plan.client_faults.clear();
    }
}

pub(super) fn new(seed: u64) -> Plan {
    let mut plan = Plan::any(seed, topology(seed));
    plan.is_durable &= one_in(2);
    add_contention(&mut plan);
    let mut faults = vec![ServerFault::FlushAll, ServerFault::Evict];
    if plan.topology == Topology::Standalone {
        faults.extend([ServerFault::Restart, ServerFault::RestartFromSnapshot]);
    }
    if plan.topology == Topology::Cluster {
        faults.push(ServerFault::FlushInMigration);
    }
    plan.server_faults = some_of(&faults, one_of(&[1, 1, 2, 4]));
    // That master has no replica for a client to wait for.
    plan.has_empty_master = plan.server_faults.contains(&ServerFault::FlushInMigration)
        && one_in(2)
        && !plan.waits_for_replica;
    plan
}
