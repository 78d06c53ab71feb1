//! The local wait queues. Of a client's waiters for one busy lock, only the head sends requests.
//!
//! Callers of a semaphore send their own requests until a reply says that it is exhausted. Readers,
//! latch waiters and fair waiters always do, so each has a private queue.

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::slow_poll::SlowPoll;
use super::subscriptions::Subscription;
use crate::engine::base::kind::Kind;
use crate::error::{Error, Result};
use crate::model::{Backoff, Name, Timestamp};
use crate::store::Clock;
use crate::sync::Mutex;

/// After this long without a reply, a waiter that times out reports an error instead of "busy".
const MAX_REPLY_AGE: Duration = Duration::from_millis(250);
/// How many queued waiters a grant of permits admits. Their number doubles with each round trip.
const ADMITTED_PER_GRANT: usize = 2;

/// All wait queues of a client.
#[derive(Debug, Default)]
pub(crate) struct WaitQueues(Mutex<HashMap<QueueKey, Entry>>);

/// Identifies a queue. Each wait strategy has its own, so that a slow poller delays no other
/// waiter.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct QueueKey {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) polling: Option<Backoff>,
    /// A waiter that can create a missing semaphore must not wait behind one that cannot.
    pub(crate) size: Option<NonZeroU64>,
    /// A writer with preference must not queue behind a head that lets new readers in.
    pub(crate) records_intent: bool,
}

#[derive(Debug, Default)]
struct Entry {
    queue: Arc<Mutex<Queue>>,
    waiters: usize,
}

/// A waiter's position in its queue.
type Ticket = u64;

#[derive(Debug, Default)]
struct Queue {
    next_ticket: Ticket,
    head: Option<Ticket>,
    head_was_newest: bool,
    /// The head borrows this, and returns it when it leaves.
    head_state: HeadState,
    /// The waiters that may not send, each with the signal that wakes it.
    queued: BTreeMap<Ticket, Arc<Notify>>,
    head_request: HeadRequest,
    /// When the latest request was sent that found the lock busy, or acquired it exclusively.
    seen_busy_at: Option<Timestamp>,
    /// A request found the semaphore exhausted, and the head has not been granted permits since.
    is_exhausted: bool,
}

/// What one head passes on to the next.
#[derive(Debug, Default)]
struct HeadState {
    subscription: Option<Subscription>,
    /// The previous head found the lock busy or acquired it, with a lease that ends at this time.
    busy_until: Option<Timestamp>,
}

/// The state of the head's latest request, from which the other waiters infer the store's health.
#[derive(Debug, Default)]
enum HeadRequest {
    #[default]
    Idle,
    Pending {
        since: Timestamp,
    },
    Failing {
        since: Timestamp,
        error: Error,
    },
}

impl Queue {
    fn failing_since(&self) -> Option<Timestamp> {
        match self.head_request {
            HeadRequest::Failing { since, .. } => Some(since),
            HeadRequest::Idle | HeadRequest::Pending { .. } => None,
        }
    }

    /// Returns the error that keeps a waiter from concluding that the lock is busy, if any.
    fn store_error(&self, now: Timestamp) -> Option<Error> {
        match &self.head_request {
            HeadRequest::Failing { error, .. } => Some(error.clone()),
            HeadRequest::Pending { since } if now.since(*since) >= MAX_REPLY_AGE => {
                Some(Error::Timeout(now.since(*since)))
            }
            HeadRequest::Idle | HeadRequest::Pending { .. } => None,
        }
    }

    /// Wakes the queued waiters if requests start or stop failing.
    fn set_head_request(&mut self, request: HeadRequest) {
        let was_failing = self.failing_since().is_some();
        self.head_request = request;
        if self.failing_since().is_some() != was_failing {
            self.queued.values().for_each(|signal| signal.notify_one());
        }
    }

    /// Picks the next head, normally the oldest waiter.
    ///
    /// If callers with timeouts arrive faster than the lock can serve them, the oldest is always
    /// about to be canceled, and every request would be rolled back. So after a head was canceled
    /// with a request in flight, the newest waiter goes first, but never twice in a row.
    fn promote_next(&mut self) {
        let was_canceled = matches!(self.head_request, HeadRequest::Pending { .. });
        if was_canceled {
            self.head_request = HeadRequest::Idle;
        }
        self.head_was_newest = was_canceled && !self.head_was_newest;
        let next = if self.head_was_newest {
            self.queued.pop_last()
        } else {
            self.queued.pop_first()
        };
        self.head = next.map(|(ticket, signal)| {
            signal.notify_one();
            ticket
        });
    }
}

