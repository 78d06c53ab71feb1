//! A workload of many tasks on one client, each of which validates every reply.
//!
//! Each task has its own fenced lock, and its own counter in a distinct range. That exposes both a
//! reply delivered to the wrong task and a request executed twice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Client, Error, OptionalExtension, Result, Token};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::HANG;

/// The size of each task's counter range.
const RANGE: i64 = 1 << 32;
/// The lease TTL of the locks.
const TTL: Duration = Duration::from_secs(2);
/// The hang guard for stopping the tasks.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A running workload.
#[derive(Debug)]
pub struct Workload {
    client: Client,
    tasks: JoinSet<Report>,
    stopped: Arc<AtomicBool>,
    /// One per task, notified after each successful acquire and release.
    cycles: Vec<watch::Receiver<()>>,
}

/// The results of a workload.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The time and task index of each successful acquire.
    pub grants: Vec<(Instant, usize)>,
    /// The number of failed calls.
    pub failed: usize,
    /// Requests that were executed more than once.
    pub duplicates: Vec<String>,
    /// Impossible replies, and errors that no fault explains.
    pub violations: Vec<String>,
    /// The number of times that the store lost an acknowledged write.
    pub lost_writes: usize,
}

impl Workload {
    /// Starts `tasks` tasks, each of which sleeps for `pause` between iterations.
    ///
    /// `setup` initializes the counters, so that `client` can have short timeouts.
    ///
    /// # Panics
    ///
    /// If the counters cannot be initialized.
    pub async fn start(setup: &Client, client: &Client, tasks: usize, pause: Duration) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let mut workload = Self {
            client: client.clone(),
            tasks: JoinSet::new(),
            stopped,
            cycles: vec![],
        };
        for index in 0..tasks {
            let counter = setup.counter(&Self::counter(index));
            let set = counter.store(base(index)).await;
            set.expect("failed to initialize a counter");
        }
        for index in 0..tasks {
            let task = Task::new(index);
            let (client, stopped) = (client.clone(), Arc::clone(&workload.stopped));
            workload.cycles.push(task.cycles.subscribe());
            workload.tasks.spawn(task.run(client, stopped, pause));
        }
        workload
    }

    /// Waits until every task has acquired and released its lock since this call.
    ///
    /// # Panics
    ///
    /// If that takes longer than [`HANG`].
    pub async fn wait_for_progress(&mut self) {
        let progress = async {
            // The first cycle may have started before this call.
            for _ in 0..2 {
                self.cycles
                    .iter_mut()
                    .for_each(watch::Receiver::mark_unchanged);
                for cycles in &mut self.cycles {
                    cycles.changed().await.expect("a task panicked");
                }
            }
        };
        let progress = timeout(HANG, progress).await;
        assert!(
            progress.is_ok(),
            "a task cannot acquire its lock: {:?}",
            self.client
        );
    }

    /// Returns the name of a task's lock.
    #[must_use]
    pub fn lock_name(index: usize) -> String {
        format!("workload:{index}")
    }

    fn counter(index: usize) -> String {
        format!("count:{index}")
    }

    /// Stops every task after its current iteration, and returns the combined results.
    ///
    /// # Panics
    ///
    /// If a task hangs or panics.
    pub async fn stop(mut self) -> Report {
        self.stopped.store(true, Ordering::SeqCst);
        let mut all = Report::default();
        let ends = async {
            while let Some(one) = self.tasks.join_next().await {
                all.add(one.expect("a task panicked"));
            }
        };
        let ended = timeout(STOP_TIMEOUT, ends).await;
        let left = self.tasks.len();
        assert!(
            ended.is_ok(),
            "{left} tasks did not stop: {:?}",
            self.client
        );
        all.grants.sort();
        all
    }
}

impl Report {
    fn add(&mut self, other: Self) {
        self.grants.extend(other.grants);
        self.failed += other.failed;
        self.duplicates.extend(other.duplicates);
        self.violations.extend(other.violations);
        self.lost_writes += other.lost_writes;
    }

    /// Returns the longest interval after `begun` in which none of the given tasks acquired its
    /// lock.
    #[must_use]
    pub fn outage(&self, tasks: &BTreeSet<usize>, begun: Instant) -> Duration {
        let grants = self.grants.iter().filter(|(_, task)| tasks.contains(task));
        let after = grants.map(|(at, _)| *at).filter(|at| *at > begun);
        let mut last = begun;
        let gaps = after.map(|at| at - std::mem::replace(&mut last, at));
        gaps.max().unwrap_or(Duration::MAX)
    }
}

/// Returns the start of a task's range. No range starts at 0, where a lost counter restarts.
fn base(index: usize) -> i64 {
    i64::try_from(index + 1).expect("too many tasks") * RANGE
}

/// The state of one task.
struct Task {
    index: usize,
    /// The counter's initial value.
    base: i64,
    /// The numbers of acknowledged increments and of increments with an unknown outcome.
    acknowledged: i64,
    uncertain: i64,
    /// The counter's minimum value after the last reply.
    min: i64,
    token: Option<Token>,
    report: Report,
    cycles: watch::Sender<()>,
}

