//! The guard of a mutex with a value.

use std::fmt;
use std::time::Duration;

use super::lease::Lease;
use super::outcome::WorkOutcome;
use super::value_codec::Codec;
use crate::engine::value::ValueHold;
use crate::engine::{self, Ending};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};
use crate::op::value::Found;

/// Holds a [`ValueMutex`](crate::ValueMutex), and reads and writes its value.
///
/// Dropping the guard releases the lock in the background, and stores nothing. An abandoned lock
/// then stays so.
#[must_use = "the lock is released when the guard is dropped"]
#[clippy::has_significant_drop]
pub struct ValueGuard<T = Vec<u8>> {
    hold: ValueHold,
    codec: Codec<T>,
    value: Option<T>,
    was_abandoned: bool,
}

impl<T> ValueGuard<T> {
    pub(super) fn new(hold: ValueHold, found: Found, codec: Codec<T>) -> Result<Self> {
        let decode = |bytes: Vec<u8>| codec.decode(hold.owned.hold().name(), &bytes);
        let value = found.stored.into_value().map(decode).transpose()?;
        Ok(Self {
            hold,
            codec,
            value,
            was_abandoned: found.was_abandoned,
        })
    }

    /// Returns the value that the acquire found, or that this guard last stored successfully.
    #[must_use]
    pub fn value(&self) -> Option<&T> {
        self.value.as_ref()
    }

    /// Returns `true` if the previous holder may have left its work half done.
    ///
    /// | The previous holder | Abandoned |
    /// |---|---|
    /// | Crashed, or lost the lock, also through `close_and_release` | yes |
    /// | Panicked while it had the guard or computed | yes |
    /// | Dropped its guard after a failed write, or failed to commit | yes |
    /// | Completed `commit` or `release`, or stored the result of `get_or_compute` | no |
    /// | Otherwise dropped its guard, also through `?` or cancellation | unchanged |
    /// | Got no guard, or its computation returned an error or was canceled | unchanged |
    ///
    /// This method cannot see the crash of a `Mutex`, Redisson or `leasehold run` holder, and those
    /// do not reset it. It misses an abandonment whose record the store has lost. It reports a
    /// false one if a release did not reach the store in time. An abandoned lock leaves one small
    /// key until the next `commit` or `release`, or until its
    /// [`value_ttl`](crate::ValueMutex::value_ttl) ends.
    #[doc(alias = "is_poisoned", alias = "EOWNERDEAD")]
    #[must_use]
    pub fn was_abandoned(&self) -> bool {
        self.was_abandoned
    }

    /// Stores `value`, and keeps the lock.
    ///
    /// # Errors
    ///
    /// - [`Error::Lost`] if the lock is lost.
    /// - [`Error::Config`] if the value is over 1 MiB, or cannot be encoded and decoded again.
    /// - Another [`Error`] if the request fails.
    ///
    /// The value is unchanged unless the error's [outcome is unknown](Error::outcome_is_unknown).
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the value may or may not be stored.
    ///
    /// # Failed writes
    ///
    /// The client retries a write whose reply is lost, and the store applies it once. If the client
    /// cannot find out whether it was applied, the error's `outcome_is_unknown` returns `true`.
    /// Acquire the lock again and look at the value before you repeat the change. Such a write,
    /// like that of a killed process, can still take effect until its hold ends. If several
    /// processes write under one hold at the same time, a retry of one can replace the write of
    /// another.
    #[doc(alias = "set", alias = "checkpoint")]
    pub async fn store(&mut self, value: T) -> Result<()> {
        self.update(Some(value)).await
    }

    /// Removes the value, and keeps the lock.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`store`](Self::store).
    #[doc(alias = "delete", alias = "invalidate")]
    pub async fn clear(&mut self) -> Result<()> {
        self.update(None).await
    }

    async fn update(&mut self, value: Option<T>) -> Result<()> {
        self.hold.ending = Ending::Abandoned;
        let (update, value) = self
            .codec
            .encode(self.hold.owned.hold().name(), value.as_ref())?;
        self.hold.store(update).await?;
        (self.value, self.hold.ending) = (value, Ending::Unchanged);
        Ok(())
    }

    /// Stores `value` and releases the lock, atomically and in one round trip.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`store`](Self::store). The client then releases the lock in the
    /// background. If the value was not stored, the lock counts as abandoned.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the lock is released, and the value may or may not be stored.
    pub async fn commit(self, value: T) -> Result<()> {
        let update = self
            .codec
            .encode(self.hold.owned.hold().name(), Some(&value));
        self.hold.commit(update.map(|(update, _)| update)).await
    }

    /// Releases the lock without changing the value. The lock is then not abandoned.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`MutexGuard::release`](crate::MutexGuard::release).
    #[doc(alias = "unlock")]
    pub async fn release(self) -> Result<()> {
        self.hold.release(Ending::Orderly).await
    }

    /// Runs `work`, canceling it if the lock is lost first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if `work` was canceled, or if the lock is no longer held when `work`
    /// completes.
    pub fn while_held<R>(&self, work: impl Future<Output = R>) -> impl Future<Output = Result<R>> {
        self.lease().limit(work)
    }

    /// Runs `work` as [`MutexGuard::run`](crate::MutexGuard::run) does, and then
    /// [releases](Self::release) the lock without changing the value.
    ///
    /// To store the result, use [`while_held`](Self::while_held) and [`commit`](Self::commit).
    pub async fn run<R>(self, work: impl AsyncFnOnce(Lease) -> R) -> WorkOutcome<R> {
        self.lease()
            .run(work, self.release(), |scoped| scoped.outcome)
            .await
    }

    /// Makes the lease last for at least `lease` from now.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`MutexGuard::extend`](crate::MutexGuard::extend).
    pub async fn extend(&self, lease: Duration) -> Result<()> {
        engine::extend(&self.hold.owned, lease).await
    }

    /// Returns a view of the lease, which reports a loss.
    #[must_use]
    pub fn lease(&self) -> Lease {
        Lease::new(self.hold.owned.hold())
    }

    /// Returns `true` if the lease is still valid. This checks local state and sends no request.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease().is_held()
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease().state()
    }

    /// Waits until the lock is lost, returning immediately if it already is.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn lost(&self) {
        self.lease().lost().await;
    }

    /// Returns the name of the lock, without the client's prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        self.hold.owned.name()
    }

    /// Returns the ID of this hold.
    #[must_use]
    pub fn hold_id(&self) -> &HoldId {
        self.hold.owned.hold().id()
    }

    /// Returns the fencing token, if the mutex is [fenced](crate::ValueMutex::fenced).
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.hold.owned.hold().token()
    }
}

impl<T> fmt::Debug for ValueGuard<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueGuard")
            .field("name", &self.name())
            .field("hold", self.hold_id())
            .field("was_abandoned", &self.was_abandoned)
            .finish_non_exhaustive()
    }
}
