//! Probes the callers that keep others waiting, so that no waiter needs a timer for that.
//!
//! Invariant: a call that awaits while it owns a renewed hold is watched, by
//! [`StallMonitor::watch_holds`] or a method that calls it.

use std::collections::BTreeMap;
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
    fn visit(&self, now: Timestamp) -> Visit;
}

/// What the monitor must do for something that it watches.
pub(in crate::engine) enum Visit {
    /// Probes these callers, and returns after [`STALL_TIME`].
    Probe(Vec<Caller>),
    /// Returns at this time.
    Rest(Timestamp),
    End,
}

pub(crate) struct StallMonitor {
    pub(in crate::engine) clock: Clock,
    /// What the next round visits.
    watched: Mutex<Vec<Weak<dyn Contended>>>,
    added: Notify,
}

/// Keeps a call watched while it has locks that it has not returned yet.
pub(in crate::engine) struct UnreturnedHolds(Caller);

impl Contended for UnreturnedHolds {
    fn visit(&self, _: Timestamp) -> Visit {
        Visit::Probe(vec![self.0.clone()])
    }
}

impl StallMonitor {
    pub(in crate::engine) fn new(clock: Clock) -> Self {
        Self {
            clock,
            watched: Mutex::default(),
            added: Notify::new(),
        }
    }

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
        // A caller that is slower than `limit` would otherwise start over forever.
        let patience = caller.patience().limited().max(Patience(limit));
        let holds = Arc::new(UnreturnedHolds(caller.with_patience(patience)));
        self.watch(&holds);
        holds
    }

    /// Runs `work`, which owns a renewed hold. If the caller stalls for `limit`, this drops `work` at
    /// once, and the next poll returns `None`.
    pub(in crate::engine) fn run_with_holds<T: 'static>(
        &self,
        limit: Duration,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Preemptible<T> {
        Preemptible::new(Patience::INITIAL, |caller| {
            let unreturned = self.watch_holds(&caller, limit);
            async move {
                let _unreturned = unreturned;
                work.await
            }
        })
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
        let mut keeper = self.run_with_holds(limit, async move {
            let _ = has_worked.await;
            hold
        });
        let output = tokio::select! {
            biased;
            _ = &mut keeper => return None,
            output = work => output,
        };
        drop(is_working);
        Some((keeper.await?, output))
    }

    /// Runs rounds of visits, which are at least [`STALL_TIME`] apart.
    pub(in crate::engine) async fn run(&self) -> Infallible {
        let clock = self.clock;
        let mut resting = BTreeMap::<Timestamp, Vec<_>>::new();
        loop {
            let first_due = resting.keys().next().copied();
            let rest_end = first_due.map_or(Timestamp::NEVER, |due| due.before(STALL_TIME));
            clock.timeout_at(rest_end, self.until_watching()).await;
            clock.sleep(STALL_TIME).await;
            let mut watched = std::mem::take(&mut *self.watched.lock());
            // Nothing in `watched` may be due after this time.
            let mut now = clock.now();
            while let Some(first) = resting.first_entry().filter(|first| *first.key() <= now) {
                watched.extend(first.remove());
            }
            watched.retain(|contended| {
                match contended.upgrade().map_or(Visit::End, |it| it.visit(now)) {
                    Visit::Probe(callers) => {
                        callers.iter().for_each(|caller| caller.probe(now));
                        // A preemption takes time, which must not count against the next caller.
                        now = clock.now();
                        return true;
                    }
                    Visit::Rest(due) => resting.entry(due).or_default().push(contended.clone()),
                    Visit::End => {}
                }
                false
            });
            self.watched.lock().append(&mut watched);
        }
    }

    async fn until_watching(&self) {
        while self.watched.lock().is_empty() {
            self.added.notified().await;
        }
    }
}
