//! Locks of every kind, as `run` and `acquire` take them.

use std::fs::File;
use std::time::Duration;

use leasehold::{
    Client, Error, HoldId, Lease, LockKind, Member, MultiGuard, MultiLock, MutexGuard, Permit,
    PermitSemaphore, ReadGuard, RedLock, RedLockGuard, Token, Wire, WriteGuard,
};
use tokio::time::{Instant, sleep};

use crate::config::{self, Kind, Lock, Patience};

/// How long a store that does not answer is borne, as by a wait for the lock itself.
pub(super) const OUTAGE: Duration = Duration::from_secs(30);
/// Between two tries to reach a store that does not answer.
const PAUSE: Duration = Duration::from_millis(100);

/// What is to be taken, with its settings.
#[derive(Debug)]
pub(super) enum Locks {
    All(MultiLock),
    /// One of several servers.
    Most(RedLock),
    Permit(PermitSemaphore, u32),
}

/// What was taken, or taken over.
#[derive(Debug)]
pub(super) enum Held {
    Mutex(MutexGuard),
    Read(ReadGuard),
    Write(WriteGuard),
    Permit(Permit),
    All(MultiGuard),
    Most(RedLockGuard),
}

/// Takes it with the patience that there is.
macro_rules! take {
    ($lock:expr, $patience:expr, $take:ident, $once:ident, $bounded:ident) => {
        match $patience {
            Patience::Forever => $lock.$take().await.map(Some),
            Patience::Once => $lock.$once().await,
            Patience::For(wait) => $lock.$bounded(wait).await,
        }
    };
}

/// The same question to whatever guard it is.
macro_rules! ask {
    ($held:expr, $guard:ident => $answer:expr) => {
        match $held {
            Held::Mutex($guard) => $answer,
            Held::Read($guard) => $answer,
            Held::Write($guard) => $answer,
            Held::Permit($guard) => $answer,
            Held::All($guard) => $answer,
            Held::Most($guard) => $answer,
        }
    };
}

impl Locks {
    pub(super) fn new(client: &Client, wanted: &config::Locks, lease: config::Lease) -> Self {
        let (names, fenced) = (wanted.names.iter(), wanted.fenced);
        let rw_lock = |name: &String| client.rw_lock(name);
        let locks = match wanted.kind {
            Kind::Permit(permits) => {
                let semaphore = client.permit_semaphore(&wanted.names[0]);
                let semaphore = match lease {
                    config::Lease::Fixed(lease) => semaphore.fixed_lease(lease),
                    config::Lease::Renewed(ttl) => semaphore.ttl(ttl),
                };
                return Self::Permit(semaphore, permits);
            }
            Kind::Mutex(wire) => MultiLock::of(names.map(|name| {
                let mutex = client.mutex(name).wire(wire);
                if fenced { mutex.fenced() } else { mutex }
            })),
            Kind::Fair => MultiLock::of(names.map(|name| {
                let mutex = client.fair_mutex(name);
                if fenced { mutex.fenced() } else { mutex }
            })),
            Kind::Read => MultiLock::of(names.map(|name| Member::Read(rw_lock(name)))),
            Kind::Write => MultiLock::of(names.map(|name| {
                let lock = rw_lock(name);
                Member::Write(if fenced { lock.fenced() } else { lock })
            })),
        };
        Self::All(match lease {
            config::Lease::Fixed(lease) => locks.fixed_lease(lease),
            config::Lease::Renewed(ttl) => locks.ttl(ttl),
        })
    }

    /// The lock of most servers.
    pub(super) fn of_most(
        clients: &[Client],
        wanted: &config::Locks,
        lease: config::Lease,
        longest: Option<Duration>,
    ) -> Result<Self, Error> {
        let (Kind::Mutex(wire), [name]) = (wanted.kind, wanted.names.as_slice()) else {
            let why = "RedLock (several URLs) supports only one lock name and --kind mutex";
            return Err(Error::Config(why.to_owned()));
        };
        let mut lock = RedLock::new(clients, name).wire(wire);
        if wanted.fenced {
            lock = lock.fenced();
        }
        if let Some(longest) = longest {
            lock = lock.longest_lease(longest);
        }
        Ok(Self::Most(match lease {
            config::Lease::Fixed(lease) => lock.fixed_lease(lease),
            config::Lease::Renewed(ttl) => lock.ttl(ttl),
        }))
    }

    /// None if others have it.
    pub(super) async fn take(&self, patience: Patience) -> Result<Option<Held>, Error> {
        match self {
            Self::All(locks) => {
                let taken = take!(locks, patience, lock, try_lock, try_lock_for)?;
                Ok(taken.map(Held::All))
            }
            Self::Most(lock) => {
                let taken = take!(lock, patience, lock, try_lock, try_lock_for)?;
                Ok(taken.map(Held::Most))
            }
            Self::Permit(semaphore, permits) => {
                let begun = Instant::now();
                agree_in_time(semaphore, *permits, patience).await?;
                let patience = match patience {
                    Patience::For(wait) => Patience::For(wait.saturating_sub(begun.elapsed())),
                    endless => endless,
                };
                let taken = take!(semaphore, patience, acquire, try_acquire, try_acquire_for)?;
                Ok(taken.map(Held::Permit))
            }
        }
    }
}

