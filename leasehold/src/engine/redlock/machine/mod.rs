//! The decisions of one acquire call. Performs no I/O.
//!
//! | [`Phase`] | Is followed by |
//! |---|---|
//! | `New` | `Waiting` if the lock is known to be contended, or else `Voting` |
//! | `Voting` | `Won`, `Waiting` if the lock is busy or split, or `BackingOff` without a quorum |
//! | `Waiting` | `Voting` after a release without a pause, or if a majority reads as free |
//! | `Sleeping`, which replaces `Waiting` if the call only polls | `Voting` |
//! | `BackingOff` | `Voting` |
//! | `Won` | The guard, or `BackingOff` if its lease has expired |
//! | Any that would wait, once the [`Budget`] is spent | `Ended`, or `Voting` for a last round |
//!
//! Invariants:
//!
//! - A call has grants only while it is `Voting` or has `Won`.
//! - It reports a busy lock only after a round, or during the pause after a rival's release.
//! - It starts no round during a [pause](crate::engine::wait::rotation), except for its last one or
//!   after an outage.
//! - After [`Machine::handle`], the next timeout is in the future.

mod ballots;
mod fence;
mod notifications;
mod protocol;
mod reads;
mod round;
#[cfg(test)]
mod search;
mod tie;

use std::time::Duration;

pub(super) use self::ballots::is_reachable;
use self::notifications::Notifications;
pub(super) use self::protocol::{Action, Event, Found, Link, Polling, Settings};
use self::reads::{Reads, Verdict};
use self::round::{Outcome, Round};
use crate::engine::send::budget::Budget;
use crate::engine::spec::request::MIN_REQUEST_TIME;
use crate::engine::wait::rotation::Rotation;
use crate::error::{Answer, Error};
use crate::model::{Backoff, Timestamp, majority};

/// The delay after a round in which too many servers were unreachable or quarantined.
const NO_QUORUM_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(50), Duration::from_millis(500), 2);
/// How many round trips a round, or its rollback, may take before it counts as stalled.
const PATIENCE: u32 = 2;
/// The last round trip may have included an outage.
const MAX_READ_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Machine {
    phase: Phase,
    call: Call,
}

enum Phase {
    New,
    Voting(Round, Cause),
    Waiting(Reads),
    /// A call that only polls votes at this time. A read first would let every rival overtake it.
    Sleeping(Timestamp),
    /// The next round starts at this time, unless the call ends with this error.
    BackingOff(Timestamp, Box<Error>),
    /// The driver returns the guard, or reports that it has [expired](Event::Expired).
    Won,
    Ended,
}

/// Why a round has started.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Uncontended,
    /// A majority has read as free, or a call that only polls has slept.
    Poll,
    Other,
}

/// What outlasts a phase.
struct Call {
    settings: Settings,
    /// An outage is a time in which too few servers are reachable.
    budget: Budget,
    servers: Vec<Server>,
    notifications: Notifications,
    /// The latest time during the call at which the lock was known to be busy.
    seen_busy_at: Option<Timestamp>,
    own_release_at: Option<Timestamp>,
    polls: u32,
    failed_rounds: u32,
}

#[derive(Clone, Copy)]
struct Server {
    link: Link,
    last_vote: LastVote,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LastVote {
    Usable,
    /// The server is full or quarantined, for example. It reads as free, but cannot grant the lock.
    Refused(Timestamp),
    /// It has timed out in a round without a quorum.
    Missing,
}

/// The inputs and outputs of one call to [`Machine::handle`].
struct Step<'a> {
    now: Timestamp,
    rotation: &'a mut Rotation,
    actions: Vec<Action>,
}

impl Machine {
    pub(super) fn new(settings: Settings, budget: Budget) -> Self {
        let server = Server {
            link: Link::Connected,
            last_vote: LastVote::Usable,
        };
        let call = Call {
            servers: vec![server; settings.servers],
            notifications: Notifications::new(settings.servers),
            settings,
            budget,
            seen_busy_at: None,
            own_release_at: None,
            polls: 0,
            failed_rounds: 0,
        };
        Self {
            phase: Phase::New,
            call,
        }
    }

