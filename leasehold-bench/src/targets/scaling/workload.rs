//! The workloads whose cost must grow linearly. Each fills one of a client's tables or queues.

use std::pin::Pin;
use std::time::Duration;

use leasehold::{Client, FairMutex, RedLock, Wire};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::contender::join_all;
use crate::run::BoxError;

/// How long holds last, and waiters wait. That covers the first check of a hold, and a slow poll.
const DWELL_TIME: Duration = Duration::from_millis(2_100);
/// The size of a run that is not measured.
pub(super) const WARM_UP_SIZE: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workload {
    Holds(Kind),
    WaitersOnOneLock(Kind),
    WaitersOnOwnLocks(Kind),
    Readers,
    CanceledFairWaiters,
    Members,
    SemaphoreOps,
    Adoptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Mutex,
    Plain,
    Reentrant,
    Fair,
    Read,
    Write,
    Permit,
    Semaphore,
    Latch,
    Value,
    Election,
    RedLock,
}

pub(super) const KINDS: [(&str, Kind); 12] = [
    ("`Mutex`", Kind::Mutex),
    ("plain `Mutex`", Kind::Plain),
    ("reentrant `Mutex`", Kind::Reentrant),
    ("`FairMutex`", Kind::Fair),
    ("`RwLock` to read", Kind::Read),
    ("`RwLock` to write", Kind::Write),
    ("`PermitSemaphore`", Kind::Permit),
    ("`Semaphore`", Kind::Semaphore),
    ("`Latch`", Kind::Latch),
    ("`ValueMutex`", Kind::Value),
    ("`Election`", Kind::Election),
    ("`RedLock`", Kind::RedLock),
];

/// Ends a hold when it is awaited.
type Release = Pin<Box<dyn Future<Output = leasehold::Result<()>> + Send>>;

impl Kind {
    /// Waits for the lock `name`.
    async fn acquire(self, client: Client, name: String) -> leasehold::Result<Release> {
        let name = &name;
        let mutex = || client.mutex(name);
        Ok(match self {
            Self::Mutex => Box::pin(mutex().lock().await?.release()),
            Self::Plain => Box::pin(mutex().wire(Wire::Plain).lock().await?.release()),
            Self::Reentrant => Box::pin(mutex().owner(&client.owner()).lock().await?.release()),
            Self::Fair => Box::pin(client.fair_mutex(name).lock().await?.release()),
            Self::Read => Box::pin(client.rw_lock(name).read().await?.release()),
            Self::Write => Box::pin(client.rw_lock(name).write().await?.release()),
            Self::Permit => {
                let semaphore = client.permit_semaphore(name).size(1);
                Box::pin(semaphore.acquire().await?.release())
            }
            Self::Semaphore => {
                let semaphore = client.counting_semaphore(name);
                semaphore.acquire().await?;
                Box::pin(async move { semaphore.release().await })
            }
            Self::Latch => {
                client.latch(name).wait().await?;
                Box::pin(async { Ok(()) })
            }
            Self::Value => Box::pin(client.value_mutex(name).lock().await?.release()),
            Self::Election => Box::pin(client.election(name).campaign("").await?.resign()),
            Self::RedLock => {
                // A new server counts after one TTL, and a burst of requests needs time.
                let ttl = Duration::from_secs(10);
                let lock = RedLock::new([&client], name).ttl(ttl).longest_lease(ttl);
                let lock = lock.answer_timeout(ttl);
                Box::pin(lock.lock().await?.release())
            }
        })
    }

    /// Makes later calls wait for the new lock `name`.
    async fn occupy(self, client: Client, name: String) -> leasehold::Result<Release> {
        match self {
            Self::Latch => {
                let latch = client.latch(&name);
                latch.try_set(1).await?;
                Ok(Box::pin(async move { latch.count_down().await }))
            }
            Self::Semaphore => {
                client.counting_semaphore(&name).try_set_permits(1).await?;
                self.acquire(client, name).await
            }
            Self::Read => Self::Write.acquire(client, name).await,
            _ => self.acquire(client, name).await,
        }
    }

    /// Occupies the locks `held` while one call waits for each of `awaited`, and then serves the calls.
    async fn contend(
        self,
        client: &Client,
        held: &[String],
        awaited: &[String],
    ) -> Result<(), BoxError> {
        let occupy = |name: &String| self.occupy(client.clone(), name.clone());
        let releases = join_all(held.iter().map(occupy).collect()).await?;
        let wait = |name: &String| {
            let acquire = self.acquire(client.clone(), name.clone());
            async move { acquire.await?.await }
        };
        let waiters = awaited.iter().map(wait).collect();
        dwell(held.len().max(awaited.len())).await;
        join_all(releases.into_iter().collect()).await?;
        join_all(waiters).await?;
        Ok(())
    }
}

impl Workload {
    pub(super) async fn run(self, client: Client, name: String, size: u32) -> Result<(), BoxError> {
        let names = || Vec::from_iter((0..size).map(|index| format!("{name}:{index}")));
        match self {
            Self::Holds(kind) => kind.contend(&client, &names(), &[]).await?,
            Self::WaitersOnOneLock(kind) => {
                let awaited = vec![name; size as usize];
                kind.contend(&client, &awaited[..1], &awaited).await?;
            }
            Self::WaitersOnOwnLocks(kind) => kind.contend(&client, &names(), &names()).await?,
            Self::Readers => {
                let read = |_| Kind::Read.acquire(client.clone(), name.clone());
                let releases = join_all((0..size).map(read).collect()).await?;
                join_all(releases.into_iter().collect()).await?;
            }
            Self::CanceledFairWaiters => {
                let mutex = client.fair_mutex(&name);
                let guard = mutex.lock().await?;
                let wait = |_| {
                    let mutex = mutex.clone();
                    async move { mutex.lock().await }
                };
                let mut waiters: JoinSet<_> = (0..size).map(wait).collect();
                await_queue_length(&mutex, size.into()).await?;
                waiters.shutdown().await;
                await_queue_length(&mutex, 0).await?;
                guard.release().await?;
            }
            Self::Members => {
                let guard = client.multi_lock(names()).lock().await?;
                dwell(guard.holds().len()).await;
                guard.release().await?;
            }
            Self::SemaphoreOps => {
                let semaphore = client.counting_semaphore(&name);
                semaphore.try_set_permits(1).await?;
                for _ in 0..size {
                    semaphore.acquire().await?;
                    semaphore.release().await?;
                }
                semaphore.delete().await?;
            }
            Self::Adoptions => {
                let mut releases = vec![];
                for held in client.multi_lock(names()).lock().await?.forget() {
                    releases.push(client.mutex(&held.name).adopt(held.hold).await?.release());
                }
                join_all(releases.into_iter().collect()).await?;
            }
        }
        Ok(())
    }
}

/// Without this, only a large run would last long enough to pay for checks and polls.
async fn dwell(size: usize) {
    if size > WARM_UP_SIZE as usize {
        sleep(DWELL_TIME).await;
    }
}

/// Polls until the queue has `length` waiters. Polls are rare because their CPU time is counted.
async fn await_queue_length(mutex: &FairMutex, length: u64) -> Result<(), BoxError> {
    let mut interval = Duration::from_millis(25);
    loop {
        sleep(interval).await;
        if mutex.status().await?.map(|status| status.waiting) == Some(length) {
            return Ok(());
        }
        interval = (interval * 2).min(Duration::from_millis(400));
    }
}
