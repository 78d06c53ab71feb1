//! Bounds the work that a large MultiLock gives a server at once.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};

use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::stall::Patience;
use crate::engine::stall::call::Preemptible;
use crate::error::{Error, Result};

/// The most locks in one script, and in one batch of concurrent requests.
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
        if (batch.iter()).any(|result| result.as_ref().is_err_and(Error::is_retryable)) {
            size = usize::MAX;
        }
        results.extend(batch);
    }
    results
}

/// Releases `holds` in order. If the caller drops this or stops polling it, the later batches are
/// released in the background.
pub(super) async fn release_all(holds: Vec<OwnedHold>) -> Vec<Result<()>> {
    let later = holds.iter().skip(MAX_LOCKS);
    let Some(shortest) = later.min_by_key(|held| held.hold().term().ttl()) else {
        return release_in_batches(holds).await;
    };
    let (engine, ttl) = (Arc::clone(&shortest.engine), shortest.hold().term().ttl());
    let releases = Preemptible::new(Patience::INITIAL, |caller| async move {
        let _unreleased = engine.stalls.watch_holds(&caller, ttl.as_duration());
        release_in_batches(holds).await
    });
    let stalled = "the release was not polled for a TTL, and has continued in the background";
    (releases.await).unwrap_or_else(|| vec![Err(Error::unavailable(stalled))])
}

fn release_in_batches(holds: Vec<OwnedHold>) -> BoxFuture<'static, Vec<Result<()>>> {
    Box::pin(in_batches(holds.into_iter().map(OwnedHold::release)))
}
