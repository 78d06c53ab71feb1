//! The local wait queues. Of a client's waiters for one busy lock, only the head sends requests.
//!
//! Callers of a semaphore send their own requests until a reply says that it is exhausted. Readers,
//! latch waiters and fair waiters always do, so each has a private queue.
//!
//! While a waiter depends on the head, or on another sender, the client's [`StallMonitor`] watches
//! the queue. A waiter that it preempts leaves as a canceled one does.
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
use crate::engine::stall::STALL_TIME;
use crate::engine::stall::call::Caller;
use crate::engine::stall::monitor::{Contended, StallMonitor};
use crate::error::{Error, Result};
use crate::model::{Backoff, Name, Timestamp};
use crate::store::Clock;
use crate::sync::{Mutex, MutexGuard};

/// After this long without a reply, a waiter that times out reports an error instead of "busy".
const MAX_REPLY_AGE: Duration = Duration::from_millis(250);
/// How many queued waiters a grant of permits admits. Their number doubles with each round trip.
const ADMITTED_PER_GRANT: usize = 2;
/// How often the monitor probes a head that is waiting for a release.
const IDLE_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How many queued waiters it also probes for each that has ignored a probe. A run of stalled waiters
/// then takes a time that is logarithmic in its length.
const PROBES_PER_LATE_WAITER: usize = 4;

/// All wait queues of a client.
pub(crate) struct WaitQueues {
    entries: Mutex<HashMap<QueueKey, Entry>>,
    stalls: Arc<StallMonitor>,
}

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
    first: (Ticket, Caller),
    created_at: Timestamp,
    waiters: usize,
}

impl Entry {
    fn queue(&mut self) -> Arc<Mutex<Queue>> {
        let request = HeadRequest::Pending {
            since: self.created_at,
        };
        let create = || Queue::new(self.first.clone(), request);
        Arc::clone(self.queue.get_or_insert_with(create))
    }
}

/// A waiter's position in its queue. A call that starts over after a preemption keeps its position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket {
    call_started: Timestamp,
    /// Counts the waiters that have joined the queue before.
    serial: u64,
}

#[derive(Default)]
struct Queue {
    last_serial: u64,
    head: Option<Ticket>,
    head_was_newest: bool,
    /// The head borrows this, and returns it when it leaves.
    head_state: HeadState,
    /// The head and the admitted waiters.
    senders: BTreeMap<Ticket, Caller>,
    /// The waiters that may not send.
    queued: BTreeMap<Ticket, Queued>,
    head_request: HeadRequest,
    /// When the latest request was sent that found the lock busy, or acquired it exclusively.
    seen_busy_at: Option<Timestamp>,
    /// A request found the semaphore exhausted, and the head has not been granted permits since.
    is_exhausted: bool,
    /// Exists while the monitor watches this queue.
    watch: Option<Watch>,
}

struct Queued {
    signal: Arc<Notify>,
    caller: Caller,
}

