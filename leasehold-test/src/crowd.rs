//! Many tasks of one client that ask without a pause, and know every answer that they may get.
//!
//! Each task has a counter of its own, in a range of its own, and a fenced lock of its own. So a
//! reply that was another's shows, and so does a request that was executed twice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold::{Client, Error, Result, Token};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::HANG;

/// How many numbers each task has.
const RANGE: i64 = 1 << 32;
/// How long a lock lasts that nobody gives back.
const TTL: Duration = Duration::from_secs(2);
/// How long a task may take to end.
const PATIENCE: Duration = Duration::from_secs(30);

/// The tasks at work.
#[derive(Debug)]
pub struct Crowd {
    client: Client,
    tasks: JoinSet<Tally>,
    over: Arc<AtomicBool>,
    /// One per task, notified after each successful acquire and release.
    cycles: Vec<watch::Receiver<()>>,
}

/// What the answers were like.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// When which task got its lock.
    pub grants: Vec<(Instant, usize)>,
    /// Calls that failed, for now.
    pub failed: usize,
    /// Requests that were executed more often than they were made.
    pub twice: Vec<String>,
    /// Answers that nobody could get, and errors that no fault excuses.
    pub wrong: Vec<String>,
    /// Times in which the store had forgotten what it had said.
    pub forgotten: usize,
}

impl Crowd {
    /// Starts so many tasks, each of which rests so long between two rounds.
    ///
    /// `setup` initializes the counters, so that `client` can have short timeouts.
    ///
    /// # Panics
    ///
    /// When the counters cannot be set.
    pub async fn start(setup: &Client, client: &Client, tasks: usize, pause: Duration) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let mut crowd = Self {
            client: client.clone(),
            tasks: JoinSet::new(),
            over,
            cycles: vec![],
        };
        for number in 0..tasks {
            let counter = setup.counter(&Self::counter(number));
            let set = counter.store(base(number)).await;
            set.expect("a counter can be set");
        }
        for number in 0..tasks {
            let task = Task::new(number);
            let (client, over) = (client.clone(), Arc::clone(&crowd.over));
            crowd.cycles.push(task.cycles.subscribe());
            crowd.tasks.spawn(task.go_on(client, over, pause));
        }
        crowd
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

    /// The lock of a task.
    #[must_use]
    pub fn lock(number: usize) -> String {
        format!("crowd:{number}")
    }

    fn counter(number: usize) -> String {
        format!("count:{number}")
    }

    /// Lets every task end after its round. The tally of all.
    ///
    /// # Panics
    ///
    /// When a task hangs, or panics.
    pub async fn end(mut self) -> Tally {
        self.over.store(true, Ordering::SeqCst);
        let mut all = Tally::default();
        let ends = async {
            while let Some(one) = self.tasks.join_next().await {
                all.add(one.expect("no task panics"));
            }
        };
        let ended = timeout(PATIENCE, ends).await;
        let left = self.tasks.len();
        assert!(ended.is_ok(), "{left} tasks hang: {:?}", self.client);
        all.grants.sort();
        all
    }
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.grants.extend(other.grants);
        self.failed += other.failed;
        self.twice.extend(other.twice);
        self.wrong.extend(other.wrong);
        self.forgotten += other.forgotten;
    }

    /// The longest time after `begun` in which none of these tasks got its lock.
    #[must_use]
    pub fn outage(&self, of: &BTreeSet<usize>, begun: Instant) -> Duration {
        let grants = self.grants.iter().filter(|(_, task)| of.contains(task));
        let after = grants.map(|(at, _)| *at).filter(|at| *at > begun);
        let mut last = begun;
        let gaps = after.map(|at| at - std::mem::replace(&mut last, at));
        gaps.max().unwrap_or(Duration::MAX)
    }
}

/// The first number of a task's range. That of the first task is not 0, where every counter begins
/// that was forgotten.
fn base(number: usize) -> i64 {
    i64::try_from(number + 1).expect("there are few tasks") * RANGE
}

/// What one task knows.
struct Task {
    number: usize,
    /// Where its counter began.
    base: i64,
    /// How often it was raised for certain, and how often perhaps.
    raised: i64,
    perhaps: i64,
    /// What it was at least after the last answer.
    least: i64,
    token: Option<Token>,
    tally: Tally,
    cycles: watch::Sender<()>,
}

impl Task {
    fn new(number: usize) -> Self {
        Self {
            number,
            base: base(number),
            raised: 0,
            perhaps: 0,
            least: base(number),
            token: None,
            tally: Tally::default(),
            cycles: watch::Sender::new(()),
        }
    }

