//! Gives the subcommands one interface to every kind of lock.

use std::fs::File;
use std::time::Duration;

use leasehold::{
    ActiveRun, Client, Error, HoldId, LeaderGuard, Lease, LockKind, Member, MultiGuard, MultiLock,
    MutexGuard, OptionalExtension, Permit, PermitSemaphore, ReadGuard, RedLock, RedLockGuard,
    RwLock, Token, Wire, WriteGuard,
};
use tokio::time::{Instant, sleep};

use crate::config::{Kind, LeaseMode, LockRef, LockSpec, StoreConfig, WaitLimit};
use crate::connect::OUTAGE_TIMEOUT;

/// The delay between retries while the store is unavailable.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A configured lock handle.
#[derive(Debug)]
pub(crate) enum AnyLock {
    Multi(MultiLock),
    /// A lock on a majority of independent servers.
    RedLock(RedLock),
    Permit(Box<PermitSemaphore>, u32),
}

/// The guard of an acquired or adopted lock.
#[derive(Debug)]
pub(crate) enum AnyGuard {
    Mutex(MutexGuard),
    Read(ReadGuard),
    Write(WriteGuard),
    Permit(Permit),
    Multi(MultiGuard),
    RedLock(RedLockGuard),
    Leader(LeaderGuard),
    /// The mutex of a job, and its run until that is finished.
    Job(MutexGuard, Option<ActiveRun>),
}

/// Calls the acquire method that matches the wait limit.
macro_rules! acquire_within {
    ($lock:expr, $wait_limit:expr, $unbounded:ident, $no_wait:ident, $timeout:ident) => {
        match $wait_limit {
            WaitLimit::Unbounded => $lock.$unbounded().await,
            WaitLimit::NoWait => $lock.$no_wait().await,
            WaitLimit::Timeout(wait) => $lock.$timeout(wait).await,
        }
        .optional()
    };
}

/// Applies the settings of a [`LockSpec`] for tokens to a handle.
macro_rules! with_tokens {
    ($lock:expr, $spec:expr) => {
        with_tokens!($lock, $spec.fenced, $spec.keep_keys)
    };
    ($lock:expr, $fenced:expr, $keep_keys:expr) => {
        match ($fenced, $keep_keys) {
            (true, true) => $lock.fenced().keep_keys(),
            (true, false) => $lock.fenced(),
            (false, _) => $lock,
        }
    };
}
pub(crate) use with_tokens;

/// Applies a [`LeaseMode`] to a handle.
macro_rules! with_lease {
    ($lock:expr, $lease:expr) => {
        match $lease {
            LeaseMode::Fixed(lease) => $lock.fixed_lease(lease),
            LeaseMode::Renewed(ttl) => $lock.ttl(ttl),
        }
    };
}
pub(crate) use with_lease;

impl AnyLock {
    pub(crate) fn new(client: &Client, spec: &LockSpec, lease: LeaseMode) -> Self {
        let names = spec.names.iter();
        let rw_lock = |name: &String| rw_lock(client, spec, name);
        let locks = match spec.kind {
            Kind::Permit(permits) => {
                let semaphore = client.permit_semaphore(&spec.names[0]).size(permits.into());
                let semaphore = if spec.keep_keys {
                    semaphore.keep_keys()
                } else {
                    semaphore
                };
                let semaphore = with_lease!(semaphore, lease);
                return Self::Permit(Box::new(semaphore), permits);
            }
            Kind::Mutex(wire) => {
                MultiLock::of(names.map(|name| with_tokens!(client.mutex(name).wire(wire), spec)))
            }
            Kind::Fair => {
                MultiLock::of(names.map(|name| with_tokens!(client.fair_mutex(name), spec)))
            }
            Kind::Read => MultiLock::of(names.map(|name| Member::Read(rw_lock(name)))),
            Kind::Write => MultiLock::of(names.map(|name| Member::Write(rw_lock(name)))),
        };
        Self::multi(locks, lease)
    }

    pub(crate) fn multi(locks: MultiLock, lease: LeaseMode) -> Self {
        Self::Multi(with_lease!(locks, lease))
    }

    /// Creates a RedLock with one node per client.
    pub(crate) fn red_lock(
        clients: &[Client],
        spec: &LockSpec,
        lease: LeaseMode,
        store: &StoreConfig,
    ) -> Result<Self, Error> {
        let (Kind::Mutex(wire), [name]) = (spec.kind, spec.names.as_slice()) else {
            let message = "RedLock (several URLs) supports only one lock name and --kind mutex";
            return Err(Error::config(message));
        };
        let lock = super::red_lock::handle(clients, store, name, wire == Wire::Plain);
        let lock = with_tokens!(lock, spec);
        Ok(Self::RedLock(with_lease!(lock, lease)))
    }

