//! The acquire loop of every lock kind.
//!
//! 1. Wait until the client's local queue for the lock admits the call.
//! 2. If the client's [turn](crate::engine::wait::turns) is over, let the other clients go first.
//!    If one of them keeps the lock, go to step 5.
//! 3. Send an acquire request, and return if the store grants it.
//! 4. Subscribe to the lock's channel and, once the subscription is active, go back to step 2: the
//!    holder may have released the lock in between.
//! 5. Sleep until a notification arrives, the holder's TTL expires or the
//!    [slow poll](crate::engine::wait::slow_poll) is due, and go back to step 2.
//!
//! An owner that already holds the lock skips the queue, and increments the hold count instead.
//! A call that reaches its deadline without having seen the lock busy sends one last request.
//!
//! Every call allocates this future, so the steps that an uncontended one skips are boxed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::attempt::{Attempt, Grant, is_transient};
use super::call::{Call, Outage};
use super::mistakes::watch_nested_wait;
use super::reentry::Reentry;
use super::trace::AcquireTrace;
use super::wait::{Wait, Yielded};
use crate::engine::context::reaper::InFlightGuard;
use crate::engine::hold::scope::is_in_scope;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::{Timestamp, Token};
use crate::op::reply::Acquired;
use crate::store::{Purpose, RequestOptions};
use crate::telemetry::in_span;

/// Why an acquisition failed.
pub(crate) enum AcquireError {
    /// The store rejected a request for several locks, which might each succeed alone.
    GroupRejected(Error),
    Other(Error),
}

impl From<Error> for AcquireError {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<AcquireError> for Error {
    fn from(
        (AcquireError::GroupRejected(error) | AcquireError::Other(error)): AcquireError,
    ) -> Self {
        error
    }
}

/// Acquires a lock. Returns `None` if it was seen busy, and not acquired within `limit`.
///
/// A request with extra locks also returns `None` early if they are never all free at once. The
/// future is boxed so that it is compiled once, not in every dependent crate.
pub(crate) fn acquire<'a>(
    engine: &'a Arc<Engine>,
    request: &'a AcquireRequest,
    limit: WaitLimit,
) -> BoxFuture<'a, Result<Option<Grant>, AcquireError>> {
    let call = Box::pin(async move {
        engine.shared.shutdown.check()?;
        let trace = AcquireTrace::start(&engine.shared, &request.name);
        let call = Call {
            engine,
            request,
            limit,
            started: trace.started,
        };
        let mut acquisition = Acquisition::new(&call);
        // The block keeps the result out of this future's state.
        let diagnosis = {
            let result = {
                let run = pin!(acquisition.run());
                let run = pin!(in_span(&trace.span, run));
                engine.shared.shutdown.while_open(run).await
            };
            trace.finish(&result);
            match result {
                Err(AcquireError::Other(error)) => engine.shared.diagnose(error),
                result => return Ok(require_token(&call, result?)?),
            }
        };
        Err(diagnosis.await.into())
    });
    // Only a nested call pays for a second allocation.
    if is_in_scope() {
        return Box::pin(watch_nested_wait(&engine.shared, request, call));
    }
    call
}

/// A reentrant acquisition shares the token of the first one, which may have none.
fn require_token(call: &Call<'_>, grant: Option<Grant>) -> Result<Option<Grant>> {
    let lacks_token = |grant: &Grant| grant.hold.hold().token().is_none();
    if call.request.settings.fenced && grant.as_ref().is_some_and(lacks_token) {
        return Err(Error::config(format!(
            "the owner already holds lock {:?} without a fencing token; set `fenced` on its first \
             acquisition too",
            call.engine.strip_prefix(&call.request.name)
        )));
    }
    Ok(grant)
}

