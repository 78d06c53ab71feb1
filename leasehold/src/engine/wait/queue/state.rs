//! What the waiters of one queue share: their order, the head, and what its requests have found.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::outage::Outage;
use super::watch::Watch;
use crate::engine::context::suspension::StoppedTime;
use crate::engine::send::budget::Budget;
use crate::engine::stall::call::Caller;
use crate::engine::wait::subscriptions::Subscription;
use crate::error::Error;
use crate::model::Timestamp;
use crate::sync::Mutex;

/// After this long without a reply, a waiter that times out reports an error instead of "busy".
pub(super) const MAX_REPLY_AGE: Duration = Duration::from_millis(250);

/// A waiter's position in its queue. A call that starts over after a preemption keeps its position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub(super) call_started: Timestamp,
    /// Counts the waiters that have joined the queue before.
    pub(super) serial: u64,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) last_serial: u64,
    /// When the latest call began that has joined the first one.
    pub(super) newest_call: Option<Timestamp>,
    pub(super) head: Option<Ticket>,
    head_was_newest: bool,
    /// The head borrows this, and returns it when it leaves.
    pub(super) head_state: HeadState,
    /// The head and the admitted waiters.
    pub(super) senders: BTreeMap<Ticket, Caller>,
    /// The waiters that may not send.
    pub(super) queued: BTreeMap<Ticket, Queued>,
    pub(super) head_request: HeadRequest,
    /// When a head has last been found to be stalled.
    pub(super) stalled_at: Option<Timestamp>,
    /// When the latest request was sent that found the lock busy, or acquired it exclusively.
    pub(super) seen_busy_at: Option<Timestamp>,
    /// A request found the semaphore exhausted, and the head has not been granted permits since.
    pub(super) is_exhausted: bool,
    /// Exists while the monitor watches this queue.
    pub(super) watch: Option<Watch>,
}

pub(super) struct Queued {
    pub(super) signal: Arc<Notify>,
    pub(super) caller: Caller,
}

/// What one head passes on to the next.
#[derive(Default)]
pub(super) struct HeadState {
    pub(super) subscription: Option<Box<Subscription>>,
    /// The previous head found the lock busy or acquired it, with a lease that ends at this time.
    pub(super) busy_until: Option<Timestamp>,
}

/// The state of the head's latest request, from which the other waiters infer the store's health.
#[derive(Default)]
pub(super) enum HeadRequest {
    #[default]
    Idle,
    Pending {
        since: Timestamp,
    },
    Failing(Box<Outage>),
}

impl HeadRequest {
    /// Returns since when the queue has been waiting for a reply.
    pub(super) fn since(&self) -> Option<Timestamp> {
        match self {
            Self::Idle => None,
            Self::Pending { since } => Some(*since),
            Self::Failing(outage) => Some(outage.since),
        }
    }
}

impl Queue {
    /// Creates the queue whose head is the first caller.
    pub(super) fn new(
        (ticket, caller): (Ticket, Caller),
        head_request: HeadRequest,
    ) -> Arc<Mutex<Self>> {
        let mut senders = BTreeMap::new();
        senders.insert(ticket, caller);
        Arc::new(Mutex::new(Self {
            head: Some(ticket),
            senders,
            head_request,
            ..Self::default()
        }))
    }

    pub(super) fn head_caller(&self) -> Option<&Caller> {
        self.senders.get(&self.head?)
    }

    /// Makes a waiter that has been taken from `queued` a sender.
    pub(super) fn admit(&mut self, (ticket, queued): (Ticket, Queued)) -> Ticket {
        self.senders.insert(ticket, queued.caller);
        queued.signal.notify_one();
        ticket
    }

    pub(super) fn outage(&mut self) -> Option<&mut Outage> {
        match &mut self.head_request {
            HeadRequest::Failing(outage) => Some(outage),
            HeadRequest::Idle | HeadRequest::Pending { .. } => None,
        }
    }

    pub(super) fn failing_since(&mut self) -> Option<Timestamp> {
        Some(self.outage()?.since)
    }

    /// Returns the start of the outage for a call that has known of one since the `earlier` time.
    pub(super) fn outage_start(&mut self, earlier: Option<Timestamp>) -> Option<Timestamp> {
        let own = self.failing_since();
        // A later reply has ended the call's outage.
        let earlier = earlier.filter(|since| self.seen_busy_at.is_none_or(|at| at <= *since));
        earlier.into_iter().chain(own).min()
    }

    /// Returns when a queued call stops waiting, unless an outage begins or ends first.
    pub(super) fn limit_of(&mut self, budget: &Budget, stopped: &StoppedTime) -> Timestamp {
        let since = self
            .failing_since()
            .and_then(|_| self.outage_start(budget.failing_since()));
        let outage_end = since.map_or(Timestamp::NEVER, |since| budget.outage_end(since, stopped));
        outage_end.min(budget.wait_end())
    }

    /// Returns the error that keeps a waiter from concluding that the lock is busy, if any.
    pub(super) fn store_error(&self, now: Timestamp) -> Option<Error> {
        // A head that is not polled may have its reply.
        let is_polled = || {
            self.head_caller()
                .is_none_or(|head| head.overdue_by(now).is_zero())
        };
        match &self.head_request {
            HeadRequest::Failing(outage) => Some(outage.error.clone()),
            HeadRequest::Pending { since } if now.since(*since) >= MAX_REPLY_AGE && is_polled() => {
                Some(Error::timeout(now.since(*since)))
            }
            HeadRequest::Idle | HeadRequest::Pending { .. } => None,
        }
    }

    /// Wakes the queued waiters if requests start or stop failing.
    pub(super) fn set_head_request(&mut self, request: HeadRequest) {
        let was_failing = self.failing_since().is_some();
        self.head_request = request;
        if self.failing_since().is_some() != was_failing {
            self.queued
                .values()
                .for_each(|queued| queued.signal.notify_one());
        }
    }

    /// Picks the next head, normally the oldest waiter.
    ///
    /// If callers with timeouts arrive faster than the lock can serve them, the oldest is always
    /// about to be canceled, and every request would be wasted. So after a head was canceled
    /// with a request in flight, the newest waiter goes first, but never twice in a row. That does
    /// not apply to a head that has stalled.
    pub(super) fn promote_next(&mut self) {
        let was_canceled = match &self.head_request {
            HeadRequest::Idle => false,
            HeadRequest::Pending { .. } => {
                self.head_request = HeadRequest::Idle;
                true
            }
            // Otherwise no head might live to read the reply that ends the outage.
            HeadRequest::Failing(outage) => outage.has_pending_request(),
        };
        let has_stalled = self.watch.as_ref().is_some_and(Watch::has_found_stall);
        self.head_was_newest = was_canceled && !has_stalled && !self.head_was_newest;
        let next = if self.head_was_newest {
            self.queued.pop_last()
        } else {
            self.queued.pop_first()
        };
        self.head = next.map(|next| self.admit(next));
    }
}
