//! Decides when a request on which a lease depends is worth sending on a second connection.

use std::time::Duration;

use super::shared::Shared;
use crate::model::{Name, Timestamp};
use crate::store::InFlight;

/// The shortest time between two attempts to find another connection.
const MIN_WAIT: Duration = Duration::from_millis(10);

/// Waits until a request for `name` is overdue and a copy would use another connection. The caller
/// must cancel this when the request has its outcome.
///
/// A request is overdue halfway to `lease_end`, which gives both connections the same time. Without
/// another connection, this tries again after half of what is left. Each time, it first passes the
/// request's age to `is_needed`.
pub(in crate::engine) async fn until_diverted(
    shared: &Shared,
    name: &Name,
    in_flight: &InFlight,
    lease_end: Timestamp,
    mut is_needed: impl FnMut(Duration) -> bool,
) {
    let clock = shared.clock;
    let started = clock.now();
    loop {
        let wait = lease_end.since(clock.now()) / 2;
        if wait < MIN_WAIT {
            return std::future::pending().await;
        }
        clock.sleep(wait).await;
        // A request that is not in flight still waits for a connection, and will report why.
        if let Some(connection) = in_flight.oldest()
            && is_needed(clock.now().since(started))
            && shared.store.divert_renewals(name, connection)
        {
            return;
        }
    }
}
