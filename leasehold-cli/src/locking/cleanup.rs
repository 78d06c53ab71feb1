//! Releases locks and closes clients within a deadline.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::config::LockSpec;
use crate::output::{format_duration, quoted};
use crate::signals::Signals;
use crate::warnings::warn;

/// How long cleanup may continue after the lease has expired.
const CLEANUP_MARGIN: Duration = Duration::from_secs(1);
/// How long the cleanup of a job or an election may continue after a signal. With the exit, that is
/// within the library's call timeout.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(4500);

/// Whether a signal has asked this process to exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    NotRequested,
    /// The next signal aborts the cleanup.
    Requested,
}

/// How long the cleanup may continue once a stop is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnStop {
    /// Until its deadline.
    Continue,
    /// For at most [`SHUTDOWN_TIMEOUT`].
    Hurry,
}

/// How far the acquisition has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    NotStarted,
    /// It has not returned a guard, so closing the clients rolls back its request.
    Requested,
    Acquired,
}

/// Bounds the time that releasing locks and closing clients may take, for one acquisition.
#[derive(Debug)]
pub(crate) struct Cleanup {
    deadline: Option<Instant>,
    stage: Stage,
    stop: Stop,
    on_stop: OnStop,
}

impl Cleanup {
    pub(crate) const fn new() -> Self {
        Self {
            deadline: None,
            stage: Stage::NotStarted,
            stop: Stop::NotRequested,
            on_stop: OnStop::Continue,
        }
    }

    pub(super) fn begin_acquisition(&mut self) {
        debug_assert_eq!(self.stage, Stage::NotStarted);
        self.stage = Stage::Requested;
    }

    pub(super) fn record_acquired(&mut self) {
        debug_assert_eq!(self.stage, Stage::Requested);
        self.stage = Stage::Acquired;
    }

    /// Records what the signals before the cleanup have requested. [`Self::run`] handles later ones.
    pub(crate) fn record_stop(&mut self, stop: Stop) {
        debug_assert_eq!(self.stop, Stop::NotRequested, "a request to stop is final");
        self.stop = stop;
    }

    pub(crate) fn is_stop_requested(&self) -> bool {
        self.stop == Stop::Requested
    }

    pub(crate) fn set_on_stop(&mut self, on_stop: OnStop) {
        self.on_stop = on_stop;
    }

    /// Sets the deadline to shortly after `remaining`, when the store expires the hold anyway. Only
    /// the first call has an effect.
    pub(crate) fn set_deadline(&mut self, remaining: Duration) {
        let deadline = || Instant::now() + remaining + CLEANUP_MARGIN;
        self.deadline.get_or_insert_with(deadline);
    }

    /// Runs `close`, which returns whether the store has confirmed every release. Warns if a failed
    /// acquisition may have left a place in a queue, or a hold with a full `lease`. The library
    /// counts both as unreleased.
    pub(crate) async fn close(
        &mut self,
        signals: &mut Signals,
        spec: &LockSpec,
        lease: Duration,
        close: impl Future<Output = bool>,
    ) {
        self.set_deadline(lease);
        tracing::debug!("closing the client");
        if self.run(signals, close).await != Some(true) && self.stage == Stage::Requested {
            warn(&format!(
                "the store did not confirm the cleanup of the request for {}; if the request was \
                 queued, it may delay other waiters; if it was granted, the name may stay locked \
                 for {}; if `leasehold status NAME` shows pid {} as a holder, run `leasehold \
                 unlock NAME --force --hold ID`",
                quoted(&spec.names, " and "),
                format_duration(lease),
                std::process::id()
            ));
        }
    }

    /// Runs `work`. Returns `None` if the deadline passes or a second signal arrives first.
    pub(crate) async fn run<T>(
        &mut self,
        signals: &mut Signals,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let deadline = self.deadline.get_or_insert_with(Instant::now);
            if (self.stop, self.on_stop) == (Stop::Requested, OnStop::Hurry) {
                *deadline = (*deadline).min(Instant::now() + SHUTDOWN_TIMEOUT);
            }
            tokio::select! {
                biased;
                result = timeout_at(*deadline, &mut work) => return result.ok(),
                _ = signals.interrupted() => match self.stop {
                    Stop::NotRequested => self.stop = Stop::Requested,
                    Stop::Requested => {
                        self.deadline = Some(Instant::now());
                        return None;
                    }
                },
            }
        }
    }
}
