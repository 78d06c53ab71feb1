//! The campaign of `leasehold elect`.

use std::time::Duration;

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

/// Waits until this process is the leader, through outages of any length.
pub(super) async fn campaign(
    client: &Client,
    store: &StoreConfig,
    task: &Run,
    value: &str,
) -> Result<AnyGuard, Error> {
    let election = client.election(&task.locks.names[0]);
    let election = election.ttl(task.lease.length()).outage(OUTAGE_TIMEOUT);
    let mut next_report = Instant::now();
    loop {
        match election.campaign(value).await {
            Err(error) if may_recover(&error, store) => {
                if Instant::now() >= next_report {
                    next_report = Instant::now() + REPORT_INTERVAL;
                    let error = store.sources.describe(&error);
                    print_stderr(&format!("{error}; still campaigning"));
                }
                sleep(RETRY_DELAY).await;
            }
            result => return result.map(AnyGuard::Leader),
        }
    }
}

/// Returns `true` if a client that has connected before can outlast `error`.
fn may_recover(error: &Error, store: &StoreConfig) -> bool {
    match error {
        Error::Refused(Refusal::Auth(_)) => store.url_file.is_some(),
        Error::Refused(Refusal::Tls(_)) => true,
        other => other.is_retryable(),
    }
}
