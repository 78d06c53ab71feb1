//! Durations and assertions that tolerate a stall of about one second on a real clock.
//!
//! Functions that take a [`Kind`] are exact on the memory store, which the conformance suite runs
//! on tokio's paused clock.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Lease, LeaseState};
use tokio::time::Instant;

use crate::time::ROUNDING;
use crate::{Kind, eventually, limit};

/// A fixed lease that must outlast the next few steps and then expire.
pub const LEASE: Duration = Duration::from_millis(1_500);

/// A timeout that a running server must meet and a paused server must exceed.
pub const REPLY_TIMEOUT: Duration = Duration::from_millis(1_200);

/// Returns the upper bound for a step that waits for no timer.
pub fn at_once(kind: Kind) -> Duration {
    limit(kind, Duration::ZERO)
}

/// Returns a timeout for an acquire that must report a busy lock. On Redis it has to cover a round
/// trip, because an acquire that receives no reply returns an error instead.
pub fn busy_timeout(kind: Kind) -> Duration {
    match kind {
        Kind::Memory | Kind::Local => Duration::from_millis(200),
        Kind::Redis => REPLY_TIMEOUT,
    }
}

/// Returns `true` if a lease requested after `begun` can have expired, drift margin included.
pub fn may_have_expired(begun: Instant, lease: Duration) -> bool {
    begun.elapsed() + lease / 100 + ROUNDING >= lease
}

/// Asserts that `condition` is true now on the paused clock, or eventually on a real one.
pub async fn settles(kind: Kind, what: &str, condition: impl Fn() -> bool) {
    match kind {
        Kind::Memory => assert!(condition(), "expected that {what}"),
        Kind::Local | Kind::Redis => eventually(what, async || condition()).await,
    }
}

/// Asserts that a renewed lease is held. After a stall it is uncertain until the next renewal.
pub async fn assert_held(kind: Kind, lease: Lease) {
    settles(kind, "the lease is held", || {
        lease.state() == LeaseState::Held
    })
    .await;
}

/// Asserts that no waiter of `client` fell back to a timer.
#[track_caller]
pub fn assert_no_timer_wake(client: &Client) {
    assert_eq!(stats(client).woken_by_timer, 0);
}
