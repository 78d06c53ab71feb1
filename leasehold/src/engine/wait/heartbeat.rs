//! Heartbeats that keep a client's waiters in the queues of fair locks.
//!
//! One request covers hundreds of waiters. It also removes expired entries from the queue, and
//! notifies the first waiter if the lock is free. Its reply names that waiter too, so the heartbeat
//! is also the [slow poll](super::slow_poll) of a fair lock.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use super::slow_poll::{self, Observation};
use super::subscriptions::Subscriptions;
use crate::engine::context::reaper::InFlightGuard;
use crate::engine::context::repeats::warn_once;
use crate::engine::context::shared::Shared;
use crate::engine::send::overdue::{Failure, LeaseRequest};
use crate::engine::spec::hold::HoldSpec;
use crate::error::Error;
use crate::model::{Backoff, HoldId, Name, Timestamp, WaiterTtl};
use crate::op::fair::{self, WaiterState};
use crate::op::queue;
use crate::store::join::join_all;
use crate::store::{Outcome, Purpose, RequestOptions};
use crate::sync::Mutex;
use crate::sync::task::JoinSet;
use crate::telemetry::log;

/// The maximum number of waiters per request, which limits how long a script blocks the server.
const MAX_BATCH: usize = 500;
/// The minimum number of heartbeats within a waiter's TTL.
const HEARTBEATS_PER_TTL: u32 = 3;

/// The fair lock queues in which a client has waiters.
pub(crate) struct Heartbeats {
    shared: Arc<Shared>,
    subscriptions: Arc<Subscriptions>,
    queues: Mutex<Queues>,
    /// The waiters that joined directly behind another one of this client, by the latter's serial.
    successors: Mutex<HashMap<u64, HoldId>>,
    queue_added: Notify,
}

/// A lock's name and a waiter TTL.
type Key = (Name, Duration);

#[derive(Default)]
struct Queues {
    by_key: HashMap<Key, Waiters>,
    /// The next heartbeat of each.
    by_time: BTreeSet<(Timestamp, Key)>,
}

impl Queues {
    fn reschedule(&mut self, key: &Key, next_heartbeat: Timestamp) {
        if let Some(waiters) = self.by_key.get_mut(key) {
            let old = std::mem::replace(&mut waiters.next_heartbeat, next_heartbeat);
            self.by_time.remove(&(old, key.clone()));
            self.by_time.insert((next_heartbeat, key.clone()));
        }
    }
}

#[derive(Debug)]
struct Waiters {
    ids: BTreeSet<HoldId>,
    next_heartbeat: Timestamp,
    /// When the first heartbeat since the store's last reply was sent.
    unanswered_since: Option<Timestamp>,
}

/// A waiter's entry in a queue in the store, which gets heartbeats until this is dropped.
pub(crate) struct QueueEntry {
    pub(crate) queue: QueueHealth,
    id: HoldId,
    predecessor: Option<u64>,
    /// Makes `close` wait until the waiter has left the queue.
    _in_flight: InFlightGuard,
}

/// Tells whether the heartbeats of one queue get replies.
#[derive(Clone)]
pub(crate) struct QueueHealth {
    heartbeats: Arc<Heartbeats>,
    key: Key,
}

impl QueueHealth {
    /// Records that the store has answered this waiter's own request.
    pub(crate) fn on_answer(&self) {
        self.heartbeats.on_answer(&self.key);
    }

    /// Returns since when the heartbeats have had no reply.
    pub(crate) fn unanswered_since(&self) -> Option<Timestamp> {
        let queues = self.heartbeats.queues.lock();
        queues.by_key.get(&self.key)?.unanswered_since
    }

    /// Waits until the process has run for `outage` after [`Self::unanswered_since`].
    pub(crate) async fn unanswered_for(&self, outage: Duration) {
        let shared = &self.heartbeats.shared;
        let clock = shared.clock;
        loop {
            let now = clock.now();
            let since = self.unanswered_since().unwrap_or(now);
            let end = shared.stopped_time.deadline(since, outage);
            if end <= now {
                return;
            }
            clock.sleep_until(end).await;
        }
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        let QueueHealth { heartbeats, key } = &self.queue;
        if let Some(predecessor) = self.predecessor {
            heartbeats.successors.lock().remove(&predecessor);
        }
        let Queues { by_key, by_time } = &mut *heartbeats.queues.lock();
        if let Some(waiters) = by_key.get_mut(key) {
            waiters.ids.remove(&self.id);
            if waiters.ids.is_empty() {
                by_time.remove(&(waiters.next_heartbeat, key.clone()));
                by_key.remove(key);
            }
        }
    }
}

