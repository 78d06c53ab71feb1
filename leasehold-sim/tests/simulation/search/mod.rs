//! The random search: a seed chooses the servers, the clients' work and the faults.

mod conditions;
mod conversions;
mod counts;
mod crowd;
mod data_loss_plan;
mod draw;
mod environment;
mod failover_plan;
mod grace;
mod grace_plan;
mod journal;
mod limits;
mod locks;
mod loops;
mod losses;
mod monitor;
mod nemesis;
mod oracles;
mod owners;
mod plan;
mod progress;
mod run;
mod slow_callers;
mod slow_plan;
mod stalls;
mod stops;
mod timers;
mod upgrades;
mod worker;

use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold_test::history::event;

use crate::world::runner::{Simulation, number_in};
pub(crate) use grace_plan::CONTROLS;
use plan::Plan;

// By default, a search runs just enough seeds to cover each of its topologies or faults.
const DEFAULT_SEEDS: u64 = 6;
const ENVIRONMENT_SEEDS: u64 = 25;
const GRACE_SEEDS: u64 = 8;
const DATA_LOSS_SEEDS: u64 = 5;
const THREE_NODE_SEEDS: u64 = 3;
const SUCCESSOR_SEEDS: u64 = 5;
const LOOP_SEEDS: u64 = 4;
const TIMER_SEEDS: u64 = 3;
/// The runs with a failover grace or with loops are long, so `SEEDS` is divided by this for them.
const LONG_RUN_COST: u64 = 6;
/// Seed 1 runs twice, and so do later seeds at this interval. The number of topologies is no factor of it.
const REPEAT_EVERY: u64 = 7;

#[test]
fn no_seed_violates_a_guarantee() {
    let simulation = Simulation::new(|seed| run::run(Plan::new(seed)));
    run_seeds(&simulation, DEFAULT_SEEDS, 1, |seed| {
        format!("{:?}", Plan::topology(seed))
    });
}

#[test]
fn no_owner_finds_its_own_lock_busy() {
    let simulation = Simulation::new(|seed| run::run(Plan::with_shared_owners(seed)));
    run_seeds(&simulation, DEFAULT_SEEDS, 1, |seed| {
        format!("{:?}", Plan::topology_with_owners(seed))
    });
}

#[test]
fn no_slow_caller_starves_or_outlasts_an_outage() {
    let simulation = Simulation::new(|seed| run::run(slow_plan::new(seed)));
    run_seeds(&simulation, DEFAULT_SEEDS, 2, |seed| {
        format!("{:?}", Plan::topology(seed))
    });
}

#[test]
fn no_stop_of_a_process_counts_as_an_outage() {
    let simulation = Simulation::new(stops::run);
    run_seeds(&simulation, DEFAULT_SEEDS, 2, |seed| {
        format!("{:?}", stops::topology(seed))
    });
}

#[test]
fn no_free_red_lock_is_busy_for_all_simultaneous_callers() {
    let simulation = Simulation::new(timers::run);
    run_seeds(&simulation, TIMER_SEEDS, 2, |seed| {
        format!("{} servers", timers::servers(seed))
    });
}

#[test]
fn no_environment_leads_a_client_to_the_wrong_master() {
    let simulation = Simulation::new(|seed| environment::run(environment::Fault::of(seed)));
    run_seeds(&simulation, ENVIRONMENT_SEEDS, 1, |seed| {
        format!("{:?}", environment::Fault::of(seed))
    });
}

#[test]
fn no_old_master_of_three_nodes_keeps_clients_from_its_successor() {
    let fault = environment::Fault::of_three_nodes;
    let simulation = Simulation::new(move |seed| environment::run(fault(seed)));
    run_seeds(&simulation, SUCCESSOR_SEEDS, 2, |seed| {
        format!("{:?}", environment::Fault::of_three_nodes(seed))
    });
}

#[test]
fn no_loop_ends_silently_or_repeats_a_success() {
    let simulation = Simulation::new(loops::run);
    run_seeds(&simulation, LOOP_SEEDS, LONG_RUN_COST, |seed| {
        format!("{:?}", loops::topology(seed))
    });
}