/// The same as [`agree`], through an outage of the store as far as the patience goes.
async fn agree_in_time(
    semaphore: &PermitSemaphore,
    permits: u32,
    patience: Patience,
) -> Result<(), Error> {
    let longest = match patience {
        Patience::Once => Duration::ZERO,
        Patience::For(wait) => wait.min(OUTAGE),
        Patience::Forever => OUTAGE,
    };
    let begun = Instant::now();
    loop {
        match agree(semaphore, permits).await {
            Err(error) if error.is_retryable() && begun.elapsed() < longest => sleep(PAUSE).await,
            done => return done,
        }
    }
}

/// Sees to it that the semaphore has so many permits in all, and refuses to change how many.
async fn agree(semaphore: &PermitSemaphore, permits: u32) -> Result<(), Error> {
    if semaphore.try_set_permits(permits.into()).await? {
        return Ok(());
    }
    let have = semaphore.permits().await?;
    if have == i64::from(permits) {
        return Ok(());
    }
    Err(Error::Protocol(format!(
        "semaphore {0:?} has {have} permits, but --permits is {permits}; to resize it, run \
         `leasehold semaphore NAME set {permits}`",
        semaphore.name()
    )))
}

impl Held {
    pub(super) fn lease(&self) -> Lease {
        ask!(self, guard => guard.lease())
    }

    /// The identity of each hold with its token, in the order of the names.
    pub(super) fn holds(&self) -> Vec<(HoldId, Option<Token>)> {
        match self {
            Self::Mutex(guard) => vec![(guard.hold_id().clone(), guard.token())],
            Self::Read(guard) => vec![(guard.hold_id().clone(), None)],
            Self::Write(guard) => vec![(guard.hold_id().clone(), guard.token())],
            Self::Permit(guard) => vec![(guard.hold_id().clone(), None)],
            Self::All(guard) => {
                let holds = guard.holds().iter();
                holds.map(|hold| (hold.hold.clone(), hold.token)).collect()
            }
            Self::Most(guard) => {
                let holds = guard.hold_ids().into_iter();
                holds.map(|hold| (hold, None)).collect()
            }
        }
    }

    /// The tokens of all that have one.
    pub(super) fn tokens(&self) -> Vec<Token> {
        match self {
            Self::Most(guard) => guard.token().into_iter().collect(),
            other => other
                .holds()
                .into_iter()
                .filter_map(|(_, token)| token)
                .collect(),
        }
    }

    /// What keeps the holds alive for whoever has it open, on this machine.
    pub(super) fn hold_files(&self) -> Result<Vec<File>, Error> {
        match self {
            Self::Mutex(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Read(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Write(guard) => guard.hold_file().map(Vec::from_iter),
            Self::Permit(guard) => guard.hold_file().map(Vec::from_iter),
            Self::All(guard) => guard.hold_files(),
            Self::Most(_) => Ok(vec![]),
        }
    }

    /// Gives it back, except to who still has a hold file open.
    pub(super) async fn hand_over(self) -> Result<bool, Error> {
        match self {
            Self::Mutex(guard) => guard.hand_over().await,
            Self::Read(guard) => guard.hand_over().await,
            Self::Write(guard) => guard.hand_over().await,
            Self::Permit(guard) => guard.hand_over().await,
            Self::All(guard) => guard.hand_over().await,
            Self::Most(guard) => guard.release().await.map(|()| false),
        }
    }

    /// Lets it last for that long from now. Never shortens it.
    pub(super) async fn extend(&self, lease: Duration) -> Result<(), Error> {
        match self {
            Self::Mutex(guard) => guard.extend(lease).await,
            Self::Read(guard) => guard.extend(lease).await,
            Self::Write(guard) => guard.extend(lease).await,
            Self::Permit(guard) => guard.extend(lease).await,
            Self::Most(guard) => guard.extend(lease).await,
            Self::All(_) => Err(Error::Config(
                "cannot renew several locks at once".to_owned(),
            )),
        }
    }

    pub(super) async fn release(self) -> Result<(), Error> {
        ask!(self, guard => guard.release().await)
    }

    /// Lets it go on without this process.
    pub(super) fn forget(self) {
        match self {
            Self::Mutex(guard) => drop(guard.forget()),
            Self::Read(guard) => drop(guard.forget()),
            Self::Write(guard) => drop(guard.forget()),
            Self::Permit(guard) => drop(guard.forget()),
            Self::All(guard) => drop(guard.forget()),
            Self::Most(guard) => guard.forget(),
        }
    }
}

/// Takes over a hold that `acquire` or `run` has made. What kind of lock it is of is found.
pub(super) async fn adopt(
    client: &Client,
    lock: &Lock,
    hold: HoldId,
    lease: Duration,
) -> Result<Held, Error> {
    let name = &lock.name;
    let kind = match lock.plain {
        true => Some(LockKind::Plain),
        false => client.status(name).await?.map(|status| status.kind),
    };
    match kind {
        Some(LockKind::Plain) => {
            let mutex = client.mutex(name).wire(Wire::Plain).fixed_lease(lease);
            mutex.adopt(hold).await.map(Held::Mutex)
        }
        Some(LockKind::ReadWrite) => {
            let lock = client.rw_lock(name).fixed_lease(lease);
            match lock.adopt_write(hold.clone()).await {
                Err(Error::Lost(_)) => lock.adopt_read(hold).await.map(Held::Read),
                held => held.map(Held::Write),
            }
        }
        Some(LockKind::Permits | LockKind::Number) => {
            let semaphore = client.permit_semaphore(name).fixed_lease(lease);
            semaphore.adopt(hold).await.map(Held::Permit)
        }
        // One without a line may get one before it is given back, and then the first is told.
        _ => {
            let mutex = client.fair_mutex(name).fixed_lease(lease);
            mutex.adopt(hold).await.map(Held::Mutex)
        }
    }
}
