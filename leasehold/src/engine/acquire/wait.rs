//! The part of an acquisition that waits: for the local queue, for other clients' turns, and for
//! the holder.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::OptionFuture;

use super::attempt::is_transient;
use super::call::Call;
use super::mistakes::{check_self_deadlock, warn_of_missing_semaphore};
use super::reentry::{Reentry, owner_acquired};
use crate::engine::send::dispatch;
use crate::engine::spec::kind::Kind;
use crate::engine::wait::queue::{QueueKey, Waiter};
use crate::engine::wait::slow_poll::Observation;
use crate::engine::wait::subscriptions::{Alarm, Poller, Subscription, TTL_RESOLUTION, Wake};
use crate::engine::wait::turns::WaitHistory;
use crate::error::{Error, Result};
use crate::model::{Backoff, HoldId, Name, Timestamp};
use crate::op::reply::Acquired;
use crate::store::RequestOptions;
use crate::telemetry::WakeCause;

/// How often a waiter checks a lock whose holder may not publish its release.
const UNPUBLISHED_RELEASE_POLL: Backoff =
    Backoff::exponential(Duration::from_millis(20), Duration::from_millis(250), 2);
/// The maximum number of times that a multi-lock request moves to another lock's queue.
const MAX_QUEUE_CHANGES: u8 = 8;
/// How often a waiting writer refreshes its intent within the intent's TTL.
const REFRESHES_PER_TTL: u32 = 3;

/// How a call continues after it has let the other clients go first.
pub(super) enum Yielded {
    MayAcquire,
    /// The holder's lease ends at this time unless it is renewed.
    BusyUntil(Timestamp),
    /// Only the head receives notifications, so this call has returned to the local queue.
    Queued,
    /// The peek that was sent at this time has failed with a transient error.
    Failed(Timestamp, Error),
}

pub(super) struct Wait<'a> {
    call: &'a Call<'a>,
    waiter: Option<Waiter<'a>>,
    /// The lock to wait for. Of several locks, it is the one that was busy last, or that this
    /// client must yield.
    pub(super) blocked_on: &'a Name,
    /// `false` once the next request is the last.
    pub(super) may_wait: bool,
    has_seen_busy: bool,
    /// Applies to `blocked_on`.
    history: WaitHistory,
    /// Why the last sleep ended.
    wake: Wake,
    polls: u32,
    queue_changes: u8,
}

impl<'a> Wait<'a> {
    pub(super) fn new(call: &'a Call<'a>) -> Self {
        let mut extra_locks = call.request.extra_locks.iter();
        let yielded = extra_locks.find(|name| call.engine.turns.is_yielding(name));
        Self {
            call,
            waiter: None,
            blocked_on: yielded.unwrap_or(&call.request.name),
            may_wait: call.limit.may_wait(),
            has_seen_busy: false,
            history: WaitHistory::default(),
            wake: Wake::default(),
            polls: 0,
            queue_changes: 0,
        }
    }

    /// Joins the local queue if necessary. Returns `true` if this call must wait in it.
    pub(super) fn join_queue(&mut self, now: Timestamp) -> bool {
        let call = self.call;
        let request = call.request;
        let join = || {
            let key = QueueKey {
                kind: request.kind,
                name: self.blocked_on.clone(),
                polling: request.polling.clone().map(Box::new),
                size: request.settings.size,
                records_intent: request.intent_ttl().is_some(),
            };
            call.engine.wait_queues.join(key, now)
        };
        self.may_wait && self.waiter.get_or_insert_with(join).is_queued()
    }

    pub(super) fn leave_queue(&mut self) {
        self.waiter = None;
    }

    /// Waits until the local queue admits this call, or its owner holds the lock. Returns `false`
    /// if the call is over.
    pub(super) async fn pass_queue(&mut self, reentry: Option<&Reentry>) -> Result<bool> {
        let call = self.call;
        let shared = call.shared();
        let Some(waiter) = &mut self.waiter else {
            return Ok(true);
        };
        check_self_deadlock(call.engine, call.request, self.blocked_on);
        let admitted = {
            let turn = pin!(waiter.admitted(shared.clock, call.deadline(), call.limit.outage()));
            tokio::select! {
                biased;
                () = owner_acquired(reentry) => None,
                admitted = shared.telemetry.waiting(self.blocked_on, turn) => Some(admitted),
            }
        };
        match admitted {
            None => self.leave_queue(),
            Some(Err(error)) => {
                // The head has no error to share while it waits for a connection. If connecting
                // has already failed, `connect_error` returns without waiting.
                let cause = shared.connect_error(self.blocked_on).now_or_never();
                return Err(cause.unwrap_or(error));
            }
            Some(Ok(admitted)) => return Ok(admitted || self.on_deadline(reentry)),
        }
        Ok(true)
    }

