//! Decides when the client's [monitor](crate::engine::stall::monitor) probes the waiters of a queue.
//!
//! A head that only waits for a release is probed rarely, and the monitor rests in between. A request or
//! a new head ends that rest by adding the queue to the monitor a second time. The monitor then visits the
//! queue twice. One of those visits comes before it is due, and that removes the duplicate.

use std::time::Duration;

use super::state::{HeadRequest, MAX_REPLY_AGE, Queue, Ticket};
use crate::engine::stall::STALL_TIME;
use crate::engine::stall::call::Caller;
use crate::engine::stall::monitor::{Contended, Visit};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::sync::Mutex;

/// How often the monitor probes a head that is waiting for a release.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How many queued waiters it also probes for each that has ignored a probe. A run of stalled waiters
/// then takes a time that is logarithmic in its length.
const PROBES_PER_LATE_WAITER: usize = 4;

pub(super) struct Watch {
    /// The head at the last probe, and the time of that probe or of a later request.
    probed: Option<(Option<Ticket>, Timestamp)>,
    /// How many queued waiters that probe has included. It is 0 unless a waiter has ignored one.
    lookahead: usize,
    /// The monitor visits the queue in its first round after this time.
    due: Timestamp,
    is_resting: bool,
}

impl Watch {
    pub(super) fn has_found_stall(&self) -> bool {
        self.lookahead > 0
    }

    /// Returns `true` if the monitor has not run, as while the runtime or the process is blocked.
    fn is_overdue(&self, now: Timestamp) -> bool {
        now.since(self.due) >= MAX_REPLY_AGE
    }
}

impl Queue {
    /// Returns `true` if the caller must add this queue to the monitor.
    pub(super) fn request_visit(&mut self, clock: Clock) -> bool {
        let is_needed = match &self.watch {
            None => self.has_dependent_waiter(),
            Some(watch) => watch.is_resting && self.idle_probe_time(watch).is_none(),
        };
        if is_needed {
            self.watch = Some(Watch {
                probed: self.watch.as_ref().and_then(|watch| watch.probed),
                lookahead: 0,
                due: clock.now(),
                is_resting: false,
            });
        }
        is_needed
    }

    /// Records that the head is being polled.
    pub(super) fn postpone_probe(&mut self, now: Timestamp) {
        if let Some(Watch {
            probed: Some((_, at)),
            ..
        }) = &mut self.watch
        {
            *at = now;
        }
    }

    /// Returns when the head has last stalled, or may have.
    pub(super) fn last_stall(&self, now: Timestamp) -> Option<Timestamp> {
        // The latest probe may be too recent to tell, so an answer to the previous one counts too.
        let is_polled = self.head_caller().is_none_or(|head| {
            head.overdue_by(now).is_zero()
                || head
                    .answered_probe()
                    .is_some_and(|at| at >= now.before(MAX_REPLY_AGE))
        });
        if is_polled && !self.watch.as_ref().is_some_and(|it| it.is_overdue(now)) {
            self.stalled_at
        } else {
            Some(now)
        }
    }

    /// Returns `true` if a sender that is not polled could keep another waiter from a free lock.
    fn has_dependent_waiter(&self) -> bool {
        !self.queued.is_empty() || (self.is_exhausted && self.senders.len() > 1)
    }

    /// Returns the senders, and the first `lookahead` queued waiters.
    fn front(&self, lookahead: usize) -> impl Iterator<Item = &Caller> {
        let queued = self.queued.values().take(lookahead);
        self.senders
            .values()
            .chain(queued.map(|queued| &queued.caller))
    }

    /// Returns the callers to probe. A probe preempts one only if another has proved to be polled more
    /// often: it has answered a later probe, or has begun its call since.
    fn callers_to_probe(&self, lookahead: usize, now: Timestamp) -> Vec<Caller> {
        let answered = self.front(lookahead).map(Caller::answered_probe).max();
        let latest_proof = answered.flatten().max(self.newest_call);
        let with_patience = |caller: &Caller| {
            if caller.is_slower(latest_proof, now) {
                caller.with_limited_patience()
            } else {
                caller.with_endless_patience()
            }
        };
        self.front(lookahead).map(with_patience).collect()
    }

    /// Returns when to probe the head again, if it has been probed and only waits for a release.
    fn idle_probe_time(&self, watch: &Watch) -> Option<Timestamp> {
        let (head, at) = watch.probed?;
        let is_idle = head == self.head && matches!(self.head_request, HeadRequest::Idle);
        is_idle.then(|| at.after(IDLE_PROBE_INTERVAL))
    }
}

impl Contended for Mutex<Queue> {
    fn visit(&self, now: Timestamp) -> Visit {
        let mut queue = self.lock();
        if queue.watch.as_ref().is_none_or(|it| it.due > now) {
            return Visit::End;
        }
        if queue.head_request.since().is_some() {
            queue.stalled_at = queue.last_stall(now);
        }
        // A series of calls with short timeouts may have none in the queue at this moment.
        let has_recent_call = queue
            .newest_call
            .is_some_and(|at| now.since(at) < IDLE_PROBE_INTERVAL);
        let is_needed = queue.has_dependent_waiter() || has_recent_call;
        let Some(mut watch) = queue.watch.take().filter(|_| is_needed) else {
            return Visit::End;
        };
        let is_late = |caller: &&Caller| caller.overdue_by(now) >= STALL_TIME;
        let late = queue.front(watch.lookahead).filter(is_late).count();
        watch.lookahead = late * PROBES_PER_LATE_WAITER;
        let rest_end = queue
            .idle_probe_time(&watch)
            .filter(|at| late == 0 && now < *at);
        watch.is_resting = rest_end.is_some();
        let visit = if let Some(end) = rest_end {
            watch.due = end;
            Visit::Rest(end)
        } else {
            watch.due = now.after(STALL_TIME);
            watch.probed = Some((queue.head, now));
            Visit::Probe(queue.callers_to_probe(watch.lookahead, now))
        };
        queue.watch = Some(watch);
        visit
    }
}
