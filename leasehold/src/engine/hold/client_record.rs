//! Keeps the client record alive while the client holds, acquires or waits for locks.
//!
//! The record tells operators which process holds a lock. No lock operation depends on it.
//!
//! While the holds change, the client compares them with its last write once per second, so no
//! workload can cause a burst of writes. A short hold or a wait causes a write only if the periodic
//! refresh is due.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use super::granted::Hold;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::MIN_REQUEST_TIME;
use crate::model::{ClientId, HoldId, LeaseTerm, Timestamp, Ttl};
use crate::op::record::{ClientInfo, DeleteRecord, MAX_AGES, RecordedHold, WriteRecord};
use crate::store::{Purpose, RequestOptions, SharedClientInfo};
use crate::sync::Mutex;
use crate::telemetry::log;

const MIN_TTL: Duration = Duration::from_secs(60);
/// The time between two comparisons, and before the first. A shorter hold thus causes no write
/// of its own, so that a lock/unlock cycle stays at two requests.
pub(super) const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// A hold of this age causes a refresh if the record lacks it, or could expire before any hold.
const RECORDED_AGE: Duration = Duration::from_secs(2);
const MIN_WRITE_INTERVAL: Duration = Duration::from_secs(2);
/// The delay after a failed write, unless the client reconnects.
const RETRY_DELAY: Duration = Duration::from_secs(MIN_TTL.as_secs() / 3);
/// The maximum number of characters in a host or program name.
const MAX_NAME_LEN: usize = 64;

/// Describes this process.
pub(crate) fn client_info(id: ClientId, label: &str) -> Arc<SharedClientInfo> {
    let info = ClientInfo {
        host: host_name(),
        pid: std::process::id(),
        program: truncate(&crate::store::program_name()),
        label: label.to_owned(),
    };
    let record = WriteRecord::new(id, info, record_ttl(MIN_TTL));
    Arc::new(SharedClientInfo::new(record))
}

pub(crate) fn host_name() -> String {
    truncate(&crate::store::host_name())
}

fn truncate(name: &str) -> String {
    name.chars().take(MAX_NAME_LEN).collect()
}

fn record_ttl(wanted: Duration) -> Ttl {
    Ttl::fixed(wanted.clamp(MIN_TTL, Ttl::MAX)).unwrap_or(Ttl::DEFAULT)
}

/// Returns the TTL of a record that outlasts a lease of `ttl`, even if that is renewed just before
/// the next refresh, when two thirds of the record's TTL remain.
fn ttl_to_outlast(ttl: Ttl) -> Ttl {
    record_ttl(ttl.as_duration() * 3 / 2)
}

/// A period throughout which the client has had at least one hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActivePeriod {
    pub(super) since: Timestamp,
    /// When a hold was last acquired, re-entered, extended or renewed.
    pub(super) changed_at: Timestamp,
}

/// What the client does with locks, which decides whether it needs its record.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Activity {
    /// `None` while no hold is watched.
    pub(super) holds: Option<ActivePeriod>,
    pub(super) last_grant: Option<Timestamp>,
    pub(super) has_waiters: bool,
}

/// What a refresh needs to know of the current holds.
pub(crate) struct HoldSummary {
    pub(crate) max_ttl: Ttl,
    /// Up to [`MAX_AGES`] holds, oldest first.
    pub(super) oldest: Vec<Arc<Hold>>,
}

/// A hold that stays in the store without this client.
#[derive(Debug)]
struct Detached {
    id: HoldId,
    acquired_at: Timestamp,
    expiry: Timestamp,
}

/// Returns the [`RecordedHold::renewal_ttl`].
fn renewal_ttl(hold: &Hold) -> Option<Duration> {
    match hold.term() {
        LeaseTerm::Fixed(_) => Some(Duration::ZERO),
        // This is meant to stay in the store after its last renewal.
        _ if hold.spec.settings.min_hold.is_some() => None,
        LeaseTerm::Renewed { ttl, .. } => Some(ttl.as_duration()),
    }
}

