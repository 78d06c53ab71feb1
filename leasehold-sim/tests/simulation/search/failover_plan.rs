//! What a seed chooses in the search for failovers under the default settings.

use super::draw::{one_in, one_of, some_of};
use super::grace_plan::add_work;
use super::plan::{Plan, ServerFault};
use crate::world::deployment::Topology;

const TOPOLOGIES: [Topology; 5] = [
    Topology::Sentinel,
    Topology::Cluster,
    Topology::MovingAddress,
    Topology::Sentinel,
    Topology::HostList,
];

pub(super) fn topology(seed: u64) -> Topology {
    TOPOLOGIES[usize::try_from(seed).unwrap() % TOPOLOGIES.len()]
}

/// Returns a plan with contention. Most have no fault of a client, which could excuse two holders.
pub(super) fn new(seed: u64) -> Plan {
    use ServerFault::{CutOffMaster, Failover, Pause, Restart, SecondMaster, Switchover};
    let mut plan = Plan::any(seed, topology(seed));
    plan.hosts = plan.hosts.max(2);
    plan.crowd = plan.crowd.min(300);
    plan.waits_for_replica = false;
    add_work(&mut plan);
    if !one_in(4) {
        plan.client_faults.clear();
    }
    let faults: &[_] = match plan.topology {
        Topology::MovingAddress => &[Failover, SecondMaster],
        Topology::HostList => &[Failover, Switchover, Restart],
        _ => &[Failover, Switchover, Restart, Pause, CutOffMaster],
    };
    plan.server_faults = some_of(faults, one_of(&[1, 1, 2, 5]));
    plan
}
