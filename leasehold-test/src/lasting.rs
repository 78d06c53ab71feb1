//! Holds that last while masters change, each with a waiter behind it.

use std::time::Duration;

use leasehold::{Client, LeaseState, MutexGuard, testing};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::{Fleet, HANG, eventually};

/// Longer than any test: nobody learns anything by the end of a lease.
const TTL: Duration = Duration::from_secs(900);

/// Locks that one client holds and another one waits for.
#[derive(Debug)]
pub struct Lasting {
    guards: Vec<MutexGuard>,
    waiter: Client,
    waiting: JoinSet<MutexGuard>,
}

impl Lasting {
    /// Takes so many locks by one client, and waits for each by another one.
    ///
    /// # Panics
    ///
    /// When one cannot be had.
    pub async fn take(holder: &Client, waiter: &Client, count: usize) -> Self {
        let mut guards = vec![];
        let mut waiting = JoinSet::new();
        for number in 0..count {
            let guard = holder.mutex(&Self::lock(number)).ttl(TTL).lock().await;
            guards.push(guard.expect("a free lock can be had"));
            let mutex = waiter.mutex(&Self::lock(number)).ttl(TTL);
            waiting.spawn(async move {
                // A server that is away for long is no reason to give up.
                let mutex = mutex.outage(TTL);
                mutex.lock().await.expect("the lock is waited for")
            });
        }
        eventually("all listen", async || {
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

    /// The name of a lock.
    #[must_use]
    pub fn lock(number: usize) -> String {
        format!("lasting:{number}")
    }

    /// How many holders know that they have lost theirs.
    #[must_use]
    pub fn lost(&self) -> usize {
        let states = self.guards.iter().map(|guard| guard.lease().state());
        states.filter(|state| *state == LeaseState::Lost).count()
    }

    /// Holds that are still taken for held although the master has not got them, after everybody
    /// had the time to notice.
    pub async fn wrongly_kept(&self, fleet: &Fleet) -> Vec<String> {
        let end = Instant::now() + HANG;
        loop {
            let mut kept = vec![];
            for guard in &self.guards {
                if guard.lease().state() != LeaseState::Lost && !is_at(fleet, guard).await {
                    kept.push(format!("{guard:?}"));
                }
            }
            if kept.is_empty() || Instant::now() > end {
                return kept;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Gives all back. How many waiters were not woken by that, or only by the end of a lease.
    ///
    /// # Panics
    ///
    /// When a waiter does.
    pub async fn not_woken(mut self) -> usize {
        // Who got a lock that was lost keeps it.
        let mut had = vec![];
        self.all_sleep().await;
        while let Some(guard) = self.waiting.try_join_next() {
            had.push(guard.expect("no waiter panics"));
        }
        let before = testing::stats(&self.waiter).woken_by_timer;
        for guard in self.guards {
            // Some are lost.
            let _ = guard.release().await;
        }
        let come = async {
            while let Some(guard) = self.waiting.join_next().await {
                had.push(guard.expect("no waiter panics"));
            }
        };
        let _ = timeout(HANG, come).await;
        let late = testing::stats(&self.waiter).woken_by_timer - before;
        self.waiting.len() + usize::try_from(late).expect("they are few")
    }

    /// Returns once all who wait hear what is announced, and nobody has been woken for a while.
    async fn all_sleep(&self) {
        let mut last = String::new();
        eventually("all waiters sleep", async || {
            sleep(Duration::from_millis(200)).await;
            let stats = testing::stats(&self.waiter);
            let now = format!("{stats:?}");
            std::mem::replace(&mut last, now.clone()) == now && stats.live == stats.listening
        })
        .await;
    }
}

/// Whether the master of a lock has this very hold.
async fn is_at(fleet: &Fleet, guard: &MutexGuard) -> bool {
    let master = &fleet.servers()[fleet.master_of(guard.name()).await];
    let look = ["HEXISTS", guard.name(), &guard.hold_id().to_string()];
    master.query::<bool>(&look).await
}
