//! Lets a restarted `run` wait while the locks of its killed predecessor are being recovered.
//!
//! The library knows of the recoveries in its directory. To make those of the helper processes
//! visible, a holder binds two socket names for its locks, and its helpers inherit one of them. If
//! only that name is bound, the holder has died. This decides only whether to wait, never whether
//! to release.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use leasehold::{Client, cli_support};
use tokio::time::{Instant, sleep};

use crate::config::{Run, StoreConfig};
use crate::platform::platform;

/// How many holders of one lock can be visible on a host.
const SLOTS: u8 = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time for a recovering process to connect and release.
const RELEASE_TIME: Duration = Duration::from_secs(3);

/// The sockets of a holder.
#[derive(Debug)]
pub(super) struct Presence {
    /// Closed first, so that a normal exit does not look like a death.
    helpers: UnixDatagram,
    _holder: UnixDatagram,
}

impl Presence {
    /// Returns `None` if no slot is free, or the system has no such sockets.
    pub(super) fn bind(store: &StoreConfig, task: &Run) -> Option<Self> {
        slots(store, task).find_map(|[holder, helpers]| {
            Some(Self {
                _holder: platform().bind_name(&holder)?,
                helpers: platform().bind_name(&helpers)?,
            })
        })
    }

    pub(super) fn for_helpers(&self) -> RawFd {
        self.helpers.as_raw_fd()
    }
}

/// Returns the socket names of the holder and of its helpers, for each slot of the task's locks.
fn slots(store: &StoreConfig, task: &Run) -> impl Iterator<Item = [String; 2]> {
    let servers = Vec::from_iter((0..store.urls.len()).map(|index| store.address_of(index)));
    let mut hasher = DefaultHasher::new();
    (servers, &store.prefix, task.locks.sorted_names()).hash(&mut hasher);
    let locks = hasher.finish();
    (0..SLOTS).map(move |slot| {
        ["holder", "helpers"].map(|role| format!("leasehold/{locks:x}/{slot}/{role}"))
    })
}

pub(super) fn is_being_recovered(clients: &[Client], store: &StoreConfig, task: &Run) -> bool {
    let is_listed = |client| {
        let mut names = task.locks.names.iter();
        names.any(|name| cli_support::is_recovering(client, name))
    };
    let has_only_helpers = |[holder, helpers]: [String; 2]| {
        platform().is_name_bound(&helpers) && !platform().is_name_bound(&holder)
    };
    // The helpers keep the recovery file locked, so check them first.
    store.recovery_delay.is_some()
        && !store.is_local()
        && (slots(store, task).any(has_only_helpers) || clients.iter().any(is_listed))
}

/// Returns how long the recovery can take if the predecessor had the same settings.
pub(super) fn expected_time(store: &StoreConfig, task: &Run) -> Duration {
    let delay = store.recovery_delay.unwrap_or_default();
    (task.grace + delay + RELEASE_TIME).min(task.lease.length())
}

/// Waits until the recovery has ended, or the locks have expired.
pub(super) async fn wait(clients: &[Client], store: &StoreConfig, task: &Run) {
    let start = Instant::now();
    while is_being_recovered(clients, store, task) && start.elapsed() < task.lease.length() {
        sleep(POLL_INTERVAL).await;
    }
}