impl Task {
    fn new(index: usize) -> Self {
        Self {
            index,
            base: base(index),
            acknowledged: 0,
            uncertain: 0,
            min: base(index),
            token: None,
            report: Report::default(),
            cycles: watch::Sender::new(()),
        }
    }

    async fn run(mut self, client: Client, stopped: Arc<AtomicBool>, pause: Duration) -> Report {
        let counter = client.counter(&Workload::counter(self.index));
        let mutex = client
            .mutex(&Workload::lock_name(self.index))
            .ttl(TTL)
            .fenced();
        while !stopped.load(Ordering::SeqCst) {
            let found = counter.fetch_add(1).await;
            self.check_count(found);
            match mutex.try_lock().await.optional() {
                Ok(Some(guard)) => {
                    self.report.grants.push((Instant::now(), self.index));
                    self.check_token(guard.token());
                    match guard.release().await {
                        Ok(()) => self.cycles.send_replace(()),
                        // The acquire was not replicated to the new master.
                        Err(Error::Lost(_)) => self.report.failed += 1,
                        Err(error) => self.record_error(&error),
                    }
                }
                // The lock can be busy: an acquire without a reply is undone in the background, and
                // a hold whose release was not replicated lasts until its lease expires.
                Ok(None) => self.report.failed += 1,
                Err(error) => self.record_error(&error),
            }
            sleep(pause).await;
        }
        self.report
    }

    /// Validates the previous value that an increment returned.
    fn check_count(&mut self, found: Result<i64>) {
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.uncertain += i64::from(error.outcome_is_unknown());
                return self.record_error(&error);
            }
        };
        let range = found.div_euclid(RANGE);
        if range != 0 && range != base(self.index) / RANGE {
            self.uncertain += 1;
            return self.record_violation(format!("{found} belongs to another task"));
        }
        let max = self.base + self.acknowledged + self.uncertain;
        if found < self.min {
            // The counter continues from the new master's value, or restarts at zero.
            self.report.lost_writes += 1;
            (self.base, self.acknowledged) = (found, 0);
        } else if found > max {
            let message = format!("{}: {found} exceeds the maximum of {max}", self.index);
            self.report.duplicates.push(message);
            (self.base, self.acknowledged) = (found, 0);
        }
        self.acknowledged += 1;
        self.min = found + 1;
    }

    fn check_token(&mut self, token: Option<Token>) {
        if token <= self.token {
            self.record_violation(format!("token {token:?} does not exceed {:?}", self.token));
        }
        self.token = token;
    }

    fn record_error(&mut self, error: &Error) {
        self.report.failed += 1;
        if !error.is_retryable() {
            self.record_violation(error.to_string());
        }
    }

    fn record_violation(&mut self, message: String) {
        let index = self.index;
        self.report.violations.push(format!("{index}: {message}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the violation counts for a sequence of replies, where `None` is a lost reply.
    fn count_violations(replies: &[Option<i64>]) -> [usize; 3] {
        let mut task = Task::new(1);
        for reply in replies {
            let lost = || Err(Error::timeout(Duration::ZERO));
            task.check_count(reply.map_or_else(lost, |count| Ok(2 * RANGE + count)));
        }
        let Report {
            duplicates,
            violations,
            lost_writes,
            ..
        } = task.report;
        [duplicates.len(), violations.len(), lost_writes]
    }

    #[test]
    fn detects_a_request_executed_twice() {
        assert_eq!(count_violations(&[Some(0), Some(1), Some(2)]), [0, 0, 0]);
        assert_eq!(count_violations(&[Some(0), Some(2), Some(3)]), [1, 0, 0]);
        assert_eq!(
            count_violations(&[Some(0), None, Some(2), Some(3)]),
            [0, 0, 0]
        );
        // The request did not execute, or executed later.
        assert_eq!(
            count_violations(&[Some(0), None, Some(1), Some(3)]),
            [0, 0, 0]
        );
        assert_eq!(count_violations(&[Some(0), None, Some(3)]), [1, 0, 0]);
    }

    #[test]
    fn detects_a_reply_meant_for_another_task() {
        assert_eq!(
            count_violations(&[Some(0), Some(RANGE + 7), Some(1)]),
            [0, 1, 0]
        );
        assert_eq!(count_violations(&[Some(5), Some(2), Some(3)]), [1, 0, 1]);
        assert_eq!(
            count_violations(&[Some(0), Some(-2 * RANGE), Some(-2 * RANGE + 1)]),
            [0, 0, 1]
        );
    }

    #[test]
    fn the_outage_is_the_longest_gap_between_acquires() {
        let begun = Instant::now();
        let at = |millis| begun + Duration::from_millis(millis);
        let report = Report {
            grants: vec![(at(1), 0), (at(2), 1), (at(300), 1), (at(900), 0)],
            ..Report::default()
        };
        let outage = |tasks: &[usize]| report.outage(&tasks.iter().copied().collect(), begun);
        assert_eq!(outage(&[0, 1]), Duration::from_millis(600));
        assert_eq!(outage(&[1]), Duration::from_millis(298));
        assert_eq!(outage(&[2]), Duration::MAX);
    }
}
