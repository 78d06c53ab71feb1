//! What the tasks of a run share, and how each of them makes a call.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, Error, Result};
use leasehold_test::history::EventKind;
use tokio::sync::watch;

use super::draw::{any_scale, one_in};
use super::journal::{AnomalyKind, Call};
use super::plan::{Plan, ROUND, Rhythm};
use crate::world::deployment::Deployment;

pub(super) struct Shared {
    pub(super) plan: Plan,
    pub(super) deployment: Deployment,
    /// The hosts that have not been killed.
    pub(super) hosts: watch::Sender<Vec<Host>>,
    /// Set when tasks must finish their current call and exit.
    pub(super) is_over: watch::Sender<bool>,
    /// The highest value whose commit has succeeded, and when its call began.
    pub(super) committed: Mutex<(u64, Duration)>,
    /// When the call began that ran each period of the job.
    pub(super) job_runs: Mutex<BTreeMap<SystemTime, Duration>>,
}

/// One task of a host.
#[derive(Clone)]
pub(super) struct Worker {
    pub(super) shared: &'static Shared,
    /// One client, or one for each server of a RedLock.
    pub(super) clients: Vec<Client>,
    /// Tells the tasks of one host and one kind of work apart.
    pub(super) number: u32,
}

impl Worker {
    pub(super) fn plan(&self) -> &'static Plan {
        &self.shared.plan
    }

    pub(super) fn client(&self) -> &Client {
        &self.clients[0]
    }

    pub(super) fn may_stall(&self) -> bool {
        self.number >= self.plan().tasks
    }

    pub(super) fn is_over(&self) -> bool {
        *self.shared.is_over.borrow()
    }

    pub(super) async fn over(&self) {
        let mut is_over = self.shared.is_over.subscribe();
        is_over.wait_for(|is_over| *is_over).await.unwrap();
    }

    /// Waits before the next call. Often there is no pause, so that a release is still in flight.
    pub(super) async fn think(&self) {
        if self.plan().rhythm == Rhythm::Rounds {
            return next_round().await;
        }
        if one_in(3) {
            return;
        }
        let pause = any_scale(self.plan().duration() * self.plan().tasks / 16, 6);
        sleep(pause).await;
        self.align(pause).await;
    }

    /// Sometimes prolongs a pause to the next full second, so that requests are sent together.
    pub(super) async fn align(&self, pause: Duration) {
        let is_aligned = if self.plan().rhythm == Rhythm::Bursts {
            !one_in(4)
        } else {
            pause > Duration::from_millis(200) && one_in(2)
        };
        if is_aligned {
            sleep(Duration::from_millis((999 - now().subsec_millis()).into())).await;
        }
    }

    /// Awaits a call for as long as this caller likes.
    pub(super) async fn attempt<T>(
        &self,
        call: &Call,
        future: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        let patience = match self.plan().patience {
            _ if one_in(12) => Some(Duration::ZERO),
            None if one_in(8) => Some(any_scale(Duration::from_secs(4), 12)),
            patience => patience,
        };
        attempt_for(patience, call, future).await
    }
}

/// Awaits a call for at most `patience`. Records an error or a cancellation.
pub(super) async fn attempt_for<T>(
    patience: Option<Duration>,
    call: &Call,
    future: impl Future<Output = Result<T>>,
) -> Option<T> {
    let result = match patience {
        None => Some(future.await),
        // Without a delay, every reply arrives before a timer can fire.
        Some(Duration::ZERO) => tokio::select! {
            biased;
            result = future => Some(result),
            () = yield_a_few_times() => None,
        },
        Some(patience) => timeout(patience, future).await,
    };
    match result {
        Some(Ok(output)) => return Some(output),
        Some(Err(error)) => on_error(call, &error),
        None => call.record(&EventKind::Cancelled),
    }
    None
}

/// Waits until one of the first milliseconds of the next round.
pub(super) async fn next_round() {
    let start = now().as_secs() / ROUND.as_secs() * ROUND.as_secs();
    let jitter = Duration::from_millis(fastrand::u64(..5));
    sleep((Duration::from_secs(start) + ROUND + jitter).saturating_sub(now())).await;
}

pub(super) async fn yield_a_few_times() {
    for _ in 0..fastrand::u32(..4) {
        tokio::task::yield_now().await;
    }
}

fn on_error(call: &Call, error: &Error) {
    let kind = match error.grace_remaining() {
        Some(_) => AnomalyKind::InGrace,
        None => AnomalyKind::Failed,
    };
    call.report(kind, &error.to_string());
    call.record(&EventKind::Failed {
        error: error.to_string(),
        retryable: error.is_retryable() || matches!(error, Error::Lost(_)),
    });
}
