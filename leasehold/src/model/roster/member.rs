//! One client's view of one master's roster. It reads no clock: the caller passes the time.

use std::sync::Arc;
use std::time::Duration;

use super::reading::{
    Cause, Check, Checked, Era, EraId, Moment, Question, Reading, Report, Restore, Trailer,
};
use super::{FLOOR, LAPSE, MAX_LEASE, PAUSE_INTERVAL, READING_INTERVAL, UNKNOWN_ERA, USUAL_PAUSE};
use crate::model::{Timestamp, millis};

/// The state of a client that is active, or has lately been.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Member {
    used_at: Timestamp,
    longest_lease: Duration,
    /// No lease that the client has asked this master for lasts beyond this time.
    leases_end: Timestamp,
    latest: Option<Taken>,
    /// The latest reading of an open era in which the holds were checked.
    last_open: Option<Taken>,
    /// That reading has counted this client, and the client has not left since.
    is_expected: bool,
    /// When the client has first left since its last request, and until when another process may still expect it.
    left: Option<(Timestamp, Timestamp)>,
    /// The connection is newer than that reading.
    has_reconnected: bool,
    /// The client has holds that this master has not granted to it.
    has_inherited_holds: bool,
    /// The latest reading may be that of another process, whose snapshot has the same era.
    is_outdated: bool,
    /// A question since the latest reading has asked to delete the entry.
    may_have_left: bool,
    /// When the latest reading was sent, even if it has no reply yet.
    asked_at: Option<Timestamp>,
    is_reading_wanted: bool,
    checks: Checks,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Taken {
    reading: Reading,
    sent_at: Timestamp,
    received_at: Timestamp,
}

#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
struct Checks {
    /// The era of the latest check, or else of the first reading.
    era: Option<EraId>,
    /// The server's count before the latest check, unless a newer hold may have been evicted by then.
    evictions: Option<u64>,
    /// The client has reconnected to a server that does not show its restarts.
    is_blind: bool,
    /// The client has missed readings since its holds were last known to be intact.
    has_missed_readings: bool,
    /// What the running check does with a missing hold.
    running: Option<Restore>,
    /// The latest check has failed, and the next one follows a regular reading.
    awaits_reading: bool,
    /// A check has found a key missing in an open era.
    ends_era: bool,
    has_evicted_lock: bool,
    /// The check of another master may restore a hold here.
    may_share_restore: bool,
    /// Each reading that was sent until this time has had its check, and has ended no era.
    settled_at: Option<Timestamp>,
    /// The end of the latest check during which the client may have restored a hold.
    restored_at: Option<Timestamp>,
    /// When a check has last ended that could have restored any hold.
    recovered_at: Option<Timestamp>,
}

/// A reply that grants a new hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grant<'a> {
    pub(crate) queued_at: Timestamp,
    /// When the caller first read the reply, if it has had to wait since.
    pub(crate) read_at: Option<Timestamp>,
    pub(crate) trailer: Trailer<'a>,
    /// The hold was tentative, and its key has lasted until less than [`FLOOR`] ago.
    pub(crate) is_vetted: bool,
}

/// Whether a caller may rely on a [`Grant`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Counts,
    /// The next reading or check may decide.
    Undecided,
    /// The caller must roll back, and may retry at this time.
    Paused(Timestamp),
    /// The hold counts if its key lasts until this time.
    Tentative(Timestamp),
}

/// What it means that a request has not found its hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LossVerdict {
    Lost,
    /// The server has lost the key, but no other client has got the lock.
    StayedExclusive,
    /// The key may have been written again since.
    Outdated,
}

