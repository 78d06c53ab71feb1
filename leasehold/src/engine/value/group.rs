//! Groups a client's callers that wait for one value, so that they cost the store as much as one.
//!
//! A task reads the value and the lock for the whole group. If the lock is free, the first caller
//! that sees this makes the one *attempt* to acquire it. Only then do the others depend
//! on it, so the client [preempts](crate::engine::stall) an attempt that is no longer polled.
//!
//! The callers take turns at attempts, so they share one patience. Otherwise each slow caller would
//! have to be preempted once before any could finish.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use crate::engine::stall::Patience;
use crate::engine::stall::call::Caller;
use crate::engine::stall::monitor::{Contended, StallMonitor, Visit};
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::op::value::Current;
use crate::sync::Mutex;
use crate::telemetry::WakeCause;

/// The result of one request of a group.
#[derive(Clone)]
pub(super) struct Reading {
    /// Counts the group's requests, in the order in which they were sent.
    pub(super) number: u64,
    /// When the group last stopped waiting for a holder.
    pub(super) held_until: Option<Timestamp>,
    pub(super) cause: Option<WakeCause>,
    pub(super) result: Result<Current>,
}

#[derive(Default)]
pub(super) struct ValueWaiters(Mutex<HashMap<Name, Arc<Group>>>);

#[derive(Default)]
pub(super) struct Group {
    pub(super) latest: watch::Sender<Option<Reading>>,
    /// Notified when the next read has been brought forward.
    pub(super) rescheduled: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    has_task: bool,
    /// The number of the last request.
    sent: u64,
    /// When to read again, if no notification comes first.
    read_at: Option<Timestamp>,
    /// The number of waiters with each outage timeout.
    waiters: BTreeMap<Duration, usize>,
    /// The last reply has shown a holder.
    is_held: bool,
    held_until: Option<Timestamp>,
    /// The caller that is making an attempt.
    attempt: Option<Caller>,
    /// The longest patience of any caller that has come back after a preemption.
    patience: Option<Patience>,
    /// Some waiter was polled at this time, and once more since.
    polled_again_since: Option<Timestamp>,
    /// The stall monitor watches this group.
    is_watched: bool,
    /// Earlier readings precede the reply to the last acquire.
    first_for_attempt: u64,
}

impl ValueWaiters {
    /// Returns the group, and a receiver that keeps its task running.
    pub(super) fn join(
        &self,
        name: &Name,
        outage: Duration,
    ) -> (Arc<Group>, watch::Receiver<Option<Reading>>) {
        let mut all = self.0.lock();
        let group = all.entry(name.clone()).or_default();
        *group.state.lock().waiters.entry(outage).or_default() += 1;
        (Arc::clone(group), group.latest.subscribe())
    }

    pub(super) fn leave(&self, name: &Name, group: &Group, outage: Duration) {
        let mut all = self.0.lock();
        let waiters = &mut group.state.lock().waiters;
        match waiters.get_mut(&outage) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(waiters.remove(&outage)),
        }
        if waiters.is_empty() {
            all.remove(name);
        }
    }
}

impl Group {
    pub(super) fn sent(&self) -> u64 {
        self.state.lock().sent
    }

    /// Returns `true` for the one caller that must start the task.
    pub(super) fn claim_task(&self) -> bool {
        !std::mem::replace(&mut self.state.lock().has_task, true)
    }

    pub(super) fn shortest_outage(&self) -> Duration {
        self.state
            .lock()
            .waiters
            .keys()
            .next()
            .copied()
            .unwrap_or(Duration::MAX)
    }

    pub(super) fn read_at(&self) -> Timestamp {
        self.state.lock().read_at.unwrap_or(Timestamp::NEVER)
    }

    pub(super) fn read_by(&self, time: Timestamp) {
        let mut state = self.state.lock();
        // A new task reads once it has subscribed.
        if state.sent > 0 {
            state.read_at = Some(state.read_at.unwrap_or(Timestamp::NEVER).min(time));
            drop(state);
            self.rescheduled.notify_one();
        }
    }

    /// Returns the number of the next read.
    pub(super) fn begin_read(&self, now: Timestamp) -> u64 {
        let mut state = self.state.lock();
        state.sent += 1;
        state.read_at = None;
        if std::mem::take(&mut state.is_held) {
            state.held_until = Some(now);
        }
        state.sent
    }

    pub(super) fn mark_held(&self) {
        self.state.lock().is_held = true;
    }

    pub(super) fn publish(&self, number: u64, cause: Option<WakeCause>, result: Result<Current>) {
        let held_until = self.state.lock().held_until;
        self.latest.send_replace(Some(Reading {
            number,
            held_until,
            cause,
            result,
        }));
    }

    /// Returns `true` if the caller may acquire the lock, which reading `number` has found free.
    /// The group's first attempt needs no reading, and has the number 0.
    pub(super) fn begin_attempt(
        self: &Arc<Self>,
        number: u64,
        caller: Caller,
        stalls: &StallMonitor,
    ) -> bool {
        let mut state = self.state.lock();
        if number < state.first_for_attempt || state.attempt.is_some() {
            return false;
        }
        state.attempt = Some(caller);
        if !std::mem::replace(&mut state.is_watched, true) {
            stalls.watch(self);
        }
        true
    }

    /// Gives the current attempt and all later ones at least this `patience`.
    pub(super) fn raise_patience(&self, patience: Patience) {
        let mut state = self.state.lock();
        state.patience = state.patience.max(Some(patience));
    }

    /// Records that a waiter is being polled now, and was last polled at `previous`.
    ///
    /// If the caller of the current attempt has ignored a probe for all that time, this waiter is
    /// polled more often. The group then has less patience with that caller.
    pub(super) fn on_poll(&self, previous: Timestamp) {
        let mut state = self.state.lock();
        state.polled_again_since = state.polled_again_since.max(Some(previous));
    }

    pub(super) fn end_attempt(&self) {
        let mut state = self.state.lock();
        state.attempt = None;
        state.first_for_attempt = state.sent + 1;
    }
}

impl Contended for Group {
    fn visit(&self, now: Timestamp) -> Visit {
        let mut state = self.state.lock();
        state.is_watched = state.attempt.is_some();
        let has_others = state.waiters.values().sum::<usize>() > 1;
        let Some(attempt) = &state.attempt else {
            return Visit::End;
        };
        let mut patience = state.patience.unwrap_or(Patience::INITIAL);
        if attempt.is_slower(state.polled_again_since, now) {
            patience = patience.limited();
        }
        Visit::Probe(Vec::from_iter(
            has_others.then(|| attempt.with_patience(patience)),
        ))
    }
}
