//! The types that describe a request to a store and its result.

use std::convert::identity;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures_util::future::{BoxFuture, FutureExt, try_join};

use crate::error::{Error, Result};
use crate::model::grace::Claim;
use crate::model::roster::Lease;
use crate::model::{HoldId, Name, Timestamp, Unlocked};
use crate::sync::Mutex;

/// The result of a request. After a failure, its error tells whether a retry can succeed.
#[derive(Debug)]
pub(crate) enum Outcome<T> {
    /// The store executed the request and sent this reply.
    Done(T),
    /// The store rejected the request or never got it, and will not execute it later.
    NotExecuted(Error),
    /// The store may have executed the request, or may still execute it. That includes a script
    /// that has failed midway, and a reply that cannot be parsed.
    Unknown(Error),
}

impl<T> Outcome<T> {
    /// Converts the outcome for a caller that treats both kinds of failure alike.
    pub(crate) fn into_result(self) -> Result<T> {
        match self {
            Self::Done(reply) => Ok(reply),
            Self::NotExecuted(error) | Self::Unknown(error) => Err(error),
        }
    }

    /// Returns `true` if the request has certainly failed, whatever it has done before that.
    pub(crate) fn is_rejection(&self) -> bool {
        match self {
            Self::Done(_) => false,
            Self::NotExecuted(_) => true,
            Self::Unknown(error) => !error.is_retryable(),
        }
    }

    /// Returns `true` if the caller cannot tell whether the request has succeeded.
    pub(crate) fn is_in_doubt(&self) -> bool {
        matches!(self, Self::Unknown(_)) && !self.is_rejection()
    }

    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Outcome<U> {
        match self {
            Self::Done(reply) => Outcome::Done(convert(reply)),
            Self::NotExecuted(error) => Outcome::NotExecuted(error),
            Self::Unknown(error) => Outcome::Unknown(error),
        }
    }
}

impl<T> From<Result<T>> for Outcome<T> {
    fn from(result: Result<T>) -> Self {
        result.map_or_else(Self::NotExecuted, Self::Done)
    }
}

/// How to send one request.
#[derive(Clone, Debug)]
pub(crate) struct RequestOptions {
    /// The store does not start to send the request after this time. Nor does it continue, unless
    /// `late_reply_until` is set. If the store's own `WAIT` has blocked the connection, the request gets
    /// more time. A renewal gets it only for its reply.
    pub(crate) deadline: Timestamp,
    /// Once the request is sent, the store keeps waiting for its outcome until this later time.
    pub(crate) late_reply_until: Option<Timestamp>,
    /// A grant may wait until this time for the master's roster, even after `deadline`.
    pub(crate) admission_deadline: Option<Timestamp>,
    /// Shared by all requests of one hold.
    pub(crate) in_flight: Arc<InFlight>,
    /// The caller derives a lease deadline from a read. The TTL may come from a write that no
    /// replica has yet, so the store must wait for replicas as it does after a write.
    pub(crate) sets_deadline: bool,
    /// What a successful reply means for a lease. It decides when the reply counts after a failover.
    pub(crate) claim: Option<Claim>,
    /// The lease that a successful reply starts or extends, if the master's roster must cover it.
    pub(crate) lease: Option<Lease>,
    /// The request is part of a recovery or a rollback. It makes no claim, and if it does not find its
    /// hold, the store does not ask why.
    pub(crate) is_recovery: bool,
    /// Once the request is executed, any failure must report an unknown outcome, even a permanent
    /// one such as a denied `WAIT`. That also makes the failure retryable.
    pub(crate) is_irrevocable: bool,
    /// The caller expects the operation's common case, so the store may try a shortcut first.
    pub(crate) optimistic: bool,
    /// This is a final release for which a local waiter is woken, or that waiter's acquire. The
    /// store may execute the two as one step, of which it notifies nobody.
    pub(crate) is_hand_off: bool,
    /// The caller awaits the response at once. The write may then wait until its task yields, which
    /// the task that drops a guard may not do for a long time.
    pub(crate) is_awaited: bool,
    /// The caller may be polled rarely. If it reads a reply only after `deadline`, the commands that
    /// must follow get as much time as the first one had.
    pub(crate) may_be_read_late: bool,
    pub(crate) purpose: Purpose,
    /// Once connecting has failed, the request fails instead of waiting for the next attempt.
    pub(crate) fail_fast: bool,
    /// The store should report the next change to the request's keys. This is best effort, and
    /// needs a purpose other than [`Purpose::Independent`].
    pub(crate) track: bool,
}

