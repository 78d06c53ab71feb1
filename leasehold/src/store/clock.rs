//! The clocks of the stores, and the only place that reads one.

use std::pin::pin;
use std::time::Duration;

use crate::model::{Now, Timestamp};
use crate::platform;
use crate::sync::time::{self, Instant};

/// How long a timer may go without looking at a clock that counts suspend.
const LOOK: Duration = Duration::from_secs(1);

/// The clock of a store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Clock {
    /// Tokio's, since the given origin: can be paused in tests.
    Tokio(Instant),
    /// The OS clock that counts suspend. On Unix, all processes of a host share its origin.
    Boot,
}

impl Clock {
    /// A clock that follows the runtime of the caller.
    pub(crate) fn tokio() -> Self {
        Self::Tokio(Instant::now())
    }

    pub(crate) fn now(self) -> Timestamp {
        match self {
            Self::Tokio(origin) => Timestamp::from_origin(origin.elapsed()),
            Self::Boot => Timestamp::from_origin(platform::monotonic_time()),
        }
    }

    /// The present as an operation sees it.
    pub(crate) fn present(self) -> Now {
        Now::new(self.now(), time_of_day())
    }

    /// Whether `moment` is still to come. No clock is read for one that never comes.
    pub(crate) fn is_before(self, moment: Timestamp) -> bool {
        moment == Timestamp::NEVER || self.now() < moment
    }

    /// Returns when the clock has reached `moment`.
    ///
    /// Tokio's timers stop in suspend, so a clock that counts suspend is looked at once a second.
    pub(crate) async fn sleep_until(self, moment: Timestamp) {
        loop {
            let left = moment.since(self.now());
            if left.is_zero() {
                return;
            }
            let nap = match self {
                Self::Tokio(_) => left,
                Self::Boot => left.min(LOOK),
            };
            time::sleep(nap).await;
        }
    }

    /// Waits for `future`, but no longer than until `moment`.
    ///
    /// A large future is better pinned by the caller: passed by value, it is there twice.
    pub(crate) async fn timeout_at<F: Future>(
        self,
        moment: Timestamp,
        future: F,
    ) -> Option<F::Output> {
        let mut future = pin!(future);
        if moment == Timestamp::NEVER {
            // No timer at all, so that ten thousand waiters cost nothing while they wait.
            return Some(future.await);
        }
        // Boxed, so that who waits without a limit has no room for a timer.
        let timer = Box::pin(self.sleep_until(moment));
        tokio::select! {
            biased;
            output = &mut future => Some(output),
            () = timer => None,
        }
    }
}

/// The time since the Unix epoch.
pub(crate) fn time_of_day() -> Duration {
    platform::unix_time()
}
