//! The votes of one round, and what they add up to.

use std::time::Duration;

use super::fence::Counter;
use super::protocol::{Action, Link};
use super::{Server, Step};
use crate::error::{Answer, Error, Result};
use crate::model::{Tally, Timestamp, Token, majority, tally};

/// One ballot per server.
pub(super) struct Ballots(Vec<Ballot>);

pub(super) struct Ballot {
    state: State,
    sent_at: Timestamp,
    /// How long the server's latest reply took, including the time to connect.
    pub(super) round_trip: Duration,
}

enum State {
    Pending(Previous),
    /// The grant of a fenced lock has a counter.
    Granted(Option<Counter>),
    /// The grant has expired, or its server has lost it.
    Ended,
    Busy,
    /// The server has failed or is quarantined.
    Refused(Answer),
}

/// The vote that a pending one replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Previous {
    None,
    /// A grant that the caller has released.
    Released,
    Busy,
    /// Busy, but possibly with a hold that this client was releasing.
    BusyDuringRelease,
}

impl Ballot {
    /// Returns the server's result if the round ends now. A retry gets less than a full timeout,
    /// so its server keeps its last known state. Otherwise a slow link would look like an outage.
    fn answer(&self) -> &Answer {
        match &self.state {
            State::Granted(_) => &Answer::Given,
            State::Pending(Previous::None) => &Answer::Silent,
            State::Pending(Previous::Released) | State::Ended => &Answer::Free,
            State::Pending(Previous::Busy | Previous::BusyDuringRelease) | State::Busy => {
                &Answer::Busy
            }
            State::Refused(answer) => answer,
        }
    }

    pub(super) fn is_grant(&self) -> bool {
        matches!(self.state, State::Granted(_))
    }

    /// Returns `true` if the server's latest reply was busy.
    pub(super) fn is_busy(&self) -> bool {
        matches!(self.answer(), Answer::Busy)
    }

    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, State::Pending(_))
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.state, State::Pending(Previous::None))
    }

    pub(super) fn is_refused(&self) -> bool {
        matches!(self.state, State::Refused(_))
    }

    /// Returns `true` if the server has replied with a grant or busy.
    fn is_definite(&self) -> bool {
        !self.is_silent() && !self.is_refused()
    }

    fn request(&mut self, server: usize, previous: Previous, delay: Duration, step: &mut Step<'_>) {
        self.state = State::Pending(previous);
        self.sent_at = step.now.after(delay);
        step.actions.push(Action::Vote(server, delay));
    }
}

impl Ballots {
    pub(super) fn request(servers: usize, step: &mut Step<'_>) -> Self {
        let request = |server| {
            step.actions.push(Action::Vote(server, Duration::ZERO));
            Ballot {
                state: State::Pending(Previous::None),
                sent_at: step.now,
                round_trip: Duration::ZERO,
            }
        };
        Self((0..servers).map(request).collect())
    }

    pub(super) fn on_vote(
        &mut self,
        server: usize,
        answer: Answer,
        token: Option<Token>,
        now: Timestamp,
    ) {
        let ballot = &mut self.0[server];
        debug_assert!(ballot.is_pending());
        // The wait for a release is no part of a round trip.
        if !matches!(ballot.state, State::Pending(Previous::BusyDuringRelease)) {
            ballot.round_trip = now.since(ballot.sent_at);
        }
        ballot.state = match answer {
            Answer::Given => State::Granted(token.map(Counter::new)),
            Answer::Busy => State::Busy,
            other => State::Refused(other),
        };
    }

    pub(super) fn on_own_release(&mut self, server: usize, now: Timestamp) {
        self.on_vote(server, Answer::Busy, None, now);
        self.0[server].state = State::Pending(Previous::BusyDuringRelease);
    }

    pub(super) fn on_grant_ended(&mut self, server: usize) {
        self.0[server].state = State::Ended;
    }

    pub(super) fn on_stored(&mut self, server: usize, result: Result<Token>) {
        if let State::Granted(Some(counter)) = &mut self.0[server].state {
            counter.on_stored(result);
        }
    }

