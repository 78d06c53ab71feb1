//! The task that samples the gauges whose values change without an event.

use std::sync::Arc;
use std::time::Duration;

use super::waits::Waits;
use crate::engine::context::shared::Shared;
use crate::engine::hold::watchdog::Watchdog;
use crate::telemetry::{Age, AgeGauges, Ages, Presence};

const INTERVAL: Duration = Duration::from_millis(500);

struct Sampler {
    shared: Arc<Shared>,
    watchdog: Arc<Watchdog>,
    waits: Arc<Waits>,
    ages: AgeGauges,
    /// `None` unless the store is Redis.
    connected: Option<Presence>,
    in_grace: Option<Presence>,
}

/// Starts the task, which runs until the client is closed. `address` names its servers, if any.
pub(in crate::engine) fn sample_gauges(
    shared: &Arc<Shared>,
    watchdog: &Arc<Watchdog>,
    waits: &Arc<Waits>,
    address: Option<&str>,
) {
    let mut sampler = Sampler {
        shared: Arc::clone(shared),
        watchdog: Arc::clone(watchdog),
        waits: Arc::clone(waits),
        ages: AgeGauges::new(&shared.telemetry),
        in_grace: address.map(Presence::in_grace),
        connected: address.map(Presence::connected),
    };
    sampler.sample();
    let client = Arc::clone(shared);
    shared.spawn_renewal(async move {
        loop {
            tokio::select! {
                _ = client.shutdown.triggered() => return,
                () = sampler.until_due() => sampler.sample(),
            }
        }
    });
}

impl Sampler {
    /// An idle client of another store sets no timer, so a test can skip ahead on a paused clock.
    async fn until_due(&self) {
        if self.connected.is_none() && self.ages.is_empty() {
            self.shared.telemetry.activity().await;
        }
        self.shared.clock.sleep(INTERVAL).await;
    }

    fn sample(&mut self) {
        let Shared { store, clock, .. } = &*self.shared;
        if let Some(gauge) = &mut self.connected {
            gauge.set(store.is_fully_connected());
        }
        if let Some(gauge) = &mut self.in_grace {
            gauge.set(store.grace().is_some_and(|it| it.remaining().is_some()));
        }
        let mut ages = Ages::new();
        for (age, oldest) in [
            (Age::LongestWait, self.waits.oldest_by_label()),
            (Age::OldestHold, self.watchdog.oldest_by_label()),
        ] {
            for (label, started) in oldest {
                ages.insert((age, label), clock.now().since(started));
            }
        }
        self.ages.set(ages);
    }
}
