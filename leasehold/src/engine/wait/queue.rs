//! The local wait queues. Of a client's waiters for one busy lock, only the head sends requests.
//!
//! Callers of a semaphore send their own requests until a reply says that it is exhausted. Readers,
//! latch waiters and fair waiters always do, so each has a private queue. So does a call whose owner
//! has another call pending.
//!
//! Most callers are alone, and their first request is granted. They only leave their key in the
//! table. The queue is created when a second caller arrives, or when the first one has to wait.

use std::collections::{BTreeMap, HashMap, hash_map};
use std::hash::{Hash, Hasher};
use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;

use super::subscriptions::Subscription;
use crate::engine::send::budget::Budget;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::AcquireRequest;
use crate::error::{Error, Result};
use crate::model::{Backoff, Name, Timestamp};
use crate::store::Clock;
use crate::sync::{Mutex, MutexGuard};

/// After this long without a reply, a waiter that times out reports an error instead of "busy".
const MAX_REPLY_AGE: Duration = Duration::from_millis(250);
/// How many queued waiters a grant of permits admits. Their number doubles with each round trip.
const ADMITTED_PER_GRANT: usize = 2;

/// All wait queues of a client.
#[derive(Default)]
pub(crate) struct WaitQueues(Mutex<HashMap<QueueKey, Entry>>);

/// Identifies a queue. Each wait strategy has its own, so that a slow poller delays no other
/// waiter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct QueueKey {
    pub(crate) kind: Kind,
    pub(crate) name: Name,
    pub(crate) polling: Option<Box<Backoff>>,
    /// A waiter that can create a missing semaphore must not wait behind one that cannot.
    pub(crate) size: Option<NonZeroU64>,
    /// A writer with preference must not queue behind a head that lets new readers in.
    pub(crate) records_intent: bool,
}

impl QueueKey {
    /// Returns the queue in which `request` waits for its lock `name`.
    pub(crate) fn new(request: &AcquireRequest, name: &Name) -> Self {
        Self {
            kind: request.kind,
            name: name.clone(),
            polling: request.polling.clone().map(Box::new),
            size: request.settings.size,
            records_intent: request.intent_ttl().is_some(),
        }
    }
}

/// The name alone is faster to hash, and few locks have several queues.
impl Hash for QueueKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name.hash(hasher);
    }
}

struct Entry {
    queue: Option<Arc<Mutex<Queue>>>,
    created_at: Timestamp,
    waiters: usize,
}

impl Entry {
    fn queue(&mut self) -> Arc<Mutex<Queue>> {
        let request = HeadRequest::Pending {
            since: self.created_at,
        };
        Arc::clone(self.queue.get_or_insert_with(|| Queue::new(request)))
    }
}

/// A waiter's position in its queue.
type Ticket = u64;

const FIRST_TICKET: Ticket = 0;

#[derive(Default)]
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
#[derive(Default)]
struct HeadState {
    subscription: Option<Box<Subscription>>,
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
    /// Creates the queue whose head is the first caller.
    fn new(head_request: HeadRequest) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            head: Some(FIRST_TICKET),
            head_request,
            ..Self::default()
        }))
    }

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
    /// about to be canceled, and every request would be wasted. So after a head was canceled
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
    pub(crate) fn join(&self, key: QueueKey, now: Timestamp) -> Waiter<'_> {
        let existing = {
            let mut queues = self.0.lock();
            let entry = queues.entry(key.clone()).or_insert(Entry {
                queue: None,
                created_at: now,
                waiters: 0,
            });
            entry.waiters += 1;
            (entry.waiters > 1).then(|| entry.queue())
        };
        let mut waiter = Waiter::alone(key);
        waiter.queue.table = Some(self);
        waiter.queue.queue = existing.map(OnceLock::from).unwrap_or_default();
        let Some(queue) = waiter.queue.queue.get() else {
            return waiter;
        };
        let mut queue = queue.lock();
        queue.next_ticket += 1;
        waiter.ticket = queue.next_ticket;
        waiter.role = Role::Admitted;
        let has_backlog = queue.is_exhausted || !queue.queued.is_empty();
        let finds_permits =
            !waiter.queue.key.kind.is_exclusive() && queue.head.is_some() && !has_backlog;
        drop(queue);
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

/// A caller's place in a queue.
pub(crate) struct Waiter<'a> {
    queue: Membership<'a>,
    ticket: Ticket,
    role: Role,
}

/// Counts a waiter in the table. Dropping the last one removes the entry.
struct Membership<'a> {
    /// `None` for a private queue, and after leaving.
    table: Option<&'a WaitQueues>,
    key: QueueKey,
    /// Unset until the first caller needs it.
    queue: OnceLock<Arc<Mutex<Queue>>>,
}

impl Membership<'_> {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        let shared = || Some(self.table?.0.lock().get_mut(&self.key)?.queue());
        let find = || shared().unwrap_or_else(|| Queue::new(HeadRequest::Idle));
        self.queue.get_or_init(find).lock()
    }

    fn lock_if_used(&self) -> Option<MutexGuard<'_, Queue>> {
        Some(self.queue.get()?.lock())
    }

    /// Leaves the table and returns `true` if no caller has needed the queue.
    fn leave_if_unused(&mut self) -> bool {
        if self.queue.get().is_some() {
            return false;
        }
        if let Some(table) = self.table {
            let mut queues = table.0.lock();
            // The entry API would need a clone of the key.
            match queues.remove_entry(&self.key) {
                Some((key, entry)) if entry.queue.is_some() => drop(queues.insert(key, entry)),
                _ => self.table = None,
            }
        }
        self.table.is_none()
    }
}

