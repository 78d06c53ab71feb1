//! The acquire loop of every lock kind.
//!
//! 1. Wait until the client's local queue for the lock admits the call.
//! 2. If the client's [turn](crate::engine::base::turns) is over, let the other clients go first.
//! 3. Send an acquire request, and return if the store grants it.
//! 4. Subscribe to the lock's channel and, once the subscription is active, go back to step 2: the
//!    holder may have released the lock in between.
//! 5. Sleep until a notification arrives or the holder's TTL expires, and go back to step 2. If the
//!    [slow poll](crate::engine::wait::slow_poll) is due first, go back to step 3.
//!
//! An owner that already holds the lock skips the queue, and increments the hold count instead.
//! A call that reaches its deadline without having seen the lock busy sends one last request.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tracing::Instrument;

use super::attempt::{Attempt, Grant, is_transient};
use super::trace::AcquireTrace;
use crate::engine::base::kind::Kind;
use crate::engine::base::reaper::InFlightGuard;
use crate::engine::base::request::{AcquireRequest, WaitLimit};
use crate::engine::base::retry::Retry;
use crate::engine::base::shared::Shared;
use crate::engine::base::turns::WaitHistory;
use crate::engine::hold::reentrancy::OwnerSlot;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::release::send::release_in_background;
use crate::engine::state::Engine;
use crate::engine::wait::queue::{QueueKey, Waiter};
use crate::engine::wait::slow_poll::{PollEvent, PollMode, PollResult, SlowPoll};
use crate::engine::wait::subscriptions::Subscription;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::{Backoff, HoldId, Name, Timestamp, Token, WaiterTtl};
use crate::op::reply::Acquired;
use crate::store::Outcome;
use crate::telemetry::WakeCause;

/// How often a waiter checks a lock whose holder may not publish its release.
const UNPUBLISHED_RELEASE_POLL: Backoff =
    Backoff::exponential(Duration::from_millis(20), Duration::from_millis(250), 2);
/// The maximum number of times that a multi-lock request moves to another lock's queue.
const MAX_QUEUE_CHANGES: u32 = 8;
/// Servers round a TTL down to milliseconds.
const TTL_RESOLUTION: Duration = Duration::from_millis(1);

/// Acquires a lock. Returns `None` if it was seen busy, and not acquired within `limit`.
///
/// A request with extra locks also returns `None` early if they are never all free at once. The
/// future is boxed so that it is compiled once, not in every dependent crate.
pub(crate) fn acquire<'a>(
    engine: &'a Arc<Engine>,
    request: &'a AcquireRequest,
    limit: WaitLimit,
) -> BoxFuture<'a, Result<Option<Grant>>> {
    Box::pin(async move {
        engine.shared.shutdown.check()?;
        let trace = AcquireTrace::start(&engine.shared, &request.name);
        let mut acquisition = Acquisition::new(engine, request, limit, trace.started);
        let result = {
            let run = pin!(acquisition.run().instrument(trace.span.clone()));
            engine.shared.shutdown.while_open(run).await
        };
        trace.finish(&result);
        let grant = result?;
        // A reentrant acquisition shares the token of the first one.
        let lacks_token = |grant: &Grant| grant.hold.hold().token().is_none();
        if request.fenced && grant.as_ref().is_some_and(lacks_token) {
            return Err(Error::config(format!(
                "the owner already holds lock {:?} without a fencing token; set `fenced` on its \
                 first acquisition too",
                engine.strip_prefix(&request.name)
            )));
        }
        Ok(grant)
    })
}

