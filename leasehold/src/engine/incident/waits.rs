//! Tracks a client's waiting calls, and warns of those that wait for too long.
//!
//! A call is listed from its first wait until it returns. The client's task does the checks, so a
//! waiter needs no timer.
//!
//! `checks` and `idle` index the [streaks](super::streak), so a streak is taken out of the table while
//! it changes.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::Notify;

use super::holder::oldest_holder;
use super::streak::{Key, LONG_WAIT, Streak};
use crate::engine::context::oldest::{ByLabel, oldest_by_label};
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::scope::enclosing_holds;
use crate::engine::hold::watchdog::Watchdog;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::AcquireRequest;
use crate::error::Error;
use crate::model::{Name, Timestamp};
use crate::sync::{AtomicBool, Mutex};
use crate::telemetry::{HAS_METRICS, MetricLabel};

/// Limits the memory of a client whose calls give up on many different locks.
const MAX_IDLE_STREAKS: usize = 1_000;

/// Each mode has its own streak, so that a granted read does not hide a writer that starves.
type Lock = (Name, Kind);

pub(crate) struct Waits {
    shared: Arc<Shared>,
    watchdog: Arc<Watchdog>,
    state: Mutex<State>,
    /// Lets an uncontended grant skip `state`.
    has_streaks: AtomicBool,
    alarm_advanced: Notify,
}

struct State {
    calls: usize,
    last_number: u64,
    /// The calls whose duration the metrics report.
    by_label: ByLabel,
    streaks: HashMap<Lock, Streak, foldhash::fast::RandomState>,
    /// The streaks without a waiting call, by their ends.
    idle: BTreeMap<Key, Lock>,
    checks: BTreeMap<Key, Check>,
    /// When the task wakes up next. It stays set if its check is removed, because each short wait
    /// would otherwise wake the task.
    alarm: Timestamp,
}

enum Check {
    Streak(Lock),
    /// A call that waits for the locks `wanted`, while its enclosing scopes have other holds.
    Nested {
        wanted: Vec<Name>,
        held: Vec<Arc<Hold>>,
    },
}

/// A call that waits, or has waited, for a lock. Dropping it counts as giving up.
pub(in crate::engine) struct Wait<'a> {
    waits: &'a Waits,
    lock: Lock,
    label: MetricLabel,
    started: Timestamp,
    /// When it has begun to wait for this lock, and its number.
    key: Key,
    /// A long wait is normal for this call.
    is_standby: bool,
    has_succeeded: bool,
}

/// A call that consists of several waits.
pub(in crate::engine) struct MeasuredWait(Arc<Waits>, (MetricLabel, Key));

impl Drop for MeasuredWait {
    fn drop(&mut self) {
        self.0.state.lock().by_label.remove(&self.1);
    }
}

impl State {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn take_streak(&mut self, lock: &Lock) -> Option<Streak> {
        let streak = self.streaks.remove(lock)?;
        if let Some(key) = streak.warning() {
            self.checks.remove(&key);
        }
        if let Some(key) = streak.end() {
            self.idle.remove(&key);
        }
        Some(streak)
    }

    fn put_streak(&mut self, lock: &Lock, streak: Streak) {
        if let Some(key) = streak.warning() {
            self.checks.insert(key, Check::Streak(lock.clone()));
        }
        if let Some(key) = streak.end() {
            self.idle.insert(key, lock.clone());
        }
        self.streaks.insert(lock.clone(), streak);
    }

    /// Removes the streaks that have ended. If too many are idle, it also removes those that end first.
    fn prune(&mut self, now: Timestamp) {
        while let Some((&(end, _), lock)) = self.idle.first_key_value()
            && (end <= now || self.idle.len() > MAX_IDLE_STREAKS)
        {
            self.take_streak(&lock.clone());
        }
    }

    fn next_check(&self) -> Timestamp {
        let first = self.checks.first_key_value();
        first.map_or(Timestamp::NEVER, |((at, _), _)| *at)
    }
}