    /// Applies all `events` that have arrived, and then decides what to do. The driver calls this
    /// at the start, after events, and at the [next timeout](Self::next_timeout).
    pub(super) fn handle(
        &mut self,
        now: Timestamp,
        events: impl IntoIterator<Item = Event>,
        rotation: &mut Rotation,
    ) -> Vec<Action> {
        let mut step = Step {
            now,
            rotation,
            actions: vec![],
        };
        for event in events {
            self.apply(event, &mut step);
        }
        while let Some(next) = self.advance(&mut step) {
            self.phase = next;
        }
        debug_assert!(self.next_timeout() > now);
        step.actions
    }

    pub(super) fn next_timeout(&self) -> Timestamp {
        match &self.phase {
            Phase::Voting(round, _) => round.next_timeout(),
            Phase::Waiting(reads) => reads.next_timeout().min(self.call.budget.wait_end()),
            Phase::Sleeping(end) | Phase::BackingOff(end, _) => *end,
            Phase::New | Phase::Won | Phase::Ended => Timestamp::NEVER,
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.phase, Phase::Waiting(_) | Phase::Sleeping(_))
    }

    /// Returns when a round that starts `now` times out.
    pub(super) fn round_deadline(&self, now: Timestamp) -> Timestamp {
        self.call.round_deadline(now)
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.call.budget
    }

    fn apply(&mut self, event: Event, step: &mut Step<'_>) {
        let call = &mut self.call;
        let now = step.now;
        match (event, &mut self.phase) {
            (Event::Link(server, link), _) => call.servers[server].link = link,
            (Event::Notified(server), _) => call.notifications.add(server, now, step.rotation),
            (Event::Voted(server, answer, token), Phase::Voting(round, _)) => {
                call.servers[server].last_vote = match answer {
                    Answer::Given | Answer::Busy => LastVote::Usable,
                    _ => LastVote::Refused(now),
                };
                round.ballots.on_vote(server, answer, token, now);
            }
            (Event::BehindOwnRelease(server), Phase::Voting(round, _)) => {
                round.ballots.on_own_release(server, now);
            }
            (Event::GrantEnded(server), Phase::Voting(round, _)) => {
                round.ballots.on_grant_ended(server);
            }
            (Event::Stored(server, result), Phase::Voting(round, _)) => {
                round.ballots.on_stored(server, result);
            }
            (Event::Expired, Phase::Won) => {
                let message =
                    "the lease expired before a quorum of servers replied; use a longer TTL";
                self.phase = call.fail(Error::unavailable(message), step);
            }
            (Event::Read(server, found), Phase::Waiting(reads)) => {
                reads.on_reply(server, found, call, step);
            }
            (Event::Changed, Phase::Waiting(reads)) => reads.schedule(after_change(step)),
            (Event::PollDue, Phase::Waiting(reads)) => reads.schedule(now),
            (Event::PollDue, Phase::Sleeping(end)) => *end = now,
            (Event::OwnRelease, Phase::Waiting(_) | Phase::Sleeping(_)) => self.phase = Phase::New,
            (Event::OwnRelease, _) => call.own_release_at = Some(now),
            // A lost round is followed by a read, so it needs no wake-up.
            _ => {}
        }
    }

    /// Returns the next phase if the current one is over.
    fn advance(&mut self, step: &mut Step<'_>) -> Option<Phase> {
        let call = &mut self.call;
        match &mut self.phase {
            Phase::New => Some(call.begin(step)),
            Phase::Voting(round, cause) => {
                let outcome = round.advance(call, step)?;
                Some(call.end_round(round, *cause, outcome, step))
            }
            Phase::Waiting(reads) => call.keep_waiting(reads, step),
            Phase::Sleeping(end) | Phase::BackingOff(end, _) if step.now < *end => None,
            Phase::Sleeping(_) => Some(call.vote(Cause::Poll, step)),
            Phase::BackingOff(..) if call.budget.may_wait(step.now) => {
                Some(call.vote(Cause::Other, step))
            }
            Phase::BackingOff(_, error) => Some(end(Action::Fail(error.clone()), step)),
            Phase::Won | Phase::Ended => None,
        }
    }
}

