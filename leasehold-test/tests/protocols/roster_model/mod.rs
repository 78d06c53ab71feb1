//! Model checking of the roster on one server, with the library's own rules for a client.
//!
//! Two clients contend for one lock, and the server loses data once. A connected client takes its
//! readings and runs its checks within the tick in which they are due, in any order with the other
//! steps. A caller reads its grant at any time, and works until its lease ends, even after a loss.

mod client;
mod server;

use std::time::Duration;

use stateright::{Checker, HasDiscoveries, Model, Property};

use self::client::{Caller, Client, Turn};
use self::server::{Data, Server};
use crate::report;

const EXCLUSION: &str = "at most one caller works";
const CLIENTS: usize = 2;
const LEASE: u8 = 3;
/// The server loses its data in this tick.
const FIRST_TICK: u8 = 10;
/// The last tick of a lease from before the loss.
const LAST_TICK: u8 = FIRST_TICK + LEASE - 1;

fn ticks(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Flush,
    EmptyRestart,
    /// The snapshot is from any earlier step.
    RestartFromSnapshot,
    Eviction,
}

/// A missing rule.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    NoFloor,
    EntriesDoNotBlock,
    NoReports,
    LostGuardsDoNotBlock,
    NoTentativeGrants,
}

struct World(Loss, Option<Flaw>);

#[derive(Clone, Debug, PartialEq, Hash)]
struct State {
    tick: u8,
    server: Server,
    snapshot: Option<Data>,
    clients: [Client; CLIENTS],
    has_lost_data: bool,
    /// Whether the server or another client remembers each client after a restart.
    is_known: [bool; CLIENTS],
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Tick,
    /// Without the key, the snapshot stands for one from between two holds of a client.
    Save {
        has_key: bool,
    },
    Lose,
    Reconnect(usize),
    Acquire(usize),
    Judge(usize),
    Read(usize),
    Check(usize),
}

impl World {
    fn turn<'a>(&self, state: &'a mut State, id: usize) -> Option<Turn<'a>> {
        let client = &mut state.clients[id];
        (!client.is_disconnected).then_some(Turn {
            id,
            client,
            server: &mut state.server,
            tick: state.tick,
            flaw: self.1,
        })
    }

    fn lose_data(&self, state: &mut State) {
        let server = &mut state.server;
        match self.0 {
            Loss::Flush => server.data = Data::default(),
            Loss::Eviction => (server.data.key, server.evictions) = (None, Some(1)),
            Loss::EmptyRestart | Loss::RestartFromSnapshot => {
                server.data = state.snapshot.take().unwrap_or_default();
                server.process += 1;
                for id in 0..CLIENTS {
                    let roster = server.data.roster.as_ref();
                    let rivals_reading = state.clients[1 - id]
                        .member
                        .as_ref()
                        .and_then(|it| it.reading());
                    state.is_known[id] = roster.is_some_and(|it| it.entries[id].is_some())
                        || rivals_reading.is_some_and(|it| it.clients == 2);
                    state.clients[id].is_disconnected = true;
                }
            }
        }
    }

    fn tick(&self, state: &mut State) -> Option<()> {
        let era_start = state.server.data.roster.as_ref().map(|it| it.start);
        for id in 0..CLIENTS {
            let is_due = |step| self.next_state(state, step).is_some();
            // It is a stated limit that a forgotten client must return before the floor has passed.
            let client = &state.clients[id];
            let is_forgotten =
                client.is_disconnected && client.member.is_some() && !state.is_known[id];
            let is_last_chance =
                era_start.is_some_and(|start| (FIRST_TICK..state.tick).contains(&start));
            if is_due(Step::Read(id)) || is_due(Step::Check(id)) || (is_forgotten && is_last_chance)
            {
                return None;
            }
        }
        state.tick += 1;
        let tick = state.tick;
        state.server.data.key.take_if(|(_, expiry)| *expiry <= tick);
        for client in &mut state.clients {
            client.events = 0;
            if matches!(client.caller, Caller::Working { until, .. } if until <= tick) {
                client.caller = Caller::Idle;
            }
        }
        (tick <= LAST_TICK).then_some(())
    }
}

