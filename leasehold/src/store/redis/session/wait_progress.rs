//! Tells the supervisor how the shared `WAIT`s of one connection end.

use std::time::Duration;

use tokio::sync::watch;

use super::demotion::Doubts;
use crate::model::Timestamp;
use crate::store::Clock;

#[derive(Clone)]
pub(super) struct WaitProgress {
    /// Notified when a `WAIT` has counted too few replicas, even if its callers have left.
    pub(super) shortfalls: Doubts,
    /// Until when a `WAIT` or its repetition may be pending. Only a success notifies the receivers.
    pending_until: watch::Sender<Timestamp>,
}

impl WaitProgress {
    pub(super) fn new(shortfalls: Doubts) -> Self {
        Self {
            shortfalls,
            pending_until: watch::Sender::new(Clock::Boot.now()),
        }
    }

    /// Unless it is queued behind another, a `WAIT` succeeds or is repeated within `response_timeout`.
    pub(super) fn on_start(&self, response_timeout: Duration) {
        self.pending_until.send_if_modified(|until| {
            *until = Clock::Boot.now().after(response_timeout);
            false
        });
    }

    pub(super) fn on_end(&self, has_enough_replicas: bool) {
        if has_enough_replicas {
            self.pending_until.send_replace(Clock::Boot.now());
        } else {
            self.shortfalls.send_replace(());
        }
    }

    /// Completes once no `WAIT` is pending, or one has succeeded. A blocked caller cannot prolong that.
    pub(super) async fn settled(&self) {
        let mut pending_until = self.pending_until.subscribe();
        loop {
            let until = *pending_until.borrow();
            if !Clock::Boot.is_before(until) {
                return;
            }
            let success = Clock::Boot.timeout_at(until, pending_until.changed());
            if success.await.is_some() {
                return;
            }
        }
    }
}
