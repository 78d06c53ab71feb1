//! The watchdog: one task per client that renews its holds in batches and detects their loss.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;
use tracing::{Instrument, Span};

use super::client_record::{ActivePeriod, RecordRefresher};
use super::dispatch;
use super::hold::Hold;
use super::kind::Kind;
use super::shared::Shared;
use super::shutdown::ShutdownReason;
use crate::error::Error;
use crate::model::lease::LossReason;
use crate::model::{Timestamp, Ttl};
use crate::op::renew::Renewal;
use crate::planted::{Fault, planted};
use crate::store::{Outcome, RequestOptions};
use crate::sync::task::{self, JoinSet};
use crate::sync::{Mutex, MutexGuard};

/// The maximum number of holds per request.
const MAX_BATCH: usize = 100;
/// A hold is renewed at most this much too early in order to join a batch.
const MAX_EARLY_RENEWAL: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Watchdog {
    shared: Arc<Shared>,
    record: Arc<RecordRefresher>,
    schedule: Mutex<Schedule>,
    alarm_advanced: tokio::sync::Notify,
}

impl Watchdog {
    /// Starts the watchdog's task, which runs until the client is closed.
    pub(super) fn start(
        shared: &Arc<Shared>,
        record: &Arc<RecordRefresher>,
        reconnects: watch::Receiver<()>,
    ) -> Arc<Self> {
        let watchdog = Arc::new(Self {
            shared: Arc::clone(shared),
            record: Arc::clone(record),
            schedule: Mutex::default(),
            alarm_advanced: tokio::sync::Notify::new(),
        });
        // Created outside the task, because a runtime can drop a task that it has never polled.
        let close_on_drop = CloseOnDrop(Arc::clone(shared));
        let run = Arc::clone(&watchdog).run(reconnects);
        task::spawn(async move {
            let _close_on_drop = close_on_drop;
            run.await;
        });
        watchdog
    }

    /// Renews `hold` until [`Watchdog::unwatch`] or its loss.
    pub(super) fn watch(&self, hold: &Arc<Hold>, now: Timestamp) {
        let mut schedule = self.schedule.lock();
        schedule.insert(hold, now);
        self.advance_alarm(schedule, now);
    }

    /// Watches an adopted hold. Returns `false` if a hold with that name and ID is already watched.
    pub(super) fn watch_adopted(&self, hold: &Arc<Hold>) -> bool {
        let now = self.shared.clock.now();
        let mut schedule = self.schedule.lock();
        let is_same = |other: &Arc<Hold>| other.id() == hold.id() && other.name() == hold.name();
        if schedule.holds().any(is_same) {
            return false;
        }
        schedule.insert(hold, now);
        self.advance_alarm(schedule, now);
        true
    }

    /// Updates the schedule after the lease of `hold` has changed.
    pub(super) fn reschedule(&self, hold: &Arc<Hold>) {
        let now = self.shared.clock.now();
        let mut schedule = self.schedule.lock();
        schedule.update(hold, now);
        self.advance_alarm(schedule, now);
    }

    /// Stops renewing `hold`. A batch in flight may still contain it.
    pub(super) fn unwatch(&self, hold: &Hold) {
        self.schedule.lock().remove(hold);
    }

    pub(super) fn holds(&self) -> Vec<Arc<Hold>> {
        self.schedule.lock().holds().cloned().collect()
    }

    /// Wakes the task if it would otherwise sleep past the next due time.
    fn advance_alarm(&self, mut schedule: MutexGuard<'_, Schedule>, now: Timestamp) {
        let next = schedule.next_due();
        let next = next.min(self.record.due(schedule.active, now));
        if next < schedule.alarm {
            schedule.alarm = next;
            drop(schedule);
            self.alarm_advanced.notify_one();
        }
    }

