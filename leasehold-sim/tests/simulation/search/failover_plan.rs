//! What a seed chooses in the search for failovers under the default settings.

use super::data_loss_plan::add_contention;
use super::draw::{one_of, some_of};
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

pub(super) fn new(seed: u64) -> Plan {
    use ServerFault::{CutOffMaster, Failover, Pause, Restart, SecondMaster, Switchover};
    let mut plan = Plan::any(seed, topology(seed));
    plan.waits_for_replica = false;
    add_contention(&mut plan);
    let faults: &[_] = match plan.topology {
        Topology::MovingAddress => &[Failover, SecondMaster],
        Topology::HostList => &[Failover, Switchover, Restart],
        _ => &[Failover, Switchover, Restart, Pause, CutOffMaster],
    };
    plan.server_faults = some_of(faults, one_of(&[1, 1, 2, 5]));
    plan
}
