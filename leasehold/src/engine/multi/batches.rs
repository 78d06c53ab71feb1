//! Bounds the work that a large MultiLock gives a server at once.

use futures_util::future::{BoxFuture, join_all};

use crate::engine::release::owned_hold::OwnedHold;
use crate::error::Result;

/// The most locks in one script, and in all requests that one call has in flight.
pub(super) const MAX_LOCKS: usize = 1_000;

/// Runs `calls`, each for one lock, in concurrent batches. Returns their results in order.
pub(super) async fn in_batches(
    calls: impl IntoIterator<Item: Future<Output = Result<()>>>,
) -> Vec<Result<()>> {
    let mut calls = calls.into_iter().peekable();
    let (mut results, mut size) = (vec![], MAX_LOCKS);
    while calls.peek().is_some() {
        let batch = join_all(calls.by_ref().take(size)).await;
        // During an outage, each further batch would take another call timeout.
        if (batch.iter()).any(|result| result.as_ref().is_err_and(|error| error.is_retryable())) {
            size = usize::MAX;
        }
        results.extend(batch);
    }
    results
}

/// Releases `holds` in order. Dropping the future releases the rest in the background.
pub(super) fn release_all(holds: Vec<OwnedHold>) -> BoxFuture<'static, Vec<Result<()>>> {
    Box::pin(in_batches(holds.into_iter().map(OwnedHold::release)))
}
