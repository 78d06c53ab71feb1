//! A distributed countdown latch.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::options::{LockOptions, WAIT_ENDED};
use super::setters::setters;
use crate::engine::{Engine, Kind, LastWait, WaitLimit, wait_for_latch};
use crate::error::{Error, Result};
use crate::op::count::{Change, Put, Read};
use crate::op::counter::read_integer;
use crate::op::latch::{CHANGED, CountDown};

/// A countdown latch shared across processes and hosts.
///
/// Set the count with [`try_set`](Self::try_set) and call [`count_down`](Self::count_down) as each
/// piece of work finishes. When the count reaches zero, the latch opens and all calls to
/// [`wait`](Self::wait) return.
///
/// # When not to use it
///
/// A latch does not detect crashes. If a worker exits without counting down, waiters wait forever
/// unless they set a timeout with [`try_wait_for`](Self::try_wait_for). Within one process, it is
/// simpler to join the tasks or use `tokio::sync::Barrier`.
///
/// # Initialization and reuse
///
/// A latch is open whenever its key does not exist: before it is set, after it reaches zero, and
/// after it is deleted. Set the count before any task starts waiting. If a restart, a flush or a failover
/// loses the latch, a [`wait`](Self::wait) in progress fails. An `allkeys-*` eviction policy can delete the latch, which opens it.
///
/// Use a new name for each countdown. Waiters only check the current count, so if the latch is set
/// again before a waiter sees it open, that waiter also waits for the new countdown.
///
/// # Retries
///
/// If an update gets no reply, the client retries it for up to 30 s, even after the call has timed
/// out. The store deduplicates requests for one minute, so a retried update is applied only once.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// let client = leasehold::Client::memory();
/// let ready = client.latch("latch:import:17");
/// ready.try_set(2).await?;
/// ready.count_down().await?;
/// assert_eq!(ready.count().await?, 1);
/// ready.count_down().await?;
/// ready.wait().await?;
/// # Ok(())
/// # }
/// ```
#[doc(alias("RCountDownLatch", "CountDownLatch", "WaitGroup"))]
#[derive(Clone)]
pub struct Latch {
    options: LockOptions,
    last_wait: LastWait,
}

impl Latch {
    pub(crate) fn new(engine: Arc<Engine>, name: &str) -> Self {
        let options = LockOptions::without_lease(engine, name);
        Self {
            options,
            last_wait: LastWait::default(),
        }
    }

    /// Sets the count unless a countdown is already in progress.
    ///
    /// Returns `true` if this call set it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if `count` is 0 or greater than [`i64::MAX`]. See
    /// [`count_down`](Self::count_down) for other errors.
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the update completes in the background even if the future
    /// is dropped. [`Client::close`](crate::Client::close) waits for it.
    #[doc(alias = "trySetCount")]
    pub async fn try_set(&self, count: u64) -> Result<bool> {
        let valid = i64::try_from(count).ok().filter(|&count| count > 0);
        let count = valid.ok_or_else(|| {
            Error::config(format!(
                "latch count must be between 1 and 2^63 - 1, got {count}"
            ))
        })?;
        let previous = self.put(Change::Start(count)).await?;
        Ok(previous.is_none_or(|previous| previous <= 0))
    }

    /// Decrements the count by one.
    ///
    /// When the count reaches zero, the latch is deleted and all waiters are woken. Has no effect
    /// if the latch is already open.
    ///
    /// # Errors
    ///
    /// - [`Error::Timeout`] if the store does not reply within the client's call timeout. The
    ///   client keeps retrying in the background, so do not repeat the call.
    /// - [`Error::Config`] if the name is invalid.
    /// - [`Error::Protocol`] if the key does not contain an integer.
    /// - [`Error::Refused`] if the server rejects the request, for example because of its ACL.
    /// - [`Error::Closed`] if the client is closed.
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the update completes in the background even if the future
    /// is dropped. [`Client::close`](crate::Client::close) waits for it.
    #[doc(alias = "countDown")]
    pub async fn count_down(&self) -> Result<()> {
        self.decrement().await
    }

