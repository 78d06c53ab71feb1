//! Probes the callers that keep others waiting, so that no waiter needs a timer for that.

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::call::{Caller, Preemptible};
use super::{Patience, STALL_TIME};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::sync::Mutex;

/// Something in which one caller can keep others waiting.
pub(in crate::engine) trait Contended: Send + Sync {
    /// Returns the callers to probe now, or `None` to end the watch.
    fn blockers(&self, now: Timestamp) -> Option<Vec<Caller>>;
}

#[derive(Default)]
pub(crate) struct StallMonitor {
    watched: Mutex<Vec<Weak<dyn Contended>>>,
    added: Notify,
}

/// Keeps a call watched while it has locks that it has not returned yet.
pub(in crate::engine) struct UnreturnedHolds(Caller);

impl Contended for UnreturnedHolds {
    fn blockers(&self, _: Timestamp) -> Option<Vec<Caller>> {
        Some(vec![self.0.clone()])
    }
}

impl StallMonitor {
    /// Watches `contended` until it is dropped, or ends the watch.
    pub(in crate::engine) fn watch(&self, contended: &Arc<impl Contended + 'static>) {
        let contended: Weak<_> = Arc::downgrade(contended);
        self.watched.lock().push(contended);
        self.added.notify_one();
    }

    /// Preempts `caller` if it stalls for `limit` before the result is dropped.
    ///
    /// The watchdog renews a hold from its grant on, so a call that needs further replies before it
    /// returns could otherwise keep a lock forever. Any client may be waiting for that lock.
    pub(in crate::engine) fn watch_holds(
        &self,
        caller: &Caller,
        limit: Duration,
    ) -> Arc<UnreturnedHolds> {
        let holds = Arc::new(UnreturnedHolds(caller.with_patience(Patience(limit))));
        self.watch(&holds);
        holds
    }

    /// Keeps `hold` until `work` completes. If the caller stalls for `limit` before that, this drops
    /// `hold` at once, and returns `None` at the next poll.
    pub(in crate::engine) async fn keep_during<H: Send + 'static, T>(
        &self,
        hold: H,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<(H, T)> {
        let (is_working, has_worked) = oneshot::channel::<()>();
        let mut keeper = Preemptible::new(Patience::INITIAL, |caller| {
            let unreturned = self.watch_holds(&caller, limit);
            async move {
                let _ = has_worked.await;
                drop(unreturned);
                hold
            }
        });
        let output = tokio::select! {
            biased;
            _ = &mut keeper => return None,
            output = work => output,
        };
        drop(is_working);
        Some((keeper.await?, output))
    }

    pub(in crate::engine) async fn run(&self, clock: Clock) -> Infallible {
        loop {
            while self.watched.lock().is_empty() {
                self.added.notified().await;
            }
            clock.sleep(STALL_TIME).await;
            let mut watched = std::mem::take(&mut *self.watched.lock());
            watched.retain(|contended| {
                let now = clock.now();
                let blockers = contended.upgrade().and_then(|it| it.blockers(now));
                for caller in blockers.iter().flatten() {
                    caller.probe(now);
                }
                blockers.is_some()
            });
            self.watched.lock().append(&mut watched);
        }
    }
}