impl Model for World {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        // The second client can also be active before its attempt that is granted.
        let clients = [1, 2].map(Client::new);
        vec![State {
            tick: FIRST_TICK,
            server: Server::new(self.0 == Loss::Eviction),
            snapshot: None,
            clients,
            has_lost_data: false,
            is_known: [false; CLIENTS],
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.has_lost_data {
            steps.push(Step::Tick);
        } else if self.0 == Loss::RestartFromSnapshot && state.snapshot.is_none() {
            steps.extend([true, false].map(|has_key| Step::Save { has_key }));
        } else {
            steps.push(Step::Lose);
        }
        for id in 0..CLIENTS {
            steps.extend(
                [
                    Step::Reconnect,
                    Step::Acquire,
                    Step::Judge,
                    Step::Read,
                    Step::Check,
                ]
                .map(|step| step(id)),
            );
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Tick => self.tick(&mut next)?,
            Step::Save { has_key } => {
                let snapshot = next.snapshot.insert(state.server.data.clone());
                snapshot.key.take_if(|_| !has_key);
            }
            Step::Lose => {
                next.has_lost_data = true;
                self.lose_data(&mut next);
            }
            Step::Reconnect(id) => {
                let client = &mut next.clients[id];
                std::mem::take(&mut client.is_disconnected).then_some(())?;
                if let Some(member) = &mut client.member {
                    member.on_reconnect();
                }
            }
            Step::Acquire(id) => self.turn(&mut next, id)?.acquire()?,
            Step::Judge(id) => self.turn(&mut next, id)?.judge()?,
            Step::Read(id) => self.turn(&mut next, id)?.read()?,
            Step::Check(id) => self.turn(&mut next, id)?.check()?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn works(client: &Client) -> bool {
            matches!(client.caller, Caller::Working { .. })
        }
        vec![
            Property::<Self>::always(EXCLUSION, |_, state| !state.clients.iter().all(works)),
            Property::<Self>::sometimes("a lock is granted after the loss", |_, state| {
                let is_late = |it: &Client| matches!(it.caller, Caller::Working { until, .. } if until > FIRST_TICK + LEASE);
                state.clients.iter().any(is_late)
            }),
        ]
    }
}

#[test]
fn the_roster_is_exclusive_after_each_loss_of_data() {
    for loss in [
        Loss::Flush,
        Loss::EmptyRestart,
        Loss::RestartFromSnapshot,
        Loss::Eviction,
    ] {
        let checker = World(loss, None)
            .checker()
            .finish_when(HasDiscoveries::AnyFailures)
            .spawn_bfs()
            .join();
        checker.assert_properties();
        let states = checker.unique_state_count();
        report(&format!("{loss:?} in {states} states: {EXCLUSION}"));
    }
}

#[test]
fn omitting_any_rule_of_the_roster_allows_two_holders() {
    for (loss, flaw) in [
        (Loss::Flush, Flaw::NoFloor),
        (Loss::RestartFromSnapshot, Flaw::EntriesDoNotBlock),
        (Loss::EmptyRestart, Flaw::NoReports),
        (Loss::Flush, Flaw::LostGuardsDoNotBlock),
        (Loss::Eviction, Flaw::NoTentativeGrants),
    ] {
        let checker = World(loss, Some(flaw)).checker();
        let checker = checker.finish_when(HasDiscoveries::AnyFailures);
        let trace = checker.spawn_bfs().join().discovery(EXCLUSION);
        let trace = trace.unwrap_or_else(|| panic!("{flaw:?} is exclusive"));
        eprintln!("{flaw:?}: {:?}", trace.into_actions());
    }
}