#[derive(Default)]
struct Watch {
    /// The head at the last probe, and the time of that probe.
    probed: Option<(Option<Ticket>, Timestamp)>,
    /// How many queued waiters that probe has included. It is 0 unless a waiter has ignored one.
    lookahead: usize,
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
    fn new(first: (Ticket, Caller), head_request: HeadRequest) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            head: Some(first.0),
            senders: [first].into(),
            head_request,
            ..Self::default()
        }))
    }

    fn head_caller(&self) -> Option<&Caller> {
        self.senders.get(&self.head?)
    }

    /// Returns `true` if a sender that is not polled could keep another waiter from a free lock.
    fn has_dependent_waiter(&self) -> bool {
        !self.queued.is_empty() || (self.is_exhausted && self.senders.len() > 1)
    }

    /// Returns the senders, and the first `lookahead` queued waiters.
    fn front(&self, lookahead: usize) -> impl Iterator<Item = &Caller> {
        let queued = self.queued.values().take(lookahead);
        (self.senders.values()).chain(queued.map(|queued| &queued.caller))
    }

    /// Makes a waiter that has been taken from `queued` a sender.
    fn admit(&mut self, (ticket, queued): (Ticket, Queued)) -> Ticket {
        self.senders.insert(ticket, queued.caller);
        queued.signal.notify_one();
        ticket
    }

    fn failing_since(&self) -> Option<Timestamp> {
        match self.head_request {
            HeadRequest::Failing { since, .. } => Some(since),
            HeadRequest::Idle | HeadRequest::Pending { .. } => None,
        }
    }

    /// Returns the error that keeps a waiter from concluding that the lock is busy, if any.
    fn store_error(&self, now: Timestamp) -> Option<Error> {
        // A head that is not polled may have its reply.
        let is_polled = || (self.head_caller()).is_none_or(|head| head.overdue_by(now).is_zero());
        match &self.head_request {
            HeadRequest::Failing { error, .. } => Some(error.clone()),
            HeadRequest::Pending { since } if now.since(*since) >= MAX_REPLY_AGE && is_polled() => {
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
            (self.queued.values()).for_each(|queued| queued.signal.notify_one());
        }
    }

    /// Picks the next head, normally the oldest waiter.
    ///
    /// If callers with timeouts arrive faster than the lock can serve them, the oldest is always
    /// about to be canceled, and every request would be wasted. So after a head was canceled
    /// with a request in flight, the newest waiter goes first, but never twice in a row. That does
    /// not apply to a head that has stalled.
    fn promote_next(&mut self) {
        let was_canceled = matches!(self.head_request, HeadRequest::Pending { .. });
        if was_canceled {
            self.head_request = HeadRequest::Idle;
        }
        let has_stalled = self.watch.as_ref().is_some_and(|watch| watch.lookahead > 0);
        self.head_was_newest = was_canceled && !has_stalled && !self.head_was_newest;
        let next = if self.head_was_newest {
            self.queued.pop_last()
        } else {
            self.queued.pop_first()
        };
        self.head = next.map(|next| self.admit(next));
    }
}

impl Contended for Mutex<Queue> {
    fn blockers(&self, now: Timestamp) -> Option<Vec<Caller>> {
        let mut queue = self.lock();
        let mut watch = queue
            .watch
            .take()
            .filter(|_| queue.has_dependent_waiter())?;
        let is_late = |caller: &&Caller| caller.overdue_by(now) >= STALL_TIME;
        let late = queue.front(watch.lookahead).filter(is_late).count();
        watch.lookahead = late * PROBES_PER_LATE_WAITER;
        let is_known_to_wait = late == 0
            && !matches!(queue.head_request, HeadRequest::Pending { .. })
            && (watch.probed).is_some_and(|(head, at)| {
                head == queue.head && now.since(at) < IDLE_PROBE_INTERVAL
            });
        let mut blockers = vec![];
        if !is_known_to_wait {
            watch.probed = Some((queue.head, now));
            blockers.extend(queue.front(watch.lookahead).cloned());
        }
        queue.watch = Some(watch);
        Some(blockers)
    }
}

impl WaitQueues {
    pub(crate) fn new(stalls: &Arc<StallMonitor>) -> Self {
        Self {
            entries: Mutex::default(),
            stalls: Arc::clone(stalls),
        }
    }

    /// Adds a waiter to the queue for `key`. A caller of a semaphore need not wait for the head,
    /// unless the semaphore is exhausted or earlier callers are still queued.
    pub(crate) fn join(
        &self,
        key: QueueKey,
        caller: &Caller,
        call_started: Timestamp,
        now: Timestamp,
    ) -> Waiter<'_> {
        let mut waiter = Waiter::alone(key, call_started);
        let existing = {
            let mut entries = self.entries.lock();
            let entry = entries
                .entry(waiter.queue.key.clone())
                .or_insert_with(|| Entry {
                    queue: None,
                    first: (waiter.queue.ticket, caller.clone()),
                    created_at: now,
                    waiters: 0,
                });
            entry.waiters += 1;
            (entry.waiters > 1).then(|| entry.queue())
        };
        waiter.queue.table = Some(self);
        let Some(existing) = existing else {
            return waiter;
        };
        let mut queue = waiter.queue.queue.get_or_init(|| existing).lock();
        queue.last_serial += 1;
        waiter.queue.ticket.serial = queue.last_serial;
        waiter.role = Role::Admitted;
        queue.senders.insert(waiter.queue.ticket, caller.clone());
        // This waiter's time may be up before the monitor's first probe.
        if let (None, HeadRequest::Pending { since }) = (&queue.watch, &queue.head_request)
            && now.since(*since) >= STALL_TIME
            && let Some(head) = queue.head_caller()
        {
            head.wake(now);
        }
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
        self.entries.lock().len()
    }
}

