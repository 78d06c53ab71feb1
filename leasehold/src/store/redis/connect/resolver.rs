//! Shares the lookups of a host name between attempts to connect.
//!
//! The system's resolver can take longer than the connect timeout: glibc asks its second name
//! server only after five seconds. A lookup therefore outlives the attempt that has started it, and
//! serves whichever attempts of the process are waiting when it ends. Those include the attempts of a
//! new client, after an earlier one has failed to connect.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::error::{Error, Result, UnavailableKind};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::sync::Mutex;
use crate::threads;

/// The age at which a lookup no longer keeps another one from starting.
const HUNG_AFTER: Duration = Duration::from_secs(2);
/// The most lookups of one name that run at once. Each has a thread that cannot be canceled.
const MAX_RUNNING: usize = 8;
/// Limits the reuse of an answer whose lookup has spanned a suspend.
const MAX_ANSWER_AGE: Duration = Duration::from_secs(5);

type Resolved = Result<Vec<SocketAddr>>;

/// The key has the ID of the process, because a forked child lacks the threads of its parent.
static NAMES: Mutex<BTreeMap<(u32, Address), watch::Sender<Lookups>>> = Mutex::new(BTreeMap::new());

/// The lookups of one name. Receivers are notified of each new `latest`.
#[derive(Debug, Default)]
struct Lookups {
    /// Their start times, oldest first.
    running: Vec<Timestamp>,
    latest: Option<Finished>,
}

#[derive(Debug)]
struct Finished {
    started_at: Timestamp,
    ended_at: Timestamp,
    result: Resolved,
}

/// Returns the addresses of `name`. The caller must limit the wait.
pub(super) async fn resolve(name: &Address) -> Resolved {
    if let Ok(ip) = name.host.parse() {
        return Ok(vec![SocketAddr::new(ip, name.port)]);
    }
    let lookups = lookups_of(name);
    let mut updates = lookups.subscribe();
    if let Some(addresses) = updates.borrow().fresh_answer(Clock::Boot.now()) {
        return Ok(addresses.to_vec());
    }
    loop {
        start_if_due(name, &lookups);
        let hung_at = Clock::Boot.now().after(HUNG_AFTER);
        if Clock::Boot
            .timeout_at(hung_at, updates.changed())
            .await
            .is_some()
            && let Some(latest) = &updates.borrow().latest
        {
            return latest.result.clone();
        }
    }
}

/// Returns the start of the oldest running lookup of `name` that no answer has overtaken.
pub(super) fn waiting_since(name: &Address) -> Option<Timestamp> {
    let lookups = lookups_of(name);
    let lookups = lookups.borrow();
    let mut running = lookups.running.iter().copied();
    running.find(|started_at| !lookups.is_overtaken(*started_at))
}

fn lookups_of(name: &Address) -> watch::Sender<Lookups> {
    let now = Clock::Boot.now();
    let mut names = NAMES.lock();
    names.retain(|_, lookups| {
        lookups.sender_count() > 1 || lookups.borrow().fresh_answer(now).is_some()
    });
    names
        .entry((threads::process_id(), name.clone()))
        .or_default()
        .clone()
}

fn start_if_due(name: &Address, lookups: &watch::Sender<Lookups>) {
    let started_at = Clock::Boot.now();
    let (shared, own_name) = (lookups.clone(), name.clone());
    let on_answer = move |result: io::Result<_>| {
        let result = result.map_err(|cause| failure(&own_name, UnavailableKind::Outage, cause));
        shared.send_if_modified(|lookups| lookups.finish(started_at, result));
    };
    lookups.send_if_modified(|lookups| {
        if !lookups.needs_another(started_at) {
            return false;
        }
        lookups.running.push(started_at);
        let Err(cause) = threads::look_up(name.host.clone(), name.port, on_answer) else {
            return false;
        };
        let cause = io::Error::other(format!("cannot start a thread: {cause}"));
        lookups.finish(
            started_at,
            Err(failure(name, UnavailableKind::NoThread, cause)),
        )
    });
}

fn failure(name: &Address, kind: UnavailableKind, cause: io::Error) -> Error {
    let message = format!("cannot connect to {name}: the DNS lookup failed: {cause}");
    Error::unavailable_as(kind, message).with_source(Arc::new(cause))
}

impl Lookups {
    fn needs_another(&self, now: Timestamp) -> bool {
        let is_hung = |started_at: &Timestamp| now.since(*started_at) >= HUNG_AFTER;
        self.running.len() < MAX_RUNNING && self.running.iter().all(is_hung)
    }

    fn is_overtaken(&self, started_at: Timestamp) -> bool {
        let is_better = |other: &Finished| other.started_at > started_at && other.result.is_ok();
        self.latest.as_ref().is_some_and(is_better)
    }

    /// Records the end of a lookup. Returns `false` if a later one has already succeeded.
    fn finish(&mut self, started_at: Timestamp, result: Resolved) -> bool {
        self.running.retain(|other| *other != started_at);
        if self.is_overtaken(started_at) {
            return false;
        }
        self.latest = Some(Finished {
            started_at,
            ended_at: Clock::Boot.now(),
            result,
        });
        true
    }

    /// An answer stays in use for as long as its lookup took. One that is too late for an attempt
    /// thus serves the next, while a fast resolver is asked every time.
    fn fresh_answer(&self, now: Timestamp) -> Option<&[SocketAddr]> {
        let latest = self.latest.as_ref()?;
        let lifetime = latest.ended_at.since(latest.started_at).min(MAX_ANSWER_AGE);
        let is_fresh = now.since(latest.ended_at) < lifetime;
        latest.result.as_deref().ok().filter(|_| is_fresh)
    }
}