/// Decides when the record must be written again. The watchdog's task does the writing.
pub(crate) struct RecordRefresher {
    shared: Arc<Shared>,
    info: Arc<SharedClientInfo>,
    state: Mutex<State>,
    /// Locked while a refresh is in flight.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct State {
    /// When to write the record even if no hold has changed.
    next_refresh: Timestamp,
    compared_at: Timestamp,
    /// Limits the rate of comparisons and writes.
    not_before: Timestamp,
    /// The TTL of the last write.
    ttl: Ttl,
    /// The server rejected the record, so it is not sent again on this connection.
    rejected: bool,
    /// Until when detached holds may exist in the store.
    needed_until: Timestamp,
    /// Up to [`MAX_AGES`] of those holds.
    detached: Vec<Detached>,
    /// The holds of the last write.
    written: Vec<RecordedHold>,
}

impl State {
    /// Returns the holds to write, oldest first.
    fn holds(&mut self, holds: &[Arc<Hold>], now: Timestamp) -> Vec<RecordedHold> {
        let holds = Vec::from_iter(holds.iter().filter(|hold| !hold.is_detached()));
        let is_held = |id: &HoldId| holds.iter().any(|hold| hold.id() == id);
        self.detached
            .retain(|hold| now < hold.expiry || is_held(&hold.id));
        let held = holds.iter().map(|hold| {
            // A hold that this client has adopted again keeps its age.
            let earlier = self.detached.iter().find(|old| old.id == *hold.id());
            RecordedHold {
                id: hold.id().clone(),
                age: now.since(earlier.map_or(hold.created_at, |old| old.acquired_at)),
                renewal_ttl: renewal_ttl(hold),
            }
        });
        let detached = self.detached.iter().filter(|hold| !is_held(&hold.id));
        let detached = detached.map(|hold| RecordedHold {
            id: hold.id.clone(),
            age: now.since(hold.acquired_at),
            // Another client may adopt it, with any TTL.
            renewal_ttl: None,
        });
        // A detached hold may have been released since, so it must not displace a current one.
        let mut all = Vec::from_iter(held.chain(detached).take(MAX_AGES));
        all.sort_by_key(|hold| Reverse(hold.age));
        all
    }

    /// Returns `true` if the last write has `hold` with its current lease.
    fn has_written(&self, hold: &RecordedHold) -> bool {
        let is_same = |old: &RecordedHold| old.id == hold.id && old.renewal_ttl == hold.renewal_ttl;
        self.written.iter().any(is_same)
    }

    /// Compares the holds with the last write. Returns `true` after preparing a new one.
    fn prepare_write(&mut self, summary: &HoldSummary, now: Timestamp) -> bool {
        self.compared_at = now;
        let ttl = ttl_to_outlast(summary.max_ttl).max(record_ttl(self.needed_until.since(now)));
        let holds = self.holds(&summary.oldest, now);
        let is_covered = |hold| ttl <= self.ttl && self.has_written(hold);
        let mut aged = holds.iter().filter(|hold| hold.age >= RECORDED_AGE);
        if now < self.next_refresh && aged.all(is_covered) {
            self.not_before = now.after(COMPARE_INTERVAL);
            return false;
        }
        self.not_before = now.after(MIN_WRITE_INTERVAL);
        self.next_refresh = now.after(ttl.period());
        self.ttl = ttl;
        self.written = holds;
        true
    }
}

impl RecordRefresher {
    /// Creates the refresher right after the store's first attempt to write the record.
    pub(crate) fn new(shared: &Arc<Shared>, info: Arc<SharedClientInfo>) -> Arc<Self> {
        let now = shared.clock.now();
        let ttl = record_ttl(MIN_TTL);
        let state = Mutex::new(State {
            next_refresh: now.after(ttl.period()),
            compared_at: now,
            not_before: now,
            ttl,
            rejected: false,
            needed_until: now,
            detached: vec![],
            written: vec![],
        });
        let shared = Arc::clone(shared);
        Arc::new(Self {
            shared,
            info,
            state,
            writing: tokio::sync::Mutex::new(()),
        })
    }

    /// Returns when to call [`refresh`](Self::refresh): never, if the client is idle.
    pub(crate) fn due(&self, activity: Activity, now: Timestamp) -> Timestamp {
        let state = self.state.lock();
        if state.rejected {
            return Timestamp::NEVER;
        }
        let mut due = match activity.holds {
            Some(active) if state.compared_at < active.changed_at.after(RECORDED_AGE) => {
                active.since.after(COMPARE_INTERVAL)
            }
            Some(_) => state.next_refresh,
            None => Timestamp::NEVER,
        };
        let has_new_grant = activity
            .last_grant
            .is_some_and(|at| at >= state.next_refresh);
        let is_active = activity.has_waiters || has_new_grant;
        if is_active || now < state.needed_until {
            due = due.min(state.next_refresh);
        }
        due.max(state.not_before)
    }

