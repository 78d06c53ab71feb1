//! One caller in a [group of waiters](crate::engine::value::group), and the group's task.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::ValueTables;
use super::group::{Group, Reading};
use super::hold::ValueHold;
use super::read::read;
use crate::engine::acquire::attempt::is_transient;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::stall::call::Preemptible;
use crate::engine::stall::{Pace, Patience};
use crate::engine::state::Engine;
use crate::engine::wait::slow_poll::{MAX_INTERVAL_MS, Observation};
use crate::engine::wait::subscriptions::{Poller, Subscription, TTL_RESOLUTION};
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::op::value::{Current, Found, ReadMode, Stored};
use crate::telemetry::WakeCause;

/// Exceeds the longest interval of the slow poll.
const POLL_OVERDUE: Duration = Duration::from_millis(MAX_INTERVAL_MS * 3 / 2);

pub(super) struct ValueWaiter<'a> {
    engine: &'a Arc<Engine>,
    tables: &'a Arc<ValueTables>,
    request: &'a AcquireRequest,
    outage: Duration,
    group: Arc<Group>,
    readings: watch::Receiver<Option<Reading>>,
    /// What the caller had read before it joined.
    known: Stored,
    /// The readings up to this number may be older than that.
    joined_after: u64,
    /// When the caller has last begun to wait for a reading, or for its own read.
    polled_at: Timestamp,
}

impl<'a> ValueWaiter<'a> {
    /// Joins the group after a read of `known` that has begun at `read_at`.
    pub(super) fn join(
        engine: &'a Arc<Engine>,
        tables: &'a Arc<ValueTables>,
        request: &'a AcquireRequest,
        outage: Duration,
        known: Stored,
        read_at: Timestamp,
    ) -> Self {
        let (group, mut readings) = tables.waiters.join(&request.name, outage);
        readings.mark_changed();
        let joined_after = group.sent();
        Self {
            engine,
            tables,
            request,
            outage,
            group,
            readings,
            known,
            joined_after,
            polled_at: read_at,
        }
    }

    /// Acquires the lock, unless it is busy or another waiter has acted on reading `number`.
    pub(super) async fn try_acquire(&mut self, number: u64) -> Result<Option<(ValueHold, Found)>> {
        let attempt = Preemptible::new(Patience::INITIAL, |caller| {
            let (engine, group) = (Arc::clone(self.engine), Arc::clone(&self.group));
            let request = self.request.clone();
            async move {
                if !group.begin_attempt(number, caller, &engine.stalls) {
                    return Ok(None);
                }
                attempt(&engine, &request, &group).await
            }
        });
        let mut pace = Pace::new(self.engine.shared.clock, Patience::INITIAL);
        let result = pace.observe(pin!(attempt)).await;
        result.unwrap_or_else(|| {
            pace.on_preempted();
            self.group.raise_patience(pace.patience);
            Ok(None)
        })
    }

    /// Waits for a reading that is new to the caller. Returns `None` if even the poll is overdue,
    /// as it is while the client's runtime is blocked.
    pub(super) async fn next(&mut self) -> Option<Reading> {
        let shared = &self.engine.shared;
        let name = &self.request.name;
        let label = self.request.settings.metric_label;
        let now = shared.clock.now();
        self.group
            .on_poll(std::mem::replace(&mut self.polled_at, now));
        if self.group.claim_task() {
            let subscription = self
                .engine
                .subscribe(name, name.mutex_channel(), Poller::Itself);
            let client = Arc::clone(shared);
            let tables = Arc::clone(self.tables);
            let group = Arc::clone(&self.group);
            shared
                .reaper
                .spawn(serve(client, tables, name.clone(), group, subscription));
        }
        let timeout = self
            .outage
            .min(shared.call_timeout)
            .saturating_add(POLL_OVERDUE);
        let reading = pin!(shared.clock.timeout_at(now.after(timeout), self.receive()));
        let reading = shared.telemetry.waiting(name, label, reading).await;
        if let Some(cause) = reading
            .as_ref()
            .map_or(Some(WakeCause::Poll), |reading| reading.cause)
        {
            shared.counters.count_wakeup(cause);
            shared.telemetry.woken(name, cause);
        }
        reading
    }

    async fn receive(&mut self) -> Reading {
        loop {
            // The group has the sender.
            let _ = self.readings.changed().await;
            let Some(reading) = self.readings.borrow_and_update().clone() else {
                continue;
            };
            match &reading.result {
                _ if reading.number > self.joined_after => return reading,
                Ok(Current {
                    stored,
                    busy_for: Some(_),
                }) if *stored == self.known => {}
                // This may be the change that the caller waits for, so no notification need follow.
                _ if reading.number == self.group.sent() => {
                    self.group.read_by(self.engine.shared.clock.now());
                }
                _ => {}
            }
        }
    }
}

impl Drop for ValueWaiter<'_> {
    fn drop(&mut self) {
        self.tables
            .waiters
            .leave(&self.request.name, &self.group, self.outage);
    }
}

/// Runs the attempt that the caller has begun, and tells the group what it has found.
async fn attempt(
    engine: &Arc<Engine>,
    request: &AcquireRequest,
    group: &Group,
) -> Result<Option<(ValueHold, Found)>> {
    let sent_at = engine.shared.clock.now();
    let mut attempt = GroupAttempt {
        group,
        read_at: sent_at,
    };
    let result = ValueHold::acquire(engine, request, WaitLimit::NO_WAIT).await;
    match &result {
        Ok(Some((hold, _))) => {
            group.mark_held();
            attempt.read_at = hold.owned.hold().deadline();
        }
        // Otherwise the waiters would find out about the outage one after another.
        Err(error) if is_transient(error) => {
            group.publish(group.begin_read(sent_at), None, Err(error.clone()));
        }
        Ok(None) => group.mark_held(),
        Err(_) => {}
    }
    result
}

/// Ends an attempt, also if its caller is canceled.
struct GroupAttempt<'a> {
    group: &'a Group,
    /// When the other waiters need to know the state of the lock.
    read_at: Timestamp,
}

impl Drop for GroupAttempt<'_> {
    fn drop(&mut self) {
        self.group.end_attempt();
        self.group.read_by(self.read_at);
    }
}

/// Reads the value and its lock whenever they may have changed, until the last waiter has left.
async fn serve(
    shared: Arc<Shared>,
    tables: Arc<ValueTables>,
    name: Name,
    group: Arc<Group>,
    mut subscription: Subscription,
) {
    let reads = async {
        let mut expiry = Timestamp::NEVER;
        loop {
            let alarm = match group.read_at() {
                requested if requested < expiry => (requested, None),
                _ => (expiry, Some(WakeCause::Timer)),
            };
            let cause = tokio::select! {
                biased;
                wake = subscription.wait(alarm, Observation::BUSY) => wake.cause,
                () = group.rescheduled.notified() => continue,
            };
            subscription.mark_seen();
            subscription.postpone_poll();
            let sent_at = shared.clock.now();
            let number = group.begin_read(sent_at);
            let deadline = sent_at.after(group.shortest_outage().min(shared.call_timeout));
            let result = read(&shared, &tables, &name, ReadMode::ValueAndLock, deadline).await;
            expiry = Timestamp::NEVER;
            if let Ok(Current {
                busy_for: Some(ttl),
                ..
            }) = &result
            {
                group.mark_held();
                expiry = shared.clock.now().after(*ttl + TTL_RESOLUTION);
            }
            group.publish(number, cause, result);
        }
    };
    tokio::select! {
        biased;
        () = group.latest.closed() => {}
        _ = shared.shutdown.triggered() => {}
        () = reads => {}
    }
}
