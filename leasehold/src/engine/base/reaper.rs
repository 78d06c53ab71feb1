//! The reaper: runs the work that no caller awaits, and lets `close` wait for it.

use std::sync::Arc;

use tokio::sync::watch;

use crate::sync::Runtime;

/// Spawns background work on the client's runtime. No method blocks, fails or needs a runtime
/// context, so all can be called from `Drop`.
#[derive(Clone, Debug)]
pub(crate) struct Reaper {
    runtime: Runtime,
    stats: Arc<StatsCell>,
}

/// Counts a client's background releases.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReleaseStats {
    /// Background releases that have not finished.
    pub(crate) pending: usize,
    /// Awaited requests that would need a background release if their caller were canceled.
    pub(crate) in_flight: usize,
    /// Outcomes of jobs that are being written in the background.
    pub(crate) outcomes: usize,
    pub(crate) released: usize,
    /// Background releases that the store never confirmed.
    pub(crate) abandoned: usize,
}

#[derive(Debug, Default)]
struct StatsCell(watch::Sender<ReleaseStats>);

impl StatsCell {
    fn update(&self, change: impl FnOnce(&mut ReleaseStats)) {
        self.0.send_if_modified(|stats| {
            change(stats);
            // Skip the notification unless `drained` is waiting. It reads the value first.
            self.0.receiver_count() > 0
        });
    }
}

impl Reaper {
    pub(crate) fn new(runtime: Runtime) -> Self {
        let stats = Arc::default();
        Self { runtime, stats }
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Runs `work` to completion, or drops it if the client's runtime shuts down.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work);
    }

    /// Makes [`Reaper::drained`] wait for a request that is about to be sent.
    ///
    /// Call this before checking for shutdown. Otherwise `close` could find nothing in flight and
    /// return between that check and the request.
    pub(crate) fn in_flight(&self) -> InFlightGuard {
        self.stats.update(|stats| stats.in_flight += 1);
        InFlightGuard(Arc::clone(&self.stats))
    }

    /// Makes [`Reaper::drained`] wait for a background release.
    pub(crate) fn pending_release(&self) -> PendingRelease {
        self.stats.update(|stats| stats.pending += 1);
        PendingRelease {
            stats: Arc::clone(&self.stats),
            confirmed: false,
        }
    }

    /// Makes [`Reaper::drained`] wait for the outcome of a job.
    pub(crate) fn pending_outcome(&self) -> PendingOutcome {
        self.stats.update(|stats| stats.outcomes += 1);
        PendingOutcome(Arc::clone(&self.stats))
    }

    pub(crate) fn stats(&self) -> ReleaseStats {
        *self.stats.0.borrow()
    }

    /// Waits until no release is pending, and no request in flight could cause one.
    pub(crate) async fn drained(&self) {
        let is_idle = |stats: &ReleaseStats| stats.pending + stats.in_flight + stats.outcomes == 0;
        let _ = self.stats.0.subscribe().wait_for(is_idle).await;
    }
}

/// Counts a request as in flight. Drop it only after starting any release that the request needs.
#[derive(Debug)]
pub(crate) struct InFlightGuard(Arc<StatsCell>);

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.0.update(|stats| stats.in_flight -= 1);
    }
}

#[derive(Debug)]
pub(crate) struct PendingOutcome(Arc<StatsCell>);

impl Drop for PendingOutcome {
    fn drop(&mut self) {
        self.0.update(|stats| stats.outcomes -= 1);
    }
}

/// Counts a release as pending. On drop it counts as abandoned, unless it was confirmed.
#[derive(Debug)]
pub(crate) struct PendingRelease {
    stats: Arc<StatsCell>,
    confirmed: bool,
}

impl PendingRelease {
    pub(crate) fn confirm(&mut self) {
        self.confirmed = true;
    }
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        self.stats.update(|stats| {
            stats.pending -= 1;
            if self.confirmed {
                stats.released += 1;
            } else {
                stats.abandoned += 1;
            }
        });
    }
}
