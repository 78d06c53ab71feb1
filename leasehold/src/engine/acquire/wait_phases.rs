//! The phases in which a call waits: in the local queue, and as its head for the holder.

use std::pin::pin;

use futures_util::FutureExt;

use super::acquisition::{Acquisition, Phase};
use crate::engine::spec::request::WaitLimit;
use crate::engine::wait::queue::OutageCheck;
use crate::engine::wait::slow_poll::Observation;
use crate::engine::wait::subscriptions::Wake;
use crate::model::Timestamp;

impl Acquisition<'_> {
    /// Waits until the local queue admits this call, or a sibling makes a request necessary.
    pub(super) async fn pass_queue(&mut self) -> Phase {
        let shared = &self.engine.shared;
        let name = self.position.blocked_on;
        let Some(waiter) = &mut self.position.waiter else {
            unreachable!("a queued call has a place");
        };
        let label = self.request.settings.metric_label;
        let is_admitted = {
            let admitted = pin!(waiter.admitted(shared.clock, &shared.stopped_time, self.budget));
            tokio::select! {
                biased;
                () = self.id_source.woken_by_sibling() => return Phase::Sending,
                is_admitted = shared.telemetry.waiting(name, label, admitted) => is_admitted,
            }
        };
        if self.request.replies.is_some() && waiter.has_seen_busy_since(self.budget.started) {
            self.request.on_told_to_wait();
        }
        match is_admitted.map_err(|error| error.at(shared.address.as_ref())) {
            Ok(true) => Phase::Ready,
            Ok(false) => self.on_timeout(),
            Err(_) if waiter.times_out_behind_roster(shared, name, self.budget) => {
                self.on_timeout()
            }
            // Boxed, because every queued call would otherwise need room for it.
            Err(error) => match Box::pin(waiter.check_outage(shared, self.budget)).await {
                // The head has no error to share while it waits for a connection. If connecting has
                // already failed, `connect_error` returns without waiting.
                OutageCheck::Confirmed => {
                    self.on_outage(shared.connect_error(name).now_or_never().unwrap_or(error))
                }
                OutageCheck::Stale => {
                    waiter.share_outage_with(self.budget);
                    self.budget.mark_stale();
                    Phase::Sending
                }
                OutageCheck::Over => Phase::Queued,
            },
        }
    }

    fn on_timeout(&mut self) -> Phase {
        if let Some(waiter) = &self.position.waiter
            && waiter.has_seen_busy_since(self.budget.started)
        {
            self.on_unknown_holder();
        }
        Phase::Ending
    }

    /// Sleeps until the lock, whose lease ends at `busy_until`, may be free.
    pub(super) async fn sleep(&mut self, busy_until: Timestamp) -> Phase {
        debug_assert!(self.position.is_head());
        let queue = self
            .id_source
            .with_pending(|pending| pending.queue().cloned());
        if let (Some(queue), WaitLimit::Unbounded { outage }) = (queue.flatten(), self.budget.limit)
        {
            // Heartbeats replace this waiter's polls, so their outage is its own.
            queue.on_answer();
            tokio::select! {
                biased;
                () = self.until_woken(busy_until) => {}
                () = queue.unanswered_for(outage) => return self.on_outage(self.engine.shared.timeout(outage)),
            }
            if let Some(since) = queue.unanswered_since() {
                self.budget.begin_outage(since);
            }
        } else if self.budget.may_wait(self.now()) {
            self.until_woken(busy_until).await;
        }
        if self.budget.may_wait(self.now()) {
            return Phase::Ready;
        }
        // The next head continues this wait, and sees any later notification. If a poll is due, it
        // must send a request instead.
        if let Some(waiter) = &mut self.position.waiter
            && !self.position.wake.is_slow_poll
        {
            waiter.set_busy_until(busy_until);
        }
        self.on_timeout()
    }

    async fn until_woken(&mut self, busy_until: Timestamp) {
        let shared = &self.engine.shared;
        let name = self.position.blocked_on;
        let alarm = self.position.next_alarm(busy_until, self.budget.wait_end());
        let hold = self
            .id_source
            .with_pending(|pending| pending.spec.id.clone());
        let subscription = self.position.subscribe(hold.as_ref());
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
                () = self.id_source.woken_by_sibling() => Wake::default(),
            }
        };
        let label = self.request.settings.metric_label;
        let wake = shared.telemetry.waiting(name, label, pin!(sleep)).await;
        self.position.wake = wake;
        if let Some(cause) = wake.cause {
            shared.counters.count_wakeup(cause);
            shared.telemetry.woken(name, cause);
        }
    }
}