impl Member {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            used_at: now,
            longest_lease: Duration::ZERO,
            leases_end: now,
            latest: None,
            last_open: None,
            is_expected: false,
            left: None,
            has_reconnected: false,
            has_inherited_holds: false,
            is_outdated: false,
            may_have_left: false,
            asked_at: None,
            is_reading_wanted: true,
            checks: Checks::default(),
        }
    }

    /// Returns a new member that checks in if it finds another era than this one, which has left.
    pub(crate) fn successor(&self, now: Timestamp) -> Self {
        let mut member = Self::new(now);
        member.checks.era.clone_from(&self.checks.era);
        member
    }

    pub(crate) fn reading(&self) -> Option<&Reading> {
        Some(&self.latest.as_ref()?.reading)
    }

    /// Returns `true` if the latest reading was sent at or after `from`, and on the current connection.
    pub(crate) fn has_reading_from(&self, from: Timestamp) -> bool {
        !self.is_outdated && self.latest.as_ref().is_some_and(|it| it.sent_at >= from)
    }

    /// Returns the era of the latest reading.
    pub(crate) fn last_era(&self, watch: &Arc<()>) -> Option<Era> {
        let latest = self.latest.as_ref()?;
        Some(Era {
            seen: Moment {
                era: latest.reading.era.clone(),
                server_time: latest.reading.server_time,
            },
            kept: latest.reading.kept.clone(),
            began_at: latest.received_at.before(latest.reading.age),
            ends_at_restart: latest.reading.sees_restarts,
            _watch: Arc::clone(watch),
        })
    }

    /// Keeps the client active without a hold. The short lease lets its entry block an era during a check.
    pub(crate) fn on_watch(&mut self, now: Timestamp) {
        self.on_request(USUAL_PAUSE, now);
    }

    pub(crate) fn longest_lease(&self) -> Duration {
        self.longest_lease
    }

    /// Records that a request asks for a `lease`. Returns `true` if that makes a reading due.
    pub(crate) fn on_request(&mut self, lease: Duration, now: Timestamp) -> bool {
        self.used_at = now;
        self.leases_end = self.leases_end.max(now.after(lease));
        let is_longer = lease.min(MAX_LEASE) > self.longest_lease;
        if is_longer {
            self.longest_lease = lease.min(MAX_LEASE);
            self.repeat_reading();
        }
        is_longer
    }

    /// Records a request for an existing hold. Returns `true` if that makes a reading and a check due.
    ///
    /// Before the client has seen an open era, the hold can only come from another master or address.
    pub(crate) fn on_existing_hold(&mut self) -> bool {
        let is_first =
            self.last_open.is_none() && !std::mem::replace(&mut self.has_inherited_holds, true);
        if is_first {
            self.checks.era = Some(UNKNOWN_ERA.into());
            self.repeat_reading();
        }
        is_first
    }

    /// Records that the check of a closed era may have to restore a hold with this `lease`, which this master
    /// serves or imports.
    ///
    /// This master's era ends too, unless its own check is restoring.
    pub(crate) fn on_restore_needed(&mut self, lease: Duration, now: Timestamp) {
        self.on_request(lease, now);
        self.checks.may_share_restore = true;
        // A request that has missed the hold must wait for the restore, although an earlier reading was open.
        self.checks.settled_at = None;
        if !self.checks.running.is_some_and(Restore::is_in_pause) {
            self.checks.era = Some(UNKNOWN_ERA.into());
            self.checks.ends_era = true;
            self.repeat_reading();
        }
    }

    /// Returns `true` if the next reading must end the era. No check may run until then.
    pub(crate) fn ends_era(&self) -> bool {
        self.checks.ends_era
    }

    /// Records a new connection. A reading that was sent before must not be passed on.
    pub(crate) fn on_reconnect(&mut self) {
        self.has_reconnected = true;
        self.is_outdated = true;
        self.repeat_reading();
    }

    /// Makes a reading due, unless one has been sent after this time.
    pub(crate) fn want_reading(&mut self, after: Timestamp) {
        self.is_reading_wanted |= self.asked_at.is_none_or(|at| at < after);
    }

    /// Returns `true` if a reading should have been answered by now.
    pub(crate) fn is_overdue(&self, now: Timestamp) -> bool {
        self.latest
            .as_ref()
            .is_some_and(|it| now > it.sent_at.after(FLOOR))
    }

    pub(crate) fn answered_at(&self) -> Option<Timestamp> {
        Some(self.latest.as_ref()?.received_at)
    }

    pub(crate) fn repeat_reading(&mut self) {
        self.is_reading_wanted = true;
    }

    /// Returns when the next reading is due.
    pub(crate) fn next_reading(&self) -> Timestamp {
        let Some(latest) = self.latest.as_ref().filter(|_| !self.is_reading_wanted) else {
            return self.used_at;
        };
        // An era that needs no floor opens as soon as the other clients have checked in.
        let interval = latest
            .reading
            .age
            .clamp(PAUSE_INTERVAL / 50, PAUSE_INTERVAL);
        match latest.reading.pause {
            Some(rest) if !rest.is_zero() => latest.received_at.after(rest.min(interval)),
            Some(_) => latest.received_at.after(interval),
            None => latest.sent_at.after(READING_INTERVAL),
        }
    }

    /// Starts a reading. Only the latest one may be passed to [`Self::on_reading`].
    pub(crate) fn ask(&mut self, now: Timestamp) -> Question {
        self.asked_at = Some(now);
        self.is_reading_wanted = false;
        let checks = &self.checks;
        let last_open = self.last_open.as_ref().filter(|_| self.has_reconnected);
        Question {
            longest_lease: self.longest_lease,
            checked: checks.era.clone(),
            ends: checks.era.clone().filter(|_| checks.ends_era),
            has_evicted_lock: checks.has_evicted_lock,
            report: last_open.map(|last| Report {
                server_time: last.reading.server_time,
                clients: last.reading.clients,
                // No lease has begun since the server lost its data.
                remaining: last.leases_end().since(now).min(last.reading.longest_lease),
            }),
            is_expected: self.is_expected,
            has_reconnected: self.has_reconnected,
        }
    }

    /// Records that the latest question also deletes the entry, so that no grant counts until the next reading.
    pub(crate) fn on_leaving(&mut self) {
        self.is_outdated = true;
        self.may_have_left = true;
    }

    /// Records that the master has deleted the entry. A client that stays active must leave or enter again.
    ///
    /// Newer reports do not expect this client, so it must not count as returned. Its own report of the `reading`
    /// after the deletion replaces the older ones, which do expect it.
    pub(crate) fn on_left(&mut self, reading: Reading, sent_at: Timestamp, received_at: Timestamp) {
        self.last_open = reading.pause.is_none().then_some(Taken {
            reading,
            sent_at,
            received_at,
        });
        self.is_expected = false;
        self.repeat_reading();
    }

    /// Records that a snapshot or a replica may have a deleted entry, and wait for this client for `reach` plus its lease.
    pub(crate) fn may_be_remembered_for(&mut self, reach: Duration, now: Timestamp) {
        // A server that closes idle connections must not keep the client returning.
        if !self.has_left() {
            // A request can have overtaken the leave.
            let left_at = self.asked_at.unwrap_or(now);
            self.left = Some((left_at, now.after(reach + self.longest_lease)));
        }
    }

    /// Returns `true` if the client has deleted its entry since its last request, even if a reading has written it again.
    pub(crate) fn has_left(&self) -> bool {
        self.left.is_some_and(|(at, _)| at > self.used_at)
    }

    /// Returns when every other client has a newer report than this one, which has left, if the master is still running then.
    ///
    /// The report must not outlast that time, because it expects the clients that leave later.
    pub(crate) fn report_expires_at(&self) -> Option<Timestamp> {
        let last = self
            .last_open
            .as_ref()
            .filter(|it| it.reading.clients > 0)?;
        Some(last.received_at.after(USUAL_PAUSE))
    }

    pub(crate) fn forget_report(&mut self) {
        self.last_open = None;
    }

    /// Returns `true` if the client has left, but must check in on a new connection.
    pub(crate) fn may_be_remembered(&self, now: Timestamp) -> bool {
        self.left.is_some_and(|(_, until)| now < until)
    }

    /// Returns `true` if a reading may have written an entry.
    pub(crate) fn has_asked(&self) -> bool {
        self.asked_at.is_some()
    }

    pub(crate) fn is_used_since(&self, time: Timestamp) -> bool {
        self.used_at >= time
    }

    /// Returns `true` if a request has followed the latest question.
    pub(crate) fn is_used_again(&self) -> bool {
        Some(self.used_at) >= self.asked_at
    }

    /// Returns `true` if a reading without a reply may have created the entry. `last_seen` is the server's time of the
    /// reading before the `next` one, with or without a reply.
    pub(crate) fn may_have_missed_new_entry(&self, next: &Reading, last_seen: u64) -> bool {
        let Some(latest) = self.reading() else {
            return true;
        };
        let gap = last_seen.saturating_sub(latest.server_time);
        let era = next.server_time.saturating_sub(millis(next.age))..=next.server_time;
        (gap > 0 && self.may_have_left)
            || gap > millis(LAPSE)
            || (latest.era != next.era && era.contains(&last_seen))
    }

    /// Applies the `reading` that answers a `question` from `sent_at`.
    pub(crate) fn on_reading(
        &mut self,
        question: &Question,
        reading: Reading,
        sent_at: Timestamp,
        now: Timestamp,
    ) {
        let is_settled = self.is_settled();
        let checks = &mut self.checks;
        if checks.era.is_none() {
            checks.era = Some(reading.era.clone());
            checks.evictions = reading.evictions.map(|it| it.count);
        }
        let is_late = |previous: &Taken| sent_at > previous.received_at.after(USUAL_PAUSE);
        checks.has_missed_readings &= !is_settled;
        checks.has_missed_readings |=
            !question.has_reconnected && self.latest.as_ref().is_some_and(is_late);
        checks.is_blind |= question.has_reconnected && !reading.sees_restarts;
        checks.awaits_reading = false;
        checks.ends_era &= question.ends.is_none();
        checks.has_evicted_lock &= !question.has_evicted_lock;

        let is_checked = checks.era.as_ref() == Some(&reading.era);
        let taken = Taken {
            reading,
            sent_at,
            received_at: now,
        };
        if is_checked && taken.reading.pause.is_none() {
            self.last_open = Some(taken.clone());
            self.is_expected = true;
            self.has_reconnected &= !question.has_reconnected;
        }
        self.latest = Some(taken);
        self.is_outdated = false;
        self.may_have_left = false;
        if self.is_settled() {
            self.checks.settled_at = Some(sent_at);
        }
    }

    /// Returns `true` if no check is running or due, and the roster knows the result of the last.
    fn is_settled(&self) -> bool {
        !self.is_outdated && !self.is_checking() && !self.ends_era() && self.due_check().is_none()
    }

    fn due_check(&self) -> Option<Check> {
        let latest = self.latest.as_ref().filter(|_| !self.is_outdated)?;
        let (reading, checks) = (&latest.reading, &self.checks);
        let is_new_era = checks.era.as_ref() != Some(&reading.era);
        let evictions = reading.evictions.map(|it| it.count);
        let has_evictions = evictions.is_some() && evictions != checks.evictions;
        let restore = match reading.pause {
            _ if checks.has_missed_readings => Restore::Never,
            Some(_) if reading.cause == Cause::Restart => Restore::Displacing,
            Some(_) => Restore::Repeatedly,
            None if is_new_era => Restore::Never,
            None => Restore::Once,
        };
        (is_new_era || has_evictions || checks.is_blind).then(|| Check {
            era: reading.era.clone(),
            evictions,
            caused_at: latest.sent_at,
            is_new_era,
            is_blind: checks.is_blind,
            has_new_master: is_new_era && reading.cause == Cause::Restart,
            restore,
        })
    }

    /// Starts a check if one is due. It must end before the next one starts.
    pub(crate) fn start_check(&mut self) -> Option<Check> {
        let check = self
            .due_check()
            .filter(|_| !self.checks.awaits_reading && !self.ends_era())?;
        self.checks.running = Some(check.restore);
        self.checks.is_blind = false;
        self.checks.evictions = check.evictions;
        Some(check)
    }

    fn is_checking(&self) -> bool {
        self.checks.running.is_some()
    }

    pub(crate) fn on_checked(&mut self, check: Check, found: Checked, now: Timestamp) {
        let may_have_lost_keys = self
            .latest
            .as_ref()
            .is_some_and(Taken::may_have_evicted_locks);
        let checks = &mut self.checks;
        checks.running = None;
        if found.has_restored {
            checks.restored_at = Some(now);
        }
        let was_missing = found.has_missing || found.has_restored;
        if was_missing && !check.is_new_era {
            // After a restart, the keys of other clients may be missing too.
            checks.ends_era |= found.has_missing || check.is_blind;
            checks.has_evicted_lock |= !check.is_blind;
        }
        self.is_reading_wanted |= checks.ends_era || (check.is_new_era && !found.is_incomplete);
        if found.is_incomplete {
            checks.awaits_reading = true;
            checks.is_blind |= check.is_blind;
            checks.evictions = None;
            return;
        }
        if check.restore.is_in_pause() && std::mem::take(&mut checks.may_share_restore) {
            checks.restored_at = Some(now);
        }
        if (check.is_new_era || may_have_lost_keys) && check.restore != Restore::Never {
            checks.recovered_at = Some(now);
        }
        checks.has_missed_readings &= check.restore != Restore::Never;
        checks.era = Some(check.era);
        if !checks.ends_era {
            checks.settled_at = checks.settled_at.max(Some(check.caused_at));
        }
    }

    /// Returns the end of the pause that the latest reading has found.
    pub(crate) fn paused_until(&self) -> Option<Timestamp> {
        let latest = self.latest.as_ref()?;
        let remaining = latest.reading.pause?.max(PAUSE_INTERVAL);
        Some(latest.received_at.after(remaining))
    }

    /// Decides whether `grant` counts.
    pub(crate) fn judge(&mut self, grant: &Grant<'_>) -> Verdict {
        let Some(latest) = &self.latest else {
            return Verdict::Undecided;
        };
        if let Some(end) = self.paused_until().filter(|&end| grant.queued_at < end) {
            return Verdict::Paused(end);
        }
        let reading = &latest.reading;
        let is_checked = self.checks.era.as_ref() == Some(&reading.era) && !self.checks.ends_era;
        if self.is_outdated || reading.pause.is_some() || !is_checked {
            return Verdict::Undecided;
        }
        let is_later = grant.read_at.is_some_and(|at| latest.sent_at >= at);
        // This replaces a trailer that is missing or has failed.
        let was_open = is_later && latest.received_at.since(grant.queued_at) < reading.open_for;
        if grant.trailer.open_era != Some(reading.era.as_bytes()) && !was_open {
            return if is_later {
                Verdict::Paused(latest.received_at)
            } else {
                Verdict::Undecided
            };
        }
        let Some(evictions) = reading.evictions else {
            return Verdict::Counts;
        };
        if grant.is_vetted {
            // The latest check has not included this hold.
            self.checks.evictions = None;
            return Verdict::Counts;
        }
        let is_known = |count: u64| count.abs_diff(evictions.count) <= evictions.harmless;
        if !is_later && !grant.trailer.evictions.is_some_and(is_known) {
            return Verdict::Undecided;
        }
        let safe_from = latest.received_at.after(FLOOR).before(evictions.quiet_for);
        if grant.queued_at < safe_from {
            Verdict::Tentative(safe_from)
        } else {
            Verdict::Counts
        }
    }

    /// Decides about a request from `submitted_at` that has not found its hold, by a reply that the
    /// caller has read at `read_at`. Returns `None` until a later reading and its check have ended.
    pub(crate) fn judge_loss(
        &self,
        submitted_at: Timestamp,
        read_at: Timestamp,
    ) -> Option<LossVerdict> {
        let is_since = |time: Option<Timestamp>| time.is_some_and(|at| at >= submitted_at);
        self.checks
            .settled_at
            .is_some_and(|at| at >= read_at)
            .then(|| {
                if is_since(self.checks.restored_at) {
                    LossVerdict::Outdated
                } else if is_since(self.checks.recovered_at) {
                    LossVerdict::StayedExclusive
                } else {
                    LossVerdict::Lost
                }
            })
    }

    /// Returns `true` if the client should delete its entry.
    pub(crate) fn is_idle(&self, has_holds: bool, now: Timestamp) -> bool {
        let is_open = self.reading().is_some_and(|it| it.pause.is_none());
        !self.is_in_use(has_holds, now) && is_open && self.is_settled()
    }

    /// Returns `true` if a client without a connection has nothing left to restore or to report.
    pub(crate) fn is_obsolete(&self, has_holds: bool, now: Timestamp) -> bool {
        let has_report = |last: &Taken| now < last.leases_end();
        let is_awaited =
            self.last_open.as_ref().is_some_and(has_report) || self.may_be_remembered(now);
        !self.is_in_use(has_holds, now) && !is_awaited
    }

    fn is_in_use(&self, has_holds: bool, now: Timestamp) -> bool {
        now < self.used_at.after(USUAL_PAUSE) || (has_holds && now < self.leases_end)
    }
}

