//! Keeps the gauge of connected clients up to date.
//!
//! The state depends on every node and on the slot map, so a task samples it.

use std::sync::Arc;
use std::time::Duration;

use super::shared::Shared;
use crate::telemetry::Presence;

const INTERVAL: Duration = Duration::from_millis(500);

pub(in crate::engine) fn report_connection(shared: &Arc<Shared>, address: String) {
    let client = Arc::clone(shared);
    let mut gauge = Presence::connected(address);
    gauge.set(client.store.is_fully_connected());
    shared.spawn_renewal(async move {
        loop {
            tokio::select! {
                _ = client.shutdown.triggered() => return,
                () = client.clock.sleep(INTERVAL) => gauge.set(client.store.is_fully_connected()),
            }
        }
    });
}