impl Drop for Membership<'_> {
    fn drop(&mut self) {
        if let Some(table) = self.table
            && let hash_map::Entry::Occupied(mut entry) = table.0.lock().entry(self.key.clone())
        {
            entry.get_mut().waiters -= 1;
            // `self.queue` keeps the subscription alive until the table is unlocked.
            if entry.get().waiters == 0 {
                entry.remove();
            }
        }
    }
}

enum Role {
    /// Sends requests, and waits for notifications on behalf of the queue.
    Head(HeadState),
    /// Sends requests beside the head, until one finds the semaphore exhausted.
    Admitted,
    Queued(Arc<Notify>),
}

impl Waiter<'_> {
    /// Returns the head of a private queue.
    pub(crate) fn alone(key: QueueKey) -> Self {
        Self {
            queue: Membership {
                table: None,
                key,
                queue: OnceLock::new(),
            },
            ticket: FIRST_TICKET,
            role: Role::Head(HeadState::default()),
        }
    }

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

    /// Waits until this waiter may send requests. Returns `false` at the end of its wait.
    ///
    /// Fails instead if the store is not replying to the head then, or if the head's requests have
    /// failed for longer than `budget` allows.
    pub(crate) async fn admitted(&mut self, clock: Clock, budget: &Budget) -> Result<bool> {
        let deadline = budget.wait_end();
        while let Role::Queued(signal) = &self.role {
            let wake_at = {
                let now = clock.now();
                let mut queue = self.queue.lock();
                if now >= deadline {
                    return queue.store_error(now).map_or(Ok(false), Err);
                } else if queue.head == Some(self.ticket) {
                    self.role = Role::Head(std::mem::take(&mut queue.head_state));
                    break;
                } else if !queue.queued.contains_key(&self.ticket) {
                    self.role = Role::Admitted;
                    break;
                }
                let outage_end = queue
                    .failing_since()
                    .map_or(Timestamp::NEVER, |since| budget.outage_end(since));
                if let Some(error) = queue.store_error(now)
                    && now >= outage_end
                {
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
        Some(slot.get_or_insert_with(|| Box::new(subscribe(channel))))
    }

    /// Returns the queue's subscription, if it has one and this waiter is the head.
    pub(crate) fn current_subscription(&mut self) -> Option<&mut Subscription> {
        self.head_state()?.subscription.as_deref_mut()
    }

    fn head_state(&mut self) -> Option<&mut HeadState> {
        match &mut self.role {
            Role::Head(state) => Some(state),
            Role::Admitted | Role::Queued(_) => None,
        }
    }

    /// Tells the next head that it can wait for a notification without sending a request first.
    pub(crate) fn set_busy_until(&mut self, until: Timestamp) {
        if self.queue.key.kind.is_exclusive()
            && let Some(state) = self.head_state()
        {
            state.busy_until = Some(until);
        }
    }

    /// Takes what the previous head left with [`set_busy_until`](Self::set_busy_until).
    pub(crate) fn take_busy_until(&mut self) -> Option<Timestamp> {
        self.head_state()?.busy_until.take()
    }

    /// Returns when the head's requests started failing, if they are.
    pub(crate) fn failing_since(&self) -> Option<Timestamp> {
        self.queue.lock_if_used()?.failing_since()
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
        // A retry does not end an outage. Only a reply does.
        if let Some(mut queue) = self.queue.lock_if_used()
            && queue.failing_since().is_none()
        {
            queue.head_request = HeadRequest::Pending { since: now };
        }
    }

    /// Records that no request is pending or failing.
    pub(crate) fn on_idle(&self) {
        if self.is_head() {
            self.queue.lock().set_head_request(HeadRequest::Idle);
        }
    }

    /// Lets every queued waiter send its own requests.
    pub(crate) fn admit_all(&self) {
        for signal in std::mem::take(&mut self.queue.lock().queued).values() {
            signal.notify_one();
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

    /// Leaves the queue, because the request sent at `sent_at` acquired the lock for `ttl`.
    pub(crate) fn on_grant(mut self, sent_at: Timestamp, ttl: Duration) {
        if self.queue.leave_if_unused() {
            return;
        }
        self.on_idle();
        let mut queue = self.queue.lock();
        if self.queue.key.kind.is_exclusive() {
            queue.seen_busy_at = queue.seen_busy_at.max(Some(sent_at));
            drop(queue);
            self.set_busy_until(sent_at.after(ttl));
            if let Some(subscription) = self.current_subscription() {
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
        if self.queue.leave_if_unused() {
            return;
        }
        let mut queue = self.queue.lock();
        queue.queued.remove(&self.ticket);
        if let Role::Head(state) = &mut self.role {
            std::mem::swap(&mut queue.head_state, state);
        }
        if queue.head == Some(self.ticket) {
            queue.promote_next();
        }
    }
}
