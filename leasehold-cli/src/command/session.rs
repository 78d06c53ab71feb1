//! The phases of a subcommand that may wait: connect, acquire, show progress, clean up.

use std::convert::Infallible;
use std::future::pending;
use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::time::Duration;

use leasehold::{Client, Error, Holder};
use rustix::process::getpgrp;
use rustix::termios::{tcgetpgrp, tcgetwinsize};
use tokio::time::{Instant, sleep, timeout_at};

use super::client::{builder, connect, look};
use super::locks::{Held, Locks};
use crate::config::{self, Kind, Lock, Patience, Place};
use crate::exit::Exit;
use crate::output::{complain, escaped, quoted, span};
use crate::signals::Signals;
use crate::view;

/// Between two tries. A server that is down answers at once, and would be asked without an end.
const PAUSE: Duration = Duration::from_millis(250);
/// How long the store is told about a hold that is over anyway.
const FAREWELL: Duration = Duration::from_secs(1);
/// Back to the start of the line, and erase it.
const CLEAR: &str = "\r\x1b[K";

/// Connects to all servers, of which some may be away. One alone is waited for.
pub(super) async fn reach_all(
    place: &Place,
    label: &str,
    patience: Patience,
) -> Result<(Vec<Client>, Patience), Error> {
    if place.urls.len() < 2 {
        let (client, left) = reach(place, label, patience).await?;
        return Ok((vec![client], left));
    }
    let mut clients = vec![];
    for url in &place.urls {
        clients.push(builder(place, label)?.lazy().connect(url).await?);
    }
    Ok((clients, patience))
}

/// Connects, and says what is left of the patience. Only a time that was named is spent on a server
/// that cannot be reached: without one, a wrong address would be waited for.
pub(super) async fn reach(
    place: &Place,
    label: &str,
    patience: Patience,
) -> Result<(Client, Patience), Error> {
    let Patience::For(wait) = patience else {
        return Ok((connect(place, label).await?, patience));
    };
    let start = Instant::now();
    let mut told = false;
    loop {
        let tried = connect(place, label).await;
        let left = wait.saturating_sub(start.elapsed());
        match tried {
            Ok(client) => return Ok((client, Patience::For(left))),
            Err(error) if left.is_zero() || !error.is_retryable() => return Err(error),
            Err(error) if !told => {
                let error = place.sources.describe(&error);
                complain(&format!("{error}; retrying for {}", span(left)));
            }
            Err(_) => {}
        }
        told = true;
        sleep(PAUSE.min(left)).await;
    }
}

/// What is to be taken.
#[derive(Debug)]
pub(super) struct Wanted<'a> {
    pub(super) client: &'a Client,
    pub(super) wanted: &'a config::Locks,
    pub(super) locks: &'a Locks,
    pub(super) patience: Patience,
    /// The exit when another has it.
    pub(super) busy: Exit,
}

impl Wanted<'_> {
    /// Takes the lock; or says why not, and how the command is to end.
    pub(super) async fn take(
        &self,
        signals: &mut Signals,
        parting: &mut Parting,
    ) -> Result<Result<Held, Exit>, Error> {
        let taken = tokio::select! {
            biased;
            number = signals.end() => {
                parting.hurried = true;
                return Ok(Err(Exit::Signal(number)));
            }
            taken = self.locks.take(self.patience) => taken?,
            never = self.show() => match never {},
        };
        Ok(taken.ok_or_else(|| {
            let names = quoted(&self.wanted.names, " or ");
            complain(&match self.wanted.kind {
                Kind::Permit(_) => format!("semaphore {names} has no available permits"),
                _ => format!("lock {names} is held by another client"),
            });
            self.busy
        }))
    }

    /// Tells a person about the wait, until dropped.
    async fn show(&self) -> Infallible {
        let asked = self.wanted.asked();
        let shares = matches!(self.wanted.kind, Kind::Read | Kind::Permit(_));
        if self.patience == Patience::Forever && !shares {
            warn(self.client, &asked).await;
        }
        show(self.client, &asked).await
    }
}

/// Says if the wait is for a `run` that waits for us.
async fn warn(client: &Client, locks: &[Lock]) {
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
            complain(&format!(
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
    sleep(Duration::from_secs(1)).await;
    let line = Line;
    loop {
        line.show(&format!("waiting for {}", busy(client, locks).await));
        sleep(Duration::from_secs(1)).await;
    }
}

/// The first that is not free, and who has it.
async fn busy(client: &Client, locks: &[Lock]) -> String {
    let mut last = String::new();
    for lock in locks {
        let (free, state) = match look(client, lock).await {
            Ok(Some(status)) => (status.is_free(), view::in_short(&status)),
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

/// How long to go on with what is only tidying up.
#[derive(Debug)]
pub(super) struct Parting {
    by: Option<Instant>,
    /// A signal asked us to end; the next one is meant.
    pub(super) hurried: bool,
}

impl Parting {
    pub(super) const fn new() -> Self {
        let (by, hurried) = (None, false);
        Self { by, hurried }
    }

    /// From now on, it ends soon after `left` is over: the store then forgets the hold by itself.
    /// Only the first call counts.
    pub(super) fn begin(&mut self, left: Duration) {
        let by = || Instant::now() + left + FAREWELL;
        self.by.get_or_insert_with(by);
    }

    /// Does `work` unless it takes too long, or a second signal comes: then none.
    pub(super) async fn bear<T>(
        &mut self,
        signals: &mut Signals,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let by = *self.by.get_or_insert_with(Instant::now);
        let mut work = pin!(timeout_at(by, work));
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done.ok(),
                _ = signals.end() => if std::mem::replace(&mut self.hurried, true) {
                    self.by = Some(Instant::now());
                    return None;
                },
            }
        }
    }
}
