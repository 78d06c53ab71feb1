//! Tells the user what a subcommand is waiting for.

use std::convert::Infallible;
use std::future::pending;
use std::io::{self, IsTerminal};
use std::time::Duration;

use leasehold::{Client, Holder};
use tokio::time::sleep;

use super::client::lock_status;
use super::locks::AnyLock;
use super::status_line::StatusLine;
use crate::config::{Kind, LockRef, LockSpec, WaitLimit};
use crate::output::{escaped, print_stderr};
use crate::view;

/// Warns of a deadlock, then shows progress until dropped.
pub(super) async fn of_acquisition(
    clients: &[Client],
    _: &AnyLock,
    spec: &LockSpec,
    wait_limit: WaitLimit,
) -> Infallible {
    let (client, locks) = (&clients[0], spec.refs());
    let is_shared = matches!(spec.kind, Kind::Read | Kind::Permit(_));
    if wait_limit == WaitLimit::Unbounded && !is_shared {
        warn_of_deadlock(client, &locks).await;
    }
    show_progress(client, &locks).await
}

/// Warns if an enclosing `leasehold run` holds one of `locks`.
async fn warn_of_deadlock(client: &Client, locks: &[LockRef]) {
    let inherited = |variable| std::env::var(variable).unwrap_or_default();
    let (names, holds) = (inherited("LEASEHOLD_NAME"), inherited("LEASEHOLD_HOLD"));
    for lock in locks {
        if !names.lines().any(|name| name == lock.name) {
            continue;
        }
        // Hold IDs are globally unique, so a match also proves that the store is the same.
        let outer = |holder: &Holder| holds.lines().any(|hold| hold == holder.hold.as_str());
        if let Ok(Some(status)) = lock_status(client, lock).await
            && status.holders.iter().any(outer)
        {
            print_stderr(&format!(
                "warning: deadlock: lock {:?} is held by the enclosing `leasehold run`; use \
                 --no-wait or --wait to avoid waiting forever",
                lock.name
            ));
        }
    }
}

/// Shows the current holder once per second until dropped, if stderr is a terminal.
pub(super) async fn show_progress(client: &Client, locks: &[LockRef]) -> Infallible {
    if !io::stderr().is_terminal() {
        return pending().await;
    }
    sleep(Duration::from_secs(1)).await;
    let progress = StatusLine;
    loop {
        progress.show(&format!(
            "waiting for {}",
            describe_first_held(client, locks).await
        ));
        sleep(Duration::from_secs(1)).await;
    }
}

/// Describes the first lock that is held, or the last lock if all are free.
async fn describe_first_held(client: &Client, locks: &[LockRef]) -> String {
    let mut last = String::new();
    for lock in locks {
        let (free, state) = match lock_status(client, lock).await {
            Ok(Some(status)) => (status.is_free(), view::summary(&status)),
            Ok(None) => (true, "free".to_owned()),
            Err(error) => (false, escaped(&error.to_string())),
        };
        last = format!("{}: {state}", escaped(&lock.name));
        if !free {
            break;
        }
    }
    last
}
