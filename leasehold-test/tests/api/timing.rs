//! Durations and assertions that tolerate a stall of about one second on a real clock.
//!
//! Functions that take a [`Kind`] are exact on the memory store, which the conformance suite runs
//! on tokio's paused clock.

use std::fmt::Debug;
use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Error, Lease, LeaseState};
use leasehold_test::{HANG, Kind, eventually};
use tokio::time::{Instant, sleep};

/// The TTL of a lease that must survive by renewal.
pub(crate) const TTL: Duration = Duration::from_secs(2);

/// Long enough for a lease of [`TTL`] to expire unless it is renewed.
pub(crate) const PAST_TTL: Duration = Duration::from_millis(2_100);

/// A fixed lease that must outlast the next few steps and then expire.
pub(crate) const LEASE: Duration = Duration::from_millis(1_500);

/// A timeout that a running server must meet and a paused server must exceed.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_millis(1_200);

/// Timers and expiry times are each rounded up to a millisecond.
const ROUNDING: Duration = Duration::from_millis(5);

/// Returns the upper bound for a step that takes `expected`: on a real clock, the hang guard.
pub(crate) fn limit(kind: Kind, expected: Duration) -> Duration {
    match kind {
        Kind::Memory => expected + ROUNDING,
        Kind::Local | Kind::Redis => HANG,
    }
}

/// Returns the upper bound for a step that waits for no timer.
pub(crate) fn at_once(kind: Kind) -> Duration {
    limit(kind, Duration::ZERO)
}

/// Returns a timeout for an acquire that must report a busy lock. On Redis it has to cover a round
/// trip, because an acquire that receives no reply returns an error instead.
pub(crate) fn busy_timeout(kind: Kind) -> Duration {
    match kind {
        Kind::Memory | Kind::Local => Duration::from_millis(200),
        Kind::Redis => REPLY_TIMEOUT,
    }
}

/// Asserts that an acquire that started at `begun` waited for its timeout.
#[track_caller]
pub(crate) fn assert_timed_out(kind: Kind, begun: Instant, timeout: Duration) {
    let earliest = match kind {
        Kind::Memory => timeout,
        // The client returns early if less time remains than its last request took.
        Kind::Local | Kind::Redis => timeout / 2,
    };
    let took = begun.elapsed();
    assert!(took >= earliest && took < limit(kind, timeout), "{took:?}");
}

/// Returns `true` if a lease requested after `begun` can have expired, drift margin included.
pub(crate) fn may_have_expired(begun: Instant, lease: Duration) -> bool {
    begun.elapsed() + lease / 100 + ROUNDING >= lease
}

/// Asserts that `condition` is true now on the paused clock, or eventually on a real one.
pub(crate) async fn settles(kind: Kind, what: &str, condition: impl Fn() -> bool) {
    match kind {
        Kind::Memory => assert!(condition(), "expected that {what}"),
        Kind::Local | Kind::Redis => eventually(what, async || condition()).await,
    }
}

/// Asserts that a renewed lease is held. After a stall it is uncertain until the next renewal.
pub(crate) async fn assert_held(kind: Kind, lease: Lease) {
    settles(kind, "the lease is held", || {
        lease.state() == LeaseState::Held
    })
    .await;
}

/// Asserts that a renewal detected the loss before the lease expired.
#[track_caller]
pub(crate) fn assert_lost_at_renewal<T: Debug>(result: leasehold::Result<T>) {
    let detected = matches!(result, Err(Error::Lost("the store no longer has it")));
    assert!(detected, "{result:?}");
}

/// Asserts that no waiter of `client` fell back to a timer.
#[track_caller]
pub(crate) fn assert_no_timer_wake(client: &Client) {
    assert_eq!(stats(client).woken_by_timer, 0);
}

/// Waits until the waiters of `client` have subscribed and made the retry that follows, so that
/// only a notification or a timer can wake them. Requires a current-thread runtime.
pub(crate) async fn waiters_parked(client: &Client) {
    eventually("every subscription is confirmed", async || {
        let seen = stats(client);
        seen.listening > 0 && seen.live == seen.listening
    })
    .await;
    // The sleep yields to the waiters. The query then follows their retries on the same connection.
    sleep(Duration::from_millis(1)).await;
    client.status("unused").await.unwrap();
}
