//! Permits without leases.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::handle::Handle;
use crate::engine::{Core, Kind, Patience, Permits};
use crate::error::{Error, Result};
use crate::model::Ttl;
use crate::op::count::{Once, Put, Read, Wanted};
use crate::op::counter::read_whole;
use crate::op::semaphore::Add;

/// A number of permits that anybody may take, give back, or add to, across processes and machines.
///
/// # When not to use it
///
/// Where work may die. A permit here is a number and belongs to nobody: what a process has taken
/// when it is killed is gone until somebody adds it again, and who gives back too often makes
/// permits from nothing. Where at most so many may work at a time, take permits that have a lease.
/// Inside one process, `tokio::sync::Semaphore` is faster and has guards. On the
/// [local store](crate::Client::connect), each change is written together with those of the last
/// minute: after a thousand of them one takes about five times as long as the first.
///
/// # Before the first use
///
/// A semaphore that nobody has set has no permits: who acquires waits, and a release makes it.
/// [`try_set_permits`](Self::try_set_permits) sets the number once, whoever comes first.
///
/// # Fairness
///
/// Waiters of one client that want the same number go in order. Otherwise whoever asks first when
/// permits come back gets them, and who wants many may wait while others take few.
///
/// # Silence
///
/// Every change is remembered at the store for a minute, so that it counts once although it is sent
/// again. It is sent again for half a minute, also after the call has given up.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let downloads = client.semaphore("downloads");
/// downloads.try_set_permits(2).await?;
/// downloads.acquire().await?;
/// assert_eq!(downloads.available_permits().await?, 1);
/// assert!(!downloads.try_acquire_many(2).await?);
/// downloads.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Semaphore {
    handle: Handle,
}

impl Semaphore {
    pub(crate) fn new(core: Arc<Core>, name: &str) -> Self {
        let handle = Handle::without_lease(core, name);
        Self { handle }
    }

    /// The name that was given to [`Client::semaphore`](crate::Client::semaphore).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// Waits until it has a permit.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] for a name that cannot work. [`Error::Protocol`] if the key holds no whole
    /// number. [`Error::Unavailable`] or [`Error::Timeout`] when the store stayed away for half a
    /// minute. [`Error::Refused`] when a right is missing. [`Error::Closed`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future takes nothing: a request that was already sent is undone in the
    /// background. Only if the store stays away for more than a minute after it, permits may be
    /// missing.
    pub async fn acquire(&self) -> Result<()> {
        self.acquire_many(1).await
    }

    /// Waits until it has so many permits, which it gets all at once.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire); [`Error::Config`] also for none, and for more than
    /// 2 147 483 647.
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn acquire_many(&self, permits: u32) -> Result<()> {
        match self.take(permits, self.handle.patience()).await? {
            true => Ok(()),
            false => Err(Error::Closed("the wait ended without a permit")),
        }
    }

    /// Takes a permit if one is free at this moment.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire), after the client's call timeout instead of half a minute.
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<bool> {
        self.try_acquire_many(1).await
    }

    /// Takes so many permits if they are free at this moment; else none.
    ///
    /// # Errors
    ///
    /// As [`acquire_many`](Self::acquire_many), after the client's call timeout.
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire_many(&self, permits: u32) -> Result<bool> {
        self.take(permits, Patience::Once).await
    }

    /// Waits for a permit at most `wait`. Whether it has one.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire). A store that does not answer is an error at the end of
    /// `wait`, not a "no".
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire_for(&self, wait: Duration) -> Result<bool> {
        self.try_acquire_many_for(1, wait).await
    }

    /// Waits for so many permits at most `wait`. Whether it has them; else it has none.
    ///
    /// # Errors
    ///
    /// As [`acquire_many`](Self::acquire_many) and [`try_acquire_for`](Self::try_acquire_for).
    ///
    /// # Cancel safety
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire_many_for(&self, permits: u32, wait: Duration) -> Result<bool> {
        self.take(permits, Patience::within(wait)).await
    }

    /// Gives a permit back, or makes one: nobody asks whether it was taken.
    ///
    /// # Errors
    ///
    /// [`Error::Timeout`] if the store has not answered within the client's call timeout. The
    /// client goes on trying, so do not give the permit back again. [`Error::Protocol`] if the key
    /// holds no whole number, or one that would be too large. [`Error::Config`],
    /// [`Error::Refused`], [`Error::Closed`].
    ///
    /// # Cancel safety
    ///
    /// Once it was polled, the permit is given back, also if the future is dropped.
    /// [`Client::close`](crate::Client::close) waits for it.
    pub async fn release(&self) -> Result<()> {
        self.release_many(1).await
    }