    async fn go_on(mut self, client: Client, over: Arc<AtomicBool>, pause: Duration) -> Tally {
        let counter = client.counter(&Crowd::counter(self.number));
        let mutex = client.mutex(&Crowd::lock(self.number)).ttl(TTL).fenced();
        while !over.load(Ordering::SeqCst) {
            let found = counter.fetch_add(1).await;
            self.counted(found);
            match mutex.try_lock().await {
                Ok(Some(guard)) => {
                    self.tally.grants.push((Instant::now(), self.number));
                    self.fenced(guard.token());
                    match guard.release().await {
                        Ok(()) => self.cycles.send_replace(()),
                        // The next master had not heard of it.
                        Err(Error::Lost(_)) => self.tally.failed += 1,
                        Err(error) => self.failed(&error),
                    }
                }
                // What an unanswered call has left is given back in the background, and what the
                // next master has not heard of a release ends with its lease.
                Ok(None) => self.tally.failed += 1,
                Err(error) => self.failed(&error),
            }
            sleep(pause).await;
        }
        self.tally
    }

    /// Judges what the counter is said to have been.
    fn counted(&mut self, found: Result<i64>) {
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                self.perhaps += i64::from(error.outcome_is_unknown());
                return self.failed(&error);
            }
        };
        let range = found.div_euclid(RANGE);
        if range != 0 && range != base(self.number) / RANGE {
            self.perhaps += 1;
            return self.wrong(format!("{found} is another's number"));
        }
        let most = self.base + self.raised + self.perhaps;
        if found < self.least {
            // It goes on from what the next master knows, or begins anew.
            self.tally.forgotten += 1;
            (self.base, self.raised) = (found, 0);
        } else if found > most {
            let words = format!("{}: {found} came after {most}", self.number);
            self.tally.twice.push(words);
            (self.base, self.raised) = (found, 0);
        }
        self.raised += 1;
        self.least = found + 1;
    }

    fn fenced(&mut self, token: Option<Token>) {
        if token <= self.token {
            self.wrong(format!("token {token:?} came after {:?}", self.token));
        }
        self.token = token;
    }

    fn failed(&mut self, error: &Error) {
        self.tally.failed += 1;
        if !error.is_retryable() {
            self.wrong(error.to_string());
        }
    }

    fn wrong(&mut self, words: String) {
        let number = self.number;
        self.tally.wrong.push(format!("{number}: {words}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a task makes of answers; none is an answer that got lost.
    fn judged(answers: &[Option<i64>]) -> [usize; 3] {
        let mut task = Task::new(1);
        for answer in answers {
            let lost = || Err(Error::Timeout(Duration::ZERO));
            task.counted(answer.map_or_else(lost, |count| Ok(2 * RANGE + count)));
        }
        let Tally {
            twice,
            wrong,
            forgotten,
            ..
        } = task.tally;
        [twice.len(), wrong.len(), forgotten]
    }

    #[test]
    fn what_was_executed_twice_is_found() {
        assert_eq!(judged(&[Some(0), Some(1), Some(2)]), [0, 0, 0]);
        assert_eq!(judged(&[Some(0), Some(2), Some(3)]), [1, 0, 0]);
        assert_eq!(judged(&[Some(0), None, Some(2), Some(3)]), [0, 0, 0]);
        // It did not run, or runs later only.
        assert_eq!(judged(&[Some(0), None, Some(1), Some(3)]), [0, 0, 0]);
        assert_eq!(judged(&[Some(0), None, Some(3)]), [1, 0, 0]);
    }

    #[test]
    fn the_answer_to_another_is_found() {
        assert_eq!(judged(&[Some(0), Some(RANGE + 7), Some(1)]), [0, 1, 0]);
        assert_eq!(judged(&[Some(5), Some(2), Some(3)]), [1, 0, 1]);
        assert_eq!(
            judged(&[Some(0), Some(-2 * RANGE), Some(-2 * RANGE + 1)]),
            [0, 0, 1]
        );
    }

    #[test]
    fn the_longest_time_without_a_lock_is_the_outage() {
        let begun = Instant::now();
        let at = |millis| begun + Duration::from_millis(millis);
        let tally = Tally {
            grants: vec![(at(1), 0), (at(2), 1), (at(300), 1), (at(900), 0)],
            ..Tally::default()
        };
        let outage = |tasks: &[usize]| tally.outage(&tasks.iter().copied().collect(), begun);
        assert_eq!(outage(&[0, 1]), Duration::from_millis(600));
        assert_eq!(outage(&[1]), Duration::from_millis(298));
        assert_eq!(outage(&[2]), Duration::MAX);
    }
}
