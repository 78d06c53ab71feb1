//! The protocol as a set of interleavable steps. It calls the library's own quorum rules.
//!
//! Times are relative to the present, so the state space is finite although runs are unbounded. A
//! slow request is modeled as one sent later with a longer remaining lease, so a client that has
//! just lost the lock may still send requests. Events that only keep the lock busy for longer are
//! omitted: lost releases, and requests that arrive after their caller has given up.

use std::array::from_fn;
use std::fmt;
use std::time::Duration;

use leasehold::testing::quorum::{deadline, doubtful, majority, may_join, reached};
use stateright::{Model, Property};

use crate::quorum_model::state::{CLIENTS, Grant, Phase, SERVERS, State};

/// The length of a lease in ticks, which is also the maximum TTL.
pub(crate) const LEASE: u8 = 2;
/// Longer than a lease's clock drift margin.
const TICK: Duration = Duration::from_secs(1);
/// An arbitrary value for the current time.
const NOW: Duration = Duration::from_secs(3_600);

pub(crate) const EXCLUSION: &str = "mutual exclusion";

/// A rule or an assumption of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rule {
    /// A recently restarted server does not count toward the quorum.
    Quarantine,
    /// The same applies to a late grant for a client that already holds the lock.
    LateGrantQuarantine,
    /// No server clock jumps forward.
    NoClockJump,
    /// A majority of clocks does not jump forward, even while one client holds every server.
    NoMajorityClockJump,
    /// A quorum is more than half of the servers.
    Majority,
    /// Only a grant counts as a vote.
    OnlyGrantsVote,
    /// A lease starts when the request is sent.
    LeaseFromRequest,
    /// A late grant counts only if a majority of the other servers has been held continuously.
    LateGrantNeedsMajority,
}

