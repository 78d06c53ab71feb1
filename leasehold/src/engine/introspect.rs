//! Access to an engine's internals for `testing`.

use std::sync::atomic::Ordering;

use super::base::kind::Kind;
pub(crate) use super::base::{dispatch, spec::HoldSpec};
use super::state::Engine;
use super::wait::slow_poll::Observation;
use super::wait::subscriptions::Poller;
pub(crate) use super::wait::subscriptions::Subscription;
use crate::model::{Name, Timestamp};
use crate::store::{RequestOptions, Store};
use crate::telemetry::WakeCause;

pub(crate) fn store(engine: &Engine) -> &Store {
    &engine.shared.store
}

/// Returns the store, and the options for one request to it.
pub(crate) fn target(engine: &Engine) -> (&Store, RequestOptions) {
    let options = RequestOptions::new(engine.shared.call_deadline());
    (&engine.shared.store, options)
}

/// Subscribes to the notifications of a mutex, as a waiter does.
#[allow(dead_code, reason = "only `leasehold-shuttle` calls it")]
pub(crate) fn subscribe(engine: &Engine, name: &Name) -> Subscription {
    let channel = name.mutex_channel();
    Subscription::new(
        &engine.shared,
        &engine.subscriptions,
        name,
        channel,
        Poller::Itself,
    )
}

/// Waits until `subscription` becomes active, or else for a notification.
#[allow(dead_code, reason = "only `leasehold-shuttle` calls it")]
pub(crate) async fn wait(subscription: &mut Subscription) {
    subscription
        .wait((Timestamp::NEVER, None), Observation::BUSY)
        .await;
}

/// Sets the defaults of new mutex handles, unless they are already set.
pub(crate) fn set_mutex_defaults(engine: &Engine, kind: Kind, fenced: bool) {
    let _ = engine.test_defaults.set((kind, fenced));
}

pub(crate) fn set_slow_poll(engine: &Engine, enabled: bool) {
    engine.shared.slow_poll.store(enabled, Ordering::Relaxed);
}

pub(crate) fn wakeups(engine: &Engine, cause: WakeCause) -> u64 {
    engine.shared.stats.wakeups[cause as usize].load(Ordering::Relaxed)
}

pub(crate) fn renewal_batches(engine: &Engine) -> u64 {
    engine.shared.stats.renewal_batches.load(Ordering::Relaxed)
}

pub(crate) fn checks(engine: &Engine) -> u64 {
    engine.shared.stats.checks.load(Ordering::Relaxed)
}

pub(crate) fn yields_started(engine: &Engine) -> u64 {
    engine.shared.stats.yields_started.load(Ordering::Relaxed)
}

pub(crate) fn yields_ended(engine: &Engine) -> u64 {
    engine.shared.stats.yields_ended.load(Ordering::Relaxed)
}

/// The number of each resource that an engine has in use.
pub(crate) struct Usage {
    pub(crate) watched_holds: usize,
    pub(crate) channels: usize,
    pub(crate) active_channels: usize,
    pub(crate) queues: usize,
    pub(crate) owners: usize,
    pub(crate) pending_releases: usize,
}

pub(crate) fn usage(engine: &Engine) -> Usage {
    let (channels, active_channels) = engine.subscriptions.counts();
    Usage {
        watched_holds: engine.watchdog.holds().len(),
        channels,
        active_channels,
        queues: engine.wait_queues.len() + engine.heartbeats.len(),
        owners: engine.owners.len(),
        pending_releases: engine.shared.reaper.stats().pending,
    }
}
