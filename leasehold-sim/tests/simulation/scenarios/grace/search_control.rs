//! The workloads, faults and oracles of the random search can detect a missing grace.

use crate::search::{self, CONTROLS};
use crate::world::runner::Simulation;

#[test]
fn the_search_finds_two_holders_without_the_grace() {
    let simulation = Simulation::new(search::run_control);
    let has_two_holders = |seed| {
        let result = simulation.run(seed);
        result.is_err_and(|output| output.contains("\noverlaps: "))
    };
    for (first, control) in (0..).zip(CONTROLS) {
        let seeds = (first..).step_by(CONTROLS.len());
        assert!(seeds.take(10).any(has_two_holders), "{control:?}");
    }
}
