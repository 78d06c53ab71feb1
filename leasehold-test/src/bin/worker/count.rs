//! Updates the objects that have no owner: a semaphore without leases, and a latch.

use std::time::Duration;

use leasehold::{Client, OptionalExtension, Result};
use leasehold_test::Random;
use leasehold_test::history::EventKind;
use leasehold_test::worker::{LATCH, SEMAPHORE};
use tokio::time::timeout;

use crate::call::Call;

/// One update, which records its outcome when dropped.
struct Change<'a> {
    call: &'a Call,
    /// The change in the count. Until a reply arrives, this is the effect of a cancelled call.
    delta: i64,
    acknowledged: bool,
}

impl<'a> Change<'a> {
    /// Records the largest possible change. `if_cancelled` applies if the future is dropped.
    fn begin(call: &'a Call, max_delta: i64, if_cancelled: i64) -> Self {
        call.record(EventKind::Updating { delta: max_delta });
        let (delta, acknowledged) = (if_cancelled, false);
        Self {
            call,
            delta,
            acknowledged,
        }
    }

    /// Stores the outcome, given the change that the store reported.
    fn complete(&mut self, result: Result<i64>) {
        match result {
            Ok(delta) => (self.delta, self.acknowledged) = (delta, delta != 0),
            Err(error) => {
                // A request that certainly did not execute has no effect later either.
                self.delta *= i64::from(error.outcome_is_unknown());
                self.call.record(EventKind::Failed {
                    error: error.to_string(),
                    retryable: error.is_retryable(),
                });
            }
        }
    }
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        let (delta, acknowledged) = (self.delta, self.acknowledged);
        self.call.record(EventKind::Updated {
            delta,
            acknowledged,
        });
    }
}

/// Acquires or releases a few permits, with equal probability.
pub(crate) async fn permits(client: &Client, call: &Call, random: &mut Random) {
    let semaphore = client.counting_semaphore(SEMAPHORE.0);
    let permits = u32::try_from(random.between(1, 4)).expect("count out of range");
    let delta = i64::from(permits);
    let cancel_after = random.up_to(Duration::from_millis(10));
    // A cancelled acquire takes no permits, and a cancelled release still completes.
    if random.between(0, 2) == 0 {
        let mut change = Change::begin(call, delta, delta);
        let release = semaphore.release_many(permits);
        if let Ok(released) = timeout(cancel_after / 5, release).await {
            change.complete(released.map(|()| delta));
        }
        return;
    }
    let mut change = Change::begin(call, -delta, 0);
    let acquired = match random.between(0, 3) {
        0 => semaphore.try_acquire_many(permits).await.optional(),
        1 => {
            // A shorter timeout could expire before the first reply, which is an error.
            let wait = Duration::from_secs(1);
            semaphore
                .try_acquire_many_for(permits, wait)
                .await
                .optional()
        }
        _ => match timeout(cancel_after, semaphore.acquire_many(permits)).await {
            Ok(acquired) => acquired.map(Some),
            Err(_) => return,
        },
    };
    change.complete(acquired.map(|acquired| acquired.map_or(0, |()| -delta)));
}

/// Counts down a latch that never reaches zero.
pub(crate) async fn latch(client: &Client, call: &Call, random: &mut Random) {
    let latch = client.latch(LATCH.0);
    let mut change = Change::begin(call, -1, -1);
    let count_down = timeout(random.up_to(Duration::from_millis(4)), latch.count_down());
    if let Ok(counted) = count_down.await {
        change.complete(counted.map(|()| -1));
    }
}