impl WaitQueues {
    /// Adds a waiter to the queue for `key`. A caller of a semaphore need not wait for the head,
    /// unless the semaphore is exhausted or earlier callers are still queued.
    pub(crate) fn join(&self, key: QueueKey) -> Waiter<'_> {
        let queue = if key.kind.queues_locally() {
            let mut queues = self.0.lock();
            let entry = queues.entry(key.clone()).or_default();
            entry.waiters += 1;
            Arc::clone(&entry.queue)
        } else {
            // A private queue, whose only waiter is always the head.
            Arc::default()
        };
        let (ticket, finds_permits) = {
            let mut queue = queue.lock();
            queue.next_ticket += 1;
            let is_shared = !key.kind.is_exclusive() && queue.head.is_some();
            let has_backlog = queue.is_exhausted || !queue.queued.is_empty();
            (queue.next_ticket, is_shared && !has_backlog)
        };
        let mut waiter = Waiter {
            queues: self,
            key,
            queue,
            ticket,
            role: Role::Admitted,
        };
        if !finds_permits {
            waiter.enqueue();
        }
        waiter
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

/// Membership in a queue. Dropping the last one removes the queue.
#[derive(Debug)]
pub(crate) struct Waiter<'a> {
    queues: &'a WaitQueues,
    key: QueueKey,
    queue: Arc<Mutex<Queue>>,
    ticket: Ticket,
    role: Role,
}

#[derive(Debug)]
enum Role {
    /// Sends requests, and waits for notifications on behalf of the queue.
    Head(HeadState),
    /// Sends requests beside the head, until one finds the semaphore exhausted.
    Admitted,
    Queued(Arc<Notify>),
}

