//! The loop in which callers compete for the lock.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_sim::OptionalExtension;
use leasehold_sim::sim::time::{now, sleep};

use super::Caller;
use crate::scenarios::support::millis;

#[derive(Clone, Copy)]
pub(super) struct Workload {
    /// The argument of `try_lock_for`. Without one, the callers use `try_lock`.
    pub(super) timeout: Option<Duration>,
    pub(super) hold: Duration,
    /// Whether a caller sleeps for a short random time between its calls.
    pub(super) sleeps_between_calls: bool,
}

impl Workload {
    /// Returns the times at which each caller acquired the lock, from zero to `duration`.
    pub(super) async fn run(self, callers: &[Caller], duration: Duration) -> Vec<Vec<Duration>> {
        let started = now();
        let compete = |caller: &Caller| {
            let lock = caller.lock.clone();
            caller.host.spawn(async move {
                let mut grants = vec![];
                while now() - started < duration {
                    let result = match self.timeout {
                        Some(timeout) => lock.try_lock_for(timeout).await.optional(),
                        None => lock.try_lock().await.optional(),
                    };
                    if let Some(guard) = result.unwrap() {
                        grants.push(now() - started);
                        sleep(self.hold).await;
                        guard.release().await.unwrap();
                    }
                    if self.sleeps_between_calls {
                        sleep(millis(fastrand::u64(1..20))).await;
                    }
                }
                // Even a starved caller acquires the lock once the others have stopped.
                grants.retain(|&at| at < duration);
                grants
            })
        };
        try_join_all(callers.iter().map(compete)).await.unwrap()
    }
}
