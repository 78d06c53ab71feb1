//! Waits for the end of a failover grace.

use leasehold::Error;
use tokio::time::sleep;

/// Runs `attempt`, and again after each grace that makes it fail.
///
/// Its own limit is for a busy lock. A cron job may be the first client to see a new master, hours
/// after the failover, and must not fail because of the grace that it has started itself.
pub(crate) async fn outlast<T>(attempt: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    loop {
        let result = attempt().await;
        match result.as_ref().err().and_then(Error::grace_remaining) {
            Some(remaining) => sleep(remaining).await,
            None => return result,
        }
    }
}