impl Waiter<'_> {
    /// Takes this waiter's position in the queue, or becomes the head if there is none.
    pub(crate) fn enqueue(&mut self) {
        debug_assert!(matches!(self.role, Role::Admitted));
        let mut queue = self.queue.lock();
        self.role = if queue.head.is_none() {
            queue.head = Some(self.ticket);
            Role::Head(std::mem::take(&mut queue.head_state))
        } else {
            let signal = Arc::new(Notify::new());
            queue.queued.insert(self.ticket, Arc::clone(&signal));
            Role::Queued(signal)
        };
    }

    pub(crate) fn is_queued(&self) -> bool {
        matches!(self.role, Role::Queued(_))
    }

    pub(crate) fn is_head(&self) -> bool {
        matches!(self.role, Role::Head(_))
    }

    /// Waits until this waiter may send requests. Returns `false` at `deadline`.
    ///
    /// Fails instead if the store is not replying to the head at `deadline`, or if the head's
    /// requests have failed for the duration of `outage`.
    pub(crate) async fn admitted(
        &mut self,
        clock: Clock,
        deadline: Timestamp,
        outage: Duration,
    ) -> Result<bool> {
        let joined_at = clock.now();
        while let Role::Queued(signal) = &self.role {
            let wake_at = {
                let (now, mut queue) = (clock.now(), self.queue.lock());
                if now >= deadline {
                    return queue.store_error(now).map_or(Ok(false), Err);
                } else if queue.head == Some(self.ticket) {
                    self.role = Role::Head(std::mem::take(&mut queue.head_state));
                    break;
                } else if !queue.queued.contains_key(&self.ticket) {
                    self.role = Role::Admitted;
                    break;
                }
                let failing_since = queue.failing_since().map(|since| since.max(joined_at));
                let outage_end = failing_since.map_or(Timestamp::NEVER, |at| at.after(outage));
                if let Some(error) = queue.store_error(now).filter(|_| now >= outage_end) {
                    return Err(error);
                }
                outage_end.min(deadline)
            };
            clock.timeout_at(wake_at, signal.notified()).await;
        }
        Ok(true)
    }

    /// Returns `true` if a request that this queue sent at or after `time` saw the lock held.
    pub(crate) fn has_seen_busy_since(&self, time: Timestamp) -> bool {
        self.queue.lock().seen_busy_at >= Some(time)
    }

    /// Returns the queue's subscription to `channel`, calling `subscribe` if it has none. Returns
    /// `None` unless this waiter is the head.
    pub(crate) fn subscription(
        &mut self,
        channel: String,
        subscribe: impl FnOnce(String) -> Subscription,
    ) -> Option<&mut Subscription> {
        let slot = &mut self.head_state()?.subscription;
        // A fair lock's channel changes with the hold ID.
        slot.take_if(|subscription| subscription.channel() != channel);
        Some(slot.get_or_insert_with(|| subscribe(channel)))
    }

    /// Returns the queue's poll, if this waiter is the head and the queue has subscribed.
    pub(crate) fn slow_poll(&mut self) -> Option<&mut SlowPoll> {
        Some(&mut self.head_state()?.subscription.as_mut()?.slow_poll)
    }

    fn head_state(&mut self) -> Option<&mut HeadState> {
        match &mut self.role {
            Role::Head(state) => Some(state),
            Role::Admitted | Role::Queued(_) => None,
        }
    }

    /// Tells the next head that it can wait for a notification without sending a request first.
    pub(crate) fn set_busy_until(&mut self, until: Timestamp) {
        let is_exclusive = self.key.kind.is_exclusive();
        if let Some(state) = self.head_state().filter(|_| is_exclusive) {
            state.busy_until = Some(until);
        }
    }

    /// Takes what the previous head left with [`set_busy_until`](Self::set_busy_until). It only
    /// applies if the subscription was already active then, or a release could have been missed.
    pub(crate) fn take_busy_until(&mut self, clock: Clock) -> Option<Timestamp> {
        let state = self.head_state()?;
        let until = state.busy_until.take()?;
        let subscribed = state.subscription.as_ref()?.was_active();
        (subscribed && clock.now() < until).then_some(until)
    }

    /// Returns when the head's requests started failing, if they are.
    pub(crate) fn failing_since(&self) -> Option<Timestamp> {
        self.queue.lock().failing_since()
    }

    /// Returns `true` if another client has published a release since the queue's last request.
    pub(crate) fn has_message_from_other_client(&mut self) -> bool {
        let subscription = self
            .head_state()
            .and_then(|state| state.subscription.as_ref());
        subscription.is_some_and(Subscription::has_message_from_other_client)
    }

    /// Records that a request is about to be sent. Its reply supersedes earlier notifications.
    pub(crate) fn on_request(&mut self, now: Timestamp) {
        let Some(state) = self.head_state() else {
            return;
        };
        state.busy_until = None;
        if let Some(subscription) = &mut state.subscription {
            subscription.mark_seen();
        }
        let mut queue = self.queue.lock();
        // A retry does not end an outage. Only a reply does.
        if queue.failing_since().is_none() {
            queue.head_request = HeadRequest::Pending { since: now };
        }
    }

    pub(crate) fn on_reply(&self) {
        if self.is_head() {
            self.queue.lock().set_head_request(HeadRequest::Idle);
        }
    }

    pub(crate) fn on_failure(&self, error: Error, since: Timestamp) {
        if self.is_head() {
            let failing = HeadRequest::Failing { since, error };
            self.queue.lock().set_head_request(failing);
        }
    }

    /// Records that the request sent at `sent_at` found the lock busy.
    pub(crate) fn on_busy(&mut self, sent_at: Timestamp) {
        let mut queue = self.queue.lock();
        queue.seen_busy_at = queue.seen_busy_at.max(Some(sent_at));
        queue.is_exhausted = true;
        drop(queue);
        if matches!(self.role, Role::Admitted) {
            self.enqueue();
        }
    }

    /// Records that the request sent at `sent_at` acquired the lock for `ttl`.
    pub(crate) fn on_grant(&mut self, sent_at: Timestamp, ttl: Duration) {
        let mut queue = self.queue.lock();
        if self.key.kind.is_exclusive() {
            queue.seen_busy_at = queue.seen_busy_at.max(Some(sent_at));
            drop(queue);
            self.set_busy_until(sent_at.after(ttl));
            if let Some(subscription) = self.head_state().and_then(|s| s.subscription.as_mut()) {
                subscription.skip_own_notifications();
            }
        } else if queue.is_exhausted {
            // Any other waiter may have taken the permit that the head is waiting for.
            queue.is_exhausted = !self.is_head();
        } else {
            // One grant usually means one released permit. Two in a row suggest more.
            let admitted = std::iter::from_fn(|| queue.queued.pop_first());
            for (_, signal) in admitted.take(ADMITTED_PER_GRANT) {
                signal.notify_one();
            }
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        queue.queued.remove(&self.ticket);
        if let Role::Head(state) = &mut self.role {
            std::mem::swap(&mut queue.head_state, state);
        }
        if queue.head == Some(self.ticket) {
            queue.promote_next();
        }
        drop(queue);
        if !self.key.kind.queues_locally() {
            return;
        }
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