    async fn run(self: Arc<Self>, mut reconnects: watch::Receiver<()>) {
        let clock = self.shared.clock;
        let (mut renewals, mut record_refresh) = (JoinSet::new(), JoinSet::new());
        loop {
            let alarm = {
                let now = clock.now();
                let mut schedule = self.schedule.lock();
                let mut refresh_at = self.record.due(schedule.active, now);
                if record_refresh.is_empty() && refresh_at <= now {
                    let (record, ttl) = (Arc::clone(&self.record), schedule.recompute_max_ttl());
                    record_refresh.spawn(async move { record.refresh(ttl).await });
                }
                if !record_refresh.is_empty() {
                    refresh_at = Timestamp::NEVER;
                }
                schedule.set_alarm(now, refresh_at)
            };
            tokio::select! {
                _ = self.shared.shutdown.triggered() => return,
                () = clock.sleep_until(alarm), if alarm < Timestamp::NEVER => {}
                () = self.alarm_advanced.notified() => {}
                Some(_) = renewals.join_next() => {}
                Some(_) = record_refresh.join_next() => {}
                Ok(()) = reconnects.changed() => self.on_reconnect(),
            }
            let due = self.schedule.lock().take_due(clock.now());
            for (kind, batch) in self.batches(due) {
                let span = self.shared.telemetry.renew_span(batch.len());
                let renewal = Arc::clone(&self).renew(kind, batch, span.clone());
                renewals.spawn(renewal.instrument(span));
            }
        }
    }

    /// Makes every hold due, because the server may have lost its data.
    fn on_reconnect(&self) {
        self.record.on_reconnect();
        if planted(Fault::NoDistrust) {
            return;
        }
        let now = self.shared.clock.now();
        let mut schedule = self.schedule.lock();
        let watched: Vec<_> = schedule.watched.values().cloned().collect();
        for (hold, due) in watched {
            hold.mark_uncertain(Duration::ZERO);
            // A batch in flight reschedules its holds when it ends.
            if due.is_some() {
                schedule.insert(&hold, now);
            }
        }
    }

