//! A competing client, and a log of holds that checks mutual exclusion.

use std::sync::{Arc, Mutex as StdMutex};
use std::time::Duration;

use leasehold_sim::sim::time::{sleep, timeout};
use leasehold_sim::{Lease, Mutex, MutexGuard, Token};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{HANG, SHORT_DELAY};

/// The pause between rounds.
const ROUND_DELAY: Duration = Duration::from_millis(300);

/// Every hold of one lock, in acquisition order.
#[derive(Clone, Debug, Default)]
pub(crate) struct HoldLog(Arc<StdMutex<Vec<Entry>>>);

type Entry = (Lease, Option<Token>);

impl HoldLog {
    /// Records a new hold. Asserts that all earlier leases have ended and that tokens increase.
    pub(crate) fn record(&self, guard: &MutexGuard, label: &str) {
        let mut entries = self.0.lock().unwrap();
        for (lease, token) in entries.iter() {
            assert!(lease.remaining().is_zero(), "{label}: two holders");
            assert!(
                guard.token() > *token || token.is_none(),
                "{label}: the token did not increase"
            );
        }
        entries.push((guard.lease(), guard.token()));
    }
}

/// Acquires and releases the lock in a loop, over a connection without faults.
pub(crate) struct Rival {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Rival {
    pub(crate) fn start(mutex: Mutex, log: HoldLog, label: String) -> Self {
        let (stop, mut stopping) = watch::channel(false);
        let task = tokio::spawn(async move {
            loop {
                let is_last = *stopping.borrow();
                let guard = mutex.lock().await.unwrap();
                log.record(&guard, &label);
                sleep(SHORT_DELAY).await;
                let released = guard.release().await;
                released
                    .unwrap_or_else(|error| panic!("{label}: the rival's release failed: {error}"));
                if is_last {
                    return;
                }
                let _ = timeout(ROUND_DELAY, stopping.changed()).await;
            }
        });
        Self { stop, task }
    }

    /// Waits until the rival has acquired the lock once more, and stops it.
    pub(crate) async fn finish(self, label: &str) {
        // The last round starts after this point.
        self.stop.send_replace(true);
        let ended = timeout(HANG, self.task).await;
        ended
            .unwrap_or_else(|| panic!("{label}: the lock was not released"))
            .unwrap();
    }
}
