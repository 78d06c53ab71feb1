//! The attendance: says at the store that this client's waiters for fair locks live.
//!
//! One command for hundreds of them. The same command puts the queue right, and finds out when it
//! is somebody's turn who was not told.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::reaper::{Asking, Debts};
use super::{Claim, Shared};
use crate::model::{HoldId, Name, Timestamp};
use crate::op::fair;
use crate::op::queue::Keys;
use crate::store::{Event, EventHandler, InFlight, Outcome};
use crate::sync::task::{self, JoinSet};
use crate::sync::{Mutex, MutexGuard};

/// How many waiters go in one command. A server does nothing else meanwhile: for thousands, that
/// would be too long.
const BATCH: usize = 500;

/// The queues in which somebody of this client stands.
#[derive(Debug, Default)]
pub(crate) struct Attendance {
    queues: Mutex<HashMap<Key, Queue>>,
    sooner: Notify,
}

/// Which lock, and how long a place there outlives a sign of life.
type Key = (Name, Duration);

#[derive(Debug)]
struct Queue {
    holds: BTreeSet<HoldId>,
    /// When the next sign of life is due.
    due: Timestamp,
}

/// A place in a queue at the store, kept while this lives.
#[derive(Debug)]
pub(crate) struct Place {
    shared: Arc<Shared>,
    key: Key,
    hold: HoldId,
    /// So that a close waits until the place was left to the reaper.
    _asking: Asking,
}

impl Place {
    /// Keeps the place that a claim has, if it is to have one.
    pub(crate) fn keep(shared: &Arc<Shared>, debts: &Debts, claim: &Claim) -> Option<Self> {
        let key = (claim.name.clone(), claim.place?.as_duration());
        let due = shared.clock.now().after(key.1 / 3);
        let mut queues = shared.attendance.lock();
        let queue = queues.entry(key.clone()).or_insert_with(|| {
            shared.attendance.sooner.notify_one();
            let holds = BTreeSet::new();
            Queue { holds, due }
        });
        queue.holds.insert(claim.id.clone());
        drop(queues);
        Some(Self {
            shared: Arc::clone(shared),
            key,
            hold: claim.id.clone(),
            _asking: debts.asking(),
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut queues = self.shared.attendance.lock();
        if let Some(queue) = queues.get_mut(&self.key) {
            queue.holds.remove(&self.hold);
            if queue.holds.is_empty() {
                queues.remove(&self.key);
            }
        }
    }
}

impl Attendance {
    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Queue>> {
        self.queues.lock()
    }

    /// In how many queues somebody stands.
    #[cfg(feature = "test-util")]
    pub(crate) fn len(&self) -> usize {
        self.lock().len()
    }

    fn next(&self) -> Timestamp {
        let next = self.lock().values().map(|queue| queue.due).min();
        next.unwrap_or(Timestamp::NEVER)
    }

    /// Takes what is due at `now`.
    fn take(&self, now: Timestamp) -> Vec<(Key, Vec<HoldId>)> {
        let mut queues = self.lock();
        let due = queues.iter_mut().filter(|(_, queue)| queue.due <= now);
        due.map(|(key, queue)| {
            queue.due = now.after(key.1 / 3);
            (key.clone(), queue.holds.iter().cloned().collect())
        })
        .collect()
    }
}

/// Starts the task.
pub(crate) fn start(shared: &Arc<Shared>) {
    task::spawn(watch(Arc::clone(shared)));
}

async fn watch(shared: Arc<Shared>) {
    let mut calls = JoinSet::new();
    loop {
        let next = shared.attendance.next();
        tokio::select! {
            _ = shared.life.ended() => return,
            () = shared.clock.sleep_until(next), if next < Timestamp::NEVER => {}
            () = shared.attendance.sooner.notified() => {}
            Some(_) = calls.join_next() => {}
        }
        for (key, holds) in shared.attendance.take(shared.clock.now()) {
            calls.spawn(attend(Arc::clone(&shared), key, holds));
        }
    }
}

/// Tells the store who waits, one batch after the other, so that others come in between.
async fn attend(shared: Arc<Shared>, (name, place): Key, holds: Vec<HoldId>) {
    let until = shared.clock.now().after(place / 3);
    let keys = Keys::new(&name);
    for holds in holds.chunks(BATCH) {
        let (keys, holds) = (keys.clone(), holds.to_vec());
        attend_some(&shared, fair::Heartbeat { keys, holds, place }, until).await;
    }
}

/// Wakes those who do not stand in the queue: they have to ask anew.
async fn attend_some(shared: &Shared, op: fair::Heartbeat, until: Timestamp) {
    let name = &op.keys.lock;
    let wake = |hold: &HoldId| {
        let channel = fair::channel(name, hold.as_str());
        shared.hub.on_event(Event::Message(&channel));
    };
    match shared.store.run(&op, &InFlight::default(), until).await {
        Outcome::Done(stand) => {
            let absent = op.holds.iter().zip(stand).filter(|(_, stands)| !stands);
            absent.for_each(|(hold, _)| wake(hold));
        }
        Outcome::NotExecuted(error) if !error.is_retryable() => {
            // Nobody puts the queue right, or tells whose turn it is: each has to look for itself.
            tracing::warn!(lock = name.as_str(), %error, "fair lock waiter heartbeat rejected");
            op.holds.iter().for_each(wake);
        }
        Outcome::NotExecuted(error) | Outcome::Unknown(error) => {
            // The next one is as good, unless there is none in time: then the place is lost.
            tracing::debug!(lock = name.as_str(), %error, "fair lock waiter heartbeat failed");
        }
    }
}
