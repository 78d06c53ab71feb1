//! The phases of a subcommand that may wait: acquire and clean up.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use leasehold::{Client, Error};
use tokio::time::{Instant, timeout, timeout_at};

use super::locks::{AnyGuard, AnyLock};
use super::{busy, progress};
use crate::config::{Kind, LockSpec, WaitLimit};
use crate::error::CommandError;
use crate::exit::Exit;
use crate::output::{format_duration, notice, quoted};
use crate::signals::Signals;
use crate::warnings::warn;

/// How long cleanup may continue after the lease has expired.
const CLEANUP_MARGIN: Duration = Duration::from_secs(1);
/// How long the cleanup of a job or an election may continue after a signal. With the exit, that is
/// within the library's call timeout.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(4500);
/// How long the search for the holders may delay a busy message.
const HOLDERS_TIMEOUT: Duration = Duration::from_secs(2);

/// The guard of an acquired lock, or a message that says why the lock is busy.
pub(super) type Attempt = Result<AnyGuard, String>;

/// Describes the locks of `spec` as busy.
pub(super) fn busy_message(spec: &LockSpec) -> String {
    let names = quoted(&spec.names, " or ");
    match spec.kind {
        Kind::Permit(_) => format!("semaphore {names} has no available permits"),
        _ => format!("lock {names} is held by another client"),
    }
}

/// An acquisition that shows its progress and that a signal can cancel.
#[derive(Debug)]
pub(super) struct Acquisition<'a> {
    pub(super) clients: &'a [Client],
    pub(super) spec: &'a LockSpec,
    pub(super) locks: &'a AnyLock,
    pub(super) wait_limit: WaitLimit,
    /// The exit status if another client holds the lock.
    pub(super) busy: Exit,
}

impl Acquisition<'_> {
    /// Runs `attempt`. Returns `Ok(Err(exit))` if the lock is busy or a signal cancelled the wait.
    pub(super) async fn run(
        &self,
        attempt: impl Future<Output = Result<Attempt, Error>>,
        signals: &mut Signals,
        cleanup: &mut Cleanup,
    ) -> Result<Result<AnyGuard, Exit>, CommandError> {
        cleanup.is_rollback = true;
        let result = tokio::select! {
            biased;
            number = signals.interrupted() => {
                cleanup.signalled = true;
                return Ok(Err(Exit::Signal(number)));
            }
            result = self.complete(attempt) => result,
            never = self.show_progress() => match never {},
        };
        cleanup.is_rollback = !matches!(result, Ok(Ok(_)));
        let attempt = result.map_err(|error| match self.locks {
            AnyLock::RedLock(lock) => CommandError::from(error).with_addresses(lock),
            _ => error.into(),
        })?;
        Ok(attempt.map_err(|message| {
            notice::print(&message);
            self.busy
        }))
    }

    /// Runs `attempt`, verifies a busy result, and adds the holders to it.
    async fn complete(
        &self,
        attempt: impl Future<Output = Result<Attempt, Error>>,
    ) -> Result<Attempt, Error> {
        let message = match attempt.await? {
            Ok(guard) => return Ok(Ok(guard)),
            Err(message) => message,
        };
        // A RedLock has just asked all of its servers.
        if let [client] = self.clients {
            busy::confirm(client, &self.spec.names, self.wait_limit).await?;
        }
        let holders = timeout(HOLDERS_TIMEOUT, self.holders())
            .await
            .ok()
            .flatten();
        Ok(Err(busy::with_holders(message, holders)))
    }

    async fn holders(&self) -> Option<String> {
        match self.locks {
            _ if notice::is_quiet() => None,
            AnyLock::RedLock(lock) => busy::red_lock_holders(lock).await,
            _ => busy::holders(&self.clients[0], &self.spec.refs()).await,
        }
    }

    async fn show_progress(&self) -> Infallible {
        progress::of_acquisition(self.clients, self.locks, self.spec, self.wait_limit).await
    }
}

/// Bounds the time that releasing locks and closing clients may take.
#[derive(Debug)]
pub(super) struct Cleanup {
    deadline: Option<Instant>,
    /// Whether the acquisition has ended without a guard.
    is_rollback: bool,
    /// Whether a signal has already requested an exit. The next one aborts the cleanup.
    pub(super) signalled: bool,
    /// Whether [`SHUTDOWN_TIMEOUT`] applies.
    pub(super) hurries_after_signal: bool,
}

impl Cleanup {
    pub(super) const fn new() -> Self {
        Self {
            deadline: None,
            is_rollback: false,
            signalled: false,
            hurries_after_signal: false,
        }
    }

    /// Sets the deadline to shortly after `remaining`, when the store expires the hold anyway. Only
    /// the first call has an effect.
    pub(super) fn set_deadline(&mut self, remaining: Duration) {
        let deadline = || Instant::now() + remaining + CLEANUP_MARGIN;
        self.deadline.get_or_insert_with(deadline);
    }

    /// Runs `close`, which returns whether the store has confirmed every release. Warns if a failed
    /// acquisition may have left a place in a queue, or a hold with a full `lease`. The library
    /// counts both as unreleased.
    pub(super) async fn close(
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
    pub(super) async fn run<T>(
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
