//! What a person sees while waiting for a lock.

use std::convert::Infallible;
use std::future::pending;
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use leasehold::{Client, Holder};
use rustix::process::getpgrp;
use rustix::termios::{tcgetpgrp, tcgetwinsize};

use super::look;
use crate::config::Lock;
use crate::{output, view};

/// Back to the start of the line, and erase it.
const CLEAR: &str = "\r\x1b[K";

/// Says if the wait is for a `run` that waits for us.
pub(super) async fn warn(client: &Client, locks: &[Lock]) {
    let around = |variable| std::env::var(variable).unwrap_or_default();
    let (names, holds) = (around("LEASEHOLD_NAME"), around("LEASEHOLD_HOLD"));
    for lock in locks {
        if !names.lines().any(|name| name == lock.name) {
            continue;
        }
        // The identity of a hold is unique, so that the same one is of the same store.
        let outer = |holder: &Holder| holds.lines().any(|hold| hold == holder.hold.as_str());
        if let Ok(Some(status)) = look(client, lock).await
            && status.holders.iter().any(outer)
        {
            output::complain(&format!(
                "warning: deadlock: lock {:?} is held by the enclosing `leasehold run`; use \
                 --no-wait or --wait to avoid waiting forever",
                lock.name
            ));
        }
    }
}

/// Shows who holds what is waited for, each second, until dropped.
pub(super) async fn show(client: &Client, locks: &[Lock]) -> Infallible {
    if !io::stderr().is_terminal() {
        return pending().await;
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let line = Line;
    loop {
        line.show(&format!("waiting for {}", busy(client, locks).await));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The first that is not free, and who has it.
async fn busy(client: &Client, locks: &[Lock]) -> String {
    let mut last = String::new();
    for lock in locks {
        let (free, state) = match look(client, lock).await {
            Ok(Some(status)) => (status.is_free(), view::in_short(&status)),
            Ok(None) => (true, "free".to_owned()),
            Err(error) => (false, output::escaped(&error.to_string())),
        };
        last = format!("{}: {state}", output::escaped(&lock.name));
        if !free {
            break;
        }
    }
    last
}

/// A line on the terminal that goes away.
struct Line;

impl Line {
    fn show(&self, text: &str) {
        // In the background, the terminal belongs to others.
        if tcgetpgrp(io::stderr()).is_ok_and(|front| front == getpgrp()) {
            // A terminal that does not know its width says 0.
            let width = tcgetwinsize(io::stderr()).map_or(0, |size| usize::from(size.ws_col));
            let width = if width == 0 { 80 } else { width };
            // A line that wraps could not be erased.
            let text: String = text.chars().take(width - 1).collect();
            print(&format!("{CLEAR}{text}"));
        }
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        if tcgetpgrp(io::stderr()).is_ok_and(|front| front == getpgrp()) {
            print(CLEAR);
        }
    }
}

fn print(text: &str) {
    let _ = io::stderr().write_all(text.as_bytes());
}