impl Call {
    fn quorum(&self) -> usize {
        majority(self.servers.len())
    }

    fn begin(&mut self, step: &mut Step<'_>) -> Phase {
        if !self.budget.may_wait(step.now) {
            self.vote(Cause::Other, step)
        } else if !step.rotation.is_contended(step.now) {
            step.rotation.forget_place(step.now);
            self.vote(Cause::Uncontended, step)
        } else if step.rotation.is_holding() {
            self.wait(after_change(step), step)
        } else {
            self.wait(step.now, step)
        }
    }

    /// A round outlasts a wait that is about to end, unless too few servers were reachable just before.
    fn round_deadline(&self, now: Timestamp) -> Timestamp {
        let timeout = self.settings.node_timeout;
        let deadline = self.budget.within_wait(now, timeout);
        match self.budget.failing_since() {
            Some(_) if !self.budget.is_stale(now) => deadline,
            _ => deadline.max(now.after(timeout.min(MIN_REQUEST_TIME))),
        }
    }

    fn vote(&mut self, cause: Cause, step: &mut Step<'_>) -> Phase {
        let deadline = self.round_deadline(step.now);
        self.notifications.discard();
        step.actions.push(Action::CancelReads);
        Phase::Voting(Round::start(self.servers.len(), deadline, step), cause)
    }

    fn wait(&self, check_at: Timestamp, step: &mut Step<'_>) -> Phase {
        step.actions.extend([Action::CancelReads, Action::Listen]);
        if let Polling::Only(_) = self.settings.polling {
            let end = check_at.max(step.rotation.pause_end());
            return Phase::Sleeping(end.min(self.budget.wait_end()));
        }
        Phase::Waiting(Reads::new(self.servers.len(), check_at))
    }

    fn end_round(
        &mut self,
        round: &Round,
        cause: Cause,
        outcome: Outcome,
        step: &mut Step<'_>,
    ) -> Phase {
        match outcome {
            Outcome::Won(voters, token) => {
                step.actions.push(Action::Accept(voters, token));
                return Phase::Won;
            }
            Outcome::Failed(error) => return self.fail(error, step),
            Outcome::Busy => self.on_busy(round.started, step),
            Outcome::Split => self.end_outage(step),
        }
        if !self.budget.may_wait(step.now) {
            return end(Action::GiveUp, step);
        }
        if cause == Cause::Uncontended {
            // The previous round trip may be old, and must not lengthen the pauses.
            step.rotation
                .set_round_trip(round.ballots.longest_round_trip());
        }
        // A caller that has polled and got nothing was only late. More delay would starve it.
        if cause != Cause::Poll || round.ballots.grants() > 0 {
            step.rotation.on_loss();
        }
        step.actions.push(Action::RollBack);
        let check_at = match &self.settings.polling {
            Polling::Only(backoff) if self.own_release_at.is_none_or(|at| at < round.started) => {
                let delay = backoff
                    .delay(self.polls)
                    .saturating_add(step.rotation.draw_pause());
                self.polls = self.polls.saturating_add(1);
                step.now.after(delay)
            }
            _ => after_change(step),
        };
        self.wait(check_at, step)
    }