/// Why a request is sent, which decides what it may wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// Executes in the order of submission. The acquire of a hand-off may move up to its release.
    Call,
    /// A call that any later request may pass during an overload. Its response must be dropped
    /// before the next request of its hold is submitted.
    Independent,
    /// Keeps waiters in the queue of a fair lock. It may pass calls.
    Heartbeat,
    /// Ends a hold. It may pass calls, unless one of the same hold may be among them.
    Release,
    /// Keeps a hold alive. It is not ordered with other requests.
    Renewal,
    /// Checks this many holds. It is optional, so it waits for earlier checks.
    Check(usize),
}

impl RequestOptions {
    /// Creates the options for a request that belongs to no hold.
    pub(crate) fn new(deadline: Timestamp) -> Self {
        Self::tracked(&Arc::default(), deadline)
    }

    /// Creates the options for a request that `in_flight` tracks.
    pub(crate) fn tracked(in_flight: &Arc<InFlight>, deadline: Timestamp) -> Self {
        Self {
            deadline,
            late_reply_until: None,
            admission_deadline: None,
            in_flight: Arc::clone(in_flight),
            sets_deadline: false,
            claim: None,
            lease: None,
            is_recovery: false,
            is_irrevocable: false,
            optimistic: false,
            is_hand_off: false,
            is_awaited: false,
            may_be_read_late: false,
            purpose: Purpose::Call,
            fail_fast: false,
            track: false,
        }
    }

    pub(crate) fn reply_deadline(&self) -> Timestamp {
        self.late_reply_until.unwrap_or(self.deadline)
    }
}

/// Tracks the requests of one hold whose outcome the caller has not received yet.
///
/// A server executes the requests of one connection in order, so a reply also accounts for every
/// earlier request on that connection. A request on an older connection can still arrive after
/// them. It is therefore enough to remember the oldest connection with a pending request.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// A connection ID, or 0 if no request is pending.
    oldest: AtomicU64,
    /// The requests that can still be written, because their responses exist.
    live: AtomicU32,
    cause_of_delay: OnceLock<Box<Error>>,
    recovery: OnceLock<Box<Mutex<Recovery>>>,
}

/// What a loss of data has meant for the requests of one hold.
#[derive(Debug, Default)]
struct Recovery {
    /// A grant counts only if its key lasts until this time.
    tentative_until: Option<Timestamp>,
    /// When a request was sent that has found that key.
    vetted_at: Option<Timestamp>,
    /// A request has not found the hold, but no other client has had the lock, unless the hold is one of these
    /// that were force-unlocked.
    exclusive_except: Option<Arc<[Unlocked]>>,
}

