//! The phase in which a call lets other clients have their [turns](crate::engine::wait::turns).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;

use super::acquisition::{Acquisition, Phase};
use super::attempt::is_transient;
use crate::engine::send::dispatch;
use crate::engine::wait::queue::Waiter;
use crate::engine::wait::subscriptions::Subscription;
use crate::error::Result;
use crate::model::Timestamp;
use crate::op::reply::Acquired;
use crate::store::RequestOptions;

impl Acquisition<'_> {
    pub(super) fn must_yield(&self) -> bool {
        let turns = &self.engine.turns;
        self.request.kind.queues_locally()
            && turns.is_yielding(self.position.blocked_on)
            && self.budget.failing_since().is_none()
            && self.position.failing_since().is_none()
            && !self.id_source.is_unresolved()
    }

    /// Waits until the other clients have had their turns, or peeks after a pause without a release.
    pub(super) async fn yield_turn(&mut self) -> Phase {
        if let Some(waiter) = self
            .position
            .waiter
            .as_mut()
            .filter(|waiter| !waiter.is_head())
        {
            // Only the head receives notifications.
            waiter.enqueue();
            return Phase::Ready;
        }
        let shared = &self.engine.shared;
        let name = self.position.blocked_on;
        let _yielding = shared.counters.count_yield();
        self.position.history.has_paused = true;
        let label = self.request.settings.metric_label;
        let pauses = pin!(self.pause_after_each_release());
        shared.telemetry.waiting(name, label, pauses).await
    }

    /// Reads in the background how many permits of a semaphore are unused, for the next yield.
    pub(super) fn read_spare_permits(&self) {
        let kind = self.request.kind;
        let Some(held) = kind.permits() else {
            return;
        };
        let shared = &self.engine.shared;
        let name = self.request.name.clone();
        let options = RequestOptions::new(shared.call_deadline());
        let permits = dispatch::read_permits(&shared.store, kind, name.clone(), options);
        let turns = Arc::clone(&self.engine.turns);
        shared.reaper.spawn(async move {
            if let Ok(Some(permits)) = permits.await.into_result() {
                let spare = permits.available.max(0) / held.max(1);
                turns.on_spare_permits(&name, spare.try_into().unwrap_or(u32::MAX));
            }
        });
    }

    async fn pause_after_each_release(&mut self) -> Phase {
        let shared = &self.engine.shared;
        let turns = &self.engine.turns;
        let name = self.position.blocked_on;
        let subscription = self.position.subscribe(None);
        let now = shared.clock.now();
        match subscription.map(|subscription| subscription.messages_from_other_clients()) {
            None => turns.on_assumed_release(name, now),
            Some(0) => turns.on_possible_release(name, now),
            Some(releases) => turns.on_other_releases(name, releases, now),
        }
        while let Some(pause) = turns.pause(name) {
            let subscription = self
                .position
                .waiter
                .as_mut()
                .and_then(Waiter::current_subscription);
            let released = subscription
                .as_deref()
                .map(Subscription::next_from_other_client);
            let releases = tokio::select! {
                biased;
                Some(releases) = OptionFuture::from(released) => releases,
                next = self.peek_after(pause) => return next,
            };
            turns.on_other_releases(name, releases, shared.clock.now());
        }
        Phase::Sending
    }

    /// Pauses, and then reads the lock.
    ///
    /// An acquire in place of the peek could arrive just after a release, and overtake the clients
    /// that are still waiting for its notification.
    async fn peek_after(&mut self, pause: Duration) -> Phase {
        let clock = self.engine.shared.clock;
        let deadline = self.budget.wait_end();
        // A new queue assumes a pending request, and a notification may have canceled a peek.
        self.position.on_idle();
        clock
            .sleep_until(clock.now().after(pause).min(deadline))
            .await;
        let sent_at = clock.now();
        if sent_at >= deadline {
            return Phase::Sending;
        }
        self.position.on_request(sent_at);
        match self.peek(sent_at).await {
            Ok(Some(busy)) => {
                self.position.on_idle();
                self.on_unknown_holder();
                Phase::Sleeping(self.position.on_busy(busy, sent_at))
            }
            Err(error) if is_transient(&error) => self.on_step_failure(sent_at, error),
            // The acquire reports a permanent error if that affects it too.
            Ok(None) | Err(_) => Phase::Sending,
        }
    }

    async fn peek(&mut self, mut now: Timestamp) -> Result<Option<Acquired>> {
        let shared = &self.engine.shared;
        loop {
            self.own_releases.before_request(shared, self.request);
            let time = self.budget.for_request(shared, now);
            let options = RequestOptions {
                fail_fast: time.fail_fast,
                track: self.position.must_track(),
                ..RequestOptions::new(time.deadline)
            };
            let peek = dispatch::peek(
                &shared.store,
                self.request,
                self.position.blocked_on,
                options,
            );
            let busy = peek.await.into_result()?;
            if !busy.is_some_and(|busy| self.own_releases.may_explain(busy)) {
                return Ok(busy);
            }
            self.await_own_releases(now).await?;
            now = self.now();
        }
    }
}
