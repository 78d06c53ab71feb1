//! Connection faults at every point of the commands that convert a read-write lock, with the call
//! either awaited or canceled. The simulation covers the other commands, without real sockets.

mod downgrade;
mod writers;

use std::time::Duration;

/// Expiry cannot hide a missing release.
const LEASE: Duration = Duration::from_secs(60);
/// The response timeout on a stalled connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
