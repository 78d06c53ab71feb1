//! The local wait queues. Of a client's waiters for one lock, only the head sends requests.
//!
//! Readers, latch waiters and fair waiters must each send their own, so each has a private queue.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, OwnedMutexGuard};

use super::kind::Kind;
use super::subscriptions::Subscription;
use crate::error::{Error, Result};
use crate::model::{Backoff, Name, Timestamp};
use crate::store::Clock;
use crate::sync::Mutex;

/// After this long without a reply, a waiter that times out reports an error instead of "busy".
const MAX_REPLY_AGE: Duration = Duration::from_millis(250);

/// All wait queues of a client.
#[derive(Debug, Default)]
pub(super) struct WaitQueues(Mutex<HashMap<QueueKey, Entry>>);

/// Identifies a queue. Each wait strategy has its own, so that a slow poller delays no other
/// waiter.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct QueueKey {
    pub(super) kind: Kind,
    pub(super) name: Name,
    pub(super) polling: Option<Backoff>,
}

#[derive(Debug)]
struct Entry {
    queue: Arc<WaitQueue>,
    waiters: usize,
}

#[derive(Debug, Default)]
struct WaitQueue {
    /// Locked by the head. Tokio's mutex is FIFO and skips canceled waiters.
    head: Arc<tokio::sync::Mutex<HeadState>>,
    last_response: Mutex<LastResponse>,
    /// Notified when requests start or stop failing.
    outage_changed: Notify,
}

/// What one head passes on to the next.
#[derive(Debug, Default)]
struct HeadState {
    subscription: Option<Subscription>,
    /// The previous head found the lock busy or acquired it, with a lease that ends at this time.
    busy_until: Option<Timestamp>,
    /// The reply that preceded the current request.
    previous_reply: Option<ReplyTiming>,
}

#[derive(Clone, Copy, Debug)]
struct ReplyTiming {
    received_at: Timestamp,
    round_trip: Duration,
}

/// The state of the head's latest request, from which the other waiters infer the store's health.
#[derive(Clone, Debug, Default)]
enum LastResponse {
    #[default]
    None,
    Pending {
        since: Timestamp,
    },
    Replied(ReplyTiming),
    Failing {
        since: Timestamp,
        error: Error,
    },
}

impl LastResponse {
    fn failing_since(&self) -> Option<Timestamp> {
        match self {
            Self::Failing { since, .. } => Some(*since),
            Self::None | Self::Pending { .. } | Self::Replied(_) => None,
        }
    }

    fn reply(&self) -> Option<ReplyTiming> {
        match self {
            Self::Replied(timing) => Some(*timing),
            Self::None | Self::Pending { .. } | Self::Failing { .. } => None,
        }
    }
}

impl WaitQueues {
    /// Adds a waiter to the queue for `key`.
    pub(super) fn join(&self, key: QueueKey) -> Waiter<'_> {
        let queue = if key.kind.queues_locally() {
            let mut queues = self.0.lock();
            let entry = queues.entry(key.clone()).or_insert_with(|| Entry {
                queue: Arc::default(),
                waiters: 0,
            });
            entry.waiters += 1;
            Arc::clone(&entry.queue)
        } else {
            // A private queue, whose only waiter is always the head.
            Arc::default()
        };
        Waiter {
            queues: self,
            key,
            queue,
        }
    }

    #[cfg(feature = "test-util")]
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

/// Membership in a queue. Dropping the last one removes the queue.
#[derive(Debug)]
pub(super) struct Waiter<'a> {
    queues: &'a WaitQueues,
    key: QueueKey,
    queue: Arc<WaitQueue>,
}

impl<'a> Waiter<'a> {
    /// Waits until this waiter is the head. Returns `None` at `deadline`.
    ///
    /// Fails instead if the store is not replying to the head at `deadline`, or if the head's
    /// requests have failed for the duration of `outage`.
    pub(super) async fn become_head(
        self,
        clock: Clock,
        deadline: Timestamp,
        outage: Duration,
    ) -> Result<Option<HeadGuard<'a>>> {
        let queue = &self.queue;
        let error = tokio::select! {
            biased;
            state = Arc::clone(&queue.head).lock_owned() => {
                if clock.is_before(deadline) {
                    return Ok(Some(HeadGuard { state, waiter: self }));
                }
                queue.store_error(clock.now())
            }
            error = queue.timed_out(clock, deadline, outage) => error,
        };
        error.map_or(Ok(None), Err)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queues = self.queues.0.lock();
        if let Some(entry) = queues.get_mut(&self.key) {
            entry.waiters -= 1;
            // `self.queue` keeps the subscription alive until the table is unlocked.
            if entry.waiters == 0 {
                queues.remove(&self.key);
            }
        }
    }
}

