//! The protocol in steps that may come in any order. Its rules are those of the library.
//!
//! Times are counted from the present, so that no run has an end. A request that takes long is as
//! one that is sent later, with more left of the lease; so who has just lost the lock may still
//! send some. What only keeps others out for longer is left out: a release that is lost, a request
//! that comes after its caller has given up.

use std::array::from_fn;
use std::fmt;
use std::time::Duration;

use leasehold::testing::quorum::{deadline, doubtful, majority, may_join, reached};
use stateright::{Model, Property};

use crate::quorum_model::state::{CLIENTS, Part, Phase, SERVERS, State};

/// How many ticks a lease lasts. No other is longer.
pub(crate) const LEASE: u8 = 2;
/// Longer than the margin of a lease, which is for clocks that run at different rates.
const TICK: Duration = Duration::from_secs(1);
/// The present.
const NOW: Duration = Duration::from_secs(3_600);

pub(crate) const EXCLUSION: &str = "one at a time has it";

/// A rule of the protocol, or what it relies upon.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rule {
    /// A server that may have forgotten a lock does not vote.
    Doubt,
    /// Nor does it count for who has the lock already.
    LaterDoubt,
    /// No clock steps forward.
    SteadyClock,
    /// The clocks of most do not, while all have the lock for the same client.
    SteadyClocks,
    /// More than half are needed.
    Majority,
    /// Who does not give the lock does not vote.
    Answers,
    /// A lease counts from before the request.
    EarlyStart,
    /// A server counts later only if most others have had the lock all the while.
    MostOthers,
}

