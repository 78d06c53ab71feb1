//! Long-lived holds that span failovers, each with a waiter.

use std::time::Duration;

use leasehold::{Client, LeaseState, MutexGuard, testing};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::{Deployment, HANG, eventually};

/// Longer than any test, so that lease expiry never wakes a waiter or ends a hold.
const TTL: Duration = Duration::from_secs(900);

/// Locks that one client holds and another client waits for.
#[derive(Debug)]
pub struct LongHolds {
    guards: Vec<MutexGuard>,
    waiter: Client,
    waiting: JoinSet<MutexGuard>,
}

impl LongHolds {
    /// Acquires `count` locks with `holder`, and starts a waiter for each on `waiter`.
    ///
    /// # Panics
    ///
    /// If a lock cannot be acquired.
    pub async fn acquire(holder: &Client, waiter: &Client, count: usize) -> Self {
        let mut guards = vec![];
        let mut waiting = JoinSet::new();
        for index in 0..count {
            let guard = holder.mutex(&Self::lock_name(index)).ttl(TTL).lock().await;
            guards.push(guard.expect("failed to acquire a free lock"));
            let mutex = waiter.mutex(&Self::lock_name(index)).ttl(TTL);
            waiting.spawn(async move {
                // Keep waiting however long the server is unreachable.
                let mutex = mutex.outage(TTL);
                mutex.lock().await.expect("a waiter failed to acquire")
            });
        }
        eventually("all waiters have subscribed", async || {
            testing::stats(waiter).listening == count
        })
        .await;
        let waiter = waiter.clone();
        Self {
            guards,
            waiter,
            waiting,
        }
    }

    /// Returns the name of the lock with this index.
    #[must_use]
    pub fn lock_name(index: usize) -> String {
        format!("long_hold:{index}")
    }

    /// Counts the holders that have detected the loss of their lock.
    #[must_use]
    pub fn lost(&self) -> usize {
        let states = self.guards.iter().map(|guard| guard.lease().state());
        states.filter(|state| *state == LeaseState::Lost).count()
    }

    /// Returns the holds that the master no longer has, but whose holders have not detected the
    /// loss within [`HANG`].
    pub async fn undetected_losses(&self, deployment: &Deployment) -> Vec<String> {
        let deadline = Instant::now() + HANG;
        loop {
            let mut undetected = vec![];
            for guard in &self.guards {
                if guard.lease().state() != LeaseState::Lost
                    && !master_has_hold(deployment, guard).await
                {
                    undetected.push(format!("{guard:?}"));
                }
            }
            if undetected.is_empty() || Instant::now() > deadline {
                return undetected;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Releases all locks. Returns the number of waiters that were not woken, or were woken only by
    /// a timer.
    ///
    /// # Panics
    ///
    /// If a waiter panics.
    pub async fn release_and_count_missed_wakeups(mut self) -> usize {
        // A waiter that acquired a lost lock keeps its guard.
        let mut acquired = vec![];
        self.wait_until_parked().await;
        while let Some(guard) = self.waiting.try_join_next() {
            acquired.push(guard.expect("a waiter panicked"));
        }
        let before = testing::stats(&self.waiter).woken_by_timer;
        for guard in self.guards {
            // Releasing a lost hold fails.
            let _ = guard.release().await;
        }
        let join_waiters = async {
            while let Some(guard) = self.waiting.join_next().await {
                acquired.push(guard.expect("a waiter panicked"));
            }
        };
        let _ = timeout(HANG, join_waiters).await;
        let late = testing::stats(&self.waiter).woken_by_timer - before;
        self.waiting.len() + usize::try_from(late).expect("count out of range")
    }

    /// Waits until all subscriptions are confirmed and no waiter has woken for 200 ms.
    async fn wait_until_parked(&self) {
        let mut last = String::new();
        eventually("all waiters are parked", async || {
            sleep(Duration::from_millis(200)).await;
            let stats = testing::stats(&self.waiter);
            let now = format!("{stats:?}");
            std::mem::replace(&mut last, now.clone()) == now && stats.live == stats.listening
        })
        .await;
    }
}

/// Returns `true` if the lock's master has this hold.
async fn master_has_hold(deployment: &Deployment, guard: &MutexGuard) -> bool {
    let master = &deployment.servers()[deployment.master_of(guard.name()).await];
    let command = ["HEXISTS", guard.name(), &guard.hold_id().to_string()];
    master.query::<bool>(&command).await
}