/// The state of one call.
///
/// Canceling the call drops its pending response and then its [`Attempt`], which submits the
/// rollback. The order of the first four fields makes that happen before `close` stops waiting for
/// `may_need_rollback`, and before the next `waiter` becomes the head.
struct Acquisition<'a> {
    /// `send_acquire` owns it while a request is in flight.
    attempt: Option<Attempt<'a>>,
    /// An entry in the owner's hold that the store has not confirmed yet.
    reentry: Option<OwnedHold>,
    may_need_rollback: Option<InFlightGuard>,
    waiter: Option<Waiter<'a>>,

    engine: &'a Arc<Engine>,
    request: &'a AcquireRequest,
    limit: WaitLimit,
    started: Timestamp,
    deadline: Timestamp,
    /// The lock to wait for. Of several locks, it is the one that was busy last, or that this
    /// client must yield.
    blocked_on: &'a Name,
    owner: Option<Arc<OwnerSlot>>,
    /// The write hold that the last read request named as its parent.
    parent_write_hold: Option<HoldId>,
    has_seen_busy: bool,
    has_warned_missing: bool,
    /// Applies to `blocked_on`.
    history: WaitHistory,
    /// The deadline has passed, so the next request is the last.
    is_expired: bool,
    /// When the current series of failed requests began.
    failing_since: Option<Timestamp>,
    retry: Retry,
    polls: u32,
    /// Why the last wait ended.
    wake: Wake,
    /// The call has waited for this client's own delayed releases.
    has_awaited_own_release: bool,
    queue_changes: u32,
}

/// What to do after a request.
enum NextStep {
    Return(Grant),
    /// Wait for the lock. The holder's lease ends at this time unless it is renewed.
    Wait(Timestamp),
    Retry,
    /// Retry after a delay, because of this transient error.
    BackOff(Error),
    GiveUp,
}

impl<'a> Acquisition<'a> {
    fn new(
        engine: &'a Arc<Engine>,
        request: &'a AcquireRequest,
        limit: WaitLimit,
        now: Timestamp,
    ) -> Self {
        let shared = &engine.shared;
        let slot = |owner| engine.owners.slot(owner, request.kind, &request.name);
        let yielded = (request.extra_locks.iter()).find(|name| shared.turns.is_yielding(name));
        Self {
            attempt: None,
            reentry: None,
            may_need_rollback: None,
            waiter: None,
            engine,
            request,
            limit,
            started: now,
            deadline: match limit {
                WaitLimit::NoWait => now.after(shared.call_timeout),
                WaitLimit::Timeout(wait) => now.after(wait),
                WaitLimit::Unbounded { .. } => Timestamp::NEVER,
            },
            blocked_on: yielded.unwrap_or(&request.name),
            owner: request.owner.as_ref().map(slot),
            parent_write_hold: None,
            has_seen_busy: false,
            has_warned_missing: false,
            history: WaitHistory::default(),
            is_expired: false,
            failing_since: None,
            retry: Retry::default(),
            polls: 0,
            wake: Wake::default(),
            has_awaited_own_release: false,
            queue_changes: 0,
        }
    }

