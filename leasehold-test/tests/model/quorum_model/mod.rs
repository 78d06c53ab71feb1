//! The protocol of a RedLock on three servers, in every order of its steps.
//!
//! The clients A, B and C want the lock of the servers 1, 2 and 3. Answers come late or never,
//! holders die, servers restart and forget. Then one rule after the other is left out, and each
//! time there is a way in which two have the lock.

mod protocol;
mod state;

use std::io::Write;

use protocol::{EXCLUSION, Protocol, Rule, Step};
use stateright::{Checker, HasDiscoveries, Model};

/// Each rule, and what happens without it.
const RULES: [(Rule, &str); 8] = [
    (Rule::Doubt, "a server votes at once after a restart"),
    (
        Rule::LaterDoubt,
        "a server counts at once when it is asked again after a restart",
    ),
    (Rule::SteadyClock, "a clock jumps"),
    (
        Rule::SteadyClocks,
        "the clocks of most jump while all have the lock",
    ),
    (Rule::Majority, "half of the servers are enough"),
    (Rule::Answers, "an error is a vote"),
    (Rule::EarlyStart, "a lease counts from the answer"),
    (
        Rule::MostOthers,
        "a server counts later although too few others have the lock",
    ),
];

/// Not by a macro: the test runner would keep it to itself.
fn tell(text: &str) {
    writeln!(std::io::stderr(), "{text}").expect("somebody reads it");
}

/// Looks at every state, and tells what holds.
fn explore(protocol: Protocol) {
    let checker = protocol.checker().threads(2).spawn_bfs().join();
    checker.assert_properties();
    let properties = protocol.properties();
    let holds: Vec<_> = properties.iter().map(|property| property.name).collect();
    let states = checker.unique_state_count();
    tell(&format!("RedLock in {states} states: {}", holds.join("; ")));
}

/// The steps in a line. A request and its answer are one where nothing comes between.
fn in_short(steps: Vec<Step>) -> String {
    let mut steps = steps.into_iter().peekable();
    let mut told = vec![];
    while let Some(step) = steps.next() {
        let answer = steps.next_if(|next| match (step, next) {
            (Step::Ask(client, server), Step::Hear(by, from, _)) => {
                (client, server) == (*by, *from)
            }
            _ => false,
        });
        told.push(match answer {
            Some(_) => step.to_string().replace("asks", "gets"),
            None => step.to_string(),
        });
    }
    told.join(", ")
}

#[test]
fn one_at_a_time_has_the_lock_in_every_order_of_steps() {
    let (without, is_alone) = (None, false);
    explore(Protocol { without, is_alone });
}

#[test]
fn a_hold_outlives_all_servers_that_gave_it() {
    let (without, is_alone) = (None, true);
    explore(Protocol { without, is_alone });
}

#[test]
fn two_have_the_lock_when_any_rule_is_left_out() {
    for (rule, otherwise) in RULES {
        let (without, is_alone) = (Some(rule), false);
        let found = HasDiscoveries::AnyOf([EXCLUSION].into());
        let checker = Protocol { without, is_alone }.checker().finish_when(found);
        // By one thread, which finds the shortest way.
        let way = checker.spawn_bfs().join().discovery(EXCLUSION);
        let way = way.unwrap_or_else(|| panic!("one at a time has it although {otherwise}"));
        let way = in_short(way.into_actions());
        tell(&format!("two have it if {otherwise}: {way}"));
    }
}