impl Waits {
    pub(in crate::engine) fn new(shared: &Arc<Shared>, watchdog: &Arc<Watchdog>) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::clone(shared),
            watchdog: Arc::clone(watchdog),
            state: Mutex::new(State {
                calls: 0,
                last_number: 0,
                by_label: ByLabel::new(),
                streaks: HashMap::default(),
                idle: BTreeMap::new(),
                checks: BTreeMap::new(),
                alarm: Timestamp::NEVER,
            }),
            has_streaks: AtomicBool::new(false),
            alarm_advanced: Notify::new(),
        })
    }

    /// Lists a call that has begun at `started`, and must wait for the lock `name` of its `request`.
    pub(in crate::engine) fn begin(
        &self,
        request: &AcquireRequest,
        name: &Name,
        started: Timestamp,
    ) -> Wait<'_> {
        let lock = (name.clone(), request.kind);
        let label = request.settings.metric_label;
        let is_standby = request.settings.is_long_lived || request.kind == Kind::Latch;
        let mut held = enclosing_holds();
        held.retain(|hold| request.names().all(|name| name != hold.name()));
        let key = self.update(|state, now| {
            let number = state.next_number();
            state.calls += 1;
            if !held.is_empty() {
                let wanted = request.names().cloned().collect();
                let key = (started.after(LONG_WAIT), number);
                state.checks.insert(key, Check::Nested { wanted, held });
            }
            if !is_standby {
                state
                    .by_label
                    .extend(HAS_METRICS.then_some((label, (started, number))));
                let existing = state.take_streak(&lock);
                let new = || Streak::new((now, state.next_number()));
                let mut streak = existing.unwrap_or_else(new);
                streak.waiters.insert((now, number));
                state.put_streak(&lock, streak);
            }
            (now, number)
        });
        Wait {
            waits: self,
            lock,
            label,
            started,
            key,
            is_standby,
            has_succeeded: false,
        }
    }

    /// Counts a call that has `waited` so far toward the gauge of the longest wait, until the result is
    /// dropped. The call causes no warning, because its single waits do that.
    pub(in crate::engine) fn measure(
        self: &Arc<Self>,
        label: MetricLabel,
        waited: Duration,
    ) -> MeasuredWait {
        let state = &mut *self.state.lock();
        let started = self.shared.clock.now().before(waited);
        let key = (label, (started, state.next_number()));
        state.by_label.extend(HAS_METRICS.then_some(key));
        MeasuredWait(Arc::clone(self), key)
    }

    /// Records that a call has got the locks of `request`, and ends its `wait` if it had to wait.
    pub(in crate::engine) fn on_success(&self, request: &AcquireRequest, wait: Option<Wait<'_>>) {
        if let Some(mut wait) = wait {
            wait.has_succeeded = true;
        }
        if !self.has_streaks.load(Ordering::Acquire) {
            return;
        }
        self.update(|state, _| {
            for lock in request.names().map(|name| (name.clone(), request.kind)) {
                if state
                    .streaks
                    .get(&lock)
                    .is_some_and(|it| it.waiters.is_empty())
                {
                    state.take_streak(&lock);
                }
            }
        });
    }

    /// Returns when the longest wait of each label has begun, without those of standbys.
    pub(super) fn oldest_by_label(&self) -> Vec<(MetricLabel, Timestamp)> {
        oldest_by_label(&self.state.lock().by_label)
    }

    /// Applies `change`, and tells the watchdog and this client's task what follows from it.
    fn update<T>(&self, change: impl FnOnce(&mut State, Timestamp) -> T) -> T {
        let state = &mut *self.state.lock();
        let now = self.shared.clock.now();
        state.prune(now);
        let had_waiters = state.calls > 0;
        let result = change(state, now);
        if had_waiters != (state.calls > 0) {
            self.watchdog.set_has_waiters(!had_waiters);
        }
        self.has_streaks
            .store(!state.streaks.is_empty(), Ordering::Release);
        if state.next_check() < state.alarm {
            state.alarm = state.next_check();
            self.alarm_advanced.notify_one();
        }
        result
    }

    /// Runs each check when it is due, one at a time.
    pub(in crate::engine) async fn run(&self) -> Infallible {
        let clock = self.shared.clock;
        loop {
            let due = {
                let state = &mut *self.state.lock();
                state.alarm = state.next_check();
                if clock.is_before(state.alarm) {
                    Err(state.alarm)
                } else {
                    Ok(state.checks.pop_first())
                }
            };
            match due {
                Ok(Some((_, Check::Streak(lock)))) => self.check_streak(&lock).await,
                Ok(Some((_, Check::Nested { wanted, held }))) => {
                    self.warn_of_nested(&wanted, &held);
                }
                Ok(None) => {}
                Err(alarm) => drop(
                    clock
                        .timeout_at(alarm, self.alarm_advanced.notified())
                        .await,
                ),
            }
        }
    }

    async fn check_streak(&self, lock: &Lock) {
        let shared = &self.shared;
        let report = self.update(|state, now| {
            let mut streak = state.take_streak(lock)?;
            // A call may have changed the streak since its check was taken.
            let is_due = streak.warning().is_some_and(|(due, _)| due <= now);
            let report = streak.start().filter(|_| is_due).map(|start| {
                streak.reported_at = Some(now);
                (now.since(start), streak.waiters.len())
            });
            state.put_streak(lock, streak);
            report
        });
        let (name, _) = lock;
        let Some((waited, waiters)) = report else {
            return;
        };
        let holder = oldest_holder(shared, name).await;
        if holder.as_ref().is_err_and(Error::is_retryable) {
            // Warn again in a minute, when the store may be able to name the holder.
            self.update(|state, now| {
                if let Some(mut streak) = state.take_streak(lock) {
                    (streak.since, streak.reported_at) = (now, None);
                    state.put_streak(lock, streak);
                }
            });
        }
        let holder = holder.unwrap_or_default();
        // This streak, or that of another mode, may have just named the same holder.
        if shared.repeats.is_first(("long_wait", name, &holder.hold)) {
            let is_paused = shared
                .store
                .grace()
                .is_some_and(|it| it.remaining_for(name).is_some());
            shared
                .telemetry
                .long_wait(name, (waited, waiters), &holder, is_paused);
        }
    }

    fn warn_of_nested(&self, wanted: &[Name], held: &[Arc<Hold>]) {
        let Some(held) = held.iter().find(|hold| !hold.has_ended()) else {
            return;
        };
        // Of several scopes that wait for this lock, any one may be in the deadlock.
        let event = "long_nested_wait";
        if self
            .shared
            .repeats
            .is_first((event, &wanted[0], held.name()))
        {
            let names = Vec::from_iter(wanted.iter().map(|name| format!("{:?}", name.as_str())));
            let message = format!(
                "waiting for {} for a minute while holding {:?}, which may be a deadlock; acquire \
                 locks in the same order everywhere, or together with a `MultiLock`",
                names.join(" and "),
                held.name().as_str()
            );
            self.shared.telemetry.mistake(event, &wanted[0], &message);
        }
    }
}

impl Wait<'_> {
    pub(in crate::engine) fn name(&self) -> &Name {
        &self.lock.0
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let (_, number) = self.key;
        // A hold can run code of the application when it is dropped, so that happens outside the lock.
        let _nested = self.waits.update(|state, now| {
            state.calls -= 1;
            state.by_label.remove(&(self.label, (self.started, number)));
            if !self.is_standby
                && let Some(mut streak) = state.take_streak(&self.lock)
                && streak.on_end(self.key, self.has_succeeded, now)
            {
                state.put_streak(&self.lock, streak);
            }
            state
                .checks
                .remove(&(self.started.after(LONG_WAIT), number))
        });
    }
}
