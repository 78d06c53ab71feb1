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

/// Bounds the time that releasing locks and closing clients may take.
#[derive(Debug)]
pub(crate) struct Cleanup {
    deadline: Option<Instant>,
    /// Whether the acquisition has ended without a guard.
    pub(super) is_rollback: bool,
    /// Whether a signal has already requested an exit. The next one aborts the cleanup.
    pub(crate) signalled: bool,
    /// Whether [`SHUTDOWN_TIMEOUT`] applies.
    pub(crate) hurries_after_signal: bool,
}

impl Cleanup {
    pub(crate) const fn new() -> Self {
        Self {
            deadline: None,
            is_rollback: false,
            signalled: false,
            hurries_after_signal: false,
        }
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
        if self.run(signals, close).await != Some(true) && self.is_rollback {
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
            if self.signalled && self.hurries_after_signal {
                *deadline = (*deadline).min(Instant::now() + SHUTDOWN_TIMEOUT);
            }
            tokio::select! {
                biased;
                result = timeout_at(*deadline, &mut work) => return result.ok(),
                _ = signals.interrupted() => if std::mem::replace(&mut self.signalled, true) {
                    self.deadline = Some(Instant::now());
                    return None;
                },
            }
        }
    }
}
