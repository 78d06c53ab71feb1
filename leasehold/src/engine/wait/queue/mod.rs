//! The local wait queues. Of a client's waiters for one busy lock, only the head sends requests.
//!
//! Callers of a semaphore send their own requests until a reply says that it is exhausted. Readers,
//! latch waiters and fair waiters always do, so each has a private queue.
//!
//! While a waiter depends on the head, or on another sender, the client's [monitor](crate::engine::stall::monitor) watches
//! the queue. A waiter that it preempts leaves as a canceled one does.
//!
//! Most callers are alone, and their first request is granted. They only leave their key in the
//! table. The queue is created when a second caller arrives, or when the first one has to wait.

mod outage;
mod state;
mod waiter;
mod watch;

use std::collections::{HashMap, hash_map};
use std::hash::{Hash, Hasher};
use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock};

use self::state::{HeadRequest, Queue, Ticket};
use self::waiter::Role;
pub(crate) use self::waiter::{OutageCheck, Waiter};
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::AcquireRequest;
use crate::engine::stall::STALL_TIME;
use crate::engine::stall::call::Caller;
use crate::engine::stall::monitor::StallMonitor;
use crate::model::{Backoff, Name, Timestamp};
use crate::sync::{Mutex, MutexGuard};

/// All wait queues of a client.
pub(crate) struct WaitQueues {
    /// Each call hashes its key twice, so the default hasher would cost 2 % of an uncontended cycle.
    entries: Mutex<HashMap<QueueKey, Entry, foldhash::fast::RandomState>>,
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
        queue.newest_call = queue.newest_call.max(Some(call_started));
        waiter.queue.ticket.serial = queue.last_serial;
        waiter.role = Role::Admitted;
        queue.senders.insert(waiter.queue.ticket, caller.clone());
        // This waiter's time may be up before the monitor's first probe.
        if queue.watch.is_none()
            && queue
                .head_request
                .since()
                .is_some_and(|since| now.since(since) >= STALL_TIME)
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

    #[cfg(feature = "__test-util")]
    pub(crate) fn len(&self) -> usize {
        self.entries.lock().len()
    }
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
        self.queue
            .get_or_init(|| shared().unwrap_or_else(private))
            .lock()
    }

    /// Makes the monitor visit the locked `queue` soon, if a change has made that necessary.
    fn watch(&self, queue: &mut Queue) {
        if let (Some(table), Some(shared)) = (self.table, self.queue.get())
            && queue.request_visit(table.stalls.clock)
        {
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