    fn keep_waiting(&mut self, reads: &mut Reads, step: &mut Step<'_>) -> Option<Phase> {
        let now = step.now;
        if !self.budget.may_wait(now) {
            // A last round during a pause would overtake the rival whose turn it is.
            return Some(
                if self.is_known_busy(now) && now < step.rotation.pause_end() {
                    end(Action::GiveUp, step)
                } else {
                    self.vote(Cause::Other, step)
                },
            );
        }
        if self.notifications.take_release(now, step.rotation) {
            let held_at = now.before(step.rotation.round_trip());
            if held_at > self.budget.started {
                self.on_busy(held_at, step);
            }
            step.rotation.start_pause(now);
            return Some(if now < step.rotation.pause_end() {
                self.wait(now, step)
            } else {
                self.vote(Cause::Other, step)
            });
        }
        match reads.verdict() {
            Verdict::Open => {}
            Verdict::Busy(sent_at) => self.on_busy(sent_at, step),
            // The client has released the lock since the read began.
            _ if now < step.rotation.pause_end() => return Some(self.wait(now, step)),
            Verdict::Free(round_trip) => {
                step.rotation.set_round_trip(round_trip);
                return Some(self.vote(Cause::Poll, step));
            }
            // A round reports the cause, and may need fewer permissions.
            Verdict::Failed => {
                let round = self.vote(Cause::Other, step);
                self.budget.begin_outage(now);
                return Some(round);
            }
        }
        reads.send_if_due(&self.settings.polling, step);
        None
    }

    fn on_busy(&mut self, sent_at: Timestamp, step: &mut Step<'_>) {
        if self.seen_busy_at.is_none_or(|at| at < sent_at) {
            self.seen_busy_at = Some(sent_at);
            self.end_outage(step);
            step.actions.push(Action::ShareBusy(sent_at));
        }
    }

    /// Returns `true` if the call may give up a split round: it will read the lock afterwards, or it
    /// can already report it as busy.
    fn may_leave_split(&self, now: Timestamp) -> bool {
        !matches!(self.settings.polling, Polling::Only(_))
            && (self.budget.may_wait(now) || self.seen_busy_at.is_some())
    }

    /// Returns `true` if the call ends with its current round, and no earlier one has shown a holder.
    fn is_last_chance(&self, now: Timestamp) -> bool {
        !self.budget.may_wait(now) && self.seen_busy_at.is_none()
    }

    /// Returns `true` if a recent result shows a busy lock, and a majority is still connected.
    fn is_known_busy(&self, now: Timestamp) -> bool {
        let connected = self
            .servers
            .iter()
            .filter(|server| server.link == Link::Connected);
        let oldest = now.before(self.settings.node_timeout);
        self.seen_busy_at.is_some_and(|at| at >= oldest) && connected.count() >= self.quorum()
    }

    fn end_outage(&mut self, step: &mut Step<'_>) {
        self.budget.end_outage();
        step.actions.push(Action::ShareOutage(None));
    }

    /// Ends the call if `error` is permanent, or if an outage has lasted too long.
    fn fail(&mut self, error: Error, step: &mut Step<'_>) -> Phase {
        let now = step.now;
        let error = Box::new(error);
        if !error.is_retryable() || !self.budget.may_wait(now) {
            return end(Action::Fail(error), step);
        }
        if let Error::NoQuorum(failure) = &*error
            && failure
                .answers()
                .iter()
                .filter(|answer| is_reachable(answer))
                .count()
                >= self.quorum()
        {
            self.end_outage(step);
        } else {
            step.actions.push(Action::ShareOutage(Some(error.clone())));
            let since = self.budget.begin_outage(now);
            if now >= self.budget.outage_end(since, &self.settings.stopped_time) {
                return end(Action::Fail(error), step);
            }
        }
        step.actions.push(Action::RollBack);
        let delay = NO_QUORUM_BACKOFF.delay(self.failed_rounds);
        self.failed_rounds = self.failed_rounds.saturating_add(1);
        self.seen_busy_at = None;
        Phase::BackingOff(self.budget.within_wait(now, delay), error)
    }
}

/// Returns when to read after a change that was no release. By then, a rival's round has ended.
fn after_change(step: &Step<'_>) -> Timestamp {
    let rival_round = (step.rotation.round_trip() * PATIENCE).min(MAX_READ_DELAY);
    step.now.after(rival_round + step.rotation.draw_pause())
}

fn end(result: Action, step: &mut Step<'_>) -> Phase {
    step.actions.push(result);
    Phase::Ended
}
