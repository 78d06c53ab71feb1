//! A read-only view of a lock's lease.

use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;

use super::outcome::Scoped;
use crate::engine::{Hold, Holds, LeaseSet, SyncFuture, Until};
use crate::error::{Error, Loss, Result};
use crate::model::lease::{End, LeaseState};
use crate::model::{HoldId, Token};

/// A read-only view of a lock's lease, for checking its remaining time and detecting its loss.
///
/// A `Lease` is cheap to clone and does not keep the lock held: once the guard releases the lock,
/// the state is [`LeaseState::Released`].
///
/// The lease of a [`MultiGuard`](crate::MultiGuard) is lost when any of its locks is lost. The
/// lease of a [`RedLockGuard`](crate::RedLockGuard) is lost when the lock is no longer held on a
/// majority of the servers.
///
/// A lease tells you when to stop, but cannot prevent a delayed write from arriving after the lock
/// is lost. For that, the resource must check a [fencing token](crate::manual::fencing).
#[derive(Clone)]
pub struct Lease {
    holds: Holds,
    token: Option<Token>,
    /// The names and tokens of a MultiLock's fenced members, if it has any.
    member_tokens: Option<Arc<[(String, Token)]>>,
}

/// Evaluates an expression on either a `Hold` or a `LeaseSet`, which have the same methods.
macro_rules! delegate {
    ($lease:expr, $holds:ident => $expression:expr) => {
        match &$lease.holds {
            Holds::One($holds) => $expression,
            Holds::Set($holds) => $expression,
        }
    };
}

impl Lease {
    pub(crate) fn new(hold: &Arc<Hold>) -> Self {
        Self {
            holds: Holds::One(Arc::clone(hold)),
            token: hold.token(),
            member_tokens: None,
        }
    }

    /// Creates the lease of a RedLock.
    pub(super) fn from_quorum(holds: &Arc<LeaseSet>, token: Option<Token>) -> Self {
        Self {
            holds: Holds::Set(Arc::clone(holds)),
            token,
            member_tokens: None,
        }
    }

    /// Creates the lease of a MultiLock, given the names and tokens of its fenced members.
    pub(super) fn from_members(holds: &Arc<LeaseSet>, tokens: Vec<(String, Token)>) -> Self {
        Self {
            holds: Holds::Set(Arc::clone(holds)),
            token: only_token(tokens.iter()),
            member_tokens: (!tokens.is_empty()).then(|| tokens.into()),
        }
    }

    #[cfg(feature = "__test-util")]
    pub(crate) fn deadline(&self) -> crate::model::Timestamp {
        delegate!(self, holds => holds.deadline())
    }