    fn shared(&self) -> &'a Shared {
        &self.engine.shared
    }

    fn may_wait(&self) -> bool {
        self.limit != WaitLimit::NoWait && !self.is_expired
    }

    fn is_head(&self) -> bool {
        self.waiter.as_ref().is_some_and(Waiter::is_head)
    }

    async fn run(&mut self) -> Result<Option<Grant>> {
        loop {
            if self.owner.as_ref().is_some_and(|owner| owner.is_held()) {
                self.waiter = None;
            } else if self.may_wait() && !self.pass_queue().await? && self.on_deadline() {
                break;
            }
            let step = match self.inherited_busy_until() {
                Some(until) => NextStep::Wait(until),
                // The rare steps are boxed, so that an uncontended call allocates less.
                None if self.must_yield() && !Box::pin(self.yield_turn()).await => NextStep::Retry,
                None => self.send_request().await?,
            };
            match step {
                NextStep::Return(grant) => return Ok(Some(grant)),
                NextStep::Wait(until) if self.may_wait() && Box::pin(self.wait(until)).await => {}
                NextStep::Wait(until) if self.on_deadline() => {
                    // The next head continues this wait, and sees any later notification. If a
                    // poll is due, it must send a request instead.
                    if let Some(waiter) = self.waiter.as_mut().filter(|_| !self.wake.is_slow_poll) {
                        waiter.set_busy_until(until);
                    }
                    break;
                }
                NextStep::Wait(_) | NextStep::Retry => {}
                NextStep::BackOff(error) => self.back_off(error).await?,
                NextStep::GiveUp => break,
            }
        }
        if let Some(attempt) = self.attempt.take() {
            attempt.dequeue().await;
        }
        Ok(None)
    }

    /// Waits until the local queue admits this call, or its owner holds the lock. Returns `false`
    /// at the deadline.
    async fn pass_queue(&mut self) -> Result<bool> {
        let (engine, shared, name) = (self.engine, self.shared(), self.blocked_on);
        let waiter = self.waiter.get_or_insert_with(|| {
            let key = QueueKey {
                kind: self.request.kind,
                name: name.clone(),
                polling: self.request.polling.clone(),
                size: self.request.size,
                records_intent: self.request.intent_ttl().is_some(),
            };
            engine.wait_queues.join(key)
        });
        if !waiter.is_queued() {
            return Ok(true);
        }
        let admitted = {
            let mut admitted =
                Box::pin(waiter.admitted(shared.clock, self.deadline, self.limit.outage()));
            tokio::select! {
                biased;
                () = owner_acquired(self.owner.as_deref(), None) => None,
                admitted = shared.telemetry.waiting(name, admitted.as_mut()) => Some(admitted),
            }
        };
        admitted.unwrap_or_else(|| {
            self.waiter = None;
            Ok(true)
        })
    }

    /// Ends the wait. Returns `true` if the lock was seen busy during this call.
    fn on_deadline(&mut self) -> bool {
        self.is_expired = true;
        let by_queue = |waiter: &Waiter<'_>| waiter.has_seen_busy_since(self.started);
        self.has_seen_busy || self.waiter.as_ref().is_some_and(by_queue)
    }

    /// Returns the end of the holder's lease, if the previous head has made a request pointless.
    fn inherited_busy_until(&mut self) -> Option<Timestamp> {
        let (clock, may_wait) = (self.shared().clock, self.may_wait());
        let waiter = self.waiter.as_mut().filter(|_| may_wait)?;
        waiter.take_busy_until(clock)
    }

    fn must_yield(&self) -> bool {
        // After a request without a reply, this call may already hold the lock.
        (self.waiter.is_some() && self.may_wait() && self.failing_since.is_none())
            && self.request.kind.queues_locally()
            // A poll follows no release, so it must not count as the end of another client's turn.
            && !self.wake.is_slow_poll
            && self.shared().turns.is_yielding(self.blocked_on)
    }

    /// Waits until the other clients have had their turns, or have stopped releasing the lock. Only
    /// the head can do that. Any other waiter returns to the queue, and the result is `false`.
    async fn yield_turn(&mut self) -> bool {
        if let Some(waiter) = self.waiter.as_mut().filter(|waiter| !waiter.is_head()) {
            waiter.enqueue();
            return false;
        }
        let (shared, name, deadline) = (self.shared(), self.blocked_on, self.deadline);
        let _yielding = shared.stats.count_yield();
        let mut subscription = self.subscription();
        if (subscription.as_deref()).is_some_and(Subscription::has_message_from_other_client) {
            shared.turns.on_other_release(name);
        }
        let pauses = async {
            while let Some(pause) = shared.turns.next_pause(name, shared.clock.now()) {
                let end = shared.clock.now().after(pause).min(deadline);
                let Some(subscription) = &mut subscription else {
                    return shared.clock.sleep_until(end).await;
                };
                let released =
                    (shared.clock).timeout_at(end, subscription.next_from_other_client());
                if released.await.is_none() {
                    return;
                }
                shared.turns.on_other_release(name);
            }
        };
        shared.telemetry.waiting(name, pin!(pauses)).await;
        self.history.has_paused = true;
        true
    }

    /// Returns the queue's subscription, unless this call polls or is not the head.
    fn subscription(&mut self) -> Option<&mut Subscription> {
        let (engine, request, name) = (self.engine, self.request, self.blocked_on);
        let waiter = self.waiter.as_mut().filter(|_| request.polling.is_none())?;
        let channel = (request.kind).channel(name, self.attempt.as_ref().map(Attempt::id));
        waiter.subscription(channel, |channel| {
            let subscription =
                Subscription::new(&engine.shared, &engine.subscriptions, name, channel);
            // Different queues, such as those for one permit and for two, share a channel.
            if request.kind.queues_locally() {
                subscription.polling_alone()
            } else {
                subscription
            }
        })
    }

    fn slow_poll(&mut self) -> Option<&mut SlowPoll> {
        self.waiter.as_mut()?.slow_poll()
    }

    /// Sends one request: a first acquire, or an increment if the owner holds the lock.
    async fn send_request(&mut self) -> Result<NextStep> {
        let shared = self.shared();
        // An outage also counts for the time that this call spent behind the previous head.
        let inherited = || Some(self.waiter.as_ref()?.failing_since()?.max(self.started));
        self.failing_since = self.failing_since.or_else(inherited);
        let now = shared.clock.now();
        let deadline = self.request_deadline(now);
        self.may_need_rollback = Some(self.engine.reaper.in_flight());
        shared.shutdown.check()?;

        let step = match self.owner.clone() {
            None => self.send_acquire(deadline).await?,
            Some(owner) => self.send_for_owner(&owner, deadline).await?,
        };
        if self.reentry.is_none() && !self.attempt.as_ref().is_some_and(Attempt::is_in_flight) {
            // Canceling the call now would need no rollback, so `close` need not wait for it.
            self.may_need_rollback = None;
        }
        if let NextStep::BackOff(_) = step {
            self.failing_since.get_or_insert(now);
        }
        Ok(step)
    }

    /// Re-enters the owner's hold, or sends its first acquire.
    async fn send_for_owner(&mut self, owner: &OwnerSlot, deadline: Timestamp) -> Result<NextStep> {
        let shared = self.shared();
        let first_acquire = match owner.lock_first_acquire(shared.clock, deadline).await {
            Ok(guard) => guard,
            Err(error) => return Ok(NextStep::BackOff(error)),
        };
        self.reentry.take_if(|entry| !entry.hold().is_active());
        if self.reentry.is_none() {
            self.reentry = owner
                .enter()
                .map(|hold| OwnedHold::entry(self.engine, hold));
        }
        let Some(reentrant) = self.reentry.as_ref().and_then(OwnedHold::reentrant) else {
            // The store may still have a hold that the owner has lost, which would block this one.
            let lost = owner.take_ended();
            if let Some(hold) = lost.filter(|hold| hold.loss().is_some() && !hold.is_detached()) {
                release_in_background(self.engine, &hold);
            }
            return self.send_acquire(deadline).await;
        };
        // Another call of the owner has acquired the lock, so this call's own attempt is obsolete.
        self.attempt = None;
        drop(first_acquire);
        match reentrant
            .increment(shared, self.request.term, deadline)
            .await
        {
            Outcome::Done(entered) => {
                let Some(hold) = self.reentry.take().filter(|_| entered) else {
                    return Ok(NextStep::Retry);
                };
                self.engine.watchdog.reschedule(hold.hold());
                let extra = vec![];
                Ok(NextStep::Return(Grant { hold, extra }))
            }
            Outcome::NotExecuted(error) if !is_transient(&error) => Err(error),
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => Ok(NextStep::BackOff(error)),
        }
    }

    /// Sends an acquire request for a new hold.
    async fn send_acquire(&mut self, deadline: Timestamp) -> Result<NextStep> {
        let (clock, request) = (self.shared().clock, self.request);
        self.parent_write_hold = self.find_parent_write_hold();
        let enqueue = request.waiter_ttl.filter(|_| self.may_wait());
        let mut attempt = match self.attempt.take() {
            Some(attempt) => attempt,
            None => Attempt::new(self.engine, request, self.blocked_on, enqueue)?,
        };
        let sent_at = clock.now();
        if let Some(waiter) = &mut self.waiter {
            self.history.has_seen_other_client |= waiter.has_message_from_other_client();
            waiter.on_request(sent_at);
        }
        attempt.track = self.must_track();
        let own_release = self.overtaken_release();
        let outcome = attempt
            .send(self.parent_write_hold.as_ref(), deadline)
            .await;
        if let (Some(released), Outcome::Done(Acquired::Busy(_) | Acquired::OtherBusy(_))) =
            (own_release, &outcome)
        {
            self.has_awaited_own_release = true;
            if clock.timeout_at(deadline, released).await.is_some() {
                self.attempt = Some(attempt);
                return Ok(NextStep::Retry);
            }
        }
        if let (Some(waiter), Outcome::Done(_)) = (&self.waiter, &outcome) {
            waiter.on_reply();
        }
        let error = match outcome {
            Outcome::Done(Acquired::Held(token)) => return self.on_grant(attempt, sent_at, token),
            Outcome::Done(busy @ (Acquired::Busy(_) | Acquired::Missing)) => {
                (self.attempt, self.failing_since) = (Some(attempt), None);
                (self.retry, self.has_seen_busy) = (Retry::default(), true);
                let was_head = self.is_head();
                if let Some(waiter) = &mut self.waiter {
                    waiter.on_busy(sent_at);
                }
                // Only the head sees the notifications that follow its request.
                if self.may_wait() && !was_head {
                    return Ok(NextStep::Retry);
                }
                return Ok(self.on_busy(busy));
            }
            Outcome::Done(Acquired::OtherBusy(position)) => {
                drop(attempt);
                return Ok(self.on_other_lock_busy(position));
            }
            // An earlier request without a reply acquired all of the locks, and some were deleted
            // since. Dropping the attempt releases the rest, and the retry uses new IDs.
            Outcome::Done(Acquired::Gone) if !request.extra_locks.is_empty() => {
                return Ok(NextStep::Retry);
            }
            Outcome::Done(Acquired::Gone) if request.upgrades.is_some() => {
                return Err(LossReason::NotInStore.into());
            }
            Outcome::Done(Acquired::Gone) => {
                let message = "the store reported a new hold as already lost";
                return Err(Error::protocol(message));
            }
            // On this error, the multi-lock acquires its members one by one.
            Outcome::NotExecuted(error)
                if !request.extra_locks.is_empty() && clock.is_before(deadline) =>
            {
                return Err(Error::protocol(error.to_string()));
            }
            Outcome::NotExecuted(error) if !is_transient(&error) => return Err(error),
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => error,
        };
        self.attempt = Some(attempt);
        Ok(self.on_failure(sent_at, error))
    }

    /// Returns `true` if the lock's holder has not been publishing, so that the next request should
    /// make the store report a change of the key.
    fn must_track(&self) -> bool {
        !self.request.kind.publishes_release()
            && self
                .wake
                .cause
                .is_some_and(|cause| cause != WakeCause::Message)
            && self.shared().key_tracking
            && self.shared().store.has_foreign_clients()
    }

    /// Returns the end of this client's releases that a request sent now can overtake. The lock
    /// must not be reported as busy because of them.
    fn overtaken_release(&self) -> Option<BoxFuture<'static, ()>> {
        if self.has_awaited_own_release || matches!(self.limit, WaitLimit::Unbounded { .. }) {
            return None;
        }
        (self.shared().delayed_releases).finished(self.request.names())
    }

    /// Waits until the holder's lease ends. Warns once if there is no semaphore to wait for.
    fn on_busy(&mut self, reply: Acquired) -> NextStep {
        let shared = self.shared();
        if reply == Acquired::Missing && self.may_wait() && !self.has_warned_missing {
            self.has_warned_missing = true;
            shared.telemetry.semaphore_missing(self.blocked_on);
        }
        if let Some(poll) = self.slow_poll() {
            poll.postpone(shared);
        }
        NextStep::Wait(match reply {
            Acquired::Busy(Some(ttl)) => shared.clock.now().after(ttl + TTL_RESOLUTION),
            _ => Timestamp::NEVER,
        })
    }

    /// Tells the queued waiters that acquire requests are failing.
    fn on_failure(&self, sent_at: Timestamp, error: Error) -> NextStep {
        if let Some(waiter) = &self.waiter {
            waiter.on_failure(error.clone(), self.failing_since.unwrap_or(sent_at));
        }
        NextStep::BackOff(error)
    }

    /// Returns the caller's own write hold, which admits it as a reader.
    fn find_parent_write_hold(&self) -> Option<HoldId> {
        let request = self.request;
        if request.kind != Kind::Read || request.downgrades.is_some() {
            return request.downgrades.clone();
        }
        let owner = request.owner.as_ref()?;
        self.engine.owner_hold_id(owner, Kind::Write, &request.name)
    }

    fn on_grant(
        &mut self,
        attempt: Attempt<'a>,
        sent_at: Timestamp,
        token: Option<Token>,
    ) -> Result<NextStep> {
        let mut grant = match attempt.accept(sent_at, token) {
            Ok(grant) => grant,
            Err(expired @ Error::Unavailable { .. }) => {
                return Ok(self.on_failure(sent_at, expired));
            }
            Err(closed) => return Err(closed),
        };
        if let Some(owner) = &self.owner {
            grant.hold.disarm();
            grant.hold = OwnedHold::entry(self.engine, owner.set(grant.hold.hold()));
        }
        if let Some(waiter) = &mut self.waiter {
            waiter.on_grant(sent_at, self.request.term.ttl().as_duration());
        }
        let (shared, kind, wake) = (self.shared(), self.request.kind, self.wake);
        match self.slow_poll() {
            Some(poll) if kind.is_exclusive() => poll.postpone(shared),
            Some(poll) if wake.is_slow_poll => poll.share(PollResult::Available),
            _ => {}
        }
        if self.request.kind.queues_locally() {
            for name in self.request.names() {
                let history = (name == self.blocked_on).then_some(self.history);
                (self.shared().turns).on_grant(name, sent_at, history.unwrap_or_default());
            }
        }
        Ok(NextStep::Return(grant))
    }

    /// Moves to the queue of the lock that a multi-lock request found busy at `position`.
    fn on_other_lock_busy(&mut self, position: usize) -> NextStep {
        if !self.may_wait() || self.queue_changes == MAX_QUEUE_CHANGES {
            return NextStep::GiveUp;
        }
        let mut others = self.request.names_except(self.blocked_on);
        self.blocked_on = others.nth(position - 1).unwrap_or(self.blocked_on);
        self.queue_changes += 1;
        self.wake.is_slow_poll = false;
        (self.has_seen_busy, self.history) = (true, WaitHistory::default());
        (self.waiter, self.failing_since, self.retry) = (None, None, Retry::default());
        NextStep::Retry
    }

    /// Sleeps after a transient failure, or returns `error` if there is no time for a retry.
    async fn back_off(&mut self, error: Error) -> Result<()> {
        let clock = self.shared().clock;
        let deadline = self.outage_end(clock.now()).min(self.deadline);
        self.retry.back_off(clock, deadline, error)?.await;
        Ok(())
    }

    /// Returns when the store will have been failing for too long.
    fn outage_end(&self, now: Timestamp) -> Timestamp {
        self.failing_since.unwrap_or(now).after(self.limit.outage())
    }

    /// Returns how long to wait for the reply to a request that is sent `now`.
    fn request_deadline(&self, now: Timestamp) -> Timestamp {
        let shared = self.shared();
        let (mut deadline, minimum) = (self.deadline, now.after(shared.min_request_time));
        // A wait that is shorter than a round trip must still acquire a free lock. A store that is
        // known to be down gets no extra time.
        if deadline < minimum && self.failing_since.is_none() && shared.store.is_connected() {
            deadline = minimum;
        }
        // Time out like any other call, so that the queued waiters learn of an unresponsive store.
        let limit = self.outage_end(now).min(now.after(shared.call_timeout));
        deadline.min(limit)
    }

    /// Sleeps until the lock may be free. Returns `false` at the deadline.
    async fn wait(&mut self, busy_until: Timestamp) -> bool {
        let (engine, request, name) = (self.engine, self.request, self.blocked_on);
        let (shared, deadline) = (self.shared(), self.deadline);
        if !shared.clock.is_before(deadline) {
            return false;
        }
        let next_poll = self.next_poll().min(self.next_intent_refresh());
        let (owner, parent_write_hold) = (self.owner.clone(), self.parent_write_hold.clone());
        let (subscription, mut wake) = (self.subscription(), Wake::default());
        let released = async {
            let Some(subscription) = subscription else {
                return shared.clock.sleep_until(next_poll.min(deadline)).await;
            };
            let timers = (busy_until, next_poll);
            wake = wait_for_release(shared, request.kind, subscription, timers, deadline).await;
            if let Some(cause) = wake.cause {
                shared.stats.count_wakeup(cause);
                shared.telemetry.woken(name, cause);
            }
        };
        // A reader can also proceed once its owner has acquired the write lock.
        let write_slot = |owner| engine.owners.slot(owner, Kind::Write, name);
        let reading_owner = request
            .owner
            .as_ref()
            .filter(|_| request.kind == Kind::Read);
        let writer = reading_owner.map(write_slot);
        let wait = async {
            tokio::select! {
                () = released => {}
                () = owner_acquired(owner.as_deref(), None) => {}
                () = owner_acquired(writer.as_deref(), parent_write_hold.as_ref()) => {}
            }
        };
        shared.telemetry.waiting(name, pin!(wait)).await;
        self.wake = wake;
        shared.clock.is_before(deadline)
    }

    /// Returns when to check a lock whose release may not be published, or that this call polls.
    fn next_poll(&mut self) -> Timestamp {
        let backoff = match &self.request.polling {
            Some(backoff) => backoff,
            None if self.request.kind.publishes_release() => return Timestamp::NEVER,
            None => &UNPUBLISHED_RELEASE_POLL,
        };
        let delay = backoff.delay(self.polls);
        self.polls = self.polls.saturating_add(1);
        self.shared().clock.now().after(delay)
    }

    /// Returns when a writer with preference must repeat its request, which refreshes its intent.
    fn next_intent_refresh(&self) -> Timestamp {
        let refresh = |ttl: WaiterTtl| self.shared().clock.now().after(ttl.as_duration() / 3);
        self.request.intent_ttl().map_or(Timestamp::NEVER, refresh)
    }
}

