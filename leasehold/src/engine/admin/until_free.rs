//! Waits until a lock of any kind is free, without acquiring it.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::engine::acquire::mistakes::warn_of_expiring_number;
use crate::engine::context::retry::retry;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::MIN_REQUEST_TIME;
use crate::engine::state::Engine;
use crate::engine::wait::slow_poll::Observation;
use crate::engine::wait::subscriptions::{Poller, Subscription, TTL_RESOLUTION};
use crate::error::{Error, Result};
use crate::model::grace::PauseReading;
use crate::model::loss_watch::LossWatch;
use crate::model::{LockKind, Name, Timestamp, Wire};
use crate::op::{Inspected, Operation, any, plain};
use crate::store::{Outcome, Purpose, RequestOptions, Store};

/// Returns `false` only if a reply at the end of `wait` still shows a holder, or one may yet restore the lock.
pub(crate) fn wait_until_free<'a>(
    engine: &'a Engine,
    name: &'a Name,
    wait: Duration,
) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let shared = &engine.shared;
        let clock = shared.clock;
        let started = clock.now();
        let deadline = started.after(wait);
        let wait = pin!(async {
            let mut subscription = None;
            let mut wire = engine.default_wire;
            let mut watch = LossWatch::default();
            loop {
                let retry_until = deadline.max(clock.now().after(MIN_REQUEST_TIME));
                let lock = inspect(shared, name, wire, retry_until).await?;
                let Some(lock) = lock.filter(|lock| lock.holder_count > 0) else {
                    if !watch.has_seen_held() {
                        return Ok(true);
                    }
                    let reading = read_pause(engine, name, deadline).await?;
                    let Some(delay) = watch.on_free(reading, clock.now().since(started)) else {
                        return Ok(true);
                    };
                    if !clock.is_before(deadline) {
                        return Ok(false);
                    }
                    clock
                        .sleep_until(clock.now().after(delay).min(deadline))
                        .await;
                    continue;
                };
                if !clock.is_before(deadline) {
                    return Ok(false);
                }
                if watch.needs_reading() {
                    watch.on_held(read_pause(engine, name, deadline).await?);
                }
                if lock.kind == LockKind::Permits {
                    // Without holders, this semaphore will be a number.
                    wire = Wire::Redisson;
                }
                let channel = channel(lock.kind, name);
                subscription.take_if(|known: &mut Subscription| known.channel() != channel);
                let subscribe = || engine.subscribe(name, channel, Poller::Itself);
                let subscription = subscription.get_or_insert_with(subscribe);
                let leases = lock.holds.iter().filter_map(|hold| hold.remaining);
                let ttl = leases.max().or(lock.remaining);
                let expiry = ttl.map_or(Duration::MAX, |ttl| ttl + TTL_RESOLUTION);
                let alarm = (clock.now().after(expiry).min(deadline), None);
                subscription.postpone_poll();
                subscription.wait(alarm, Observation::BUSY).await;
                subscription.mark_seen();
            }
        });
        shared.call(wait).await
    })
}

async fn read_pause(engine: &Engine, name: &Name, wait_end: Timestamp) -> Result<PauseReading> {
    let (shared, prefix) = (&engine.shared, engine.prefix()?);
    let Some(grace) = shared.store.grace().filter(|it| it.has_roster(name)) else {
        return Ok(PauseReading::NONE);
    };
    let deadline = wait_end.max(shared.clock.now().after(shared.min_request_time));
    let attempt = || async {
        // The store may have to locate the roster and to load the script, before it can read.
        let minimum = shared
            .clock
            .now()
            .after(shared.min_request_time.saturating_mul(3));
        let deadline = deadline.max(minimum).min(shared.call_deadline());
        let pause = grace.read_pause(Some(name), prefix, None, deadline).await;
        pause.map_or_else(Outcome::NotExecuted, Outcome::Done)
    };
    retry(shared.clock, deadline, attempt).await
}

/// Only the client's default format says whether a string may be another library's lock.
async fn inspect(
    shared: &Shared,
    name: &Name,
    wire: Wire,
    retry_until: Timestamp,
) -> Result<Option<Inspected>> {
    let found = read(shared, any::Inspect::new(name), retry_until).await;
    match (&found, wire) {
        (
            Ok(Some(Inspected {
                kind: LockKind::Number,
                ..
            }))
            | Err(Error::Protocol(_)),
            Wire::Plain,
        ) => {
            return read(shared, plain::Inspect { name: name.clone() }, retry_until)
                .await
                .map(Some);
        }
        (Ok(Some(lock)), _) if lock.kind == LockKind::Number && lock.remaining.is_some() => {
            warn_of_expiring_number(shared, name);
        }
        _ => {}
    }
    found
}

async fn read<O: Operation>(shared: &Shared, op: O, retry_until: Timestamp) -> Result<O::Reply> {
    let submit = |store: &Store, mut options: RequestOptions| {
        if store.is_connected() {
            let minimum = shared.min_request_time.min(shared.call_timeout);
            let extended = shared.clock.now().after(minimum);
            // The extra time is for a slow reply, not for a silent server.
            options.fail_fast = extended > options.deadline;
            options.deadline = options.deadline.max(extended);
        }
        store.submit(op.clone(), options)
    };
    shared
        .execute_until(retry_until, Purpose::Independent, submit)
        .await
}

/// Returns the channel on which the release of a lock is published.
pub(super) fn channel(kind: LockKind, name: &Name) -> String {
    match kind {
        LockKind::Mutex | LockKind::Fair => name.mutex_channel(),
        LockKind::Plain => name.plain_channel(),
        LockKind::ReadWrite => name.rw_channel(),
        LockKind::Permits | LockKind::Number => name.semaphore_channel(),
    }
}
