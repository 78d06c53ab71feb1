//! Waiting until so many things are done.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::handle::Handle;
use crate::engine::{Core, Kind, Patience};
use crate::error::{Error, Result};
use crate::op::count::{Once, Put, Read, Wanted};
use crate::op::counter::read_whole;
use crate::op::latch::{CHANGED, CountDown};

/// A gate that opens for everybody when it was counted down to zero, across processes and machines.
///
/// # When not to use it
///
/// Where one who has to count down may die: nobody counts down for it, and the others wait for
/// ever. Give them a limit, by [`try_wait_for`](Self::try_wait_for). Inside one process,
/// `tokio::sync::Barrier` or joining the tasks is simpler.
///
/// # Rounds
///
/// A latch that is not there is open: before it is set, at zero, and after it was deleted. So set
/// it before anybody waits. Waiters look at the count, not at the round: if it is set anew before
/// one of them has looked, that one waits for the new round, too. So take a new name for each.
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
/// let ready = client.latch("import:17:ready");
/// ready.try_set(2).await?;
/// ready.count_down().await?;
/// assert_eq!(ready.count().await?, 1);
/// ready.count_down().await?;
/// ready.wait().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Latch {
    handle: Handle,
}

impl Latch {
    pub(crate) fn new(core: Arc<Core>, name: &str) -> Self {
        let handle = Handle::without_lease(core, name);
        Self { handle }
    }

    /// The name that was given to [`Client::latch`](crate::Client::latch).
    #[must_use]
    pub fn name(&self) -> &str {
        &self.handle.name
    }

    /// Waits until the latch is open.
    ///
    /// # Errors
    ///
    /// [`Error::Config`] for a name that cannot work. [`Error::Protocol`] if the key holds no whole
    /// number. [`Error::Unavailable`] or [`Error::Timeout`] when the store stayed away for half a
    /// minute. [`Error::Refused`] when a right is missing. [`Error::Closed`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves nothing.
    pub async fn wait(&self) -> Result<()> {
        match self.pass(self.handle.patience()).await? {
            true => Ok(()),
            false => Err(Error::Closed("the wait ended before the latch was open")),
        }
    }

    /// Waits until the latch is open, at most `wait`. Whether it is.
    ///
    /// # Errors
    ///
    /// As [`wait`](Self::wait). A store that does not answer is an error at the end of `wait`, not
    /// a "no".
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves nothing.
    pub async fn try_wait_for(&self, wait: Duration) -> Result<bool> {
        self.pass(Patience::within(wait)).await
    }

    /// How many are still to count down; 0 if the latch is open.
    ///
    /// # Errors
    ///
    /// As every call: [`Error::Unavailable`], [`Error::Timeout`], [`Error::Refused`];
    /// [`Error::Protocol`] if the key holds no whole number.
    pub async fn count(&self) -> Result<u64> {
        let name = self.handle.key()?;
        let count = read_whole(self.handle.core.ask(&Read { name, float: false }).await?)?;
        Ok(u64::try_from(count).unwrap_or(0))
    }

    /// Closes the latch until it was counted down so often, unless it is closed. Whether this call
    /// did.
    ///
    /// # Errors
    ///
    /// As [`count_down`](Self::count_down); [`Error::Config`] for zero, and for more than
    /// 9 223 372 036 854 775 807.
    ///
    /// # Cancel safety
    ///
    /// As [`count_down`](Self::count_down).
    pub async fn try_set(&self, count: u64) -> Result<bool> {
        let count = i64::try_from(count).ok().filter(|&count| count > 0);
        let count = count.ok_or_else(|| Error::config("a latch counts from 1 to 2^63 - 1"))?;
        let before = self.put(Wanted::New(count, None)).await?;
        Ok(before.is_none())
    }

    /// Counts down by one. At zero everybody goes on, and the latch is gone. Does nothing to one
    /// that is open.
    ///
    /// # Errors
    ///
    /// [`Error::Timeout`] if the store has not answered within the client's call timeout. The
    /// client goes on trying, so do not count down again. [`Error::Protocol`] if the key holds no
    /// whole number. [`Error::Config`], [`Error::Refused`], [`Error::Closed`].
    ///
    /// # Cancel safety
    ///
    /// Once it was polled, it counts, also if the future is dropped.
    /// [`Client::close`](crate::Client::close) waits for it.
    pub async fn count_down(&self) -> Result<()> {
        let (core, name) = (&self.handle.core, self.handle.key()?);
        let once = Once::new(&name, &core.fresh_hold());
        core.order(CountDown { name, once }).await.map(drop)
    }

    /// Deletes the latch, which lets everybody go on. Whether there was one.
    ///
    /// Waiters of other libraries may go on waiting: Redisson's do.
    ///
    /// # Errors
    ///
    /// As [`count_down`](Self::count_down).
    ///
    /// # Cancel safety
    ///
    /// As [`count_down`](Self::count_down).
    pub async fn delete(&self) -> Result<bool> {
        let before = self.put(Wanted::Deleted).await?;
        Ok(before.is_some())
    }

    async fn pass(&self, patience: Patience) -> Result<bool> {
        // Boxed, so that the many who wait stay small.
        let request = Box::new(self.handle.request(Kind::Latch)?);
        let open = self.handle.core.acquire(&request, patience).await?;
        Ok(open.is_some())
    }

    async fn put(&self, wanted: Wanted) -> Result<Option<i64>> {
        let (core, name) = (&self.handle.core, self.handle.key()?);
        let op = Put {
            once: Once::new(&name, &core.fresh_hold()),
            channel: name.latch_channel(),
            payload: Some(CHANGED.to_owned()),
            name,
            wanted,
        };
        core.order(op).await
    }
}

impl fmt::Debug for Latch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.describe("Latch", f)
    }
}
