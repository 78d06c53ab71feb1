//! Bounds the work that a large MultiLock gives a server at once.

use std::sync::Arc;

use futures_util::future::join_all;

use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Error, Result};

/// The most locks in one script, and in one batch of concurrent requests.
pub(super) const MAX_LOCKS: usize = 1_000;

/// Returns the size of the batch that follows these `results`. After an outage, it has all the rest,
/// because each further batch would take another call timeout.
fn next_size(results: &[Result<()>]) -> usize {
    let mut last_batch = results.iter().rev().take(MAX_LOCKS);
    if last_batch.any(|result| result.as_ref().is_err_and(Error::is_retryable)) {
        usize::MAX
    } else {
        MAX_LOCKS
    }
}

/// Runs `calls`, each for one lock. Returns their results in order.
pub(super) async fn in_batches(calls: Vec<impl Future<Output = Result<()>>>) -> Vec<Result<()>> {
    let (mut rest, mut results) = (calls.into_iter(), vec![]);
    while rest.len() > 0 {
        let size = next_size(&results);
        results.extend(join_all(rest.by_ref().take(size)).await);
    }
    results
}

/// Releases `holds` in order. If the caller drops this or stops polling it, the rest are released in the
/// background.
pub(super) async fn release_all(holds: Vec<OwnedHold>) -> Vec<Result<()>> {
    let (mut rest, mut results) = (holds.into_iter(), vec![]);
    loop {
        let size = next_size(&results);
        let batch = join_all(rest.by_ref().take(size).map(OwnedHold::release));
        let Some(next) = rest.as_slice().first() else {
            results.extend(batch.await);
            return results;
        };
        let (engine, ttl) = (Arc::clone(&next.engine), next.hold().term().ttl());
        let released = engine.stalls.keep_during(rest, ttl.as_duration(), batch);
        let Some((kept, released)) = released.await else {
            let error = "the release was not polled for a TTL, and has continued in the background";
            results.push(Err(Error::unavailable(error)));
            return results;
        };
        rest = kept;
        results.extend(released);
    }
}
