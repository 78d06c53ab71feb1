//! A read-only view of a lock's lease, for the blocking API.

use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use super::driver::Driver;
use crate::error::{Error, Loss};
use crate::lock::Scoped;
use crate::model::lease::LeaseState;
use crate::model::{HoldId, Token};
use crate::store::Clock;

/// The interval at which a thread checks a lease after its client has closed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A read-only view of a lock's lease; the blocking version of [`Lease`](crate::Lease).
///
/// A thread cannot be canceled when its lock is lost. Long-running work should check
/// [`state`](Self::state) or [`remaining`](Self::remaining) between steps, or have another thread
/// wait in [`lost`](Self::lost).
///
/// # Panics
///
/// Methods that block panic if called from an async context.
#[derive(Clone)]
pub struct Lease {
    inner: crate::Lease,
    driver: Arc<Driver>,
}

impl Lease {
    pub(super) fn new(inner: crate::Lease, driver: &Arc<Driver>) -> Self {
        Self {
            inner,
            driver: Arc::clone(driver),
        }
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.inner.state()
    }

    /// Returns `true` if the lease is still valid: the lock has been neither lost nor released.
    #[doc(alias = "is_valid")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Returns how long the lease stays valid without another renewal, or zero once it is lost.
    ///
    /// See the async [`remaining`](crate::Lease::remaining).
    #[doc(alias = "validity_time")]
    #[doc(alias = "getLeaseTime")]
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.inner.remaining()
    }

    /// Returns the fencing token, or `None` if the lock was acquired without one.
    ///
    /// See the async [`token`](crate::Lease::token).
    #[doc(alias = "fencing_token")]
    #[doc(alias = "getToken")]
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.inner.token()
    }

    /// Returns the fencing token of the [`MultiLock`](super::MultiLock) member named `name`.
    ///
    /// See the async [`member_token`](crate::Lease::member_token).
    #[must_use]
    pub fn member_token(&self, name: &str) -> Option<Token> {
        self.inner.member_token(name)
    }

    /// Returns why the lock was lost, or `None` unless the state is [`LeaseState::Lost`].
    ///
    /// See the async [`loss`](crate::Lease::loss).
    #[doc(alias = "loss_reason")]
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.inner.loss()
    }

    /// Returns the error that is causing background renewal to fail, if any.
    ///
    /// See the async [`renewal_error`](crate::Lease::renewal_error).
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        self.inner.renewal_error()
    }

    /// Returns the ID of the acquisition.
    ///
    /// See the async [`hold_id`](crate::Lease::hold_id).
    #[must_use]
    pub fn hold_id(&self) -> Option<&HoldId> {
        self.inner.hold_id()
    }

    /// Returns `true` if the [`Interrupt`](super::Interrupt) of the `run_until` or
    /// `run_next_interruptibly` that has started this work is set.
    #[must_use]
    pub fn is_shutdown_requested(&self) -> bool {
        self.inner.is_shutdown_requested()
    }

    /// Blocks until [`is_shutdown_requested`](Self::is_shutdown_requested) is `true`, the lock is
    /// lost or released, or the client is closed.
    #[track_caller]
    pub fn shutdown_requested(&self) {
        let _ = self
            .driver
            .call(self.inner.while_held(self.inner.shutdown_requested()));
    }

    /// Reports that the work of a [`Job`](super::Job) is about to return unfinished.
    ///
    /// See the async [`report_interrupted`](crate::Lease::report_interrupted).
    pub fn report_interrupted(&self) {
        self.inner.report_interrupted();
    }

    /// Blocks until the lock is lost or released, and returns `true` if it was lost.
    ///
    /// Unlike the async [`lost`](crate::Lease::lost), this also returns on release, because the
    /// thread would otherwise block forever.
    #[track_caller]
    pub fn lost(&self) -> bool {
        self.wait_for_end(Duration::MAX);
        self.state() == LeaseState::Lost
    }

    /// Blocks for up to `wait` until the lock is lost or released, and returns `true` if it was
    /// lost.
    #[track_caller]
    pub fn lost_for(&self, wait: Duration) -> bool {
        self.wait_for_end(wait);
        self.state() == LeaseState::Lost
    }

    /// Blocks until at most `margin` of the lease remains, or the lock is lost or released.
    ///
    /// See the async [`ends_within`](crate::Lease::ends_within).
    #[doc(alias = "expires_within")]
    #[track_caller]
    pub fn ends_within(&self, margin: Duration) {
        let expiring = async {
            self.inner.ends_within(margin).await;
            Ok(())
        };
        if self.driver.call(expiring).is_err() {
            self.park_until_zero(|lease| lease.remaining().saturating_sub(margin));
        }
    }

    /// Calls `work` unless the lease has ended, and then runs `release`.
    ///
    /// `release` must own the guard, so that a panic in `work` also releases the lock.
    ///
    /// The lease is checked again after the work, because the release does not report a loss if the
    /// client is closed or another guard shares the hold.
    #[track_caller]
    pub(super) fn run<T>(
        &self,
        work: impl FnOnce(Self) -> T,
        release: impl Future<Output = Result<(), Error>>,
    ) -> Scoped<T> {
        let output = self.is_held().then(|| self.scope(|| work(self.clone())));
        let scoped = Scoped::new(output, self.inner.end());
        let released = self.driver.call(release);
        scoped.after_release(released, self.loss())
    }

    /// Calls `work`, within which a wait for this lock cannot succeed.
    pub(super) fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        self.inner.sync_scope(work)
    }

    /// Blocks for up to `wait` until the lock is lost or released.
    #[track_caller]
    fn wait_for_end(&self, wait: Duration) {
        let deadline = Clock::Boot.now().after(wait);
        let ended = async {
            let ended = self.inner.while_held(pending::<()>());
            Ok(Clock::Boot.timeout_at(deadline, ended).await)
        };
        if self.driver.call(ended).is_err() {
            self.park_until_zero(|lease| lease.remaining().min(deadline.since(Clock::Boot.now())));
        }
    }

    /// Parks until `remaining` returns zero or the lease ends. Used after the client has closed,
    /// when there is no runtime to wait on.
    fn park_until_zero(&self, remaining: impl Fn(&Self) -> Duration) {
        while self.is_held() && !remaining(self).is_zero() {
            thread::park_timeout(remaining(self).min(POLL_INTERVAL));
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