impl InFlight {
    pub(super) fn add_live(&self) {
        self.live.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn remove_live(&self) {
        self.live.fetch_sub(1, Ordering::SeqCst);
    }

    /// Returns `true` if the caller's request cannot overtake another one of its hold.
    pub(super) fn has_one_live(&self) -> bool {
        self.live.load(Ordering::SeqCst) == 1
    }

    /// Records that a request is about to be sent on `connection`.
    pub(crate) fn sent(&self, connection: u64) {
        debug_assert_ne!(connection, 0, "connection IDs start at 1");
        self.replace(0, connection);
    }

    /// Records that no request is pending on `connection` any more.
    pub(crate) fn completed(&self, connection: u64) {
        self.replace(connection, 0);
    }

    /// Returns the oldest connection with a pending request.
    pub(crate) fn oldest(&self) -> Option<u64> {
        Some(self.oldest.load(Ordering::SeqCst)).filter(|&connection| connection != 0)
    }

    /// Returns `true` if the store may have executed a request whose reply the caller has not read.
    pub(crate) fn is_pending(&self) -> bool {
        self.oldest().is_some()
    }

    /// Records why a request has no outcome yet, although the server has replied to it.
    pub(super) fn set_cause_of_delay(&self, error: Error) {
        self.cause_of_delay.get_or_init(|| Box::new(error));
    }

    pub(crate) fn cause_of_delay(&self) -> Option<Error> {
        self.cause_of_delay.get().map(|error| Error::clone(error))
    }

    pub(super) fn mark_tentative(&self, until: Timestamp) {
        let mut recovery = self.recovery.get_or_init(Box::default).lock();
        recovery.tentative_until = recovery.tentative_until.max(Some(until));
        recovery.vetted_at = None;
    }

    pub(crate) fn tentative_until(&self) -> Option<Timestamp> {
        self.recovery.get()?.lock().tentative_until
    }

    pub(crate) fn mark_vetted(&self, sent_at: Timestamp) {
        self.recovery.get_or_init(Box::default).lock().vetted_at = Some(sent_at);
    }

    pub(super) fn vetted_at(&self) -> Option<Timestamp> {
        self.recovery.get()?.lock().vetted_at
    }

    pub(super) fn mark_stayed_exclusive(&self, unlocked: Arc<[Unlocked]>) {
        self.recovery
            .get_or_init(Box::default)
            .lock()
            .exclusive_except = Some(unlocked);
    }

    /// Forgets what earlier requests have found, because the hold may have been removed since.
    pub(crate) fn reset_stayed_exclusive(&self) {
        if let Some(recovery) = self.recovery.get() {
            recovery.lock().exclusive_except = None;
        }
    }

    pub(crate) fn has_stayed_exclusive(&self, name: &Name, hold: &HoldId) -> bool {
        let unlocked = self
            .recovery
            .get()
            .and_then(|it| it.lock().exclusive_except.clone());
        unlocked.is_some_and(|it| !it.contains(&Unlocked::new(name, hold)))
    }

    fn replace(&self, current: u64, new: u64) {
        let ordering = Ordering::SeqCst;
        let _ = self
            .oldest
            .compare_exchange(current, new, ordering, ordering);
    }
}

/// The future [`Outcome`] of a submitted request.
///
/// Dropping it cancels whatever has not been sent yet, so a request that is submitted afterwards
/// cannot be overtaken. The request's [`InFlight`] tells whether the store may have executed it.
///
/// Once polled, it may own timers of the polling runtime and must not move to another one.
#[must_use = "dropping a response cancels its request"]
pub(crate) struct Response<T> {
    state: State<T>,
    /// Whether the caller may send the request again after [`Outcome::Unknown`].
    pub(crate) idempotent: bool,
}

enum State<T> {
    Queued(Box<dyn QueuedRequest<T>>),
    Running(BoxFuture<'static, Outcome<T>>),
}

/// A request on a connection, whose first reply is usually its outcome.
pub(super) trait QueuedRequest<T>: Send {
    fn poll_outcome(&mut self, context: &Context<'_>) -> Poll<FirstReply<T>>;
}

pub(super) enum FirstReply<T> {
    Done(T),
    /// The reply is late, or needs further commands. This future takes the request to its outcome.
    Continued(BoxFuture<'static, Outcome<T>>),
}

impl<T> Response<T> {
    /// Returns `true` if [`Store::announce_close`](super::Store::announce_close) will wake the task
    /// whose poll has just returned `Pending`. The response returns `false` after its next poll then.
    pub(crate) fn is_woken_by_close(&self) -> bool {
        matches!(self.state, State::Queued(_))
    }
}

impl<T: Send + 'static> Response<T> {
    pub(super) fn new(outcome: BoxFuture<'static, Outcome<T>>, idempotent: bool) -> Self {
        let state = State::Running(outcome);
        Self { state, idempotent }
    }

    pub(super) fn queued(request: Box<dyn QueuedRequest<T>>, idempotent: bool) -> Self {
        let state = State::Queued(request);
        Self { state, idempotent }
    }

    /// Creates the response of a request that does not need the store.
    pub(crate) fn ready(reply: T) -> Self {
        Self::new(std::future::ready(Outcome::Done(reply)).boxed(), true)
    }

    /// Adds the reply to a `read` that was submitted just before, if it has one.
    pub(crate) fn after<U: Send + 'static>(self, read: Response<U>) -> Response<(Option<U>, T)> {
        let idempotent = self.idempotent;
        let read = read.map(|read| Ok(read.into_result().ok()));
        // A failure does not wait for the read.
        let own = self.map(|outcome| match outcome {
            Outcome::Done(reply) => Ok(reply),
            failure => Err(failure.map(|reply| (None, reply))),
        });
        let both = try_join(read, own).map(|both| both.map_or_else(identity, Outcome::Done));
        Response::new(both.boxed(), idempotent)
    }

    /// Converts the reply. The outcome is unknown if `convert` cannot interpret it.
    pub(crate) fn and_then<U: Send + 'static>(
        self,
        convert: impl FnOnce(T) -> Result<U> + Send + 'static,
    ) -> Response<U> {
        let idempotent = self.idempotent;
        let outcome = self.map(|outcome| match outcome {
            Outcome::Done(reply) => convert(reply).map_or_else(Outcome::Unknown, Outcome::Done),
            Outcome::NotExecuted(error) => Outcome::NotExecuted(error),
            Outcome::Unknown(error) => Outcome::Unknown(error),
        });
        Response::new(outcome.boxed(), idempotent)
    }
}

impl<T> Future for Response<T> {
    type Output = Outcome<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome<T>> {
        loop {
            match &mut self.state {
                State::Queued(request) => match ready!(request.poll_outcome(context)) {
                    FirstReply::Done(reply) => return Poll::Ready(Outcome::Done(reply)),
                    FirstReply::Continued(rest) => self.state = State::Running(rest),
                },
                State::Running(rest) => return rest.as_mut().poll(context),
            }
        }
    }
}