/// The state of one call.
///
/// Canceling the call drops its pending response and then its [`Attempt`] or `reentry`, which
/// submits the rollback. The order of the fields makes that happen before `close` stops waiting for
/// `may_need_rollback`, and before `wait` makes the next waiter the head.
struct Acquisition<'a> {
    call: &'a Call<'a>,
    reentry: Option<Box<Reentry>>,
    may_need_rollback: Option<InFlightGuard>,
    wait: Wait<'a>,
    outage: Option<Outage>,
    /// The call has waited for this client's own delayed releases.
    has_awaited_own_release: bool,
}

/// What to do after a request.
enum NextStep {
    Return(Grant),
    /// Wait for the lock. The holder's lease ends at this time unless it is renewed.
    Wait(Timestamp),
    Retry,
    /// Retry after this sleep, because of a transient error.
    BackOff(BoxFuture<'static, ()>),
    GiveUp,
}

type StepResult = Result<NextStep, AcquireError>;

impl<'a> Acquisition<'a> {
    fn new(call: &'a Call<'a>) -> Self {
        Self {
            call,
            reentry: Reentry::of(call),
            may_need_rollback: None,
            wait: Wait::new(call),
            outage: None,
            has_awaited_own_release: false,
        }
    }

    async fn run(&mut self) -> Result<Option<Grant>, AcquireError> {
        let mut attempt = None;
        let mut now = self.call.started;
        loop {
            let reentry = self.reentry.as_deref();
            if reentry.is_some_and(|reentry| reentry.slot.is_held()) {
                self.wait.leave_queue();
            } else if self.wait.join_queue(now) {
                if !Box::pin(self.wait.pass_queue(reentry)).await? {
                    break;
                }
                now = self.now();
            }
            let busy_until = self.wait.follow_previous_head();
            let step = if let Some(until) = busy_until {
                NextStep::Wait(until)
            } else if self.must_yield(attempt.as_ref())
                && let Some(step) = Box::pin(self.yield_turn(&mut now)).await?
            {
                step
            } else if self.reentry.is_some() {
                Box::pin(self.send_for_owner(&mut attempt, now)).await?
            } else {
                let deadline = self.begin_request(now)?;
                self.send_acquire(&mut attempt, now, deadline).await?
            };
            self.end_request(attempt.as_ref());
            match step {
                NextStep::Return(grant) => return Ok(Some(grant)),
                NextStep::Wait(until) => {
                    if !Box::pin(self.until_released(until, attempt.as_ref())).await? {
                        break;
                    }
                }
                NextStep::Retry => {}
                NextStep::BackOff(sleep) => sleep.await,
                NextStep::GiveUp => break,
            }
            now = self.now();
        }
        if let Some(attempt) = &mut attempt {
            attempt.dequeue().await;
        }
        Ok(None)
    }

    /// Lets the other clients go first, and updates `now`. Returns `None` if an acquire is next.
    async fn yield_turn(&mut self, now: &mut Timestamp) -> Result<Option<NextStep>, AcquireError> {
        let yielded = self.wait.yield_turn().await;
        *now = self.now();
        Ok(match yielded {
            Yielded::MayAcquire => None,
            Yielded::BusyUntil(until) => Some(NextStep::Wait(until)),
            Yielded::Queued => Some(NextStep::Retry),
            Yielded::Failed(sent_at, error) => Some(self.on_failure(sent_at, error)?),
        })
    }

    /// Sleeps until the lock may be free. Returns `false` if the call is over.
    async fn until_released(
        &mut self,
        busy_until: Timestamp,
        attempt: Option<&Attempt<'_>>,
    ) -> Result<bool> {
        let hold = attempt.map(Attempt::id);
        let released = self
            .wait
            .until_released(busy_until, hold, self.reentry.as_deref());
        let entry = attempt.and_then(Attempt::queue_entry);
        let (Some(entry), WaitLimit::Unbounded { outage }) = (entry, self.call.limit) else {
            return Ok(released.await);
        };
        // Heartbeats replace this waiter's polls, so their outage is its own.
        entry.on_answer();
        tokio::select! {
            biased;
            continues = released => {
                self.outage = entry.unanswered_since().map(Outage::new);
                Ok(continues)
            }
            () = entry.unanswered_for(outage) => Err(Error::Timeout(outage)),
        }
    }

