//! Bounds the work that a large MultiLock gives a server at once.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;

use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Error, LostError, Result};
use crate::store::join::join_all;

/// The most locks in one script, and in one batch of concurrent requests.
pub(super) const MAX_LOCKS: usize = 1_000;

/// Runs `calls`, each for one lock, in concurrent batches. Returns their results in order.
pub(super) async fn in_batches(
    calls: impl IntoIterator<Item: Future<Output = Result<()>> + Send>,
) -> Vec<Result<()>> {
    let mut calls = calls.into_iter().peekable();
    let (mut results, mut size) = (vec![], MAX_LOCKS);
    while calls.peek().is_some() {
        let batch = join_all(calls.by_ref().take(size).collect()).await;
        // During an outage, each further batch would take another call timeout.
        if batch
            .iter()
            .any(|result| result.as_ref().is_err_and(Error::is_retryable))
        {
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
        return release_in_batches(holds, &OnceLock::new()).await;
    };
    let (engine, ttl) = (Arc::clone(&shortest.engine), shortest.hold().term().ttl());
    let loss = Arc::new(OnceLock::new());
    let found_loss = Arc::clone(&loss);
    let releases = engine.stalls.run_with_holds(ttl.as_duration(), async move {
        release_in_batches(holds, &found_loss).await
    });
    releases.await.unwrap_or_else(|| {
        let stalled = "the release was not polled for a TTL, and has continued in the background";
        let error = loss
            .get()
            .copied()
            .map_or_else(|| Error::unavailable(stalled), Error::Lost);
        vec![Err(error)]
    })
}

/// Also stores the reason of the first loss in `loss`, because a preemption drops the results.
fn release_in_batches<'a>(
    holds: Vec<OwnedHold>,
    loss: &'a OnceLock<LostError>,
) -> BoxFuture<'a, Vec<Result<()>>> {
    let releases = holds.into_iter().map(move |held| async move {
        let result = held.release().await;
        if let Err(Error::Lost(reason)) = &result {
            let _ = loss.set(*reason);
        }
        result
    });
    Box::pin(in_batches(releases))
}