/// Returns when a heartbeat without a reply must be repeated, so that waiters keep their places.
fn repeat_at(sent_at: Timestamp, waiter_ttl: Duration) -> Timestamp {
    sent_at.after(waiter_ttl / 2)
}

impl Heartbeats {
    pub(crate) fn new(shared: &Arc<Shared>, subscriptions: &Arc<Subscriptions>) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::clone(shared),
            subscriptions: Arc::clone(subscriptions),
            queues: Mutex::default(),
            successors: Mutex::default(),
            queue_added: Notify::new(),
        })
    }

    /// Starts sending heartbeats for a waiter that the store has enqueued.
    pub(crate) fn register(
        self: &Arc<Self>,
        spec: &HoldSpec,
        ttl: WaiterTtl,
        predecessor: Option<u64>,
        in_flight: InFlightGuard,
    ) -> QueueEntry {
        if let Some(predecessor) = predecessor {
            self.successors.lock().insert(predecessor, spec.id.clone());
        }
        let key = (spec.name.clone(), ttl.as_duration());
        let next_heartbeat = self.shared.clock.now().after(self.interval(key.1));
        let Queues { by_key, by_time } = &mut *self.queues.lock();
        let waiters = by_key.entry(key.clone()).or_insert_with(|| {
            by_time.insert((next_heartbeat, key.clone()));
            self.queue_added.notify_one();
            Waiters {
                ids: BTreeSet::new(),
                next_heartbeat,
                unanswered_since: None,
            }
        });
        waiters.ids.insert(spec.id.clone());
        QueueEntry {
            queue: QueueHealth {
                heartbeats: Arc::clone(self),
                key,
            },
            id: spec.id.clone(),
            predecessor,
            _in_flight: in_flight,
        }
    }

    /// Returns this client's waiter that joined directly behind `hold`. This is only a hint: the
    /// store decides whose turn it is.
    pub(crate) fn take_successor(&self, hold: &HoldId) -> Option<HoldId> {
        self.successors.lock().remove(&hold.serial()?)
    }

    #[cfg(feature = "__test-util")]
    pub(crate) fn len(&self) -> usize {
        self.queues.lock().by_key.len()
    }

    /// Sends the heartbeats until the client is closed.
    pub(crate) async fn run(self: Arc<Self>) {
        let clock = self.shared.clock;
        let mut requests = JoinSet::new();
        loop {
            let next = self.next_heartbeat();
            tokio::select! {
                _ = self.shared.shutdown.triggered() => return,
                () = clock.sleep_until(next), if next < Timestamp::NEVER => {}
                () = self.queue_added.notified() => {}
                Some(_) = requests.join_next() => {}
            }
            let now = clock.now();
            for (key, ids) in self.take_due(now) {
                requests.spawn(Arc::clone(&self).send(key, ids, now).boxed());
            }
        }
    }

    fn interval(&self, waiter_ttl: Duration) -> Duration {
        (waiter_ttl / HEARTBEATS_PER_TTL).min(slow_poll::interval(&self.shared))
    }

    fn next_heartbeat(&self) -> Timestamp {
        let queues = self.queues.lock();
        queues
            .by_time
            .first()
            .map_or(Timestamp::NEVER, |(time, _)| *time)
    }

    fn take_due(&self, now: Timestamp) -> Vec<(Key, Vec<HoldId>)> {
        let queues = &mut *self.queues.lock();
        let due = queues.by_time.iter().take_while(|(time, _)| *time <= now);
        let keys: Vec<_> = due.map(|(_, key)| key.clone()).collect();
        let take = |key: Key| {
            queues.reschedule(&key, repeat_at(now, key.1));
            let waiters = queues.by_key.get_mut(&key)?;
            waiters.unanswered_since.get_or_insert(now);
            Some((key, waiters.ids.iter().cloned().collect()))
        };
        keys.into_iter().filter_map(take).collect()
    }

    /// Sends the heartbeat of one queue, and schedules the next.
    async fn send(self: Arc<Self>, key: Key, ids: Vec<HoldId>, now: Timestamp) {
        let next = now.after(self.interval(key.1));
        join_all(
            ids.chunks(MAX_BATCH)
                .map(|batch| self.send_batch(&key, batch))
                .collect(),
        )
        .await;
        let mut queues = self.queues.lock();
        if let Some(waiters) = queues.by_key.get(&key)
            && waiters.next_heartbeat == repeat_at(now, key.1)
        {
            // No later heartbeat has been sent.
            let next = match waiters.unanswered_since {
                None => next,
                // The waiters count this time as an outage, so find its end as a retry would.
                Some(since) => {
                    let now = self.shared.clock.now();
                    let half_outage = now.since(since) / 2;
                    next.min(now.after(half_outage + Backoff::RETRY.delay(0)))
                }
            };
            queues.reschedule(&key, next);
        }
    }

    /// Keeps the places of `ids` as the watchdog keeps leases, despite one stalled connection.
    async fn send_batch(&self, key: &Key, ids: &[HoldId]) {
        let (name, waiter_ttl) = key;
        let first = self.options(*waiter_ttl, Purpose::Heartbeat);
        let request = LeaseRequest {
            shared: &self.shared,
            name,
            in_flight: Arc::clone(&first.in_flight),
            // The previous heartbeat was sent up to one interval ago.
            lease_end: self
                .shared
                .clock
                .now()
                .after(*waiter_ttl / HEARTBEATS_PER_TTL * (HEARTBEATS_PER_TTL - 1)),
        };
        let copy = async {
            self.request(key, ids, self.options(*waiter_ttl, Purpose::Renewal))
                .await
        };
        if let Err(failure) = request
            .with_copy(self.request(key, ids, first), |_| true, copy)
            .await
        {
            self.log_failure(name.as_str(), &failure.error);
        }
    }

    fn options(&self, waiter_ttl: Duration, purpose: Purpose) -> RequestOptions {
        let deadline = self.shared.clock.now().after(self.interval(waiter_ttl));
        RequestOptions {
            purpose,
            fail_fast: true,
            // A late reply still tells which waiters must join the queue again.
            late_reply_until: Some(deadline.after(self.shared.call_timeout.max(waiter_ttl))),
            ..RequestOptions::new(deadline)
        }
    }

    /// Sends one request, and wakes the waiters that must send an acquire request again.
    async fn request(
        &self,
        key: &Key,
        ids: &[HoldId],
        options: RequestOptions,
    ) -> Result<(), Failure> {
        let (name, waiter_ttl) = key;
        let channel = |id: &HoldId| fair::channel(name, id.as_str());
        let wake = |id: &HoldId| self.subscriptions.wake_waiters(&channel(id));
        let op = fair::Heartbeat {
            keys: queue::Keys::new(name),
            holds: ids.to_vec(),
            waiter_ttl: *waiter_ttl,
        };
        match self.shared.store.submit(op, options).await {
            Outcome::Done(states) => {
                self.on_answer(key);
                for (id, state) in ids.iter().zip(states) {
                    match state {
                        WaiterState::Missing => wake(id),
                        WaiterState::MayAcquire if self.shared.has_slow_poll() => {
                            self.subscriptions
                                .on_polled(&channel(id), Observation::AVAILABLE);
                        }
                        WaiterState::MayAcquire | WaiterState::Queued => {}
                    }
                }
                Ok(())
            }
            // The store may only be overloaded, and a request per waiter would keep it so. The
            // waiter TTL leaves time for another heartbeat.
            Outcome::NotExecuted(error @ Error::Timeout(_)) | Outcome::Unknown(error)
                if error.is_retryable() =>
            {
                Err(Failure {
                    error,
                    rejected: false,
                })
            }
            // The waiters' own requests keep their entries or report the outage. Their
            // subscriptions may not show one, for example on a replica.
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => {
                if !error.is_retryable() {
                    self.on_answer(key);
                }
                ids.iter().for_each(wake);
                Err(Failure {
                    error,
                    rejected: true,
                })
            }
        }
    }

    fn on_answer(&self, key: &Key) {
        if let Some(waiters) = self.queues.lock().by_key.get_mut(key) {
            waiters.unanswered_since = None;
        }
    }

    fn log_failure(&self, lock: &str, error: &Error) {
        if error.is_retryable() {
            log!(
                debug,
                heartbeat_failed,
                "fair lock waiter heartbeat failed",
                lock,
                error
            );
        } else {
            warn_once!(
                self.shared,
                heartbeat_rejected,
                "fair lock waiter heartbeat rejected",
                lock,
                error
            );
        }
    }
}
