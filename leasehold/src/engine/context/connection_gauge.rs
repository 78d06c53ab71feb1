//! Keeps the gauges of a client's masters up to date: whether they are connected, or in a grace.
//!
//! The state depends on every node and on the slot map, so a task samples it.

use std::sync::Arc;
use std::time::Duration;

use super::shared::Shared;
use crate::store::Store;
use crate::telemetry::Presence;

const INTERVAL: Duration = Duration::from_millis(500);

pub(in crate::engine) fn report_connection(shared: &Arc<Shared>, address: &str) {
    let client = Arc::clone(shared);
    let mut in_grace = (shared.longest_lease).map(|_| Presence::in_grace(address));
    let mut connected = Presence::connected(address);
    let mut sample = move |store: &Store| {
        connected.set(store.is_fully_connected());
        if let Some(gauge) = &mut in_grace {
            gauge.set(store.has_master_in_grace());
        }
    };
    sample(&client.store);
    shared.spawn_renewal(async move {
        loop {
            tokio::select! {
                _ = client.shutdown.triggered() => return,
                () = client.clock.sleep(INTERVAL) => sample(&client.store),
            }
        }
    });
}
