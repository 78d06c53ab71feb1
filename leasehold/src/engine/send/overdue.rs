//! Decides when a request on which a lease depends is worth sending on a second connection.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;

use crate::engine::context::shared::Shared;
use crate::error::Error;
use crate::model::{Name, Timestamp};
use crate::store::InFlight;

/// The shortest time between two attempts to find another connection.
const MIN_WAIT: Duration = Duration::from_millis(10);

/// Why such a request failed.
pub(in crate::engine) struct Failure {
    pub(in crate::engine) error: Error,
    /// It was refused, as opposed to a timeout or an I/O failure.
    pub(in crate::engine) rejected: bool,
}

/// A request that must succeed before a lease ends.
pub(in crate::engine) struct LeaseRequest<'a> {
    pub(in crate::engine) shared: &'a Shared,
    pub(in crate::engine) name: &'a Name,
    pub(in crate::engine) in_flight: Arc<InFlight>,
    pub(in crate::engine) lease_end: Timestamp,
}

impl LeaseRequest<'_> {
    /// Awaits `first`, and also a `copy` of it if it is overdue. The first reply counts.
    ///
    /// Whenever the request is overdue, this passes its age to `is_needed`.
    pub(in crate::engine) async fn with_copy(
        &self,
        first: impl Future<Output = Result<(), Failure>>,
        is_needed: impl Fn(Duration) -> bool,
        copy: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let mut first = pin!(first);
        tokio::select! {
            biased;
            result = &mut first => return result,
            () = self.until_diverted(is_needed) => {}
        }
        let copy = pin!(copy);
        match select(first, copy).await.factor_first() {
            (Err(failure), other) if !failure.rejected => other.await,
            (result, _) => result,
        }
    }

    /// Waits until the request is overdue, and a copy would use another connection.
    ///
    /// It is overdue after two fifths of what is left of the lease. That leaves time for a copy
    /// before the last third of the TTL, in which the CLI may terminate its command. Without
    /// another connection, this tries again by the same rule.
    async fn until_diverted(&self, is_needed: impl Fn(Duration) -> bool) {
        let clock = self.shared.clock;
        let started = clock.now();
        loop {
            let wait = self.lease_end.since(clock.now()) / 5 * 2;
            if wait < MIN_WAIT {
                return std::future::pending().await;
            }
            clock.sleep(wait).await;
            // A request that is not in flight still waits for a connection, and will report why.
            if let Some(connection) = self.in_flight.oldest()
                && is_needed(clock.now().since(started))
                && let Some(connections) = self.shared.store.connections()
                && connections.divert_renewals(self.name, connection)
            {
                return;
            }
        }
    }
}