    /// Groups the holds that can share a request, and drops those that need no renewal.
    fn batches(&self, due: Vec<Arc<Hold>>) -> Vec<(Kind, Vec<Arc<Hold>>)> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for hold in due {
            if hold.is_active() {
                let slot = self.shared.store.slot(hold.name());
                let group = (hold.spec.kind, slot, timeout_class(&hold));
                groups.entry(group).or_default().push(hold);
            } else {
                self.unwatch(&hold);
            }
        }
        let batches = groups.iter().flat_map(|((kind, ..), holds)| {
            holds.chunks(MAX_BATCH).map(|batch| (*kind, batch.to_vec()))
        });
        batches.collect()
    }

    /// Renews one batch, and schedules its holds again.
    ///
    /// A sharding proxy, a half-migrated slot or one bad key can fail a batch whose holds would
    /// each succeed alone. Servers word that differently, so any error reply splits the batch.
    async fn renew(self: Arc<Self>, kind: Kind, holds: Vec<Arc<Hold>>, span: Span) {
        let errors = match self.send(kind, &holds).await {
            Ok(()) => vec![],
            Err(Failure { error, rejected }) if rejected && holds.len() > 1 => {
                tracing::debug!(%error, "batch renewal rejected; retrying each lock");
                let singles = holds.iter().map(|hold| self.renew_alone(kind, hold));
                join_all(singles).await.into_iter().flatten().collect()
            }
            Err(Failure { error, .. }) => {
                holds.iter().for_each(|hold| self.on_failure(hold, &error));
                vec![error; holds.len()]
            }
        };
        self.shared.telemetry.renewal_finished(&span, &errors);
        // The watchdog's task reads the new schedule when it joins this one.
        let now = self.shared.clock.now();
        let mut schedule = self.schedule.lock();
        for hold in &holds {
            if hold.has_ended() {
                schedule.remove(hold);
            } else if errors.is_empty() || !planted(Fault::FailedRenewalIsTheLast) {
                schedule.update(hold, now);
            }
        }
    }

    /// Renews one hold of a rejected batch. Returns the error if that fails too.
    async fn renew_alone(&self, kind: Kind, hold: &Arc<Hold>) -> Option<Error> {
        // It may have been released or detached while the batch was in flight.
        if !hold.is_active() {
            return None;
        }
        let failure = self.send(kind, std::slice::from_ref(hold)).await.err()?;
        self.on_failure(hold, &failure.error);
        Some(failure.error)
    }

    /// Sends one renewal request, and applies its reply to the holds.
    async fn send(&self, kind: Kind, holds: &[Arc<Hold>]) -> Result<(), Failure> {
        let shared = &self.shared;
        shared.stats.renewal_batches.fetch_add(1, Ordering::Relaxed);
        let sent_at = shared.clock.now();
        let ttls: Vec<_> = holds.iter().map(|hold| hold.renewal_ttl()).collect();
        let (mut renewals, mut deadline) = (vec![], Timestamp::NEVER);
        for (hold, &ttl) in holds.iter().zip(&ttls) {
            // After one renewal period, a new request is as good as this one.
            deadline = deadline.min(sent_at.after(hold.term().ttl().period()));
            // A renewal after the lease's deadline would extend a lock that this client has lost.
            if ttl.is_some() {
                deadline = deadline.min(hold.deadline());
            }
            let (name, hold) = (hold.name().clone(), hold.id().clone());
            renewals.push(Renewal { name, hold, ttl });
        }
        let options = RequestOptions::new(deadline);
        let (error, rejected) =
            match dispatch::renew_all(&shared.store, kind, renewals, options).await {
                Outcome::Done(held) if held.len() == holds.len() => {
                    for ((hold, held), ttl) in holds.iter().zip(held).zip(ttls) {
                        self.on_reply(hold, held, sent_at, ttl);
                    }
                    return Ok(());
                }
                Outcome::Done(_) => {
                    let message = "the renewal reply does not have one result per lock";
                    (Error::protocol(message), false)
                }
                Outcome::NotExecuted(error)
                | Outcome::Unknown(error @ Error::Unavailable { source: None, .. }) => {
                    (error, shared.clock.is_before(deadline))
                }
                Outcome::Unknown(error) => (error, false),
            };
        Err(Failure { error, rejected })
    }

    fn on_reply(&self, hold: &Hold, held: bool, sent_at: Timestamp, ttl: Option<Ttl>) {
        if !held {
            return hold.mark_lost(LossReason::MissingAtRenewal);
        }
        let margin = hold.remaining();
        if ttl.is_some() && !margin.is_zero() {
            self.shared
                .telemetry
                .renewed(hold.name(), hold.id(), margin);
        }
        hold.confirm(sent_at, ttl);
    }

    fn on_failure(&self, hold: &Hold, error: &Error) {
        let ttl = hold.term().ttl();
        hold.record_renewal_error(error);
        if planted(Fault::SilenceRenews) {
            hold.confirm(self.shared.clock.now(), Some(ttl));
        }
        hold.mark_uncertain((ttl.period() / 8).min(MAX_RETRY_DELAY));
    }
}

/// Why a renewal request failed.
struct Failure {
    error: Error,
    /// The store replied with an error, as opposed to a timeout or an I/O failure.
    rejected: bool,
}

/// Closes the client when its runtime drops the watchdog's task.
struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.shutdown.trigger(ShutdownReason::RuntimeShutDown);
    }
}

/// Returns the order of magnitude of the time that a renewal of `hold` can wait for its reply.
///
/// A batch times out with its shortest lease. On a slow connection, a long lease would otherwise
/// miss every renewal that it shares with a short one.
fn timeout_class(hold: &Hold) -> u32 {
    let timeout = hold.term().ttl().period().min(hold.remaining());
    timeout.min(MAX_EARLY_RENEWAL).as_millis().max(1).ilog2()
}

/// The watched holds, ordered by their due time.
#[derive(Debug)]
struct Schedule {
    by_due_time: BTreeMap<(Timestamp, Key), Arc<Hold>>,
    /// Every watched hold with its due time. A hold has none while its renewal is in flight.
    watched: BTreeMap<Key, (Arc<Hold>, Option<Timestamp>)>,
    /// `None` while no hold is watched.
    active: Option<ActivePeriod>,
    /// When the watchdog's task wakes up next.
    alarm: Timestamp,
}

/// The address of a hold. Its ID is not unique: a Java thread uses one ID for all of its locks, and
/// this client can adopt them.
type Key = usize;