/// What happens next, to a client, to a server, or between the two.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Tick,
    /// The request gets to the server.
    Ask(usize, usize),
    /// The answer gets to the client, and leaves it so many ticks.
    Hear(usize, usize, u8),
    /// The answer is lost.
    Miss(usize, usize),
    Renew(usize, usize),
    Leave(usize),
    Die(usize),
    /// The server restarts, and has forgotten who has the lock.
    Forget(usize),
    /// The server's clock steps forward.
    Jump(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Protocol {
    /// What does not hold.
    pub(crate) without: Option<Rule>,
    /// Only one wants the lock.
    pub(crate) is_alone: bool,
}

/// For how many ticks a client may rely on a lease that it asks for now.
fn validity() -> u8 {
    let end = deadline(NOW, TICK * u32::from(LEASE)).expect("a lease that can be");
    ticks(end - NOW)
}

/// How many ticks begin within that time.
fn ticks(time: Duration) -> u8 {
    let begins = |tick: &u8| TICK * u32::from(*tick) < time;
    (0..LEASE).take_while(begins).fold(0, |ticks, _| ticks + 1)
}

impl Protocol {
    fn has(self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn need(self) -> usize {
        match self.has(Rule::Majority) {
            true => majority(SERVERS),
            false => SERVERS / 2,
        }
    }

    /// Whether enough servers have the lock for the client, as far as it knows.
    fn is_enough(self, state: &State, client: usize) -> bool {
        reached(self.need(), state.held(client)).is_some()
    }

    /// Whether the client works under the lock.
    fn works(self, state: &State, client: usize) -> bool {
        state.clients[client].phase == Phase::Has && self.is_enough(state, client)
    }

    /// For how many ticks a server does not count for the client, since it may have forgotten
    /// somebody else.
    fn doubt(self, state: &State, client: usize, server: usize) -> u8 {
        let rule = match state.clients[client].phase {
            Phase::Wants => Rule::Doubt,
            Phase::Has | Phase::Dead => Rule::LaterDoubt,
        };
        let since = NOW - TICK * u32::from(state.servers[server].up);
        match self.has(rule) {
            true => ticks(doubtful(since, NOW, TICK * u32::from(LEASE))),
            false => 0,
        }
    }

    /// The server gives the lock if nobody has it there.
    fn ask(self, state: &mut State, client: usize, server: usize) {
        if state.servers[server].hold.is_some() {
            self.fail(state, client, server);
            return;
        }
        let (left, doubt) = (validity(), self.doubt(state, client, server));
        let there = &mut state.servers[server];
        there.hold = Some((client, LEASE));
        there.parts[client] = Part::Given { left, doubt };
    }

    /// The client counts what the server has given, or gives it back if that comes too late.
    fn hear(self, state: &mut State, client: usize, server: usize, left: u8) {
        let others = state.held(client).count();
        let is_first = state.clients[client].phase == Phase::Wants;
        if !is_first && !may_join(self.need(), others) && self.has(Rule::MostOthers) {
            state.give_back(client, server);
            return;
        }
        let left = match self.has(Rule::EarlyStart) {
            true => left,
            false => validity(),
        };
        self.count(state, client, server, left);
    }

    fn count(self, state: &mut State, client: usize, server: usize, left: u8) {
        state.servers[server].parts[client] = Part::Held(left);
        if self.is_enough(state, client) {
            state.clients[client].phase = Phase::Has;
        }
    }

    /// The client is not told that it was given the lock.
    fn fail(self, state: &mut State, client: usize, server: usize) {
        let is_first = state.clients[client].phase == Phase::Wants;
        match is_first && !self.has(Rule::Answers) {
            true => self.count(state, client, server, validity()),
            false => state.servers[server].parts[client] = Part::Nothing,
        }
    }

    /// Whether a clock may step forward.
    fn may_jump(self, state: &State) -> bool {
        let all = |client| state.held(client).count() == SERVERS;
        match self.without {
            Some(Rule::SteadyClock) => true,
            Some(Rule::SteadyClocks) => (0..CLIENTS).any(all),
            _ => false,
        }
    }

    /// Sees who has the lock. From when a client gets it until it has lost it, nobody else may.
    fn look(self, mut state: State) -> State {
        let works: [bool; CLIENTS] = from_fn(|client| self.works(&state, client));
        let working = works.iter().filter(|works| **works).count();
        for (client, works) in state.clients.iter_mut().zip(works) {
            match works {
                true if working > 1 || client.is_late => return State::broken(),
                true => {}
                false => client.is_late |= client.phase == Phase::Has && working > 0,
            }
        }
        state
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self.is_alone)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.is_broken {
            return;
        }
        for client in 0..CLIENTS {
            let (phase, works) = (state.clients[client].phase, self.works(state, client));
            if works && !self.is_alone {
                steps.push(Step::Die(client));
            }
            if phase != Phase::Dead {
                steps.push(Step::Leave(client));
            }
            for server in 0..SERVERS {
                match (phase, state.servers[server].parts[client]) {
                    (Phase::Dead, _) => {}
                    // Who does not have the lock gives back at once what does not count.
                    (_, Part::Nothing) if !works && self.doubt(state, client, server) > 0 => {}
                    // Who has lost all of it can have it again by no single server.
                    (Phase::Has, Part::Nothing) if state.held(client).next().is_none() => {}
                    (_, Part::Nothing) => steps.push(Step::Ask(client, server)),
                    (_, Part::Given { left, doubt: 0 }) => {
                        steps.push(Step::Hear(client, server, left));
                        steps.push(Step::Miss(client, server));
                    }
                    // Who has lost the lock only gives the rest back.
                    (Phase::Has, _) if !works => {}
                    (_, Part::Given { .. } | Part::Held(_)) => {
                        steps.push(Step::Renew(client, server));
                    }
                }
            }
        }
        steps.extend((0..SERVERS).map(Step::Forget));
        if self.may_jump(state) {
            steps.extend((0..SERVERS).map(Step::Jump));
        }
        steps.push(Step::Tick);
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Tick => state.tick(),
            Step::Ask(client, server) => self.ask(&mut state, client, server),
            Step::Hear(client, server, left) => self.hear(&mut state, client, server, left),
            Step::Miss(client, server) => self.fail(&mut state, client, server),
            Step::Renew(client, server) => state.renew(client, server, validity()),
            Step::Leave(client) => state.leave(client),
            Step::Die(client) => state.die(client),
            Step::Forget(server) => {
                state.forget(server);
                state.servers[server].has_forgotten |= self.is_alone && self.works(last, 0);
            }
            Step::Jump(server) => state.jump(server),
        }
        Some(self.look(state))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let gets = |model: &Self, state: &State| (0..CLIENTS).any(|one| model.works(state, one));
        let inherits = |model: &Self, state: &State| {
            let died = state.clients.iter().any(|one| one.phase == Phase::Dead);
            died && (0..CLIENTS).any(|one| model.works(state, one))
        };
        let outlives = |model: &Self, state: &State| {
            model.works(state, 0) && state.servers.iter().all(|server| server.has_forgotten)
        };
        match self.is_alone {
            true => vec![Property::sometimes(
                "who has it keeps it although every server forgets it, one after the other",
                outlives,
            )],
            false => vec![
                Property::always(EXCLUSION, |_, state: &State| !state.is_broken),
                Property::sometimes("somebody gets it", gets),
                Property::sometimes("somebody gets it after its holder died", inherits),
            ],
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |client: &usize| ["A", "B", "C"][*client];
        match self {
            Self::Tick => write!(f, "a tick"),
            Self::Ask(client, server) => write!(f, "{} asks {}", name(client), server + 1),
            Self::Hear(client, server, _) => write!(f, "{} hears {}", name(client), server + 1),
            Self::Miss(client, server) => write!(f, "{} misses {}", name(client), server + 1),
            Self::Renew(client, server) => write!(f, "{} renews {}", name(client), server + 1),
            Self::Leave(client) => write!(f, "{} leaves", name(client)),
            Self::Die(client) => write!(f, "{} dies", name(client)),
            Self::Forget(server) => write!(f, "{} forgets", server + 1),
            Self::Jump(server) => write!(f, "the clock of {} jumps", server + 1),
        }
    }
}
