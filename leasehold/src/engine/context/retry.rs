//! Retries requests that failed for a transient reason.

use futures_util::future::BoxFuture;

use crate::error::{Error, Result};
use crate::model::{Backoff, Timestamp};
use crate::store::{Clock, Outcome, Store};

/// Calls `attempt` until it gets a reply, fails with a permanent error, or runs out of time.
pub(crate) fn retry<T, F: Future<Output = Outcome<T>>>(
    clock: Clock,
    deadline: Timestamp,
    attempt: impl FnMut() -> F,
) -> impl Future<Output = Result<T>> {
    retry_if(clock, deadline, Error::is_retryable, attempt)
}

/// Like [`retry`], for a write that its caller cannot repeat. It also outlasts a rotation of the
/// credentials.
pub(crate) fn retry_write<T, F: Future<Output = Outcome<T>>>(
    store: &Store,
    deadline: Timestamp,
    attempt: impl FnMut() -> F,
) -> impl Future<Output = Result<T>> {
    retry_if(
        store.clock(),
        deadline,
        |error| store.may_recover_from(error),
        attempt,
    )
}

async fn retry_if<T, F: Future<Output = Outcome<T>>>(
    clock: Clock,
    deadline: Timestamp,
    is_transient: impl Fn(&Error) -> bool,
    mut attempt: impl FnMut() -> F,
) -> Result<T> {
    let mut state = Retry::default();
    loop {
        let error = match attempt().await.into_result() {
            Ok(reply) => return Ok(reply),
            Err(error) if !is_transient(&error) => return Err(error),
            Err(error) => error,
        };
        state.back_off(clock, deadline, error)?.await;
    }
}

/// The state of a series of failed attempts.
#[derive(Debug, Default)]
pub(crate) struct Retry {
    failures: u32,
    may_have_executed: bool,
}

impl Retry {
    /// Returns the sleep before the next attempt, or `error` if that would start after `deadline`.
    /// Only a call that waits for a lock retries after a failover grace, so that is an error too.
    /// The error reports an unknown outcome if any of the attempts had one.
    pub(crate) fn back_off(
        &mut self,
        clock: Clock,
        deadline: Timestamp,
        error: Error,
    ) -> Result<BoxFuture<'static, ()>> {
        self.may_have_executed |= error.outcome_is_unknown();
        let next_attempt = clock.now().after(Backoff::RETRY.delay(self.failures));
        if next_attempt >= deadline || error.grace_remaining().is_some() {
            return Err(if self.may_have_executed {
                error.with_unknown_outcome()
            } else {
                error
            });
        }
        self.failures = self.failures.saturating_add(1);
        // Boxed, so that the many calls that never fail need no room for a timer.
        Ok(Box::pin(clock.sleep_until(next_attempt)))
    }
}
