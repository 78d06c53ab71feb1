//! Makes `--wait` a limit for an unresponsive store too.

use std::time::Duration;

use leasehold::Error;
use tokio::time::{Instant, timeout_at};

use crate::config::WaitLimit;
use crate::output::format_duration;

/// How long requests may continue after the wait has ended. The library gives its last one a
/// second, and its error is more specific.
pub(super) const OVERRUN: Duration = Duration::from_millis(1500);
/// How long a client may take to close if its store may be down.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// The end of a wait, if it has a timeout.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    start: Instant,
    end: Option<Instant>,
}

impl Deadline {
    pub(super) fn start(limit: WaitLimit) -> Self {
        let start = Instant::now();
        let end = match limit {
            WaitLimit::Timeout(wait) => start.checked_add(wait),
            WaitLimit::NoWait | WaitLimit::Unbounded => None,
        };
        Self { start, end }
    }

    /// Returns `true` if there was time to wait, and it has run out.
    pub(super) fn has_expired(self) -> bool {
        (self.end).is_some_and(|end| self.start < end && end <= Instant::now())
    }

    /// Runs `work` until [`OVERRUN`] after the deadline.
    pub(super) async fn limit<T>(
        self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Some(end) = self.end.and_then(|end| end.checked_add(OVERRUN)) else {
            return work.await;
        };
        let result = timeout_at(end, work).await;
        result.unwrap_or_else(|_| Err(no_reply("the server", self.start)))
    }
}

pub(super) fn no_reply(server: &str, start: Instant) -> Error {
    Error::Unavailable {
        message: format!(
            "timed out after {}: {server} did not reply before --wait ended",
            format_duration(start.elapsed())
        ),
        source: None,
        outcome_unknown: true,
    }
}
