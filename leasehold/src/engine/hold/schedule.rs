//! The watchdog's schedule: when each hold must be renewed, or checked for a loss.
//!
//! A new hold is sorted only when something reads the schedule. Invariants:
//!
//! - A watched hold is either new or sorted.
//! - The alarm fires before a new hold needs a renewal, a check or an entry in the client record.
//! - Other modules get a [`Schedule`] only when it has no new holds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use super::client_record::{ActivePeriod, Activity, COMPARE_INTERVAL, HoldSummary};
use super::granted::Hold;
use super::new_holds::NewHolds;
use crate::engine::context::oldest::{ByLabel, oldest_by_label};
use crate::model::{HoldId, Name, Timestamp, Ttl};
use crate::op::record::MAX_AGES;
use crate::sync::{Mutex, MutexGuard};
use crate::telemetry::{HAS_METRICS, MetricLabel};

/// A hold is renewed at most this much too early in order to join a batch.
pub(super) const MAX_EARLY_RENEWAL: Duration = Duration::from_secs(5);
/// The age at which a hold is first checked, which makes the store track its key. Shorter holds
/// cause no request.
const TRACKING_AGE: Duration = Duration::from_millis(900);
/// A first check is made at most this much too early in order to join a batch.
const MAX_EARLY_TRACKING: Duration = Duration::from_millis(100);
/// The earliest age for a first check. The client record ignores younger holds too.
const MIN_TRACKING_AGE: Duration = TRACKING_AGE.saturating_sub(MAX_EARLY_TRACKING);
const _: () = assert!(MIN_TRACKING_AGE.as_nanos() <= COMPARE_INTERVAL.as_nanos());

/// The schedule, as the callers and the watchdog's task share it.
pub(super) struct SharedSchedule(Mutex<Schedule>);

impl SharedSchedule {
    pub(super) fn new(key_tracking: bool) -> Self {
        Self(Mutex::new(Schedule::new(key_tracking)))
    }

    /// Adds a hold that was just granted. Returns `true` if that has advanced the alarm.
    pub(super) fn insert_new(&self, hold: &Arc<Hold>) -> bool {
        let needed_at = hold.due().min(hold.created_at.after(MIN_TRACKING_AGE));
        let mut schedule = self.0.lock();
        schedule.on_change(hold.created_at);
        schedule.activity.last_grant = Some(hold.created_at);
        if let Some(displaced) = schedule.new_holds.insert(hold) {
            schedule.sort(&displaced);
        }
        let needed_at = needed_at.min(schedule.record_refresh);
        schedule.advance_alarm(needed_at)
    }

    /// Records whether any call waits for a lock. Returns `true` if that has advanced the alarm.
    pub(super) fn set_has_waiters(&self, has_waiters: bool) -> bool {
        let mut schedule = self.0.lock();
        schedule.activity.has_waiters = has_waiters;
        let refresh = schedule.record_refresh;
        has_waiters && schedule.advance_alarm(refresh)
    }

    pub(super) fn remove(&self, hold: &Hold) {
        self.0.lock().remove(hold);
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Schedule> {
        let mut schedule = self.0.lock();
        for hold in schedule.new_holds.take_all() {
            schedule.sort(&hold);
        }
        schedule
    }
}

/// The watched holds, ordered by their due time.
pub(super) struct Schedule {
    new_holds: NewHolds,
    by_due_time: BTreeMap<(Timestamp, Key), Arc<Hold>>,
    /// Every sorted hold with its due time. A hold has none while its renewal is in flight.
    watched: BTreeMap<Key, (Arc<Hold>, Option<Timestamp>)>,
    /// The same holds. `None` is only the lower bound of a search.
    by_name: BTreeSet<(Name, Option<HoldId>, Key)>,
    key_tracking: bool,
    /// The holds that were created until this time have had their first check.
    tracked_until: Option<Timestamp>,
    /// The sorted holds whose age the metrics report.
    by_label: ByLabel,
    pub(super) activity: Activity,
    /// From when on a grant or a wait needs a refresh of the client record.
    pub(super) record_refresh: Timestamp,
    /// When the watchdog's task wakes up next.
    alarm: Timestamp,
}

/// The creation time and number of a hold. Its ID is not unique: a Java thread uses one ID for all
/// of its locks, and this client can adopt them.
type Key = (Timestamp, u64);

const FIRST_KEY: Key = (Timestamp::from_origin(Duration::ZERO), 0);
const LAST_KEY: Key = (Timestamp::NEVER, u64::MAX);

fn key(hold: &Hold) -> Key {
    (hold.created_at, hold.number)
}

fn name_key(hold: &Hold) -> (Name, Option<HoldId>, Key) {
    (hold.name().clone(), Some(hold.id().clone()), key(hold))
}

fn label_key(hold: &Hold) -> Option<(MetricLabel, Key)> {
    let settings = &hold.spec.settings;
    (HAS_METRICS && !settings.is_long_lived).then(|| (settings.metric_label, key(hold)))
}

impl Schedule {
    fn new(key_tracking: bool) -> Self {
        Self {
            key_tracking,
            new_holds: NewHolds::new(),
            by_due_time: BTreeMap::new(),
            watched: BTreeMap::new(),
            tracked_until: None,
            by_name: BTreeSet::new(),
            by_label: BTreeSet::new(),
            activity: Activity::default(),
            record_refresh: Timestamp::NEVER,
            alarm: Timestamp::NEVER,
        }
    }

