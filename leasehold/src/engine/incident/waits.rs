//! Tracks a client's waiting calls, and warns of those that wait for too long.
//!
//! A call is listed from its first wait until it returns. The client's task does the checks, so a
//! waiter needs no timer.
//!
//! Invariants:
//!
//! - A [streak](super::streak) is among the checks, unless it has been reported and has waiters.
//! - There are at most [`MAX_IDLE_STREAKS`] more streaks than listed calls.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::Notify;

use super::holder::oldest_holder;
use super::streak::{Due, LONG_WAIT, Streak};
use crate::engine::context::oldest::{ByLabel, oldest_by_label};
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::scope::enclosing_holds;
use crate::engine::hold::watchdog::Watchdog;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::AcquireRequest;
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
    streaks: HashMap<Lock, Streak>,
    checks: BTreeMap<(Timestamp, u64), Check>,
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
    number: u64,
    /// A long wait is normal for this call.
    is_standby: bool,
    has_succeeded: bool,
}

impl State {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Removes the streak of `lock`, together with its check.
    fn take_streak(&mut self, lock: &Lock) -> Option<Streak> {
        let streak = self.streaks.remove(lock)?;
        if let Some(key) = streak.check_key() {
            self.checks.remove(&key);
        }
        Some(streak)
    }

    fn put_streak(&mut self, lock: &Lock, streak: Streak) {
        if let Some(key) = streak.check_key() {
            self.checks.insert(key, Check::Streak(lock.clone()));
        }
        self.streaks.insert(lock.clone(), streak);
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
                streaks: HashMap::new(),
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
        let number = self.update(|state| {
            let number = state.next_number();
            state.calls += 1;
            if !held.is_empty() {
                let wanted = request.names().cloned().collect();
                let key = (started.after(LONG_WAIT), number);
                state.checks.insert(key, Check::Nested { wanted, held });
            }
            if !is_standby {
                (state.by_label).extend(HAS_METRICS.then_some((label, (started, number))));
                let mut streak = (state.take_streak(&lock))
                    .unwrap_or_else(|| Streak::new(self.shared.clock.now(), state.next_number()));
                streak.waiters += 1;
                state.put_streak(&lock, streak);
            }
            number
        });
        Wait {
            waits: self,
            lock,
            label,
            started,
            number,
            is_standby,
            has_succeeded: false,
        }
    }

    /// Records that a call has got the locks of `request`, and ends its `wait` if it had to wait.
    pub(in crate::engine) fn on_success(&self, request: &AcquireRequest, wait: Option<Wait<'_>>) {
        if let Some(mut wait) = wait {
            wait.has_succeeded = true;
        }
        if !self.has_streaks.load(Ordering::Acquire) {
            return;
        }
        self.update(|state| {
            for lock in request.names().map(|name| (name.clone(), request.kind)) {
                if state.streaks.get(&lock).is_some_and(|it| it.waiters == 0) {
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
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *self.state.lock();
        let had_waiters = state.calls > 0;
        let result = change(state);
        if had_waiters != (state.calls > 0) {
            self.watchdog.set_has_waiters(!had_waiters);
        }
        (self.has_streaks).store(!state.streaks.is_empty(), Ordering::Release);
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
        let now = shared.clock.now();
        let report = self.update(|state| {
            let mut streak = state.take_streak(lock)?;
            // A call may have changed the streak since its check was taken.
            let is_due = match streak.due() {
                Some(Due::End(at)) if at <= now => return None,
                Some(Due::Warning(at)) => at <= now,
                Some(Due::End(_)) | None => false,
            };
            streak.is_reported |= is_due;
            let report = is_due.then(|| (now.since(streak.since), streak.waiters));
            state.put_streak(lock, streak);
            report
        });
        let (name, _) = lock;
        if let Some((waited, waiters)) = report
            && shared.repeats.is_first(("long_wait", name))
        {
            let holder = oldest_holder(shared, name).await;
            shared.telemetry.long_wait(name, waited, waiters, &holder);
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
        let now = self.waits.shared.clock.now();
        // A hold can run code of the application when it is dropped, so that happens outside the lock.
        let _nested = self.waits.update(|state| {
            state.calls -= 1;
            state
                .by_label
                .remove(&(self.label, (self.started, self.number)));
            if !self.is_standby
                && let Some(mut streak) = state.take_streak(&self.lock)
            {
                streak.waiters -= 1;
                streak.last_end = now;
                let has_room = state.streaks.len() < state.calls + MAX_IDLE_STREAKS;
                if streak.waiters > 0 || (!self.has_succeeded && has_room) {
                    state.put_streak(&self.lock, streak);
                }
            }
            (state.checks).remove(&(self.started.after(LONG_WAIT), self.number))
        });
    }
}
