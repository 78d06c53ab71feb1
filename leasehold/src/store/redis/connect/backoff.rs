//! The delays between attempts to connect.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use crate::model::{Backoff, Timestamp, Ttl};
use crate::store::Clock;

/// How long a connection must last to reset the delay. A server that accepts connections and drops
/// them at once is therefore not flooded.
const STABLE_CONNECTION: Duration = Duration::from_secs(1);

/// How long after its last request a client counts as idle. One with a lock of the default TTL
/// never does.
const IDLE_AFTER: Duration = Ttl::DEFAULT.period();
const MAX_IDLE_DELAY: Duration = Duration::from_secs(5);

/// Returns the additional delay between attempts that no request has needed since `needed_at`.
pub(crate) fn idle_delay(needed_at: Timestamp) -> Duration {
    let idle_for = Clock::Boot.now().since(needed_at.after(IDLE_AFTER));
    (idle_for / 4).min(MAX_IDLE_DELAY)
}

/// Delays the attempts of a task for as long as no request needs its connection.
pub(crate) struct IdleBackoff {
    /// Notified when a request starts to wait.
    needed: Arc<Notify>,
    needed_at: Timestamp,
}

impl IdleBackoff {
    pub(crate) fn new(needed: &Arc<Notify>) -> Self {
        Self {
            needed: Arc::clone(needed),
            needed_at: Clock::Boot.now(),
        }
    }

    /// Sleeps if the client is idle. `discard_result` runs first, so that a request waits for the
    /// next attempt instead of failing with the result of an old one.
    pub(crate) async fn sleep(
        &mut self,
        has_waiting_requests: bool,
        discard_result: impl FnOnce(),
    ) {
        if self.needed.notified().now_or_never().is_some() || has_waiting_requests {
            self.needed_at = Clock::Boot.now();
        }
        let delay = idle_delay(self.needed_at);
        if delay.is_zero() {
            return;
        }
        discard_result();
        tokio::select! {
            biased;
            () = self.needed.notified() => self.needed_at = Clock::Boot.now(),
            () = Clock::Boot.sleep(delay) => {}
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct ReconnectBackoff {
    failures: u32,
    connected_at: Option<Timestamp>,
}

impl ReconnectBackoff {
    /// Sleeps before the next attempt.
    pub(crate) async fn sleep(&mut self) {
        let now = Clock::Boot.now();
        let was_stable = |connected_at| now.since(connected_at) >= STABLE_CONNECTION;
        if self.connected_at.take().is_some_and(was_stable) {
            self.failures = 0;
        }
        let delay = Backoff::RETRY.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        Clock::Boot.sleep_until(now.after(delay)).await;
    }

    pub(crate) fn connected(&mut self) {
        self.connected_at = Some(Clock::Boot.now());
    }
}
