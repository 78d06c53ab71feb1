//! Closing a client: flush its releases, then disconnect.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{Core, Hold, Shared};
use crate::error::Error;
use crate::model::lease::CLIENT_CLOSED;

const CLOSE_CALLED: &str = "`close` was called";

/// What closing does with the holds that still have a guard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LiveHolds {
    /// Stop renewing them. Their guards can still release them.
    Keep,
    /// Mark them as lost and release them.
    Release,
}

impl Core {
    /// Closes the client and waits up to the call timeout for its pending releases. Returns the
    /// number of holds that were left to their guards.
    pub(crate) async fn close(&self, live: LiveHolds) -> usize {
        let shared = &self.shared;
        let until = self.call_limit();
        // Keeps a concurrent `close` from disconnecting before the releases below are queued.
        let queueing = self.debts.asking();
        let is_first = shared.life.end(CLOSE_CALLED);
        let mut holds = shared.watchdog.holds();
        if live == LiveHolds::Release {
            for hold in std::mem::take(&mut holds) {
                hold.lose(CLIENT_CLOSED);
                shared.watchdog.forget(&hold);
                hold.detach();
                self.debts.leave(&hold);
            }
        }
        drop(queueing);
        for hold in &holds {
            shared.presence.leaves(hold.end());
            // A concurrent `close` must not hide a hold from the call that disconnects.
            if is_first {
                shared.watchdog.forget(hold);
            }
            // On the local store too, the hold now lasts for its TTL, even if the process exits.
            hold.claim.settle();
        }
        let outstanding = holds.len();
        let _closing = is_first.then(|| self.disconnect_after(holds));
        let _ = shared.clock.timeout_at(until, self.debts.paid()).await;
        self.withdraw(until).await;
        outstanding
    }

    /// Disconnects once the returned sender is dropped, `holds` have ended or been forgotten, and
    /// no release is pending. Lock handles may outlive the client, so `Drop` would be too late.
    fn disconnect_after(&self, holds: Vec<Arc<Hold>>) -> oneshot::Sender<()> {
        let (shared, debts) = (Arc::clone(&self.shared), self.debts.clone());
        let (closing, closed) = oneshot::channel();
        self.debts.order(async move {
            let _ = closed.await;
            for hold in holds {
                hold.ended_or_detached().await;
            }
            debts.paid().await;
            shared.store.disconnect();
        });
        closing
    }
}

impl Shared {
    /// Waits until `close` has been called, and then for one call timeout.
    ///
    /// Never returns for a client that was only dropped: its last handle is often a guard, whose
    /// release must survive an outage like any other.
    pub(super) async fn close_timeout(&self) {
        if !matches!(self.life.ended().await, Error::Closed(CLOSE_CALLED)) {
            return std::future::pending().await;
        }
        let deadline = self.clock.now().after(self.limits.call);
        self.clock.sleep_until(deadline).await;
    }
}