    fn now(&self) -> Timestamp {
        self.call.shared().clock.now()
    }

    fn must_yield(&self, attempt: Option<&Attempt<'_>>) -> bool {
        // After a request without a reply, this call may already hold the lock. A request on an
        // old connection can still execute after the outage has ended.
        self.outage.is_none()
            && !attempt.is_some_and(Attempt::is_in_flight)
            && self.wait.must_yield()
    }

    /// Returns the deadline of a request that is sent `now`.
    fn begin_request(&mut self, now: Timestamp) -> Result<Timestamp> {
        let shared = self.call.shared();
        if self.outage.is_none() {
            self.outage = self.wait.failing_since().map(Outage::new);
        }
        self.may_need_rollback = Some(shared.reaper.in_flight());
        shared.shutdown.check()?;
        Ok(self.call.request_deadline(now, self.outage.as_ref()))
    }

    /// Lets `close` stop waiting if canceling the call now would need no rollback.
    fn end_request(&mut self, attempt: Option<&Attempt<'_>>) {
        let has_entry = self.reentry.as_deref().is_some_and(Reentry::has_entry);
        if !has_entry && !attempt.is_some_and(Attempt::is_in_flight) {
            self.may_need_rollback = None;
        }
    }

    /// Re-enters the owner's hold, or sends its first acquire.
    async fn send_for_owner(
        &mut self,
        attempt: &mut Option<Attempt<'a>>,
        began: Timestamp,
    ) -> StepResult {
        let call = self.call;
        let deadline = self.begin_request(began)?;
        let Some(reentry) = &mut self.reentry else {
            unreachable!("the call has an owner");
        };
        let slot = Arc::clone(&reentry.slot);
        let clock = call.shared().clock;
        let first_acquire =
            slot.lock_first_acquire(call.shared(), deadline, call.fails_fast(deadline));
        let first_acquire = match first_acquire.await {
            Ok(guard) => guard,
            Err(error) => return self.back_off(began, error),
        };
        // Declared after the guard, so that a rollback precedes the owner's next acquire.
        let mut own_attempt = attempt.take();
        if !reentry.enter(call) {
            let step = self
                .send_acquire(&mut own_attempt, clock.now(), deadline)
                .await?;
            *attempt = own_attempt;
            return Ok(step);
        }
        // Another call of the owner has acquired the lock, so this call's attempt is obsolete.
        drop((own_attempt, first_acquire));
        match reentry.increment(call, deadline).await.into_result() {
            Ok(Some(hold)) => Ok(NextStep::Return(Grant {
                hold,
                extra: vec![],
            })),
            Ok(None) => Ok(NextStep::Retry),
            Err(error) if !is_transient(&error) => Err(error.into()),
            Err(error) => self.back_off(began, error),
        }
    }

