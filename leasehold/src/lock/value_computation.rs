//! The computation of a value by the caller that has acquired its lock.

use std::fmt;
use std::pin::pin;
use std::time::Duration;

use super::lease::Lease;
use super::value_codec::Codec;
use crate::engine::value::{ValueHold, Written};
use crate::error::{Error, Result};
use crate::op::value::Origin;

/// What the computation of [`get_or_refresh`](crate::ValueMutex::get_or_refresh) replaces.
///
/// Its `Debug` output omits the value, which may be a secret.
#[expect(
    clippy::exhaustive_enums,
    reason = "a computation must decide each case"
)]
pub enum OldValue<T> {
    /// There is no value.
    Missing,
    /// The value has failed the test of freshness.
    Stale(T),
    /// The value is not a `T`, for this reason. A newer version of the program may have written it,
    /// so return an error to keep it.
    Undecodable(Error),
}

impl<T> fmt::Debug for OldValue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("Missing"),
            Self::Stale(_) => f.write_str("Stale(..)"),
            Self::Undecodable(error) => f.debug_tuple("Undecodable").field(error).finish(),
        }
    }
}

/// What `get_or_compute` accepts.
pub(crate) fn any_value<T>(decoded: Result<T>, _: Written) -> Result<Option<T>> {
    decoded.map(Some)
}

/// What `get_or_refresh` accepts.
pub(crate) fn fresh_value<T>(
    is_fresh: impl Fn(&T) -> bool,
) -> impl Fn(Result<T>, Written) -> Result<Option<T>> {
    // Otherwise, results that are stale at once would be computed by every waiter in turn.
    move |decoded, written| {
        Ok(decoded
            .ok()
            .filter(|value| written == Written::DuringCall(Origin::Computation) || is_fresh(value)))
    }
}

/// How the wait for a value ended.
pub(crate) enum Awaited<T> {
    Value(T),
    Lock(Computation<T>, OldValue<T>),
}

impl<T> Awaited<T> {
    /// Returns the value, after computing and storing it if the caller has the lock.
    pub(super) async fn complete<E, F: Future<Output = Result<T, E>>>(
        self,
        compute: impl FnOnce(OldValue<T>, Lease) -> F,
    ) -> Result<Result<T, E>> {
        let (computation, old) = match self {
            Self::Value(value) => return Ok(Ok(value)),
            Self::Lock(computation, old) => (computation, old),
        };
        let lease = computation.lease();
        let scoped = {
            let work = pin!(compute(old, lease.clone()));
            lease.until_ended(work, Future::poll).await
        };
        let value = match scoped.into_result()? {
            Ok(value) => value,
            Err(error) => {
                computation.fail().await;
                return Ok(Err(error));
            }
        };
        computation.commit(value).await.map(Ok)
    }
}

/// Dropping it releases the lock, so that another caller computes.
pub(crate) struct Computation<T> {
    pub(super) hold: ValueHold,
    pub(super) codec: Codec<T>,
    pub(super) outage: Duration,
    pub(super) shares_failures: bool,
}

impl<T> Computation<T> {
    pub(crate) fn lease(&self) -> Lease {
        Lease::new(self.hold.owned.hold())
    }

    pub(crate) async fn commit(self, value: T) -> Result<T> {
        let name = self.hold.owned.hold().name();
        let (update, decoded) = match self.codec.encode(name, Some(&value)) {
            Ok((update, decoded)) => (Ok(update), decoded),
            Err(error) => (Err(error), None),
        };
        // An encoding can lose information, and every caller must get the same value.
        let value = decoded.unwrap_or(value);
        self.hold.commit_computed(update, self.outage).await?;
        Ok(value)
    }

    /// Releases the lock after the computation has returned an error.
    pub(crate) async fn fail(self) {
        if self.shares_failures {
            self.hold.share_failure(self.outage).await;
        }
    }
}
