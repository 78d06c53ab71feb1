//! Runs the machines of several clients against modeled servers, of which a minority fails.
//!
//! The [`world`] checks that holds do not overlap, that tokens rise, and that no call fails.

mod world;

use std::time::Duration;

use self::world::{Fault, Plan, World};
use crate::engine::spec::request::WaitLimit;

const SEEDS: u64 = 300;
const UNBOUNDED: WaitLimit = WaitLimit::Unbounded {
    outage: Duration::ZERO,
};

/// Runs a random plan for each seed, as changed by `adjust`. `SEEDS` selects a longer search.
fn search(adjust: impl Fn(&mut Plan), is_expected: impl Fn(&World) -> bool) {
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        fastrand::seed(seed);
        let mut plan = Plan {
            seed,
            servers: fastrand::usize(1..=5),
            clients: fastrand::usize(2..=6),
            limit: UNBOUNDED,
            round_trip: Duration::from_millis(1 << fastrand::u8(..7)),
            hold: Duration::from_micros(1 << fastrand::u8(..20)),
            faults: [(); 2].map(|()| fastrand::choice(Fault::ALL).unwrap()),
            poll_interval: None,
            is_fenced: fastrand::bool(),
            loses_notifications: false,
        };
        adjust(&mut plan);
        let world = World::run(plan);
        assert!(is_expected(&world), "{plan:?}: {:?}", world.figures);
    }
}

#[test]
fn a_lone_caller_always_acquires_the_lock() {
    let lone = |plan: &mut Plan| {
        plan.clients = 1;
        plan.limit = WaitLimit::NO_WAIT;
    };
    search(lone, |world| world.figures.busy_results == 0);
}

#[test]
fn waiters_neither_livelock_nor_need_the_slow_poll() {
    search(
        |_| {},
        |world| world.figures.longest_unused < world.time_to_settle(),
    );
}

#[test]
fn waiters_outlast_lost_notifications() {
    search(
        |plan| plan.loses_notifications = true,
        |world| world.figures.longest_unused < world::SLOW_POLL + world.time_to_settle(),
    );
}

#[test]
fn calls_with_timeouts_end_in_time() {
    search(
        |plan| plan.limit = WaitLimit::Timeout(plan.round_trip * fastrand::u32(..30)),
        // A last round has one timeout for its votes, and one for its token.
        |world| world.figures.longest_overrun <= world::NODE_TIMEOUT * 2,
    );
}

#[test]
fn callers_that_poll_in_step_do_not_livelock() {
    search(
        |plan| plan.poll_interval = Some(plan.round_trip * 4),
        // A tie with a frozen server can last for a whole round.
        |world| world.figures.longest_unused < world::NODE_TIMEOUT * 5 + world.time_to_settle(),
    );
}