    /// Sends an acquire request for a new hold. `slot` keeps the attempt for the next request.
    async fn send_acquire(
        &mut self,
        slot: &mut Option<Attempt<'a>>,
        now: Timestamp,
        deadline: Timestamp,
    ) -> StepResult {
        let engine = self.call.engine;
        let request = self.call.request;
        let enqueue = request.waiter_ttl.filter(|_| self.wait.may_wait);
        let first = self.wait.blocked_on;
        let attempt = slot.get_or_insert_with(|| Attempt::new(engine, request, first, enqueue));
        let is_hand_off = self.wait.on_request(now);
        // Other clients may wait behind an entry in a fair lock's queue.
        let is_ordered = is_hand_off || attempt.queue_entry().is_some();
        let options = RequestOptions {
            is_hand_off,
            purpose: if is_ordered {
                Purpose::Call
            } else {
                Purpose::Independent
            },
            fail_fast: self.call.fails_fast(deadline),
            track: self.wait.must_track(),
            ..attempt.options(deadline)
        };
        let own_release = self
            .call
            .overtaken_release()
            .filter(|_| !self.has_awaited_own_release);
        let parent = match &self.reentry {
            Some(reentry) => &reentry.parent_write_hold,
            None => &request.downgrades,
        };
        // The block keeps the outcome out of this future's state.
        let reply = {
            let outcome = attempt.send(parent.as_ref(), options).await;
            let is_group_rejected = !request.extra_locks.is_empty()
                && outcome.is_rejection()
                && engine.shared.clock.is_before(deadline);
            match outcome.into_result() {
                Ok(reply) => reply,
                Err(error) if is_group_rejected => return Err(AcquireError::GroupRejected(error)),
                Err(error) if is_transient(&error) => return self.on_failure(now, error),
                Err(error) => return Err(error.into()),
            }
        };
        if let (Some(last), Acquired::Busy(_) | Acquired::OtherBusy(_)) = (own_release, reply) {
            return match Box::pin(self.call.await_releases(last, now, deadline)).await {
                Ok(()) => {
                    self.has_awaited_own_release = true;
                    Ok(NextStep::Retry)
                }
                Err(error) => self.on_failure(now, error),
            };
        }
        self.on_reply(slot, reply, now)
    }

    fn on_reply(
        &mut self,
        slot: &mut Option<Attempt<'a>>,
        reply: Acquired,
        sent_at: Timestamp,
    ) -> StepResult {
        let request = self.call.request;
        if let Acquired::Held(token) = reply
            && let Some(attempt) = slot.take()
        {
            return self.on_grant(attempt, sent_at, token);
        }
        self.wait.on_idle();
        if request.upgrades.is_some() && reply == Acquired::Busy(Some(Duration::ZERO)) {
            // The store has removed some of the expired readers, and has not seen a live one.
            return Ok(NextStep::Retry);
        }
        if let Acquired::Busy(_) | Acquired::Missing = reply {
            self.outage = None;
            let busy_until = self.wait.on_busy(reply, sent_at);
            return Ok(busy_until.map_or(NextStep::Retry, NextStep::Wait));
        }
        // This releases whatever the attempt holds, and a retry uses new IDs.
        *slot = None;
        if let Acquired::OtherBusy(position) = reply {
            self.outage = None;
            let continues = self.wait.on_other_lock_busy(position);
            Ok(if continues {
                NextStep::Retry
            } else {
                NextStep::GiveUp
            })
        } else if !request.extra_locks.is_empty() {
            // An earlier request without a reply acquired all locks, and some were deleted since.
            Ok(NextStep::Retry)
        } else if request.upgrades.is_some() {
            Err(Error::from(LossReason::NotInStore).into())
        } else {
            Err(Error::protocol("the store reported a new hold as already lost").into())
        }
    }

    fn on_grant(
        &mut self,
        attempt: Attempt<'a>,
        sent_at: Timestamp,
        token: Option<Token>,
    ) -> StepResult {
        let mut grant = match attempt.accept(sent_at, token) {
            Ok(grant) => grant,
            Err(expired) if is_transient(&expired) => return self.on_failure(sent_at, expired),
            Err(closed) => return Err(closed.into()),
        };
        if let Some(reentry) = &self.reentry {
            reentry.on_grant(self.call, &mut grant.hold);
        }
        self.wait.on_grant(sent_at);
        Ok(NextStep::Return(grant))
    }

    fn on_failure(&mut self, sent_at: Timestamp, error: Error) -> StepResult {
        let since = self.outage.as_ref().map_or(sent_at, |outage| outage.since);
        self.wait.on_failure(&error, since);
        self.back_off(sent_at, error)
    }

    fn back_off(&mut self, sent_at: Timestamp, error: Error) -> StepResult {
        let outage = self.outage.get_or_insert_with(|| Outage::new(sent_at));
        Ok(NextStep::BackOff(outage.back_off(self.call, error)?))
    }
}