    /// Acquires the lock. Returns `None` if it is still busy when the wait limit expires.
    pub(crate) async fn acquire(&self, wait_limit: WaitLimit) -> Result<Option<AnyGuard>, Error> {
        match self {
            Self::Multi(locks) => {
                let guard = acquire_within!(locks, wait_limit, lock, try_lock, try_lock_for)?;
                Ok(guard.map(AnyGuard::Multi))
            }
            Self::RedLock(lock) => {
                let guard = acquire_within!(lock, wait_limit, lock, try_lock, try_lock_for)?;
                Ok(guard.map(AnyGuard::RedLock))
            }
            Self::Permit(semaphore, permits) => {
                let start = Instant::now();
                check_total_with_retry(semaphore, *permits, wait_limit).await?;
                let wait_limit = wait_limit.after(start.elapsed());
                let guard =
                    acquire_within!(semaphore, wait_limit, acquire, try_acquire, try_acquire_for)?;
                Ok(guard.map(AnyGuard::Permit))
            }
        }
    }
}

/// Calls [`check_total`], and retries during an outage for as long as the wait limit allows.
async fn check_total_with_retry(
    semaphore: &PermitSemaphore,
    permits: u32,
    wait_limit: WaitLimit,
) -> Result<(), Error> {
    let timeout = match wait_limit {
        WaitLimit::NoWait => Duration::ZERO,
        WaitLimit::Timeout(wait) => wait.min(OUTAGE_TIMEOUT),
        WaitLimit::Unbounded => OUTAGE_TIMEOUT,
    };
    let start = Instant::now();
    loop {
        match check_total(semaphore, permits).await {
            Err(error) if error.is_retryable() && start.elapsed() < timeout => {
                sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

/// Checks that an existing semaphore has a total of `permits`, which is the size of the handle.
async fn check_total(semaphore: &PermitSemaphore, permits: u32) -> Result<(), Error> {
    let total = semaphore.permits().await?;
    if total == i64::from(permits) {
        return Ok(());
    }
    Err(Error::Protocol(format!(
        "semaphore {0:?} has {total} permits, but --permits is {permits}; correct the option, or \
         resize the semaphore with `leasehold semaphore NAME set {permits}`",
        semaphore.name()
    )))
}

impl AnyGuard {
    pub(crate) fn lease(&self) -> Lease {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => guard.lease(),
            Self::Read(guard) => guard.lease(),
            Self::Write(guard) => guard.lease(),
            Self::Permit(guard) => guard.lease(),
            Self::Multi(guard) => guard.lease(),
            Self::RedLock(guard) => guard.lease(),
            Self::Leader(guard) => guard.lease(),
        }
    }

    /// Returns each hold ID with its fencing token, sorted by lock name.
    pub(crate) fn holds(&self) -> Vec<(HoldId, Option<Token>)> {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => {
                vec![(guard.hold_id().clone(), guard.token())]
            }
            Self::Read(guard) => vec![(guard.hold_id().clone(), None)],
            Self::Write(guard) => vec![(guard.hold_id().clone(), guard.token())],
            Self::Permit(guard) => vec![(guard.hold_id().clone(), None)],
            Self::Leader(guard) => vec![(guard.hold_id().clone(), Some(guard.term()))],
            Self::Multi(guard) => {
                let holds = guard.holds().iter();
                holds.map(|hold| (hold.hold.clone(), hold.token)).collect()
            }
            Self::RedLock(guard) => {
                let holds = guard.hold_ids().into_iter();
                holds.map(|hold| (hold, None)).collect()
            }
        }
    }

    /// Returns the fencing tokens of the holds that have one.
    pub(crate) fn tokens(&self) -> Vec<Token> {
        match self {
            Self::RedLock(guard) => guard.token().into_iter().collect(),
            other => other
                .holds()
                .into_iter()
                .filter_map(|(_, token)| token)
                .collect(),
        }
    }

    /// Returns the hold files of local locks. A hold lasts while any process has its file open.
    pub(crate) fn hold_files(&self) -> Result<Vec<File>, Error> {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => guard.hold_file().map(Vec::from_iter),
            Self::Read(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Write(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Permit(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Leader(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Multi(guard) => guard.hold_files(),
            Self::RedLock(_) => Ok(vec![]),
        }
    }

    /// Releases the lock, unless another process still has its hold file open.
    pub(crate) async fn hand_over(self) -> Result<bool, Error> {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => guard.hand_over().await,
            Self::Read(guard) => guard.hand_over().await,
            Self::Write(guard) => guard.hand_over().await,
            Self::Permit(guard) => guard.hand_over().await,
            Self::Multi(guard) => guard.hand_over().await,
            Self::RedLock(_) | Self::Leader(_) => self.release().await.map(|()| false),
        }
    }

    /// Extends the lease to `lease` from now. Never shortens it.
    pub(crate) async fn extend(&self, lease: Duration) -> Result<(), Error> {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => guard.extend(lease).await,
            Self::Read(guard) => guard.extend(lease).await,
            Self::Write(guard) => guard.extend(lease).await,
            Self::Permit(guard) => guard.extend(lease).await,
            Self::RedLock(guard) => guard.extend(lease).await,
            Self::Multi(_) | Self::Leader(_) => Err(Error::config(
                "only a single lock can be renewed".to_owned(),
            )),
        }
    }

    pub(crate) async fn release(self) -> Result<(), Error> {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => guard.release().await,
            Self::Read(guard) => guard.release().await,
            Self::Write(guard) => guard.release().await,
            Self::Permit(guard) => guard.release().await,
            Self::Multi(guard) => guard.release().await,
            Self::RedLock(guard) => guard.release().await,
            Self::Leader(guard) => guard.resign().await,
        }
    }

    /// Drops the guard without releasing the lock. A leader cannot do that, and resigns.
    pub(crate) fn forget(self) {
        match self {
            Self::Mutex(guard) | Self::Job(guard, _) => drop(guard.forget()),
            Self::Read(guard) => drop(guard.forget()),
            Self::Write(guard) => drop(guard.forget()),
            Self::Permit(guard) => drop(guard.forget()),
            Self::Multi(guard) => drop(guard.forget()),
            Self::RedLock(guard) => guard.forget(),
            Self::Leader(guard) => drop(guard),
        }
    }
}

/// Returns the read-write lock `name`, with the settings of `spec`.
pub(crate) fn rw_lock(client: &Client, spec: &LockSpec, name: &str) -> RwLock {
    let mut lock = with_tokens!(client.rw_lock(name), spec);
    // A waiting writer waits for the enclosing run, which waits for this one.
    let is_nested = spec.kind == Kind::Read && enclosing_reads().iter().any(|it| it == name);
    if spec.prefer_readers || is_nested {
        lock = lock.prefer_readers();
    } else if spec.prefer_writers {
        lock = lock.prefer_writers();
    }
    lock
}

/// Returns the names that the enclosing runs hold as readers.
pub(crate) fn enclosing_reads() -> Vec<String> {
    let names = std::env::var("LEASEHOLD_READS").unwrap_or_default();
    names.lines().map(str::to_owned).collect()
}

/// Adopts a hold that `acquire` or `run` created, detecting the kind of lock.
pub(crate) async fn adopt(
    client: &Client,
    lock: &LockRef,
    hold: HoldId,
    lease: LeaseMode,
) -> Result<AnyGuard, Error> {
    let kind = detect_kind(client, lock).await?.unwrap_or(LockKind::Mutex);
    adopt_as(client, &lock.name, kind, hold, lease).await
}

/// Returns `None` if the key is missing.
pub(crate) async fn detect_kind(
    client: &Client,
    lock: &LockRef,
) -> Result<Option<LockKind>, Error> {
    if lock.plain {
        return Ok(Some(LockKind::Plain));
    }
    Ok(client.status(&lock.name).await?.map(|status| status.kind))
}

pub(crate) async fn adopt_as(
    client: &Client,
    name: &str,
    kind: LockKind,
    hold: HoldId,
    lease: LeaseMode,
) -> Result<AnyGuard, Error> {
    match kind {
        LockKind::Plain => {
            let mutex = with_lease!(client.mutex(name).wire(Wire::Plain), lease);
            mutex.adopt(hold).await.map(AnyGuard::Mutex)
        }
        LockKind::ReadWrite => {
            let lock = with_lease!(client.rw_lock(name), lease);
            match lock.adopt_write(hold.clone()).await {
                Err(Error::Lost(_)) => lock.adopt_read(hold).await.map(AnyGuard::Read),
                result => result.map(AnyGuard::Write),
            }
        }
        LockKind::Permits | LockKind::Number => {
            let semaphore = with_lease!(client.permit_semaphore(name), lease);
            semaphore.adopt(hold).await.map(AnyGuard::Permit)
        }
        // Adopt any mutex as fair: a fair waiter may join the queue before the release, and only a
        // fair release notifies it.
        _ => {
            let mutex = with_lease!(client.fair_mutex(name), lease);
            mutex.adopt(hold).await.map(AnyGuard::Mutex)
        }
    }
}