/// A caller's place in a queue.
pub(crate) struct Waiter<'a> {
    queue: Membership<'a>,
    role: Role,
}

/// Counts a waiter in the table. Dropping the last one removes the entry.
struct Membership<'a> {
    /// `None` for a private queue, and after leaving.
    table: Option<&'a WaitQueues>,
    key: QueueKey,
    ticket: Ticket,
    /// Unset until the first caller needs it.
    queue: OnceLock<Arc<Mutex<Queue>>>,
}

impl Membership<'_> {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        let shared = || Some(self.table?.entries.lock().get_mut(&self.key)?.queue());
        let private = || Queue::new((self.ticket, Caller::none()), HeadRequest::Idle);
        (self.queue.get_or_init(|| shared().unwrap_or_else(private))).lock()
    }

    /// Starts the monitor's watch of the locked `queue` if that needs one.
    fn watch(&self, queue: &mut Queue) {
        if let (None, Some(table), Some(shared)) = (&queue.watch, self.table, self.queue.get())
            && queue.has_dependent_waiter()
        {
            queue.watch = Some(Watch::default());
            table.stalls.watch(shared);
        }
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
            let mut queues = table.entries.lock();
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
            && let hash_map::Entry::Occupied(mut entry) =
                table.entries.lock().entry(self.key.clone())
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
    pub(crate) fn alone(key: QueueKey, call_started: Timestamp) -> Self {
        Self {
            queue: Membership {
                table: None,
                key,
                ticket: Ticket {
                    call_started,
                    serial: 0,
                },
                queue: OnceLock::new(),
            },
            role: Role::Head(HeadState::default()),
        }
    }

    /// Takes this waiter's position in the queue, or becomes the head if there is none.
    pub(crate) fn enqueue(&mut self) {
        debug_assert!(matches!(self.role, Role::Admitted));
        let mut queue = self.queue.lock();
        self.role = if queue.head.is_none() {
            queue.head = Some(self.queue.ticket);
            Role::Head(std::mem::take(&mut queue.head_state))
        } else {
            let signal = Arc::new(Notify::new());
            let queued = Queued {
                signal: Arc::clone(&signal),
                caller: (queue.senders.remove(&self.queue.ticket))
                    .expect("an admitted waiter is a sender"),
            };
            queue.queued.insert(self.queue.ticket, queued);
            Role::Queued(signal)
        };
        self.queue.watch(&mut queue);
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
                } else if queue.head == Some(self.queue.ticket) {
                    self.role = Role::Head(std::mem::take(&mut queue.head_state));
                    break;
                } else if !queue.queued.contains_key(&self.queue.ticket) {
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
        let mut queue = self.queue.lock();
        for waiter in std::mem::take(&mut queue.queued) {
            queue.admit(waiter);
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
        self.queue.watch(&mut queue);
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
            for _ in 0..ADMITTED_PER_GRANT {
                if let Some(waiter) = queue.queued.pop_first() {
                    queue.admit(waiter);
                }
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
        queue.queued.remove(&self.queue.ticket);
        queue.senders.remove(&self.queue.ticket);
        if let Role::Head(state) = &mut self.role {
            std::mem::swap(&mut queue.head_state, state);
        }
        if queue.head == Some(self.queue.ticket) {
            queue.promote_next();
        }
    }
}
