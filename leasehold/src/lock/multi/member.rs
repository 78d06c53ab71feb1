//! The lock types that a `MultiLock` can combine.

use std::time::Duration;

use super::super::options::Handle;
use super::super::{FairMutex, Mutex, RwLock};
use crate::engine::{Kind, WaitLimit, multi};
use crate::error::Result;

/// One of the locks in a [`MultiLock`](super::MultiLock).
///
/// Each variant wraps a lock handle, which keeps its own settings.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::{Client, Member, MultiLock};
///
/// let client = Client::memory();
/// let (prices, stock) = (client.rw_lock("lock:prices"), client.rw_lock("lock:stock"));
/// let sale = MultiLock::of([
///     Member::Read(prices.clone()),
///     Member::Write(stock.clone()),
///     Member::Fair(client.fair_mutex("lock:checkout")),
/// ]);
/// let guard = sale.lock().await?;
/// assert!(prices.try_read().await?.is_some());
/// assert!(stock.try_read().await?.is_none());
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Member {
    /// A mutex in either key format.
    Mutex(Mutex),
    /// A fair mutex, which serves waiters in FIFO order.
    Fair(FairMutex),
    /// A read-write lock, acquired for shared read access.
    Read(RwLock),
    /// A read-write lock, acquired for exclusive write access.
    Write(RwLock),
}

impl From<Mutex> for Member {
    fn from(mutex: Mutex) -> Self {
        Self::Mutex(mutex)
    }
}

impl From<FairMutex> for Member {
    fn from(mutex: FairMutex) -> Self {
        Self::Fair(mutex)
    }
}

impl Member {
    pub(super) fn handle(&self) -> &Handle {
        match self {
            Self::Mutex(mutex) => &mutex.handle,
            Self::Fair(mutex) => &mutex.handle,
            Self::Read(lock) | Self::Write(lock) => &lock.handle,
        }
    }

    pub(super) fn handle_mut(&mut self) -> &mut Handle {
        match self {
            Self::Mutex(mutex) => &mut mutex.handle,
            Self::Fair(mutex) => &mut mutex.handle,
            Self::Read(lock) | Self::Write(lock) => &mut lock.handle,
        }
    }

    /// Validates the settings for a call that waits up to `wait`, or without limit.
    pub(super) fn validate(&self, wait: Option<Duration>) -> Result<multi::Member<'_>> {
        let handle = self.handle();
        let request = match self {
            Self::Mutex(mutex) => mutex.request()?,
            Self::Fair(mutex) => mutex.request()?,
            Self::Read(_) => handle.request(Kind::Read)?,
            Self::Write(lock) => {
                if wait.is_none() {
                    lock.check_upgrade()?;
                }
                handle.request(Kind::Write)?
            }
        };
        Ok(multi::Member {
            engine: &handle.engine,
            request,
            limit: wait.map_or_else(|| handle.unbounded_wait(), WaitLimit::timeout),
        })
    }
}