    /// Gives so many permits back.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release); [`Error::Config`] also for none, and for more than
    /// 2 147 483 647.
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release).
    pub async fn release_many(&self, permits: u32) -> Result<()> {
        self.add(some(permits)?, false).await.map(drop)
    }

    /// Gives so many permits back unless the semaphore was deleted meanwhile. Whether it is there.
    ///
    /// # Errors
    ///
    /// As [`release_many`](Self::release_many).
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release).
    pub async fn release_if_exists(&self, permits: u32) -> Result<bool> {
        self.add(some(permits)?, true).await
    }

    /// Adds permits, or with a negative number takes them away, whether they are free or not: the
    /// number of free ones may then be below 0 until enough came back.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release).
    pub async fn add_permits(&self, permits: i32) -> Result<()> {
        self.add(permits.into(), false).await.map(drop)
    }

    /// Sets how many permits there are, unless somebody has. Whether this call did.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release); [`Error::Config`] for more than 2 147 483 647.
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release).
    pub async fn try_set_permits(&self, permits: u32) -> Result<bool> {
        self.set(permits, None).await
    }

    /// As [`try_set_permits`](Self::try_set_permits), for a semaphore that is gone after `ttl`,
    /// whoever has permits of it then.
    ///
    /// # Errors
    ///
    /// As [`try_set_permits`](Self::try_set_permits); [`Error::Config`] also for a `ttl` below
    /// 10 ms or above a hundred years.
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release).
    pub async fn try_set_permits_with_ttl(&self, permits: u32, ttl: Duration) -> Result<bool> {
        self.set(permits, Some(Ttl::fixed(ttl)?)).await
    }

    /// Takes every free permit. How many there were; below 0, so many are still owed, and that debt
    /// is forgotten.
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release): dropped, it still takes them.
    pub async fn drain_permits(&self) -> Result<i64> {
        let before = self.put(Wanted::Changed(0), None).await?;
        Ok(before.unwrap_or(0))
    }

    /// How many permits are free at this moment.
    ///
    /// # Errors
    ///
    /// As every call: [`Error::Unavailable`], [`Error::Timeout`], [`Error::Refused`];
    /// [`Error::Protocol`] if the key holds no whole number.
    pub async fn available_permits(&self) -> Result<i64> {
        let name = self.handle.key()?;
        read_whole(self.handle.core.ask(&Read { name, float: false }).await?)
    }

    /// Deletes the semaphore. Whether there was one.
    ///
    /// Waiters go on waiting, for one that is set anew. A permit that is given back later makes a
    /// new semaphore, unless by [`release_if_exists`](Self::release_if_exists).
    ///
    /// # Errors
    ///
    /// As [`release`](Self::release).
    ///
    /// # Cancel safety
    ///
    /// As [`release`](Self::release).
    pub async fn delete(&self) -> Result<bool> {
        let before = self.put(Wanted::Deleted, None).await?;
        Ok(before.is_some())
    }

    async fn take(&self, permits: u32, patience: Patience) -> Result<bool> {
        some(permits)?;
        let kind = Kind::Semaphore(Permits::new(permits));
        // Boxed, so that the many who wait stay small.
        let request = Box::new(self.handle.request(kind)?);
        // Nothing is held: the permits are the caller's.
        let granted = self.handle.core.acquire(&request, patience).await?;
        Ok(granted.is_some())
    }

    async fn add(&self, permits: i64, if_exists: bool) -> Result<bool> {
        let (core, name) = (&self.handle.core, self.handle.key()?);
        let once = Once::new(&name, &core.fresh_hold());
        let op = Add {
            name,
            once,
            permits,
            if_exists,
        };
        core.order(op).await
    }

    async fn set(&self, permits: u32, ttl: Option<Ttl>) -> Result<bool> {
        let permits = within_range(permits)?;
        let before = self.put(Wanted::New(permits, ttl), Some(permits)).await?;
        Ok(before.is_none())
    }

    async fn put(&self, wanted: Wanted, said: Option<i64>) -> Result<Option<i64>> {
        let (core, name) = (&self.handle.core, self.handle.key()?);
        let op = Put {
            once: Once::new(&name, &core.fresh_hold()),
            channel: name.semaphore_channel(),
            payload: said.map(|permits| permits.to_string()),
            name,
            wanted,
        };
        core.order(op).await
    }
}

impl fmt::Debug for Semaphore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.describe("Semaphore", f)
    }
}

/// A number of permits that other clients can read.
fn within_range(permits: u32) -> Result<i64> {
    let known = i32::try_from(permits);
    known
        .map(i64::from)
        .map_err(|_| Error::config("permits are counted up to 2147483647"))
}

fn some(permits: u32) -> Result<i64> {
    match within_range(permits)? {
        0 => Err(Error::config("no permit is asked for")),
        permits => Ok(permits),
    }
}