impl WaitQueue {
    /// Returns the error that keeps a waiter from concluding that the lock is busy, if any.
    fn store_error(&self, now: Timestamp) -> Option<Error> {
        match &*self.last_response.lock() {
            LastResponse::Failing { error, .. } => Some(error.clone()),
            LastResponse::Pending { since } if now.since(*since) >= MAX_REPLY_AGE => {
                Some(Error::Timeout(now.since(*since)))
            }
            LastResponse::None | LastResponse::Pending { .. } | LastResponse::Replied(_) => None,
        }
    }

    /// Waits until `deadline`, or until requests have failed for the duration of `outage`.
    async fn timed_out(
        &self,
        clock: Clock,
        deadline: Timestamp,
        outage: Duration,
    ) -> Option<Error> {
        let joined_at = clock.now();
        loop {
            // Created before the check, so that a change in between is not missed.
            let changed = self.outage_changed.notified();
            let failing_since = self.last_response.lock().failing_since();
            let end = failing_since.map_or(deadline, |since| {
                since.max(joined_at).after(outage).min(deadline)
            });
            if clock.timeout_at(end, changed).await.is_none() {
                let error = self.store_error(end);
                if end == deadline || error.is_some() {
                    return error;
                }
            }
        }
    }
}

/// The head position of a queue, which is the right to send requests.
#[derive(Debug)]
pub(super) struct HeadGuard<'a> {
    state: OwnedMutexGuard<HeadState>,
    waiter: Waiter<'a>,
}

impl HeadGuard<'_> {
    /// Returns the queue's subscription to `channel`, calling `subscribe` if it has none.
    pub(super) fn subscription(
        &mut self,
        channel: String,
        subscribe: impl FnOnce(String) -> Subscription,
    ) -> &mut Subscription {
        let slot = &mut self.state.subscription;
        // A fair lock's channel changes with the hold ID.
        slot.take_if(|subscription| subscription.channel() != channel);
        slot.get_or_insert_with(|| subscribe(channel))
    }

    /// Tells the next head that it can wait for a notification without sending a request first.
    pub(super) fn set_busy_until(&mut self, until: Timestamp) {
        if self.waiter.key.kind.is_exclusive() {
            self.state.busy_until = Some(until);
        }
    }

    pub(super) fn has_busy_until(&self) -> bool {
        self.state.busy_until.is_some()
    }

    /// Takes what the previous head left with [`set_busy_until`](Self::set_busy_until). It only
    /// applies if the subscription was already active then, or a release could have been missed.
    pub(super) fn take_busy_until(&mut self, clock: Clock) -> Option<Timestamp> {
        let until = self.state.busy_until.take()?;
        let subscribed = self.state.subscription.as_ref()?.was_active();
        (subscribed && clock.now() < until).then_some(until)
    }

    /// Returns when the queue's requests started failing, if they are.
    pub(super) fn failing_since(&self) -> Option<Timestamp> {
        self.waiter.queue.last_response.lock().failing_since()
    }

    /// Returns `true` if a request that is sent now would get its reply after `deadline`. Sending
    /// it would only use up the time of the next waiter.
    pub(super) fn is_too_late(&self, clock: Clock, deadline: Timestamp) -> bool {
        let reply = self.waiter.queue.last_response.lock().reply();
        reply.is_some_and(|reply| {
            let now = clock.now();
            now.since(reply.received_at) < MAX_REPLY_AGE && deadline.since(now) < reply.round_trip
        })
    }

    /// Records that a request is about to be sent. Its reply supersedes earlier notifications.
    pub(super) fn on_request(&mut self, now: Timestamp) {
        let mut last = self.waiter.queue.last_response.lock();
        self.state.previous_reply = last.reply();
        // A retry does not end an outage. Only a reply does.
        if last.failing_since().is_none() {
            *last = LastResponse::Pending { since: now };
        }
        drop(last);
        if let Some(subscription) = &mut self.state.subscription {
            subscription.mark_seen();
        }
    }

    pub(super) fn on_reply(&self, sent_at: Timestamp, received_at: Timestamp) {
        self.set_last_response(LastResponse::Replied(ReplyTiming {
            received_at,
            round_trip: received_at.since(sent_at),
        }));
    }

    pub(super) fn on_failure(&self, error: Error, since: Timestamp) {
        self.set_last_response(LastResponse::Failing { since, error });
    }

    /// Handles a request that timed out at the caller's deadline. Returns `true` if it was merely
    /// sent too late: the store had just replied, and this request had little time.
    pub(super) fn on_deadline(&self, sent_at: Timestamp, now: Timestamp) -> bool {
        let previous = self.state.previous_reply;
        let Some(mut reply) = previous.filter(|_| now.since(sent_at) < MAX_REPLY_AGE) else {
            return false;
        };
        // The estimate was too low, so make the next head more careful.
        reply.round_trip *= 2;
        self.set_last_response(LastResponse::Replied(reply));
        true
    }

    fn set_last_response(&self, response: LastResponse) {
        let queue = &self.waiter.queue;
        let is_failing = response.failing_since().is_some();
        let previous = std::mem::replace(&mut *queue.last_response.lock(), response);
        if previous.failing_since().is_some() != is_failing {
            queue.outage_changed.notify_waiters();
        }
    }
}