    /// Waits until the count reaches zero.
    ///
    /// Returns immediately if the latch does not exist.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the name is invalid.
    /// - [`Error::Lost`] if the latch is gone and the store may have lost it during this wait, or since
    ///   one of this handle has timed out. A later call finds no latch, and returns `Ok`.
    /// - [`Error::Protocol`] if the key does not contain an integer.
    /// - [`Error::Unavailable`] or [`Error::Timeout`] if the store stays unreachable for the
    ///   [outage timeout](Self::outage), 30 s by default.
    /// - [`Error::Refused`] if the server rejects the request, for example because of its ACL.
    /// - [`Error::Closed`] if the client is closed.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. Waiting does not modify the latch.
    #[doc(alias = "await")]
    pub async fn wait(&self) -> Result<()> {
        let opened = self.wait_until_open(self.options.unbounded_wait()).await?;
        if opened { Ok(()) } else { Err(WAIT_ENDED) }
    }

    /// Waits up to `wait` for the count to reach zero.
    ///
    /// Fails with [`Error::Busy`] on timeout.
    ///
    /// # Errors
    ///
    /// See [`wait`](Self::wait). If the store is still unreachable when `wait` elapses, this method
    /// returns an error other than `Busy`.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. Waiting does not modify the latch.
    pub async fn try_wait_for(&self, wait: Duration) -> Result<()> {
        self.wait_until_open(WaitLimit::Timeout(wait))
            .await?
            .then_some(())
            .ok_or(Error::Busy)
    }

    /// Returns the name passed to [`Client::latch`](crate::Client::latch).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.options.name
    }

    setters! {
        /// Sets how long a wait without a timeout retries while the store is unavailable. See
        /// [`Mutex::outage`](crate::Mutex::outage).
        pub fn outage(..);
    }

    pub(crate) fn configure(mut self, set: impl Fn(&mut LockOptions)) -> Self {
        set(&mut self.options);
        self
    }

    /// Returns the current count, or 0 if the latch does not exist.
    ///
    /// # Errors
    ///
    /// See [`wait`](Self::wait). This method retries an unreachable store only until the client's
    /// call timeout.
    #[doc(alias = "getCount")]
    pub async fn count(&self) -> Result<u64> {
        let read = |name| Read { name, float: false };
        let count = read_integer(self.options.execute(read).await?)?;
        Ok(u64::try_from(count).unwrap_or(0))
    }

    /// Deletes the latch and wakes its waiters. Returns `true` if it existed.
    ///
    /// Waiters that use another library may not be woken. Redisson's waiters keep waiting.
    ///
    /// # Errors
    ///
    /// See [`count_down`](Self::count_down).
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the update completes in the background even if the future
    /// is dropped. [`Client::close`](crate::Client::close) waits for it.
    pub async fn delete(&self) -> Result<bool> {
        let previous = self.put(Change::Delete).await?;
        Ok(previous.is_some())
    }

    async fn wait_until_open(&self, limit: WaitLimit) -> Result<bool> {
        let request = self.options.request(Kind::Latch)?;
        wait_for_latch(&self.options.engine, &request, limit, &self.last_wait).await
    }

    fn decrement(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let op = CountDown(self.options.request_keys()?);
            self.options.engine.execute_detached(op).await.map(drop)
        })
    }

    fn put(&self, change: Change) -> BoxFuture<'_, Result<Option<i64>>> {
        Box::pin(async move {
            let keys = self.options.request_keys()?;
            let op = Put {
                channel: keys.name.latch_channel(),
                payload: Some(CHANGED.to_owned()),
                keys,
                change,
            };
            self.options.engine.execute_detached(op).await
        })
    }
}

impl fmt::Debug for Latch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.options.fmt_handle("Latch", f)
    }
}