    /// Returns from when on a grant or a wait makes a refresh due.
    pub(super) fn next_refresh(&self) -> Timestamp {
        let waiting = Activity {
            has_waiters: true,
            ..Activity::default()
        };
        self.due(waiting, Timestamp::NEVER)
    }

    /// Writes the holds again, because the new server may lack them or have other permissions.
    pub(super) fn on_reconnect(&self) {
        let mut state = self.state.lock();
        state.rejected = false;
        // The handshake has written everything else.
        if !state.written.is_empty() {
            state.next_refresh = self.shared.clock.now();
        }
    }

    /// Keeps the record until a detached hold expires.
    pub(crate) fn keep_for(&self, hold: &Hold) {
        let now = self.shared.clock.now();
        let expiry = hold.expires_at();
        let mut state = self.state.lock();
        state.needed_until = state.needed_until.max(expiry);
        // The record must not keep announcing the renewals of this hold.
        let is_written = state.written.iter().any(|written| written.id == *hold.id());
        if is_written || record_ttl(expiry.since(now)) > state.ttl {
            state.next_refresh = now;
        }
        if let Some(earlier) = state.detached.iter_mut().find(|old| old.id == *hold.id()) {
            earlier.expiry = earlier.expiry.max(expiry);
        } else if state.detached.len() < MAX_AGES {
            state.detached.push(Detached {
                id: hold.id().clone(),
                acquired_at: hold.created_at,
                expiry,
            });
        }
    }

    /// Writes the record, unless it still describes and outlasts the holds.
    pub(crate) async fn refresh(&self, summary: HoldSummary) {
        let now = self.shared.clock.now();
        let holds = {
            let mut state = self.state.lock();
            if !state.prepare_write(&summary, now) {
                return;
            }
            self.info.set_ttl(state.ttl);
            state.written.clone()
        };
        drop(summary);
        let _writing = self.writing.lock().await;
        let Some(mut record) = self.info.record() else {
            return;
        };
        let mut options = RequestOptions::new(self.shared.call_deadline());
        // A client that has only short holds must not open its renewal connection for this.
        if holds.iter().any(|hold| hold.age >= COMPARE_INTERVAL) {
            options.purpose = Purpose::Renewal;
        }
        record.holds = Some(holds);
        match self
            .shared
            .store
            .submit(record, options)
            .await
            .into_result()
        {
            Ok(since) => self.info.written(since),
            Err(error) if !error.is_retryable() => {
                log!(
                    debug,
                    client_record_failed,
                    "the server rejected the client record",
                    error
                );
                self.state.lock().rejected = true;
            }
            Err(_) => {
                let mut state = self.state.lock();
                state.next_refresh = state.next_refresh.min(now.after(RETRY_DELAY));
            }
        }
    }

    /// Returns `true` if a detached hold may still be in the store.
    pub(super) fn has_detached_holds(&self) -> bool {
        self.shared.clock.is_before(self.state.lock().needed_until)
    }

    /// Deletes the record, or lets it expire together with the last detached hold.
    pub(crate) async fn withdraw(&self, deadline: Timestamp) {
        let Some(mut record) = self.info.withdraw() else {
            return;
        };
        // Do not wait for a server that was never reached.
        if !self.info.may_be_stored() {
            return;
        }
        let store = &self.shared.store;
        let mut options = RequestOptions::new(deadline);
        let now = self.shared.clock.now();
        let needed = self.state.lock().needed_until.since(now);
        if needed.is_zero() {
            // The record expires anyway, so neither an outage nor a refresh that may create it
            // again need delay the caller.
            options.deadline = deadline.min(now.after(MIN_REQUEST_TIME));
            options.fail_fast = true;
            store.submit(DeleteRecord::of(&record), options).await;
        } else {
            // A refresh on the other connection could arrive later, and announce renewals again.
            let clock = self.shared.clock;
            let wait = MIN_REQUEST_TIME.min(deadline.since(now) / 2);
            clock.timeout_at(now.after(wait), self.writing.lock()).await;
            record.ttl = record_ttl(needed);
            record.holds = Some(self.state.lock().holds(&[], clock.now()));
            store.submit(record, options).await;
        }
    }
}
