//! Heartbeats that keep a client's waiters in the queues of fair locks.
//!
//! One request covers hundreds of waiters. It also removes expired entries from the queue, and
//! notifies the first waiter if the lock is free. Its reply names that waiter too, so the heartbeat
//! is also the [slow poll](super::slow_poll) of a fair lock.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::slow_poll::{self, Observation};
use super::subscriptions::Subscriptions;
use crate::engine::base::reaper::InFlightGuard;
use crate::engine::base::repeats::warn_once;
use crate::engine::base::shared::Shared;
use crate::engine::base::spec::HoldSpec;
use crate::error::Error;
use crate::model::{HoldId, Name, Timestamp, WaiterTtl};
use crate::op::fair::{self, WaiterState};
use crate::op::queue;
use crate::store::{Outcome, RequestOptions};
use crate::sync::Mutex;
use crate::sync::task::{self, JoinSet};
use crate::telemetry::log;

/// The maximum number of waiters per request, which limits how long a script blocks the server.
const MAX_BATCH: usize = 500;
/// Limits the requests in flight during an outage if the waiter TTL is long.
const MAX_TIMEOUT: Duration = Duration::from_secs(10);

/// The fair lock queues in which a client has waiters.
pub(crate) struct Heartbeats {
    shared: Arc<Shared>,
    subscriptions: Arc<Subscriptions>,
    queues: Mutex<HashMap<Key, Waiters>>,
    /// The waiters that joined directly behind another one of this client, by the latter's serial.
    successors: Mutex<HashMap<u64, HoldId>>,
    queue_added: Notify,
}

/// A lock's name and a waiter TTL.
type Key = (Name, Duration);

#[derive(Debug)]
struct Waiters {
    ids: BTreeSet<HoldId>,
    next_heartbeat: Timestamp,
}

/// A waiter's entry in a queue in the store, which gets heartbeats until this is dropped.
pub(crate) struct QueueEntry {
    heartbeats: Arc<Heartbeats>,
    key: Key,
    id: HoldId,
    predecessor: Option<u64>,
    /// Makes `close` wait until the waiter has left the queue.
    _in_flight: InFlightGuard,
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        if let Some(predecessor) = self.predecessor {
            self.heartbeats.successors.lock().remove(&predecessor);
        }
        let mut queues = self.heartbeats.queues.lock();
        if let Some(waiters) = queues.get_mut(&self.key) {
            waiters.ids.remove(&self.id);
            if waiters.ids.is_empty() {
                queues.remove(&self.key);
            }
        }
    }
}

fn max_interval(waiter_ttl: Duration) -> Duration {
    waiter_ttl / 3
}

impl Heartbeats {
    /// Starts the heartbeat task, which runs until the client is closed.
    pub(crate) fn start(shared: &Arc<Shared>, subscriptions: &Arc<Subscriptions>) -> Arc<Self> {
        let heartbeats = Arc::new(Self {
            shared: Arc::clone(shared),
            subscriptions: Arc::clone(subscriptions),
            queues: Mutex::default(),
            successors: Mutex::default(),
            queue_added: Notify::new(),
        });
        task::spawn(Arc::clone(&heartbeats).run());
        heartbeats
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
        let mut queues = self.queues.lock();
        let waiters = queues.entry(key.clone()).or_insert_with(|| {
            self.queue_added.notify_one();
            Waiters {
                ids: BTreeSet::new(),
                next_heartbeat,
            }
        });
        waiters.ids.insert(spec.id.clone());
        QueueEntry {
            heartbeats: Arc::clone(self),
            key,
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

    #[cfg(feature = "test-util")]
    pub(crate) fn len(&self) -> usize {
        self.queues.lock().len()
    }

    async fn run(self: Arc<Self>) {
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
            for (key, ids) in self.take_due(clock.now()) {
                requests.spawn(Arc::clone(&self).send(key, ids));
            }
        }
    }

    fn interval(&self, waiter_ttl: Duration) -> Duration {
        max_interval(waiter_ttl).min(slow_poll::interval(&self.shared))
    }

    fn next_heartbeat(&self) -> Timestamp {
        let queues = self.queues.lock();
        let times = queues.values().map(|waiters| waiters.next_heartbeat);
        times.min().unwrap_or(Timestamp::NEVER)
    }

    fn take_due(&self, now: Timestamp) -> Vec<(Key, Vec<HoldId>)> {
        let mut due = vec![];
        for (key, waiters) in self.queues.lock().iter_mut() {
            if waiters.next_heartbeat <= now {
                waiters.next_heartbeat = now.after(self.interval(key.1));
                due.push((key.clone(), waiters.ids.iter().cloned().collect()));
            }
        }
        due
    }

    /// Sends the batches of one queue in sequence, so that the server can run other requests
    /// between them. Wakes the waiters that must send an acquire request again.
    async fn send(self: Arc<Self>, (name, waiter_ttl): Key, ids: Vec<HoldId>) {
        let timeout = max_interval(waiter_ttl).min(MAX_TIMEOUT);
        let wake = |id: &HoldId| {
            let channel = fair::channel(&name, id.as_str());
            self.subscriptions.wake_waiters(&channel);
        };
        for batch in ids.chunks(MAX_BATCH) {
            let op = fair::Heartbeat {
                keys: queue::Keys::new(&name),
                holds: batch.to_vec(),
                waiter_ttl,
            };
            let mut options = RequestOptions::new(self.shared.clock.now().after(timeout));
            options.fail_fast = true;
            match self.shared.store.submit(op, options).await {
                Outcome::Done(states) => {
                    for (id, state) in batch.iter().zip(states) {
                        match state {
                            WaiterState::Missing => wake(id),
                            WaiterState::MayAcquire if self.shared.has_slow_poll() => {
                                let channel = fair::channel(&name, id.as_str());
                                self.subscriptions
                                    .on_polled(&channel, Observation::AVAILABLE);
                            }
                            WaiterState::MayAcquire | WaiterState::Queued => {}
                        }
                    }
                }
                // The store may only be overloaded, and a request per waiter would keep it so. The
                // waiter TTL leaves time for another heartbeat.
                Outcome::NotExecuted(error @ Error::Timeout(_)) | Outcome::Unknown(error) => {
                    self.log_failure(name.as_str(), &error);
                }
                // The waiters' own requests keep their entries or report the outage. Their
                // subscriptions may not show one, for example on a replica.
                Outcome::NotExecuted(error) => {
                    self.log_failure(name.as_str(), &error);
                    batch.iter().for_each(wake);
                }
            }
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
