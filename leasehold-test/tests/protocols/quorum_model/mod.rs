//! Model checking of the RedLock protocol on three servers.
//!
//! Clients A, B and C contend for a lock on servers 1, 2 and 3. Replies are delayed or lost,
//! holders crash, and servers lose their data. Omitting any one rule of the protocol must produce a
//! counterexample to mutual exclusion.

mod protocol;
mod state;
mod tokens;

use protocol::{EXCLUSION, Protocol, Rule, Step};
use stateright::{Checker, HasDiscoveries, Model};

use crate::report;

/// Each rule, and a description of the protocol without it.
const RULES: [(Rule, &str); 8] = [
    (Rule::Quarantine, "a restarted server votes immediately"),
    (
        Rule::LateGrantQuarantine,
        "a late grant from a restarted server counts immediately",
    ),
    (Rule::NoClockJump, "a clock jumps"),
    (
        Rule::NoMajorityClockJump,
        "a majority of clocks jumps while all servers are held",
    ),
    (Rule::Majority, "a minority is a quorum"),
    (Rule::OnlyGrantsVote, "an error counts as a grant"),
    (Rule::LeaseFromRequest, "a lease starts at the reply"),
    (
        Rule::LateGrantNeedsMajority,
        "a late grant counts although too few other servers are held",
    ),
];

/// Checks the properties in every reachable state, and prints a summary.
fn explore(protocol: Protocol) {
    let checker = protocol.checker().threads(2).spawn_bfs().join();
    checker.assert_properties();
    let properties = protocol.properties();
    let holds: Vec<_> = properties.iter().map(|property| property.name).collect();
    let states = checker.unique_state_count();
    report(&format!("RedLock in {states} states: {}", holds.join("; ")));
}

/// Formats a trace on one line, merging a request with a reply that immediately follows it.
fn format_trace(steps: Vec<Step>) -> String {
    let mut steps = steps.into_iter().peekable();
    let mut parts = vec![];
    while let Some(step) = steps.next() {
        let reply = steps.next_if(|next| match (step, next) {
            (Step::Request(client, server), Step::Reply(by, from, _)) => {
                (client, server) == (*by, *from)
            }
            _ => false,
        });
        parts.push(match reply {
            Some(_) => step.to_string().replace("requests", "acquires"),
            None => step.to_string(),
        });
    }
    parts.join(", ")
}

#[test]
fn mutual_exclusion_holds_in_every_interleaving() {
    let (without, single_client) = (None, false);
    explore(Protocol {
        without,
        single_client,
    });
}

#[test]
fn a_hold_can_survive_a_rolling_restart_of_all_servers() {
    let (without, single_client) = (None, true);
    explore(Protocol {
        without,
        single_client,
    });
}

#[test]
fn omitting_any_rule_breaks_mutual_exclusion() {
    for (rule, otherwise) in RULES {
        let (without, single_client) = (Some(rule), false);
        let found = HasDiscoveries::AnyOf([EXCLUSION].into());
        let checker = Protocol {
            without,
            single_client,
        }
        .checker()
        .finish_when(found);
        // A single-threaded search finds the shortest counterexample.
        let trace = checker.spawn_bfs().join().discovery(EXCLUSION);
        let trace = trace.unwrap_or_else(|| panic!("no counterexample if {otherwise}"));
        let trace = format_trace(trace.into_actions());
        report(&format!("exclusion breaks if {otherwise}: {trace}"));
    }
}
