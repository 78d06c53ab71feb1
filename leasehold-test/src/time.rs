//! Bounds on how long a test may take.

use std::time::Duration;

/// The hang guard for one step, such as a reply or a wake-up. It is below the default TTL of 30 s,
/// so that an expiring lease cannot pass for the release or notification that a test waits for.
pub const HANG: Duration = Duration::from_secs(20);

/// The hang guard for a whole test.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(180);

/// How long to go on with what finds the more the longer it runs: as many seconds as `SOAK` says,
/// else this long.
///
/// # Panics
///
/// When `SOAK` is no number.
#[must_use]
pub fn soak(usual: Duration) -> Duration {
    match std::env::var("SOAK") {
        Ok(text) => Duration::from_secs(text.parse().expect("SOAK must be a number of seconds")),
        Err(_) => usual,
    }
}

/// Runs `work`, and ends the test when it hangs.
///
/// # Panics
///
/// When `work` takes longer than [`TEST_TIMEOUT`].
pub async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TEST_TIMEOUT, work).await {
        Ok(done) => done,
        Err(_) => panic!("{what} hangs"),
    }
}

/// Runs `work` on a thread of its own, and ends the test when it hangs or panics.
///
/// # Panics
///
/// When `work` panics or takes longer than [`TEST_TIMEOUT`].
pub fn in_time<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, wait) = std::sync::mpsc::channel();
    let thread = std::thread::spawn(move || {
        let _ = done.send(work());
    });
    match wait.recv_timeout(TEST_TIMEOUT) {
        Ok(value) => value,
        Err(std::sync::mpsc::RecvTimeoutError::Timeout) => panic!("{what} hangs"),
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
    soon(HANG, what, condition).await;
}

/// The same for what may take so long.
///
/// # Panics
///
/// When it is still false after that time.
pub async fn soon(longest: Duration, what: &str, mut fact: impl AsyncFnMut() -> bool) {
    let begun = tokio::time::Instant::now();
    while !fact().await {
        assert!(begun.elapsed() < longest, "it never came true that {what}");
        // Back off, so that long waits do not take CPU time from the other tests.
        let backoff = begun.elapsed() / 10;
        tokio::time::sleep(backoff.clamp(Duration::from_millis(2), Duration::from_millis(50)))
            .await;
    }
}