#[test]
fn no_loss_of_data_gives_two_holders_by_default() {
    let simulation = Simulation::new(|seed| run::run(data_loss_plan::new(seed)));
    run_seeds(&simulation, DATA_LOSS_SEEDS, 1, |seed| {
        format!("{:?}", data_loss_plan::topology(seed))
    });
}

#[test]
fn no_failover_gives_two_holders_by_default() {
    let simulation = Simulation::new(|seed| run::run(failover_plan::new(seed)));
    run_seeds(&simulation, DATA_LOSS_SEEDS, 1, |seed| {
        format!("{:?}", failover_plan::topology(seed))
    });
}

#[test]
fn no_seed_violates_the_failover_grace() {
    let simulation = Simulation::new(|seed| run::run(grace_plan::new(seed)));
    run_seeds(&simulation, GRACE_SEEDS, LONG_RUN_COST, |seed| {
        format!("{:?}", grace_plan::topology(seed))
    });
}

#[test]
fn no_old_master_of_three_nodes_causes_two_holders() {
    let simulation = Simulation::new(|seed| run::run(grace_plan::with_three_nodes(seed)));
    run_seeds(&simulation, THREE_NODE_SEEDS, LONG_RUN_COST, |seed| {
        format!("{:?}", grace_plan::topology_with_three_nodes(seed))
    });
}

/// Runs a seed of the search for the failover grace with clients that lack the setting.
pub(crate) async fn run_control(seed: u64) {
    run::run(grace_plan::control(seed)).await;
}

/// Runs consecutive seeds from `SEED`: `SEEDS` divided by `cost`, or for `SOAK` seconds.
fn run_seeds(simulation: &Simulation, default_seeds: u64, cost: u64, category: fn(u64) -> String) {
    let soak = number_in("SOAK");
    let (first, count) = match (number_in("SEED"), soak) {
        (None, None) => (1, default_seeds),
        (Some(seed), None) => (seed, 1),
        (seed, Some(_)) => (seed.unwrap_or_else(|| fastrand::u32(..).into()), u64::MAX),
    };
    let count = number_in("SEEDS").map_or(count, |seeds| seeds.div_ceil(cost));
    let seeds = (first..=u64::MAX).take(count.try_into().unwrap());
    eprintln!("the first seed is {first}");
    let started = event::now();
    let elapsed = || (event::now() - started) / 1_000_000_000;
    let seeds = Mutex::new(seeds.take_while(|_| soak.is_none_or(|limit| elapsed() < limit)));
    let next_seed = || seeds.lock().unwrap().next();
    let summary = Mutex::new(Summary::default());
    let search = || {
        while let Some(seed) = next_seed() {
            let result = run_seed(simulation, seed);
            let mut summary = summary.lock().unwrap();
            *summary.seeds.entry(category(seed)).or_default() += 1;
            if let Err(output) = result {
                eprintln!(
                    "seed {seed} failed after {} s of search:\n{output}",
                    elapsed()
                );
                eprintln!("replay it with: {}\n", replay_command(seed));
                summary.failed.push(seed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(search);
        }
    });
    let Summary { seeds, failed } = summary.into_inner().unwrap();
    eprintln!("seeds in {} s: {seeds:?}", elapsed());
    assert!(!seeds.is_empty(), "SEEDS and SOAK must not be 0");
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
}

#[derive(Default)]
struct Summary {
    /// The number of seeds that have run, by topology or fault.
    seeds: BTreeMap<String, u32>,
    failed: Vec<u64>,
}

fn run_seed(simulation: &Simulation, seed: u64) -> Result<(), String> {
    let digest = simulation.run(seed)?;
    if seed % REPEAT_EVERY == 1 && simulation.run(seed)? != digest {
        return Err("determinism: a second run has another trace".to_owned());
    }
    Ok(())
}

fn replay_command(seed: u64) -> String {
    let server = std::env::var("LEASEHOLD_REDIS_SERVER");
    let server = server.as_deref().unwrap_or("redis-server");
    format!("LEASEHOLD_REDIS_SERVER='{server}' SEED={seed} TIMELINE=events ./check sim")
}
