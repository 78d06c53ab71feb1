//! Waits for the end of a failover grace, and tells the status line how long that takes.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold::Error;
use tokio::time::{Instant, sleep};

use crate::output::format_duration;

/// The end of the last grace that the library has reported.
static END: Mutex<Option<Instant>> = Mutex::new(None);

/// Runs `attempt`, and again after each grace that makes it fail.
///
/// Its own limit is for a busy lock. A cron job may be the first client to see a new master, hours
/// after the failover, and must not fail because of the grace that it has started itself.
pub(super) async fn outlast<T>(attempt: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    loop {
        let result = attempt().await;
        match result.as_ref().err().and_then(Error::grace_remaining) {
            Some(remaining) => sleep(remaining).await,
            None => return result,
        }
    }
}

/// Records that a grace lasts for the `remaining` time.
pub(super) fn record(remaining: Duration) {
    let mut end = END.lock().unwrap_or_else(PoisonError::into_inner);
    *end = (*end).max(Instant::now().checked_add(remaining));
}

/// Returns the start of a status line while a grace lasts.
pub(super) fn status() -> Option<String> {
    let end = (*END.lock().unwrap_or_else(PoisonError::into_inner))?;
    let remaining = end.checked_duration_since(Instant::now())?;
    Some(format!(
        "failover grace for another {}; ",
        format_duration(remaining)
    ))
}
