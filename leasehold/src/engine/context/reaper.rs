//! The reaper: runs the work that no caller awaits, and knows who must wait for it: `close`, the
//! exit of the process, or the next acquire of the same lock.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt;
use tokio::sync::Notify;

use super::delayed::{DelayedReleases, ListedRelease};
use super::exit::ExitFlush;
use crate::model::{Name, Timestamp};
use crate::sync::{Mutex, Runtime};

/// Spawns background work on the client's runtime. No method blocks, fails or needs a runtime
/// context, so all can be called from `Drop`.
#[derive(Debug)]
pub(crate) struct Reaper {
    runtime: Runtime,
    /// The number of [`InFlightGuard`]s, including that of each [`Cleanup`].
    in_flight: AtomicUsize,
    idle: Notify,
    stats: Mutex<ReleaseStats>,
    pub(crate) delayed: Arc<DelayedReleases>,
    pub(crate) exit: Arc<ExitFlush>,
}

/// Counts a client's background releases.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReleaseStats {
    /// Background releases that have not finished.
    pub(crate) pending: usize,
    /// Awaited requests that would need a background release if their caller were canceled.
    pub(crate) in_flight: usize,
    /// Background writes that release no lock.
    pub(crate) other_writes: usize,
    pub(crate) released: usize,
    /// Background releases that the store never confirmed.
    pub(crate) abandoned: usize,
}

impl Reaper {
    pub(crate) fn new(runtime: Runtime) -> Arc<Self> {
        Arc::new(Self {
            exit: ExitFlush::new(runtime.clone()),
            runtime,
            in_flight: AtomicUsize::new(0),
            idle: Notify::new(),
            stats: Mutex::default(),
            delayed: Arc::default(),
        })
    }

    pub(crate) fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Runs `work` to completion, or drops it if the client's runtime shuts down.
    ///
    /// Tokio's task is compiled for each type of future, so the library boxes those that it spawns.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work.boxed());
    }

    /// Makes [`Reaper::drained`] wait for a request that is about to be sent.
    ///
    /// Call this before checking for shutdown. Otherwise `close` could find nothing in flight and
    /// return between that check and the request.
    pub(crate) fn in_flight(self: &Arc<Self>) -> InFlightGuard {
        InFlightGuard::new(Arc::clone(self))
    }

    /// Counts background work on the lock `name` until the result is dropped.
    pub(crate) fn begin(self: &Arc<Self>, work: Work, name: &Name, now: Timestamp) -> Cleanup {
        let in_flight = self.in_flight();
        let mut stats = self.stats.lock();
        match work {
            Work::Release => stats.pending += 1,
            Work::OtherWrite => stats.other_writes += 1,
        }
        Cleanup {
            work,
            name: name.clone(),
            started_at: now,
            is_confirmed: false,
            delayed: None,
            in_flight,
        }
    }

    pub(crate) fn stats(&self) -> ReleaseStats {
        let stats = self.stats.lock();
        let in_flight = self.in_flight.load(Ordering::Acquire) - stats.pending - stats.other_writes;
        ReleaseStats {
            in_flight,
            ..*stats
        }
    }

    /// Returns `true` if a release is pending, or a request in flight could cause one.
    pub(crate) fn has_work_in_flight(&self) -> bool {
        self.in_flight.load(Ordering::Acquire) > 0
    }

    /// Waits until no release is pending, and no request in flight could cause one.
    pub(crate) async fn drained(&self) {
        loop {
            let idle = self.idle.notified();
            // A write, so that a request that is counted after this sees the shutdown.
            if self.in_flight.fetch_add(0, Ordering::AcqRel) == 0 {
                return;
            }
            idle.await;
        }
    }
}

/// Counts a request as in flight. Drop it only after starting any release that the request needs.
#[derive(Debug)]
pub(crate) struct InFlightGuard<R: Deref<Target = Reaper> = Arc<Reaper>>(R);

impl<R: Deref<Target = Reaper>> InFlightGuard<R> {
    /// Like [`Reaper::in_flight`], but can borrow the reaper, whose count all threads would update.
    pub(crate) fn new(reaper: R) -> Self {
        reaper.in_flight.fetch_add(1, Ordering::AcqRel);
        Self(reaper)
    }
}

impl<R: Deref<Target = Reaper>> Drop for InFlightGuard<R> {
    fn drop(&mut self) {
        if self.0.in_flight.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.idle.notify_waiters();
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    Release,
    /// The outcome of a job, or the decrement of a hold count.
    OtherWrite,
}

/// Unfinished background work. On drop, a release counts as abandoned unless it was confirmed.
#[derive(Debug)]
pub(crate) struct Cleanup {
    work: Work,
    pub(crate) name: Name,
    pub(crate) started_at: Timestamp,
    is_confirmed: bool,
    delayed: Option<ListedRelease>,
    in_flight: InFlightGuard,
}

impl Cleanup {
    pub(crate) fn confirm(mut self) {
        self.is_confirmed = true;
    }

    /// Sets whether a later acquire of the lock can overtake this release.
    pub(crate) fn set_delayed(&mut self, is_delayed: bool) {
        let all = &self.in_flight.0.delayed;
        self.delayed = is_delayed.then(|| all.list(&self.name));
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        let mut stats = self.in_flight.0.stats.lock();
        match self.work {
            Work::Release => {
                stats.pending -= 1;
                if self.is_confirmed {
                    stats.released += 1;
                } else {
                    stats.abandoned += 1;
                }
            }
            Work::OtherWrite => stats.other_writes -= 1,
        }
    }
}