    /// Ends the wait. Returns `false` if the call is over, because it has seen the lock busy.
    fn on_deadline(&mut self, reentry: Option<&Reentry>) -> bool {
        self.may_wait = false;
        // The queue does not know whose hold it has seen, and this call can re-enter its owner's.
        let by_queue = |waiter: &Waiter<'_>| {
            waiter.has_seen_busy_since(self.call.started)
                && !reentry.is_some_and(|reentry| reentry.slot.has_been_held())
        };
        !self.has_seen_busy && !self.waiter.as_ref().is_some_and(by_queue)
    }

    /// Subscribes if the previous head has left the lock busy. Returns the end of the holder's
    /// lease if a request is pointless.
    pub(super) fn follow_previous_head(&mut self) -> Option<Timestamp> {
        if !self.may_wait {
            return None;
        }
        let waiter = self.waiter.as_mut()?;
        let until = waiter.take_busy_until()?;
        // Unless the subscription was already active, a release could have been missed. A new one
        // serves the later heads.
        let is_informed = self.subscribe(None)?.was_active();
        (is_informed && self.call.shared().clock.is_before(until)).then_some(until)
    }

    /// Returns for how long of this call the requests of the previous heads have been failing.
    pub(super) fn failing_since(&self) -> Option<Timestamp> {
        Some(
            self.waiter
                .as_ref()?
                .failing_since()?
                .max(self.call.started),
        )
    }

    pub(super) fn must_yield(&self) -> bool {
        self.waiter.is_some()
            && self.may_wait
            && self.call.request.kind.queues_locally()
            && self.call.engine.turns.is_yielding(self.blocked_on)
            && self.failing_since().is_none()
    }

    /// Waits until the other clients have had their turns, or peeks after a pause without a release.
    pub(super) async fn yield_turn(&mut self) -> Yielded {
        if let Some(waiter) = self.waiter.as_mut().filter(|waiter| !waiter.is_head()) {
            waiter.enqueue();
            return Yielded::Queued;
        }
        let shared = self.call.shared();
        let name = self.blocked_on;
        let _yielding = shared.counters.count_yield();
        self.history.has_paused = true;
        let pauses = pin!(self.pause_after_each_release());
        shared.telemetry.waiting(name, pauses).await
    }

    async fn pause_after_each_release(&mut self) -> Yielded {
        let shared = self.call.shared();
        let turns = &self.call.engine.turns;
        let name = self.blocked_on;
        let subscription = self.subscribe(None);
        let is_notified = subscription
            .as_deref()
            .is_some_and(Subscription::has_message_from_other_client);
        if is_notified {
            turns.on_other_release(name, shared.clock.now());
        }
        // A call that polls must assume a release.
        let mut follows_release = is_notified || subscription.is_none();
        while let Some(pause) = turns.next_pause(name, shared.clock.now(), follows_release) {
            let subscription = self.waiter.as_mut().and_then(Waiter::current_subscription);
            let released = subscription
                .as_deref()
                .map(Subscription::next_from_other_client);
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(released) => follows_release = true,
                yielded = self.peek_after(pause) => return yielded,
            }
            turns.on_other_release(name, shared.clock.now());
        }
        Yielded::MayAcquire
    }

    /// Pauses, and then reads the lock.
    ///
    /// An acquire in place of the peek could arrive just after a release, and overtake the clients
    /// that are still waiting for its notification.
    async fn peek_after(&mut self, pause: Duration) -> Yielded {
        let clock = self.call.shared().clock;
        let deadline = self.call.deadline();
        // A new queue assumes a pending request, and a notification may have canceled a peek.
        self.on_idle();
        clock
            .sleep_until(clock.now().after(pause).min(deadline))
            .await;
        let sent_at = clock.now();
        if sent_at >= deadline {
            return Yielded::MayAcquire;
        }
        self.on_request(sent_at);
        match self.peek(sent_at).await {
            Ok(Some(busy)) => {
                self.on_idle();
                // A peek cannot tell the owner's hold from another, so a reentrant call still
                // needs an acquire before it reports the lock as busy.
                if self.call.request.owner.is_none() {
                    self.record_busy(sent_at);
                }
                Yielded::BusyUntil(self.start_timers(busy))
            }
            Err(error) if is_transient(&error) => Yielded::Failed(sent_at, error),
            // The acquire reports a permanent error if that affects it too.
            Ok(None) | Err(_) => Yielded::MayAcquire,
        }
    }

    async fn peek(&self, now: Timestamp) -> Result<Option<Acquired>> {
        let call = self.call;
        let shared = call.shared();
        let send = |deadline| {
            let options = RequestOptions {
                fail_fast: call.fails_fast(deadline),
                track: self.must_track(),
                ..RequestOptions::new(deadline)
            };
            dispatch::peek(&shared.store, call.request, self.blocked_on, options)
        };
        let deadline = call.request_deadline(now, None);
        let own_release = call.overtaken_release();
        let busy = send(deadline).await.into_result()?;
        if busy.is_some()
            && let Some(last) = own_release
        {
            call.await_releases(last, now, deadline).await?;
            let deadline = call.request_deadline(shared.clock.now(), None);
            return send(deadline).await.into_result();
        }
        Ok(busy)
    }

    /// Returns the queue's subscription, unless this call polls or is not the head.
    fn subscribe(&mut self, hold: Option<&HoldId>) -> Option<&mut Subscription> {
        let engine = self.call.engine;
        let request = self.call.request;
        let name = self.blocked_on;
        if request.polling.is_some() {
            return None;
        }
        let waiter = self.waiter.as_mut()?;
        let poller = match request.kind {
            Kind::Fair => Poller::Heartbeat,
            // Different queues, such as those for one permit and for two, share a channel.
            kind if kind.queues_locally() => Poller::Itself,
            _ => Poller::Group,
        };
        waiter.subscription(request.kind.channel(name, hold), |channel| {
            engine.subscribe(name, channel, poller)
        })
    }

    /// Records that a request is about to be sent. Returns `true` if a release of this client is
    /// the reason for it.
    pub(super) fn on_request(&mut self, now: Timestamp) -> bool {
        let mut is_hand_off = false;
        if let Some(waiter) = &mut self.waiter {
            if let Some(subscription) = waiter.current_subscription() {
                self.history.has_seen_other_client |= subscription.has_message_from_other_client();
                is_hand_off = subscription.has_hand_off();
            }
            waiter.on_request(now);
        }
        is_hand_off
    }

    /// Returns `true` if the lock's holder has not been publishing, so that the next request should
    /// make the store report a change of the key.
    pub(super) fn must_track(&self) -> bool {
        let shared = self.call.shared();
        !self.call.request.kind.publishes_release()
            && !matches!(self.wake.cause, None | Some(WakeCause::Message))
            && shared.key_tracking
            && shared.store.has_foreign_clients()
    }

    /// Records that no request is pending or failing.
    pub(super) fn on_idle(&self) {
        if let Some(waiter) = &self.waiter {
            waiter.on_idle();
        }
    }

    /// Tells the queued waiters that acquire requests are failing.
    pub(super) fn on_failure(&self, error: &Error, since: Timestamp) {
        if let Some(waiter) = &self.waiter {
            waiter.on_failure(error.clone(), since);
        }
    }

    /// Returns when the holder's lease ends, or `None` if this call has returned to the queue.
    pub(super) fn on_busy(&mut self, reply: Acquired, sent_at: Timestamp) -> Option<Timestamp> {
        let was_head = self.waiter.as_ref().is_some_and(Waiter::is_head);
        self.record_busy(sent_at);
        // Only the head sees the notifications that follow its request.
        if self.may_wait && !was_head {
            return None;
        }
        if reply == Acquired::Missing && self.may_wait {
            warn_of_missing_semaphore(self.call.shared(), self.call.request);
        }
        Some(self.start_timers(reply))
    }

    fn record_busy(&mut self, sent_at: Timestamp) {
        self.has_seen_busy = true;
        if let Some(waiter) = &mut self.waiter {
            waiter.on_busy(sent_at);
        }
    }

    /// Restarts the slow poll after a busy `reply`, and returns the end of the holder's lease.
    fn start_timers(&mut self, reply: Acquired) -> Timestamp {
        let shared = self.call.shared();
        if let Some(subscription) = self.waiter.as_mut().and_then(Waiter::current_subscription) {
            subscription.postpone_poll();
        }
        match reply {
            Acquired::Busy(Some(ttl)) => shared.clock.now().after(ttl + TTL_RESOLUTION),
            _ => Timestamp::NEVER,
        }
    }

    /// Moves to the lock that a multi-lock request found busy at `position`. Returns `false` if the
    /// call is over.
    pub(super) fn on_other_lock_busy(&mut self, position: usize) -> bool {
        if !self.may_wait || self.queue_changes == MAX_QUEUE_CHANGES {
            return false;
        }
        let mut others = self.call.request.names_except(self.blocked_on);
        self.blocked_on = others.nth(position - 1).unwrap_or(self.blocked_on);
        self.queue_changes += 1;
        self.wake.is_slow_poll = false;
        self.has_seen_busy = true;
        self.history = WaitHistory::default();
        self.leave_queue();
        true
    }

    pub(super) fn on_grant(&mut self, sent_at: Timestamp) {
        let turns = &self.call.engine.turns;
        let request = self.call.request;
        if request.kind.queues_locally() {
            for name in request.names() {
                let history = if name == self.blocked_on {
                    self.history
                } else {
                    WaitHistory::default()
                };
                turns.on_grant(name, sent_at, history);
            }
        }
        let Some(mut waiter) = self.waiter.take() else {
            return;
        };
        match waiter.current_subscription() {
            Some(subscription) if request.kind.is_exclusive() => subscription.postpone_poll(),
            Some(subscription) if self.wake.is_slow_poll => {
                subscription.share_poll(Observation::AVAILABLE);
            }
            _ => {}
        }
        waiter.on_grant(sent_at, request.term.ttl().as_duration());
    }

    /// Sleeps until the lock, whose lease ends at `busy_until`, may be free for `hold`. Returns
    /// `false` if the call is over.
    pub(super) async fn until_released(
        &mut self,
        busy_until: Timestamp,
        hold: Option<&HoldId>,
        reentry: Option<&Reentry>,
    ) -> bool {
        let shared = self.call.shared();
        let name = self.blocked_on;
        let deadline = self.call.deadline();
        if self.may_wait && shared.clock.is_before(deadline) {
            check_self_deadlock(self.call.engine, self.call.request, name);
            let alarm = self.next_alarm(busy_until);
            let subscription = self.subscribe(hold);
            let released = async {
                let Some(subscription) = subscription else {
                    shared.clock.sleep_until(alarm.0).await;
                    return Wake::default();
                };
                subscription.wait(alarm, Observation::BUSY).await
            };
            let sleep = async {
                tokio::select! {
                    wake = released => wake,
                    () = owner_acquired(reentry) => Wake::default(),
                }
            };
            let wake = shared.telemetry.waiting(name, pin!(sleep)).await;
            self.wake = wake;
            if let Some(cause) = wake.cause {
                shared.counters.count_wakeup(cause);
                shared.telemetry.woken(name, cause);
            }
            if shared.clock.is_before(deadline) {
                return true;
            }
        }
        if self.on_deadline(reentry) {
            return true;
        }
        // The next head continues this wait, and sees any later notification. If a poll is due, it
        // must send a request instead.
        if let Some(waiter) = &mut self.waiter
            && !self.wake.is_slow_poll
        {
            waiter.set_busy_until(busy_until);
        }
        false
    }

    /// Returns when to send the next request, unless something else wakes this call first.
    fn next_alarm(&mut self, busy_until: Timestamp) -> Alarm {
        let request = self.call.request;
        let now = self.call.shared().clock.now();
        let (backoff, expiry) = match &request.polling {
            Some(backoff) => (Some(backoff), Timestamp::NEVER),
            None if request.kind.publishes_release() => (None, busy_until),
            None => (Some(&UNPUBLISHED_RELEASE_POLL), busy_until),
        };
        let poll = backoff.map_or(Duration::MAX, |backoff| backoff.delay(self.polls));
        self.polls = self.polls.saturating_add(1);
        // A writer with preference refreshes its intent by repeating its request.
        let intent = request.intent_ttl();
        let refresh = intent.map_or(Duration::MAX, |ttl| ttl.as_duration() / REFRESHES_PER_TTL);
        let timers = [
            (expiry, Some(WakeCause::Timer)),
            (now.after(poll.min(refresh)), Some(WakeCause::Poll)),
        ];
        let earlier = |a, b| std::cmp::min_by_key(a, b, |alarm: &Alarm| alarm.0);
        timers
            .into_iter()
            .fold((self.call.deadline(), None), earlier)
    }
}
