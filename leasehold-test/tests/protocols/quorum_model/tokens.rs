//! The fencing tokens of a RedLock rise, whichever majority ends up storing them.
//!
//! Two clients acquire the lock repeatedly. A grant can end at any time, and be replaced within the
//! round. A client may write any token at any time, which covers every choice of the library and every
//! delayed write. The servers keep their counters, and their clocks differ. The other model shows that
//! a valid grant excludes the other clients from its server.

use leasehold::testing::quorum::{majority, supports_token};
use stateright::{Checker, Model, Property};

use super::report;
use super::state::SERVERS;

const CLIENTS: usize = 2;
const MAX_TOKEN: u8 = 4;
const RISING: &str = "tokens rise";

/// The rule by which a grant counts, as in [`supports_token`].
struct Tokens(fn(u8, u8, u8) -> bool);

#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
struct State {
    /// Sorted, because the servers are interchangeable.
    servers: [Server; SERVERS],
    last_token: u8,
    is_broken: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Server {
    counter: u8,
    grant: Option<Grant>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
struct Grant {
    client: usize,
    issued: u8,
    /// The highest token that the client knows to be stored.
    stored: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Grant {
        client: usize,
        server: usize,
        token: u8,
    },
    /// The grant expires or is rolled back.
    End {
        server: usize,
    },
    Write {
        server: usize,
        token: u8,
    },
    /// The holder on this server gets the reply to a write.
    Confirm {
        server: usize,
        token: u8,
    },
    /// The client gets a guard, and releases it.
    Hold {
        client: usize,
        token: u8,
    },
}

impl Model for Tokens {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, _: &State, steps: &mut Vec<Step>) {
        steps.extend((0..SERVERS).map(|server| Step::End { server }));
        for token in 1..=MAX_TOKEN {
            steps.extend((0..CLIENTS).map(|client| Step::Hold { client, token }));
            for server in 0..SERVERS {
                steps.extend([
                    Step::Write { server, token },
                    Step::Confirm { server, token },
                ]);
                steps.extend((0..CLIENTS).map(|client| Step::Grant {
                    client,
                    server,
                    token,
                }));
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        let servers = &mut state.servers;
        match step {
            Step::Grant {
                client,
                server,
                token,
            } => {
                if servers[server].grant.is_some() || token <= servers[server].counter {
                    return None;
                }
                servers[server].counter = token;
                servers[server].grant = Some(Grant {
                    client,
                    issued: token,
                    stored: token,
                });
            }
            Step::End { server } => servers[server].grant = None,
            Step::Write { server, token } => {
                servers[server].counter = token.max(servers[server].counter);
            }
            Step::Confirm { server, token } => {
                let Server { counter, grant } = &mut servers[server];
                let grant = grant.as_mut().filter(|_| token <= *counter)?;
                grant.stored = grant.stored.max(token);
            }
            Step::Hold { client, token } => {
                let grants = servers
                    .iter_mut()
                    .filter_map(|server| server.grant.take_if(|grant| grant.client == client));
                if grants
                    .filter(|grant| self.0(grant.issued, grant.stored, token))
                    .count()
                    < majority(SERVERS)
                {
                    return None;
                }
                state.is_broken |= token <= state.last_token;
                state.last_token = token;
            }
        }
        servers.sort();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(RISING, |_, state: &State| !state.is_broken),
            Property::sometimes("a client gets a token", |_, state: &State| {
                state.last_token > 0
            }),
        ]
    }
}

#[test]
fn tokens_rise_in_every_interleaving() {
    let checker = Tokens(supports_token).checker().spawn_bfs().join();
    checker.assert_properties();
    report(&format!(
        "RedLock in {} states: {RISING}",
        checker.unique_state_count()
    ));
}

#[test]
fn a_token_can_fall_unless_the_same_majority_issues_and_stores_it() {
    let without_write = Tokens(|issued, _, token| issued <= token);
    let with_token_of_first_majority = Tokens(|_, stored, token| token <= stored);
    for model in [without_write, with_token_of_first_majority] {
        assert!(
            model
                .checker()
                .spawn_bfs()
                .join()
                .discovery(RISING)
                .is_some()
        );
    }
}
