//! Access to an engine's internals for `testing`.

use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) use super::send::dispatch;
pub(crate) use super::spec::hold::HoldSpec;
use super::spec::kind::Kind;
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
    engine.subscribe(name, channel, Poller::Itself)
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

/// A snapshot of a client's internal counters and resource usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The number of waiter wakeups caused by a notification.
    pub woken_by_message: u64,
    /// The number of waiter wakeups caused by possibly missed notifications.
    pub woken_by_gap: u64,
    /// The number of waiter wakeups caused by the lease expiry timer.
    pub woken_by_timer: u64,
    /// The number of waiter wakeups caused by a poll, including the slow poll.
    pub woken_to_look: u64,
    /// The number of renewal batches sent.
    pub renewal_batches: u64,
    /// The number of times that the watchdog has checked a hold for a loss between renewals.
    pub checks: u64,
    /// The number of times that a waiter has postponed a request to let other clients go first.
    pub yields_started: u64,
    /// The number of those yields that have ended.
    pub yields_ended: u64,
    /// The number of holds registered with the watchdog.
    pub watched: usize,
    /// The number of pub/sub channels that have subscribers.
    pub listening: usize,
    /// The number of channels whose subscription is confirmed and active.
    pub live: usize,
    /// The number of wait queues, including those tracked for fair lock heartbeats.
    pub lines: usize,
    /// The number of owners that hold or are acquiring a lock.
    pub owners: usize,
    /// The number of background releases and other writes that have not received a reply.
    pub owed: usize,
}

impl Stats {
    /// Returns the number of internal resources in use, which is 0 once all calls have finished and
    /// all guards are released.
    #[must_use]
    pub fn left(&self) -> usize {
        self.watched + self.listening + self.lines + self.owners + self.owed
    }
}

pub(crate) fn stats(engine: &Engine) -> Stats {
    let counters = &engine.shared.counters;
    let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
    let woken_by = |cause: WakeCause| read(&counters.wakeups[cause as usize]);
    let (listening, live) = engine.subscriptions.counts();
    let background = engine.shared.reaper.stats();
    Stats {
        woken_by_message: woken_by(WakeCause::Message),
        woken_by_gap: woken_by(WakeCause::Gap),
        woken_by_timer: woken_by(WakeCause::Timer),
        woken_to_look: woken_by(WakeCause::Poll),
        renewal_batches: read(&counters.renewal_batches),
        checks: read(&counters.checks),
        yields_started: read(&counters.yields_started),
        yields_ended: read(&counters.yields_ended),
        watched: engine.watchdog.holds().len(),
        listening,
        live,
        lines: engine.wait_queues.len() + engine.heartbeats.len(),
        owners: engine.owners.len(),
        owed: background.pending + background.other_writes,
    }
}
