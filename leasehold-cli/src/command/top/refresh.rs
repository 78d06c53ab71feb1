//! Scans the store repeatedly, and limits the load that this causes.

use std::sync::Arc;
use std::time::Duration;

use leasehold::{Client, Error, Status};
use tokio::sync::Notify;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, timeout};

use super::purpose::{self, Purpose};
use crate::cli::Top;

/// The pause after a page, as a multiple of its duration. Requests take a tenth of the time.
const PAUSE_FACTOR: u32 = 9;
/// A page that waited for a failover would otherwise delay the next one by most of a minute.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The minimum pause after an error.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often a page may fail before a new scan starts.
const MAX_FAILURES: u32 = 10;

pub(super) enum Update {
    Page {
        locks: Vec<(Status, Purpose)>,
        /// The number of keys that this scan has covered.
        keys: u64,
        at: Instant,
    },
    /// The scan is complete.
    Finished { started: Instant },
    /// A page failed, and will be retried.
    Failed(Error),
}

/// Sends the results of one scan after another, until the receiver is dropped.
pub(super) async fn run(client: Client, args: Top, now: Arc<Notify>, updates: Sender<Update>) {
    let (mut scan, mut started) = (client.scan(&args.pattern), Instant::now());
    let mut failures = 0;
    loop {
        let requested = Instant::now();
        let page = scan.next_page().await;
        failures = if page.is_ok() { 0 } else { failures + 1 };
        let update = match page {
            Ok(Some(locks)) => Update::Page {
                at: Instant::now(),
                locks: purpose::add_to(&client, locks).await,
                keys: scan.keys_scanned(),
            },
            Ok(None) => Update::Finished { started },
            Err(error) => Update::Failed(error),
        };
        let min_pause = if failures > 0 {
            RETRY_DELAY
        } else {
            Duration::ZERO
        };
        let pause = (requested.elapsed() * PAUSE_FACTOR).clamp(min_pause, MAX_PAUSE);
        let is_finished = matches!(update, Update::Finished { .. });
        if updates.send(update).await.is_err() {
            return;
        }
        sleep(pause).await;
        if is_finished {
            let remaining = args.interval.saturating_sub(started.elapsed());
            let _ = timeout(remaining, now.notified()).await;
        }
        if is_finished || failures == MAX_FAILURES {
            failures = 0;
            (scan, started) = (client.scan(&args.pattern), Instant::now());
        }
    }
}