    pub(super) fn holds(&self) -> impl Iterator<Item = &Arc<Hold>> {
        self.watched.values().map(|(hold, _)| hold)
    }

    pub(super) fn insert(&mut self, hold: &Arc<Hold>, now: Timestamp) {
        self.on_change(now);
        self.sort(hold);
    }

    fn on_change(&mut self, now: Timestamp) {
        self.activity.holds = Some(ActivePeriod {
            since: self.activity.holds.map_or(now, |active| active.since),
            changed_at: now,
        });
    }

    /// Puts `hold` at the place for its current due time.
    fn sort(&mut self, hold: &Arc<Hold>) {
        let key = key(hold);
        let due = hold.due();
        match self.watched.insert(key, (Arc::clone(hold), Some(due))) {
            Some((_, Some(old))) => drop(self.by_due_time.remove(&(old, key))),
            Some((_, None)) => {}
            None => {
                self.by_name.insert(name_key(hold));
                self.by_label.extend(label_key(hold));
            }
        }
        self.by_due_time.insert((due, key), Arc::clone(hold));
        debug_assert!(self.by_due_time.len() <= self.watched.len());
    }

    /// Recomputes the due time of `hold`, unless it is no longer watched.
    pub(super) fn update(&mut self, hold: &Arc<Hold>, now: Timestamp) {
        if self.watched.contains_key(&key(hold)) {
            self.insert(hold, now);
        }
    }

    pub(super) fn remove(&mut self, hold: &Hold) {
        if !self.new_holds.remove(hold) {
            self.remove_sorted(hold);
        }
        if self.watched.is_empty() && self.new_holds.is_empty() {
            self.activity.holds = None;
        }
    }

    fn remove_sorted(&mut self, hold: &Hold) {
        if let Some((_, Some(due))) = self.watched.remove(&key(hold)) {
            self.by_due_time.remove(&(due, key(hold)));
        }
        if let Some(key) = label_key(hold) {
            self.by_label.remove(&key);
        }
        self.by_name.remove(&name_key(hold));
    }

    pub(super) fn oldest_by_label(&self) -> Vec<(MetricLabel, Timestamp)> {
        oldest_by_label(&self.by_label)
    }

    pub(super) fn summarize(&self) -> HoldSummary {
        // After a crash, a key also lasts for its minimum hold time.
        let key_ttl = |hold: &Arc<Hold>| hold.max_ttl().max(hold.spec.initial_ttl());
        let max_ttl = self.holds().map(key_ttl).max();
        let max_ttl = max_ttl.unwrap_or(Ttl::DEFAULT);
        let oldest = self.holds().take(MAX_AGES).cloned().collect();
        HoldSummary { max_ttl, oldest }
    }

    /// Makes every hold uncertain and due.
    pub(super) fn mark_all_uncertain(&mut self, now: Timestamp) {
        let watched: Vec<_> = self.watched.values().cloned().collect();
        for (hold, due) in watched {
            hold.mark_uncertain(Duration::ZERO);
            // A batch in flight reschedules its holds when it ends.
            if due.is_some() {
                self.insert(&hold, now);
            }
        }
    }

    /// Returns when the next renewal or first check is due.
    pub(super) fn next_due(&self) -> Timestamp {
        self.next_renewal().min(self.next_tracking())
    }

