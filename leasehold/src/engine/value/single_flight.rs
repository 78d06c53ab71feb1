//! Waits until a mutex has a value, or until the caller holds it and must compute one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::hold::ValueHold;
use super::read::read;
use crate::engine::acquire::attempt::is_transient;
use crate::engine::acquire::mistakes::check_self_deadlock;
use crate::engine::base::request::{AcquireRequest, WaitLimit};
use crate::engine::base::retry::Retry;
use crate::engine::state::Engine;
use crate::engine::wait::slow_poll::Observation;
use crate::engine::wait::subscriptions::{Poller, Subscription, TTL_RESOLUTION};
use crate::error::Result;
use crate::model::{Timestamp, Ttl};
use crate::op::value::{Current, ReadMode};
use crate::telemetry::WakeCause;

/// How the wait for a value ended.
pub(crate) enum Flight {
    Stored(Vec<u8>),
    Missing(ValueHold),
}

/// Fails if the store is unavailable for `outage`.
pub(crate) async fn get_or_acquire(
    engine: &Arc<Engine>,
    request: &AcquireRequest,
    outage: Duration,
) -> Result<Flight> {
    let clock = engine.shared.clock;
    let mut waiter = Waiter {
        engine,
        request,
        subscription: None,
        is_slow_poll: false,
    };
    let wait = Box::pin(async move {
        let mut failing = None;
        loop {
            let (deadline, retry) =
                failing.get_or_insert_with(|| (clock.now().after(outage), Retry::default()));
            match waiter.step(*deadline).await {
                Ok(Some(flight)) => return Ok(flight),
                Ok(None) => failing = None,
                Err(error) if is_transient(&error) => {
                    retry.back_off(clock, *deadline, error)?.await;
                }
                Err(error) => return Err(error),
            }
        }
    });
    engine.shared.call(pin!(wait)).await
}

struct Waiter<'a> {
    engine: &'a Arc<Engine>,
    request: &'a AcquireRequest,
    subscription: Option<Subscription>,
    is_slow_poll: bool,
}

impl Waiter<'_> {
    /// Reads the value. If there is none, acquires the lock or sleeps until something changes.
    async fn step(&mut self, deadline: Timestamp) -> Result<Option<Flight>> {
        let Current { value, busy_for } = self.read(deadline).await?;
        if let Some(value) = value {
            return Ok(Some(Flight::Stored(Arc::unwrap_or_clone(value))));
        }
        if busy_for.is_none()
            && let Some((hold, found)) =
                ValueHold::acquire(self.engine, self.request, WaitLimit::NO_WAIT).await?
        {
            return Ok(Some(
                found.value.map_or(Flight::Missing(hold), Flight::Stored),
            ));
        }
        // The first sleep ends once the subscription is active.
        if busy_for.is_some() || self.subscription.is_none() {
            self.sleep(busy_for.unwrap_or(Ttl::MAX)).await;
        }
        Ok(None)
    }

    async fn read(&mut self, deadline: Timestamp) -> Result<Current> {
        self.subscription
            .iter_mut()
            .for_each(Subscription::mark_seen);
        let mode = self
            .subscription
            .as_ref()
            .map_or(ReadMode::Value, |_| ReadMode::ValueAndLock);
        let deadline = deadline.min(self.engine.shared.call_deadline());
        let current = read(&self.engine.shared, &self.request.name, mode, deadline).await;
        if std::mem::take(&mut self.is_slow_poll)
            && !matches!(
                current,
                Ok(Current {
                    value: None,
                    busy_for: Some(_)
                })
            )
            && let Some(subscription) = &self.subscription
        {
            subscription.share_poll(Observation::AVAILABLE);
        }
        current
    }

    async fn sleep(&mut self, busy_for: Duration) {
        let (shared, name) = (&self.engine.shared, &self.request.name);
        check_self_deadlock(self.engine, self.request, name);
        let subscribe = || {
            self.engine
                .subscribe(name, name.mutex_channel(), Poller::Group)
        };
        let subscription = self.subscription.get_or_insert_with(subscribe);
        let expiry = shared.clock.now().after(busy_for + TTL_RESOLUTION);
        let changed = pin!(subscription.wait((expiry, Some(WakeCause::Timer)), Observation::BUSY));
        let wake = shared.telemetry.waiting(name, changed).await;
        if let Some(cause) = wake.cause {
            shared.stats.count_wakeup(cause);
            shared.telemetry.woken(name, cause);
        }
        self.is_slow_poll = wake.is_slow_poll;
    }
}
