//! What all handles and guards of one RedLock share, if they use the same clients.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use tokio::sync::watch;

use super::queue::WaitQueues;
use super::rotation::Rotation;
use super::subscriptions::Subscription;
use crate::engine::context::prune::prune_if_full;
use crate::engine::spec::kind::Kind;
use crate::engine::stall::monitor::StallMonitor;
use crate::model::{ClientId, Name, Timestamp};
use crate::store::Clock;
use crate::sync::Mutex;

/// The name and format of a lock, and the sorted IDs of its clients.
pub(crate) type QuorumKey = (Name, Kind, Vec<ClientId>);

/// One subscription per server, whose marks say which notifications the client has counted.
pub(crate) type Inbox = Mutex<Vec<Subscription>>;

/// The RedLocks among whose clients this one has the lowest ID.
#[derive(Default)]
pub(crate) struct QuorumLocks(Mutex<HashMap<QuorumKey, Arc<QuorumLock>>>);

impl QuorumLocks {
    pub(crate) fn get(
        &self,
        key: QuorumKey,
        clock: Clock,
        stalls: &Arc<StallMonitor>,
    ) -> Arc<QuorumLock> {
        let now = clock.now();
        let mut locks = self.0.lock();
        // A program may create a handle for each call, and must still keep its place.
        prune_if_full(&mut locks, |lock| {
            Arc::strong_count(lock) > 1 || lock.rotation.lock().is_contended(now)
        });
        let create = || QuorumLock {
            clock,
            queues: WaitQueues::new(stalls),
            rotation: Mutex::new(Rotation::new(now)),
            inbox: Mutex::default(),
            released: watch::Sender::new(()),
        };
        Arc::clone(locks.entry(key).or_insert_with(|| Arc::new(create())))
    }
}

pub(crate) struct QuorumLock {
    pub(crate) clock: Clock,
    pub(crate) queues: WaitQueues,
    pub(crate) rotation: Mutex<Rotation>,
    pub(crate) inbox: Mutex<Weak<Inbox>>,
    /// Notified when a majority has confirmed a release of this client.
    pub(crate) released: watch::Sender<()>,
}

/// Collects the replies to the release of a RedLock, whether or not a caller awaits them.
pub(crate) struct QuorumRelease {
    lock: Arc<QuorumLock>,
    sent_at: Timestamp,
    quorum: usize,
    /// How many other clients each reply has counted.
    replies: Mutex<Vec<u32>>,
}

impl QuorumRelease {
    pub(crate) fn begin(
        lock: &Arc<QuorumLock>,
        quorum: usize,
        acquired_at: Timestamp,
    ) -> Arc<Self> {
        let now = lock.clock.now();
        let inbox = lock.inbox.lock().upgrade();
        if let Some(inbox) = inbox {
            inbox.lock().iter_mut().for_each(Subscription::mark_seen);
        }
        lock.rotation
            .lock()
            .on_release_sent(now.since(acquired_at), now);
        Arc::new(Self {
            lock: Arc::clone(lock),
            sent_at: now,
            quorum,
            replies: Mutex::default(),
        })
    }

    pub(crate) fn on_reply(&self, other_clients: u32) {
        let mut replies = self.replies.lock();
        replies.push(other_clients);
        if replies.len() == self.quorum {
            let others = replies.iter().copied().fold(0, u32::max);
            let now = self.lock.clock.now();
            self.lock
                .rotation
                .lock()
                .on_release_confirmed(others, self.sent_at, now);
            // This fails if no call waits.
            let _ = self.lock.released.send(());
        }
    }
}