    fn next_renewal(&self) -> Timestamp {
        let first = self.by_due_time.keys().next();
        first.map_or(Timestamp::NEVER, |(due, _)| *due)
    }

    /// Sets the alarm to `time` and returns `true`, unless it fires by then anyway.
    pub(super) fn advance_alarm(&mut self, time: Timestamp) -> bool {
        let is_earlier = time < self.alarm;
        if is_earlier {
            self.alarm = time;
        }
        is_earlier
    }

    /// Sets the alarm to the next due time, or to `latest` if that is earlier.
    ///
    /// An earlier alarm stays set even if its hold is gone. Otherwise each short hold would have to
    /// set it again, which wakes the task.
    pub(super) fn set_alarm(&mut self, now: Timestamp, latest: Timestamp) -> Timestamp {
        debug_assert!(self.new_holds.is_empty());
        let next = self.next_due().min(latest);
        if self.alarm <= now || next < self.alarm {
            self.alarm = next;
        }
        self.alarm
    }

    /// Takes the holds that are due and, if there are any, those that will be due soon.
    pub(super) fn take_due(&mut self, now: Timestamp) -> Vec<Arc<Hold>> {
        if self.next_renewal() > now {
            return vec![];
        }
        let lead = |hold: &Hold| MAX_EARLY_RENEWAL.min(hold.term().ttl().period() / 2);
        let last = (now.after(MAX_EARLY_RENEWAL), LAST_KEY);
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

    /// Takes the holds that are old enough for their first check.
    pub(super) fn take_untracked(&mut self, now: Timestamp) -> Vec<Arc<Hold>> {
        if self.next_tracking() > now {
            return vec![];
        }
        let until = match (self.tracked_until, self.untracked().next()) {
            (None, Some(oldest)) => oldest.created_at,
            _ => now.after(MAX_EARLY_TRACKING).before(TRACKING_AGE),
        };
        let aged = self.untracked().take_while(|hold| hold.created_at <= until);
        let aged: Vec<_> = aged.cloned().collect();
        self.tracked_until = Some(until);
        aged
    }

    /// Returns the holds of the lock `name`, or only those with this `id`.
    pub(super) fn holds_of(
        &self,
        name: Name,
        id: Option<HoldId>,
    ) -> impl Iterator<Item = &Arc<Hold>> {
        let entries = self.by_name.range((name.clone(), id.clone(), FIRST_KEY)..);
        let entries = entries.take_while(move |(other_name, other_id, _)| {
            *other_name == name && (id.is_none() || *other_id == id)
        });
        entries.filter_map(|(_, _, key)| Some(&self.watched.get(key)?.0))
    }

    /// Returns the tracked holds of the lock `name`.
    pub(super) fn tracked_of(&self, name: Name) -> impl Iterator<Item = &Arc<Hold>> {
        let holds = self.holds_of(name, None);
        holds.filter(|hold| self.is_tracked(hold))
    }

    pub(super) fn all_tracked(&self) -> impl Iterator<Item = &Arc<Hold>> {
        self.holds().take_while(|hold| self.is_tracked(hold))
    }

    fn is_tracked(&self, hold: &Hold) -> bool {
        self.tracked_until
            .is_some_and(|until| hold.created_at <= until)
    }

    /// Returns the holds that have not had their first check, oldest first.
    fn untracked(&self) -> impl Iterator<Item = &Arc<Hold>> {
        let after = |until| Bound::Excluded((until, u64::MAX));
        let start = self.tracked_until.map_or(Bound::Unbounded, after);
        self.watched
            .range((start, Bound::Unbounded))
            .map(|(_, (hold, _))| hold)
    }

    /// A client's first hold is checked early and alone. That opens the renewal connection, which
    /// would have to repeat the checks of all others.
    fn next_tracking(&self) -> Timestamp {
        if !self.key_tracking {
            return Timestamp::NEVER;
        }
        let age = match self.tracked_until {
            None => MIN_TRACKING_AGE,
            Some(_) => TRACKING_AGE,
        };
        let oldest = self.untracked().next();
        oldest.map_or(Timestamp::NEVER, |hold| hold.created_at.after(age))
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
            ..Schedule::new(true)
        };
        assert_eq!(schedule.set_alarm(at(1), Timestamp::NEVER), at(10));
        assert_eq!(schedule.set_alarm(at(2), at(5)), at(5));
        assert_eq!(
            schedule.set_alarm(at(5), Timestamp::NEVER),
            Timestamp::NEVER
        );
    }
}