/// Why a waiter has stopped sleeping.
#[derive(Clone, Copy, Default)]
struct Wake {
    /// `None` at the deadline, or once the subscription has become active.
    cause: Option<WakeCause>,
    /// The waiter must send the slow poll of its group.
    is_slow_poll: bool,
}

/// Sleeps until a notification arrives or may have been lost, the holder's lease ends, or a poll is
/// due.
async fn wait_for_release(
    shared: &Shared,
    kind: Kind,
    subscription: &mut Subscription,
    (busy_until, next_poll): (Timestamp, Timestamp),
    deadline: Timestamp,
) -> Wake {
    let (timer, timer_cause) = if next_poll < busy_until {
        (next_poll, WakeCause::Poll)
    } else {
        (busy_until, WakeCause::Timer)
    };
    let mode = match kind {
        _ if !subscription.was_active() => PollMode::Unsubscribed,
        Kind::Fair => PollMode::Heartbeat,
        _ => PollMode::Subscribed,
    };
    let slow_poll = subscription.slow_poll.clone().wait(shared, mode, |_| true);
    let event = async {
        if mode != PollMode::Unsubscribed {
            return Some(subscription.notified().await);
        }
        // The holder may have released the lock after the last request but before the subscription
        // became active. Only another request can find that out.
        subscription.active().await;
        None
    };
    let (cause, is_slow_poll) = tokio::select! {
        biased;
        cause = shared.clock.timeout_at(timer.min(deadline), event) => {
            (cause.unwrap_or_else(|| (timer < deadline).then_some(timer_cause)), false)
        }
        event = slow_poll => match (event, mode) {
            (PollEvent::Due, PollMode::Unsubscribed) => (Some(WakeCause::Timer), true),
            _ => (Some(WakeCause::Poll), event == PollEvent::Due),
        },
    };
    Wake {
        cause,
        is_slow_poll,
    }
}

/// Waits until `owner` has a hold other than `known`. Never returns without an owner.
async fn owner_acquired(owner: Option<&OwnerSlot>, known: Option<&HoldId>) {
    match owner {
        Some(owner) => owner.acquired(known).await,
        None => std::future::pending().await,
    }
}