    /// Returns the current state of the lease.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        delegate!(self, holds => holds.state())
    }

    /// Returns `true` if the lease is still valid: the lock has been neither lost nor released.
    #[doc(alias = "is_valid")]
    #[must_use]
    pub fn is_held(&self) -> bool {
        match self.state() {
            LeaseState::Held | LeaseState::Uncertain => true,
            LeaseState::Lost | LeaseState::Released => false,
        }
    }

    /// Returns how long the lease stays valid without another renewal, or zero once it is lost.
    ///
    /// The lease is measured from just before the client sent the last confirmed request, minus a
    /// safety margin of 1% of the TTL plus 2 ms.
    #[doc(alias = "validity_time")]
    #[doc(alias = "getLeaseTime")]
    #[must_use]
    pub fn remaining(&self) -> Duration {
        delegate!(self, holds => holds.remaining())
    }

    /// Returns the fencing token, or `None` if the lock was acquired without one.
    ///
    /// This is the guard's [`token`](crate::guard::Guard::token), and is still returned after the
    /// lock is lost or released.
    ///
    /// Each member of a [`MultiLock`](crate::MultiLock) has its own sequence of tokens, so its
    /// lease has a token only if exactly one member does. Otherwise, use
    /// [`member_token`](Self::member_token).
    #[doc(alias = "fencing_token")]
    #[doc(alias = "getToken")]
    #[must_use]
    pub fn token(&self) -> Option<Token> {
        self.token
    }

    /// Returns the fencing token of the [`MultiLock`](crate::MultiLock) member named `name`.
    ///
    /// `name` does not include the client's prefix. Returns `None` unless this is the lease of a
    /// `MultiLock` in which exactly one member of that name has a token.
    #[must_use]
    pub fn member_token(&self, name: &str) -> Option<Token> {
        let members = self.member_tokens.as_deref()?.iter();
        only_token(members.filter(|(member, _)| member == name))
    }

    /// Returns why the lock was lost, or `None` unless the state is [`LeaseState::Lost`].
    ///
    /// If the lease covers several locks or servers, this is the reason for one of those that were
    /// lost. A loss that only the release detects is reported by the release, not by the lease.
    #[doc(alias = "loss_reason")]
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        delegate!(self, holds => holds.loss()).map(Loss::of)
    }

    /// Returns the error that is causing background renewal to fail, if any.
    ///
    /// A successful renewal clears the error; expiry of the lease does not. If the lease covers
    /// several locks, this returns the error of the first lock that has one.
    #[must_use]
    pub fn renewal_error(&self) -> Option<Error> {
        self.holds
            .to_vec()
            .iter()
            .find_map(|hold| hold.renewal_error())
    }

    /// Waits until the lock is lost, completing immediately if it already is.
    ///
    /// A release is not a loss: once the lock is released, this future never completes.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. Loss is permanent, so a later call still observes it.
    pub async fn lost(&self) {
        self.wait(Until::Lost).await;
    }

    /// Waits until at most `margin` of the lease remains, or the lock is lost or released.
    ///
    /// Use this to start a graceful shutdown that takes up to `margin`. Each renewal postpones the
    /// deadline.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    #[doc(alias = "expires_within")]
    pub async fn ends_within(&self, margin: Duration) {
        self.wait(Until::EndsWithin(margin)).await;
    }

    /// Runs `work`, canceling it if the lock is lost or released first.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`] if `work` was canceled, or if the lock is no longer held when `work`
    /// completes.
    pub fn while_held<T>(&self, work: impl Future<Output = T>) -> impl Future<Output = Result<T>> {
        self.clone().limit(work)
    }

    /// Returns the ID of the acquisition, or `None` for a `MultiLock` or `RedLock`.
    ///
    /// With [`ValueMutex::store_as`](crate::ValueMutex::store_as), the work of a job or a leader
    /// can use it to keep a checkpoint in the value of its own lock.
    #[must_use]
    pub fn hold_id(&self) -> Option<&HoldId> {
        self.only_hold().map(Hold::id)
    }

    /// Returns `true` if the `run_until` that has started this work is shutting down.
    ///
    /// The lock stays held until the work returns. Outside of `run_until`, this is always `false`.
    ///
    /// The async `run_until` polls its shutdown future in the same task as the work. Work that never
    /// waits, for example because it uses `block_in_place`, must therefore call
    /// [`yield_now`](tokio::task::yield_now) before each check.
    #[doc(alias = "is_cancelled")]
    #[must_use]
    pub fn is_shutdown_requested(&self) -> bool {
        self.only_hold()
            .is_some_and(|hold| hold.stop().is_requested())
    }

    /// Waits until [`is_shutdown_requested`](Self::is_shutdown_requested) is `true`.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn shutdown_requested(&self) {
        self.wait_for_stop().await;
    }

    /// Reports that the work of a [`Job`](crate::Job) is about to return unfinished.
    ///
    /// After a [shutdown request](Self::is_shutdown_requested), the run counts as
    /// [interrupted](crate::RunOutcome::Interrupted), whatever the work returns. At any other time
    /// it counts as failed. Other locks have no outcome, so this does not affect them.
    ///
    /// See [Deployments](crate::manual::jobs#deployments).
    pub fn report_interrupted(&self) {
        if let Some(hold) = self.only_hold() {
            hold.mark_interrupted();
        }
    }

    /// Implements `while_held`. An `async fn` would store `work` twice: as its argument, and pinned.
    pub(super) fn limit<T>(self, work: impl Future<Output = T>) -> impl Future<Output = Result<T>> {
        let mut work = Box::pin(work);
        async move {
            self.until_ended(work.as_mut(), Future::poll)
                .await
                .into_result()
        }
    }

    fn wait_for_stop(&self) -> SyncFuture<'static, ()> {
        let stop = self.only_hold().map(Hold::stop).unwrap_or_default();
        Box::pin(async move { stop.requested().await })
    }

    fn wait(&self, until: Until) -> SyncFuture<'_, ()> {
        Box::pin(async move { delegate!(self, holds => holds.wait(until).await) })
    }

    fn only_hold(&self) -> Option<&Hold> {
        match &self.holds {
            Holds::One(hold) => Some(hold),
            Holds::Set(_) => None,
        }
    }

    /// Returns how the lease ended, if it has. A loss takes precedence over the release of
    /// a MultiLock's other members.
    pub(crate) fn end(&self) -> Option<End> {
        let loss = delegate!(self, holds => holds.loss()).map(End::Lost);
        loss.or_else(|| delegate!(self, holds => holds.end_reason()))
    }

    /// Calls `work` as the work of a scoped call.
    #[cfg(feature = "blocking")]
    pub(crate) fn sync_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        self.holds.scope(work)
    }

    /// Runs `work` until it completes or the lease ends. `poll` is [`Future::poll`] or wraps it, which
    /// unlike a wrapping future adds no nesting.
    pub(super) fn until_ended<F, T>(
        &self,
        mut work: Pin<&mut F>,
        poll: fn(Pin<&mut F>, &mut Context<'_>) -> Poll<T>,
    ) -> impl Future<Output = Scoped<T>> {
        let mut ended = self.wait(Until::Ended);
        poll_fn(move |context| {
            let output = match ended.poll_unpin(context) {
                Poll::Ready(()) => None,
                Poll::Pending => Some(ready!(self.holds.scope(|| poll(work.as_mut(), context)))),
            };
            Poll::Ready(Scoped::new(output, self.end()))
        })
    }

    /// Implements `run` and the `with` methods: runs `work` while the lock is held, and then
    /// `release`. After a loss it drops `release`, and with it the guard, instead of waiting.
    ///
    /// `finish` converts the result, which saves the caller a level of nesting.
    pub(super) async fn run<T, U>(
        self,
        work: impl AsyncFnOnce(Self) -> T,
        release: impl Future<Output = Result<()>>,
        finish: fn(Scoped<T>) -> U,
    ) -> U {
        let scoped = {
            let work = pin!(work(self.clone()));
            self.until_ended(work, Future::poll).await
        };
        if !scoped.is_completed() {
            return finish(scoped);
        }
        finish(scoped.after_release(release.await, self.loss()))
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut printed = f.debug_struct("Lease");
        for hold in self.holds.to_vec() {
            printed.field("name", hold.name()).field("hold", hold.id());
        }
        printed
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish()
    }
}

/// Returns the token if there is exactly one.
fn only_token<'a>(mut members: impl Iterator<Item = &'a (String, Token)>) -> Option<Token> {
    let (_, token) = members.next()?;
    members.next().is_none().then_some(*token)
}