/// A transition. Its indices are a client, a server, or both in that order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Tick,
    /// An acquire request reaches the server.
    Request(usize, usize),
    /// The grant reaches the client with this many ticks left.
    Reply(usize, usize, u8),
    /// The reply is lost.
    LoseReply(usize, usize),
    Renew(usize, usize),
    Release(usize),
    Crash(usize),
    /// The server restarts and loses its data.
    Restart(usize),
    /// The server's clock jumps forward.
    JumpClock(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Protocol {
    /// The rule to omit.
    pub(crate) without: Option<Rule>,
    /// Whether only one client is active.
    pub(crate) single_client: bool,
}

/// Returns the number of ticks for which a client may rely on a lease requested now.
fn validity() -> u8 {
    let end = deadline(NOW, TICK * u32::from(LEASE)).expect("the lease is valid");
    ticks(end - NOW)
}

/// Returns the number of ticks that begin within `time`.
fn ticks(time: Duration) -> u8 {
    let begins = |tick: &u8| TICK * u32::from(*tick) < time;
    (0..LEASE).take_while(begins).fold(0, |ticks, _| ticks + 1)
}

impl Protocol {
    fn has(self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    fn quorum_size(self) -> usize {
        if self.has(Rule::Majority) {
            majority(SERVERS)
        } else {
            SERVERS / 2
        }
    }

    /// Returns `true` if the client believes that it holds a quorum of the servers.
    fn has_quorum(self, state: &State, client: usize) -> bool {
        reached(self.quorum_size(), state.held(client)).is_some()
    }

    /// Returns `true` if the client is in its critical section.
    fn is_holding(self, state: &State, client: usize) -> bool {
        state.clients[client].phase == Phase::Acquired && self.has_quorum(state, client)
    }

    /// Returns the number of ticks for which the client must ignore the server, which may have lost
    /// another client's hold in a restart.
    fn quarantine(self, state: &State, client: usize, server: usize) -> u8 {
        let rule = match state.clients[client].phase {
            Phase::Acquiring => Rule::Quarantine,
            Phase::Acquired | Phase::Dead => Rule::LateGrantQuarantine,
        };
        let since = NOW - TICK * u32::from(state.servers[server].uptime);
        if self.has(rule) {
            ticks(doubtful(since, NOW, TICK * u32::from(LEASE)))
        } else {
            0
        }
    }

    /// Executes an acquire request, which the server grants if the lock is free there.
    fn request(self, state: &mut State, client: usize, server: usize) {
        if state.servers[server].hold.is_some() {
            self.fail(state, client, server);
            return;
        }
        let (left, quarantine) = (validity(), self.quarantine(state, client, server));
        let there = &mut state.servers[server];
        there.hold = Some((client, LEASE));
        there.grants[client] = Grant::Pending { left, quarantine };
    }

    /// Delivers a grant. The client counts it, or releases it if it arrives too late.
    fn reply(self, state: &mut State, client: usize, server: usize, left: u8) {
        let others = state.held(client).count();
        let is_first = state.clients[client].phase == Phase::Acquiring;
        if !is_first
            && !may_join(self.quorum_size(), others)
            && self.has(Rule::LateGrantNeedsMajority)
        {
            state.release_on(client, server);
            return;
        }
        let left = if self.has(Rule::LeaseFromRequest) {
            left
        } else {
            validity()
        };
        self.count(state, client, server, left);
    }

    fn count(self, state: &mut State, client: usize, server: usize, left: u8) {
        state.servers[server].grants[client] = Grant::Held(left);
        if self.has_quorum(state, client) {
            state.clients[client].phase = Phase::Acquired;
        }
    }

    /// Handles a denied request or a lost reply.
    fn fail(self, state: &mut State, client: usize, server: usize) {
        let is_first = state.clients[client].phase == Phase::Acquiring;
        if is_first && !self.has(Rule::OnlyGrantsVote) {
            self.count(state, client, server, validity());
        } else {
            state.servers[server].grants[client] = Grant::None;
        }
    }

    /// Returns `true` if the omitted rule allows a clock jump in this state.
    fn may_jump(self, state: &State) -> bool {
        let all = |client| state.held(client).count() == SERVERS;
        match self.without {
            Some(Rule::NoClockJump) => true,
            Some(Rule::NoMajorityClockJump) => (0..CLIENTS).any(all),
            _ => false,
        }
    }

    /// Checks that no other client holds the lock between a client's acquire and its last valid
    /// use.
    fn check_exclusion(self, mut state: State) -> State {
        let is_holding: [bool; CLIENTS] = from_fn(|client| self.is_holding(&state, client));
        let holders = is_holding.iter().filter(|is_holding| **is_holding).count();
        for (client, is_holding) in state.clients.iter_mut().zip(is_holding) {
            if !is_holding {
                client.is_superseded |= client.phase == Phase::Acquired && holders > 0;
            } else if holders > 1 || client.is_superseded {
                return State::broken();
            }
        }
        state
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self.single_client)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.is_broken {
            return;
        }
        for client in 0..CLIENTS {
            let (phase, is_holding) = (state.clients[client].phase, self.is_holding(state, client));
            if is_holding && !self.single_client {
                steps.push(Step::Crash(client));
            }
            if phase != Phase::Dead {
                steps.push(Step::Release(client));
            }
            for server in 0..SERVERS {
                match (phase, state.servers[server].grants[client]) {
                    (Phase::Dead, _) => {}
                    // A client without the lock immediately releases a grant from a quarantined
                    // server.
                    (_, Grant::None)
                        if !is_holding && self.quarantine(state, client, server) > 0 => {}
                    // A client that has lost every server cannot regain the lock through a late
                    // grant.
                    (Phase::Acquired, Grant::None) if state.held(client).next().is_none() => {}
                    (_, Grant::None) => steps.push(Step::Request(client, server)),
                    (
                        _,
                        Grant::Pending {
                            left,
                            quarantine: 0,
                        },
                    ) => {
                        steps.push(Step::Reply(client, server, left));
                        steps.push(Step::LoseReply(client, server));
                    }
                    // A client that has lost the lock only releases its remaining grants.
                    (Phase::Acquired, _) if !is_holding => {}
                    (_, Grant::Pending { .. } | Grant::Held(_)) => {
                        steps.push(Step::Renew(client, server));
                    }
                }
            }
        }
        steps.extend((0..SERVERS).map(Step::Restart));
        if self.may_jump(state) {
            steps.extend((0..SERVERS).map(Step::JumpClock));
        }
        steps.push(Step::Tick);
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::Tick => state.tick(),
            Step::Request(client, server) => self.request(&mut state, client, server),
            Step::Reply(client, server, left) => self.reply(&mut state, client, server, left),
            Step::LoseReply(client, server) => self.fail(&mut state, client, server),
            Step::Renew(client, server) => state.renew(client, server, validity()),
            Step::Release(client) => state.release(client),
            Step::Crash(client) => state.crash(client),
            Step::Restart(server) => {
                state.restart(server);
                state.servers[server].has_restarted |=
                    self.single_client && self.is_holding(last, 0);
            }
            Step::JumpClock(server) => state.jump_clock(server),
        }
        Some(self.check_exclusion(state))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let acquires =
            |model: &Self, state: &State| (0..CLIENTS).any(|one| model.is_holding(state, one));
        let acquires_after_crash = |model: &Self, state: &State| {
            let died = state.clients.iter().any(|one| one.phase == Phase::Dead);
            died && (0..CLIENTS).any(|one| model.is_holding(state, one))
        };
        let survives_restarts = |model: &Self, state: &State| {
            model.is_holding(state, 0) && state.servers.iter().all(|server| server.has_restarted)
        };
        if self.single_client {
            vec![Property::sometimes(
                "a hold survives a rolling restart of all servers",
                survives_restarts,
            )]
        } else {
            vec![
                Property::always(EXCLUSION, |_, state: &State| !state.is_broken),
                Property::sometimes("a client acquires the lock", acquires),
                Property::sometimes(
                    "a client acquires the lock after its holder crashed",
                    acquires_after_crash,
                ),
            ]
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |client: &usize| ["A", "B", "C"][*client];
        match self {
            Self::Tick => write!(f, "a tick"),
            Self::Request(client, server) => write!(f, "{} requests {}", name(client), server + 1),
            Self::Reply(client, server, _) => {
                write!(f, "{} is granted {}", name(client), server + 1)
            }
            Self::LoseReply(client, server) => {
                write!(f, "{} gets no reply from {}", name(client), server + 1)
            }
            Self::Renew(client, server) => write!(f, "{} renews {}", name(client), server + 1),
            Self::Release(client) => write!(f, "{} releases", name(client)),
            Self::Crash(client) => write!(f, "{} crashes", name(client)),
            Self::Restart(server) => write!(f, "{} restarts", server + 1),
            Self::JumpClock(server) => write!(f, "the clock of {} jumps", server + 1),
        }
    }
}