fn key(hold: &Hold) -> Key {
    std::ptr::from_ref(hold).addr()
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            by_due_time: BTreeMap::new(),
            watched: BTreeMap::new(),
            active: None,
            alarm: Timestamp::NEVER,
        }
    }
}

impl Schedule {
    fn holds(&self) -> impl Iterator<Item = &Arc<Hold>> {
        self.watched.values().map(|(hold, _)| hold)
    }

    fn insert(&mut self, hold: &Arc<Hold>, now: Timestamp) {
        let (key, due, max_ttl) = (key(hold), hold.due(), hold.max_ttl());
        let since = now;
        let active = self.active.get_or_insert(ActivePeriod { since, max_ttl });
        active.max_ttl = active.max_ttl.max(max_ttl);
        if let Some((_, Some(old))) = self.watched.insert(key, (Arc::clone(hold), Some(due))) {
            self.by_due_time.remove(&(old, key));
        }
        self.by_due_time.insert((due, key), Arc::clone(hold));
        debug_assert!(self.by_due_time.len() <= self.watched.len());
    }

    /// Recomputes the due time of `hold`, unless it is no longer watched.
    fn update(&mut self, hold: &Arc<Hold>, now: Timestamp) {
        if self.watched.contains_key(&key(hold)) {
            self.insert(hold, now);
        }
    }

    fn remove(&mut self, hold: &Hold) {
        if let Some((_, Some(due))) = self.watched.remove(&key(hold)) {
            self.by_due_time.remove(&(due, key(hold)));
        }
        if self.watched.is_empty() {
            self.active = None;
        }
    }

    /// Returns the longest TTL of the current holds. `insert` only ever raises the cached value.
    fn recompute_max_ttl(&mut self) -> Ttl {
        let max_ttl = self.holds().map(|hold| hold.max_ttl()).max();
        let max_ttl = max_ttl.unwrap_or(Ttl::DEFAULT);
        if let Some(active) = &mut self.active {
            active.max_ttl = max_ttl;
        }
        max_ttl
    }

    fn next_due(&self) -> Timestamp {
        let first = self.by_due_time.keys().next();
        first.map_or(Timestamp::NEVER, |(due, _)| *due)
    }

    /// Sets the alarm to the next due time, or to `latest` if that is earlier.
    ///
    /// An earlier alarm stays set even if its hold is gone. Otherwise each short hold would have to
    /// set it again, which wakes the task.
    fn set_alarm(&mut self, now: Timestamp, latest: Timestamp) -> Timestamp {
        let next = self.next_due().min(latest);
        if self.alarm <= now || next < self.alarm {
            self.alarm = next;
        }
        self.alarm
    }

    /// Takes the holds that are due and, if there are any, those that will be due soon.
    fn take_due(&mut self, now: Timestamp) -> Vec<Arc<Hold>> {
        if self.next_due() > now {
            return vec![];
        }
        let lead = |hold: &Hold| MAX_EARLY_RENEWAL.min(hold.term().ttl().period() / 2);
        let last = (now.after(MAX_EARLY_RENEWAL), Key::MAX);
        let candidates = self.by_due_time.range(..=last);
        let ready = candidates.filter(|((due, _), hold)| *due <= now.after(lead(hold)));
        let entries: Vec<_> = ready.map(|(entry, _)| *entry).collect();
        let taken = entries.into_iter().filter_map(|entry| {
            let hold = self.by_due_time.remove(&entry)?;
            self.watched.insert(entry.1, (Arc::clone(&hold), None));
            Some(hold)
        });
        taken.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_stays_set_until_it_fires_or_an_earlier_one_replaces_it() {
        let at = |seconds| Timestamp::from_origin(Duration::from_secs(seconds));
        let mut schedule = Schedule {
            alarm: at(10),
            ..Schedule::default()
        };
        assert_eq!(schedule.set_alarm(at(1), Timestamp::NEVER), at(10));
        assert_eq!(schedule.set_alarm(at(2), at(5)), at(5));
        assert_eq!(
            schedule.set_alarm(at(5), Timestamp::NEVER),
            Timestamp::NEVER
        );
    }
}