    /// Asks the selected servers again after `delay`, and releases their grants now.
    pub(super) fn retry(
        &mut self,
        delay: Duration,
        select: impl Fn(&Ballot) -> bool,
        step: &mut Step<'_>,
    ) {
        for (server, ballot) in self.0.iter_mut().enumerate() {
            match ballot.state {
                _ if !select(ballot) => {}
                State::Granted(_) => ballot.request(server, Previous::Released, delay, step),
                State::Busy => ballot.request(server, Previous::Busy, delay, step),
                State::Pending(_) | State::Ended | State::Refused(_) => {}
            }
        }
    }

    /// Requests a new vote from each server that has gone down or lost its grant since it replied.
    /// The old vote could hide a lost quorum.
    pub(super) fn replace_outdated(&mut self, servers: &[Server], step: &mut Step<'_>) {
        for (server, ballot) in self.0.iter_mut().enumerate() {
            let is_down = servers[server].link == Link::Down;
            if matches!(ballot.state, State::Ended) || (is_down && is_reachable(ballot.answer())) {
                ballot.request(server, Previous::None, Duration::ZERO, step);
            }
        }
    }

    /// Returns the servers with the selected ballots.
    pub(super) fn servers(&self, select: impl Fn(&Ballot) -> bool) -> impl Iterator<Item = usize> {
        (0..self.0.len()).filter(move |&server| select(&self.0[server]))
    }

    pub(super) fn grants(&self) -> usize {
        self.servers(Ballot::is_grant).count()
    }

    /// Returns the counters of a fenced lock's grants, with their servers.
    pub(super) fn counters(&mut self) -> Vec<(usize, &mut Counter)> {
        let ballots = self.0.iter_mut().enumerate();
        let counters = ballots.filter_map(|(server, ballot)| match &mut ballot.state {
            State::Granted(Some(counter)) => Some((server, counter)),
            _ => None,
        });
        counters.collect()
    }

    /// Returns `true` if the caller cannot win without a server that was busy or has failed, and can
    /// tell a busy lock from an outage.
    pub(super) fn is_lost(&self) -> bool {
        let size = self.0.len();
        let result = |votes: usize, open: usize| tally(size, votes, size - votes - open);
        let may_be_free = |ballot: &Ballot| matches!(ballot.state, State::Pending(previous) if previous != Previous::Busy);
        let definite = self.servers(Ballot::is_definite).count();
        result(self.grants(), self.servers(may_be_free).count()) == Tally::Lost
            && result(definite, self.servers(Ballot::is_silent).count()) != Tally::Open
    }

    pub(super) fn has_definite_majority(&self) -> bool {
        self.servers(Ballot::is_definite).count() >= majority(self.0.len())
    }

    /// Returns how long the slowest grant or busy reply took.
    pub(super) fn longest_round_trip(&self) -> Duration {
        self.longest_round_trip_of(Ballot::is_definite)
    }

    pub(super) fn longest_round_trip_of(&self, select: impl Fn(&Ballot) -> bool) -> Duration {
        let selected = self.0.iter().filter(|ballot| select(ballot));
        selected
            .map(|ballot| ballot.round_trip)
            .max()
            .unwrap_or_default()
    }

    /// Returns `true` if the caller has the grant of the first listed server that has replied with
    /// a grant or busy.
    pub(super) fn holds_first(&self) -> bool {
        let first = self.0.iter().find(|ballot| ballot.is_definite());
        first.is_some_and(Ballot::is_grant)
    }

    /// Returns the error of a round without a definite majority.
    pub(super) fn no_quorum(&self) -> Error {
        let answers = self.0.iter().map(Ballot::answer);
        for answer in answers.clone() {
            if let Answer::Failed(closed @ Error::Closed(_)) = answer {
                return closed.clone();
            }
        }
        // The machine knows no addresses, so `acquire` replaces these names.
        let names = (1..).map(|number| format!("server {number}"));
        Error::no_quorum(names.zip(answers.cloned()))
    }
}

/// Returns `true` if the server works, even if it is quarantined or in its failover grace.
pub(crate) fn is_reachable(answer: &Answer) -> bool {
    match answer {
        Answer::Failed(error) => error.grace_remaining().is_some(),
        Answer::Silent => false,
        Answer::Given | Answer::Free | Answer::Busy | Answer::Forgetful(_) => true,
    }
}
