//! Hang guards, and durations and bounds that tolerate a stall of about one second.
//!
//! Functions that take a [`Kind`] are exact on the memory store, which the conformance suite runs
//! on tokio's paused clock.

use std::panic::Location;
use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Lease, LeaseState};
use tokio::time::Instant;

use crate::Kind;

/// The hang guard for one step, such as a reply or a wake-up. It is below the default TTL of 30 s,
/// so that an expiring lease cannot pass for the release or notification that a test waits for.
pub const HANG: Duration = Duration::from_secs(20);

/// The hang guard for a whole test.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(180);

/// The shortest TTL with which a renewed lease survives a stall of one second.
pub const TTL: Duration = Duration::from_secs(2);

/// A lease of [`TTL`] needs at least two renewals to last this long.
pub const PAST_TTL: Duration = Duration::from_millis(2750);

/// The timeout of an acquire that must report a busy lock. It has to cover the first reply:
/// without one, the acquire fails instead.
pub const WAIT: Duration = Duration::from_millis(1500);

/// A fixed lease that must outlast the next few steps and then expire.
pub const LEASE: Duration = Duration::from_millis(1_500);

/// A timeout that a running server must meet and a paused server must exceed.
pub const REPLY_TIMEOUT: Duration = Duration::from_millis(1_200);

/// A lease or timeout that outlasts every hang guard.
pub const LONG: Duration = Duration::from_secs(600);

/// Timers and expiry times are each rounded up to a millisecond.
pub const ROUNDING: Duration = Duration::from_millis(5);

/// Returns how long a soak test runs: `SOAK` seconds if that is set, otherwise `default`.
///
/// # Panics
///
/// If `SOAK` is not a number.
#[must_use]
pub fn soak(default: Duration) -> Duration {
    match std::env::var("SOAK") {
        Ok(text) => Duration::from_secs(text.parse().expect("SOAK must be a number of seconds")),
        Err(_) => default,
    }
}

/// Runs `work` under the hang guard for a whole test.
///
/// # Panics
///
/// If `work` takes longer than [`TEST_TIMEOUT`].
pub async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TEST_TIMEOUT, work).await {
        Ok(done) => done,
        Err(_) => panic!("{what} timed out"),
    }
}

/// Runs `work` on a new thread, under the hang guard for a whole test.
///
/// # Panics
///
/// If `work` panics or takes longer than [`TEST_TIMEOUT`].
pub fn within_blocking<T: Send + 'static>(
    what: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (done, wait) = std::sync::mpsc::channel();
    // Without the box, each caller would compile its own copy of `thread::spawn`.
    let run: Box<dyn FnOnce() + Send> = Box::new(move || drop(done.send(work())));
    let thread = std::thread::spawn(run);
    match wait.recv_timeout(TEST_TIMEOUT) {
        Ok(value) => value,
        Err(std::sync::mpsc::RecvTimeoutError::Timeout) => panic!("{what} timed out"),
        Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => match thread.join() {
            Err(cause) => std::panic::resume_unwind(cause),
            Ok(()) => panic!("{what} ended without a result"),
        },
    }
}

/// Polls `condition` until it is true. Use this only where there is no event to await.
///
/// # Panics
///
/// If it is still false after [`HANG`].
pub async fn eventually(what: &str, condition: impl AsyncFnMut() -> bool) {
    eventually_within(HANG, what, condition).await;
}

/// Like [`eventually`], with a custom timeout.
///
/// # Panics
///
/// If the condition is still false after `timeout`.
pub async fn eventually_within(
    timeout: Duration,
    what: &str,
    mut condition: impl AsyncFnMut() -> bool,
) {
    let started = Instant::now();
    while !condition().await {
        assert!(
            started.elapsed() < timeout,
            "timed out waiting until {what}"
        );
        // Back off, so that long waits do not take CPU time from the other tests.
        let backoff = started.elapsed() / 10;
        tokio::time::sleep(backoff.clamp(Duration::from_millis(2), Duration::from_millis(50)))
            .await;
    }
}

/// Awaits one step of a test.
///
/// # Panics
///
/// If `future` takes longer than [`HANG`].
#[track_caller]
pub fn step<T>(what: &str, future: impl Future<Output = T>) -> impl Future<Output = T> {
    let (caller, future) = (Location::caller(), Box::pin(future));
    async move {
        let result = tokio::time::timeout(HANG, future).await;
        result.unwrap_or_else(|_| panic!("timed out waiting for {what} at {caller}"))
    }
}

/// Returns the upper bound for a step that takes `expected`: on a real clock, the hang guard.
/// Tests on the memory store must use the paused clock.
#[must_use]
pub fn limit(kind: Kind, expected: Duration) -> Duration {
    match kind {
        Kind::Memory => expected + ROUNDING,
        Kind::Local | Kind::Redis => HANG,
    }
}

/// Asserts that an acquire that started at `started` waited for its timeout.
#[track_caller]
pub fn assert_timed_out(kind: Kind, started: Instant, timeout: Duration) {
    let took = started.elapsed();
    assert!(took >= timeout && took < limit(kind, timeout), "{took:?}");
}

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
