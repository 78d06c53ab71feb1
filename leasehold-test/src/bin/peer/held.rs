//! The guards that an actor holds.

use std::time::Duration;

use leasehold::{MultiGuard, MutexGuard, Permit, ReadGuard, Result, Token, WriteGuard};
use serde_json::Value;

/// A guard of any kind.
pub(crate) enum Held {
    Mutex(MutexGuard),
    Read(ReadGuard),
    Write(WriteGuard),
    Permit(Permit),
    Multi(MultiGuard),
    /// A permit without a lease, which has no guard.
    Unleased(leasehold::Semaphore),
}

impl Held {
    /// Returns the value to send in the reply to `lock`.
    pub(crate) fn value(&self) -> Value {
        let token = |token: Option<Token>| match token {
            Some(token) => token.get().into(),
            None => true.into(),
        };
        match self {
            Self::Mutex(guard) => token(guard.token()),
            Self::Write(guard) => token(guard.token()),
            Self::Permit(guard) => guard.hold_id().to_string().into(),
            Self::Read(_) | Self::Multi(_) | Self::Unleased(_) => true.into(),
        }
    }

    pub(crate) async fn release(self) -> Result<()> {
        match self {
            Self::Mutex(guard) => guard.release().await,
            Self::Read(guard) => guard.release().await,
            Self::Write(guard) => guard.release().await,
            Self::Permit(guard) => guard.release().await,
            Self::Multi(guard) => guard.release().await,
            Self::Unleased(semaphore) => semaphore.release().await,
        }
    }

    /// Extends the lease. Returns `None` if this kind does not support that.
    pub(crate) async fn extend(&self, lease: Duration) -> Option<Result<()>> {
        Some(match self {
            Self::Mutex(guard) => guard.extend(lease).await,
            Self::Read(guard) => guard.extend(lease).await,
            Self::Write(guard) => guard.extend(lease).await,
            Self::Permit(guard) => guard.extend(lease).await,
            Self::Multi(_) | Self::Unleased(_) => return None,
        })
    }
}
