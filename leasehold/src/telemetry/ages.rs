//! The gauges of the longest wait and the oldest hold.
//!
//! All clients of a process share a series, and a gauge cannot take a maximum. So this module keeps
//! the latest value of each client.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::labels::{Age, MetricLabel};
use super::locks::Telemetry;
use super::relay::relay;

/// The gauge, the store and the text of the label.
type SeriesKey = (Age, (&'static str, String));

/// The values of each series, with the numbers of their clients.
static VALUES: Mutex<BTreeMap<SeriesKey, BTreeSet<(Duration, u64)>>> = Mutex::new(BTreeMap::new());
static NEXT_CLIENT: AtomicU64 = AtomicU64::new(0);

/// One client's values. A label without a wait or a hold has no entry.
pub(crate) type Ages = BTreeMap<(Age, MetricLabel), Duration>;

/// Contributes one client's values to the gauges until it is dropped.
pub(crate) struct AgeGauges {
    telemetry: Arc<Telemetry>,
    client: u64,
    reported: Ages,
    /// Shared with each update that has not reached the recorder yet.
    pending: Arc<()>,
}

impl AgeGauges {
    pub(crate) fn new(telemetry: &Arc<Telemetry>) -> Self {
        Self {
            telemetry: Arc::clone(telemetry),
            client: NEXT_CLIENT.fetch_add(1, Ordering::Relaxed),
            reported: Ages::new(),
            pending: Arc::default(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reported.is_empty()
    }

    /// Skips the values while earlier ones wait for a subscriber or recorder that blocks.
    pub(crate) fn set(&mut self, new: Ages) {
        if Arc::strong_count(&self.pending) == 1 {
            self.report(new);
        }
    }

    fn report(&mut self, new: Ages) {
        if self.is_empty() && new.is_empty() {
            return;
        }
        let old = std::mem::replace(&mut self.reported, new.clone());
        let (telemetry, client) = (Arc::clone(&self.telemetry), self.client);
        let pending = Arc::clone(&self.pending);
        relay(move || {
            let _pending = pending;
            // The lock also keeps an older maximum from overwriting a newer one.
            let mut all = VALUES.lock().unwrap_or_else(PoisonError::into_inner);
            let added = new.keys().filter(|key| !old.contains_key(key));
            for key @ &(age, label) in old.keys().chain(added) {
                telemetry.metrics.with_series(label, |series| {
                    let values = all.entry((age, series.key())).or_default();
                    if let Some(&value) = old.get(key) {
                        values.remove(&(value, client));
                    }
                    values.extend(new.get(key).map(|&value| (value, client)));
                    series.set_age(age, values.last().map_or(Duration::ZERO, |last| last.0));
                    if values.is_empty() {
                        all.remove(&(age, series.key()));
                    }
                });
            }
        });
    }
}

impl Drop for AgeGauges {
    fn drop(&mut self) {
        self.report(Ages::new());
    }
}
