//! The campaign of `leasehold elect`.

use std::time::Duration;

use leasehold::cli_support::prepare_retry;
use leasehold::{Client, Error, Refusal};
use tokio::time::{Instant, sleep};

use crate::config::{Run, StoreConfig};
use crate::locking::locks::AnyGuard;
use crate::output::print_stderr;

/// How long the store may be unavailable before that is reported.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// The minimum time between two reports of an outage.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The delay after a failed campaign.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// For how long a candidate that has worked retries a rejection: of a fixed password, of a permission,
/// or with an unknown error. The library's loops have the same limit.
const REJECTION_LIMIT: Duration = Duration::from_secs(30);

/// Waits until this process is the leader, through outages of any length.
///
/// `has_led` is `true` if this process has been the leader before.
pub(super) async fn campaign(
    client: &Client,
    store: &StoreConfig,
    task: &Run,
    value: &str,
    has_led: bool,
) -> Result<AnyGuard, Error> {
    let name = &task.locks.names[0];
    let election = client.election(name);
    let election = if task.locks.keep_keys {
        election.keep_keys()
    } else {
        election
    };
    let election = election.ttl(task.lease.length()).outage(OUTAGE_TIMEOUT);
    let mut next_report = Instant::now();
    let mut access = if has_led {
        Access::Works
    } else {
        Access::Untested
    };
    loop {
        let result = match access {
            Access::Works => election.campaign(value).await,
            // A campaign that waits does not show whether the store has replied to it.
            Access::Untested | Access::RejectedSince(_) => election.try_campaign(value).await,
        };
        match result {
            Ok(leader) => return Ok(AnyGuard::Leader(leader)),
            Err(Error::Busy | Error::Lost(_)) => access = Access::Works,
            Err(error) if error.grace_remaining().is_some() => access = Access::Works,
            Err(error)
                if may_recover(&error, store)
                    || (access.may_return() && prepare_retry(client, name, &error)) =>
            {
                if Instant::now() >= next_report {
                    next_report = Instant::now() + REPORT_INTERVAL;
                    let error = store.sources.describe(&error);
                    print_stderr(&format!("{error}; still campaigning"));
                }
                sleep(RETRY_DELAY).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Whether the store accepts this candidate's requests.
#[derive(Clone, Copy)]
enum Access {
    Untested,
    Works,
    /// The time of the first rejection since the last reply.
    RejectedSince(Instant),
}

impl Access {
    /// Records a permanent error. Returns `true` if a rejection may still pass.
    fn may_return(&mut self) -> bool {
        if matches!(self, Self::Works) {
            *self = Self::RejectedSince(Instant::now());
        }
        matches!(self, Self::RejectedSince(since) if since.elapsed() < REJECTION_LIMIT)
    }
}

/// Returns `true` if a client that has connected before can outlast `error` without a limit.
fn may_recover(error: &Error, store: &StoreConfig) -> bool {
    match error {
        Error::Refused(Refusal::Auth(_)) => store.url_file.is_some(),
        Error::Refused(Refusal::Tls(_)) => true,
        other => other.is_retryable(),
    }
}
