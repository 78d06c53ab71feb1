//! The public reason for a lost lock.

use std::fmt;

use super::Error;

/// The reason why a lock was lost.
///
/// [`Lease::loss`](crate::Lease::loss), [`WorkOutcome`](crate::WorkOutcome) and [`LostError`] report
/// it. It is an error type itself, and converts into [`Error::Lost`].
#[doc(alias = "LossReason")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Loss {
    /// The lease expired.
    ///
    /// The work outlasted a fixed lease or the maximum hold time, or no renewal succeeded in time.
    /// [`Lease::renewal_error`](crate::Lease::renewal_error) tells why renewals failed. The `lost`
    /// event and the error of `with` or `release` name the cause.
    Expired,
    /// The store no longer had the lock, although its lease had not expired.
    ///
    /// Typical causes are a force-unlock and a deleted key. A restart, a flush, an eviction or a
    /// failover causes it only if the client cannot [restore](crate::manual::failover) the lock.
    #[doc(alias = "deleted", alias = "evicted")]
    Removed,
    /// [`Client::close_and_release`](crate::Client::close_and_release) released the lock.
    ClientClosed,
}

impl Loss {
    pub(crate) const fn message(self) -> &'static str {
        match self {
            Self::Expired => {
                "the lease expired (the work outlasted a fixed lease or `max_hold`, or no renewal \
                 succeeded in time)"
            }
            Self::Removed => {
                "it is no longer in the store (typical causes: a force-unlock, a deleted or \
                 evicted key, or a server restart or failover)"
            }
            Self::ClientClosed => "the client was closed",
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message())
    }
}

impl std::error::Error for Loss {}

impl From<Loss> for Error {
    fn from(loss: Loss) -> Self {
        Self::lost(Some(loss), loss.message())
    }
}

/// The details of [`Error::Lost`]. It displays the cause in more detail than [`Loss`] does.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{message}")]
pub struct LostError {
    pub(super) loss: Option<Loss>,
    pub(super) message: &'static str,
}

impl LostError {
    /// Returns why the lock was lost, or `None` if this client had already released it.
    ///
    /// A call that has only a hold ID, such as `adopt`, knows no lease. It reports [`Loss::Removed`]
    /// whenever the store does not have that hold.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.loss
    }
}