impl Taken {
    /// Returns the end of the leases that the entries of this reading cover.
    fn leases_end(&self) -> Timestamp {
        self.received_at.after(LAPSE + self.reading.longest_lease)
    }

    fn may_have_evicted_locks(&self) -> bool {
        self.reading
            .evictions
            .is_some_and(|it| it.quiet_for < FLOOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::roster::Evictions;

    const LEASE: Duration = Duration::from_secs(30);

    const fn at(millis: u64) -> Timestamp {
        Timestamp::from_origin(Duration::from_millis(millis))
    }

    /// Applies a reading of a server that has evicted `count` keys.
    fn read(member: &mut Member, era: &str, pause: Option<Duration>, count: u64, now: Timestamp) {
        let reading = Reading {
            era: era.into(),
            cause: Cause::RemovedLock,
            kept: None,
            pause,
            age: Duration::ZERO,
            open_for: Duration::ZERO,
            server_time: 0,
            clients: 1,
            longest_lease: LEASE,
            evictions: Some(Evictions {
                count,
                harmless: 0,
                quiet_for: Duration::ZERO,
            }),
            sees_restarts: true,
        };
        let question = member.ask(now);
        member.on_reading(&question, reading, now, now);
    }

    #[test]
    fn a_missed_reading_may_have_created_the_entry_only_after_a_lapse_or_in_a_new_era() {
        let mut member = Member::new(at(0));
        read(&mut member, "first", None, 0, at(0));
        let next = |era: &str, age| Reading {
            era: era.into(),
            age: Duration::from_millis(age),
            server_time: 7000,
            ..member.reading().unwrap().clone()
        };
        assert!(!member.may_have_missed_new_entry(&next("first", 9000), 1000));
        assert!(member.may_have_missed_new_entry(&next("first", 9000), 6000));
        assert!(!member.may_have_missed_new_entry(&next("second", 5000), 1000));
        assert!(member.may_have_missed_new_entry(&next("second", 5000), 3000));
        assert!(member.may_have_missed_new_entry(&next("second", 500), 6000));
    }

    #[test]
    fn a_miss_is_outdated_if_the_check_of_another_master_may_have_restored_the_hold() {
        let mut member = Member::new(at(0));
        read(&mut member, "first", None, 0, at(0));
        member.on_restore_needed(LEASE, at(30));
        read(&mut member, "second", Some(FLOOR), 0, at(40));
        let check = member.start_check().unwrap();
        member.on_checked(check, Checked::default(), at(50));
        assert_eq!(
            member.judge_loss(at(10), at(20)),
            Some(LossVerdict::Outdated)
        );
    }

    #[test]
    fn a_failed_check_of_a_known_era_is_repeated_with_a_restore_once_that_has_opened() {
        let mut member = Member::new(at(0));
        read(&mut member, "first", Some(FLOOR), 0, at(0));
        read(&mut member, "first", Some(FLOOR), 1, at(10));
        let check = member.start_check().unwrap();
        member.on_restore_needed(LEASE, at(20));
        let failed = Checked {
            is_incomplete: true,
            ..Checked::default()
        };
        member.on_checked(check, failed, at(30));
        read(&mut member, "first", None, 1, at(40));
        assert_eq!(member.start_check().unwrap().restore, Restore::Once);
    }
}
