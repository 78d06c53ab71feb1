//! Processes that use different libraries contend for one lock while some are paused or killed.
//!
//! The test records their holds in one history, using the machine's clock, and checks it.
//! A run ends after a fixed number of faults and holds; `SOAK` adds a minimum length in seconds.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_test::history::event::{nanos, now, record_stalls};
use leasehold_test::history::{
    Event, EventKind, History, KILLED, Log, MACHINE, disorder, idle, overlaps,
};
use leasehold_test::time::TEST_TIMEOUT;
use leasehold_test::{Driver, Library, Object, Peer, Random, Server, TaskSet, soak};
use nix::time::{ClockId, clock_gettime};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::fixture::PEER_BINARY;

/// The number of faults: a pause and a kill, first of the holder and then of a random process.
const FAULTS: u64 = 4;
/// The number of holds before the first fault, and after the recovery from each fault.
const HOLDS_PER_ROUND: usize = 300;
/// The minimum number of holds by each library.
const HOLDS_PER_LIBRARY: usize = 21;
/// One in this many of a library's renewed holds outlasts the TTL, starting with the first.
const LONG_HOLD_INTERVAL: usize = 500;
const TTL: Duration = Duration::from_secs(4);
/// The number of contenders in each process.
const ACTORS: u64 = 2;
/// The longest pause. A lease that is renewed three times per TTL always has more time left.
const MAX_PAUSE: Duration = Duration::from_millis(1_200);

/// How long the lock may stay free while a process waits. A waiter that misses a release sleeps
/// until the lease would expire, which is at least two thirds of the TTL.
const MAX_IDLE: Duration = Duration::from_secs(2);

/// The holds of one library.
#[derive(Default)]
struct Holds {
    total: usize,
    renewed: usize,
}

type Progress = BTreeMap<Library, Holds>;

/// The state shared by all tasks of a run.
struct Run {
    server: Server,
    lock: Object,
    events: Mutex<Vec<Event>>,
    /// The running driver processes, by name.
    drivers: Mutex<BTreeMap<String, Arc<Driver>>>,
    /// The process that acquired the lock most recently.
    holder: Mutex<String>,
    progress: watch::Sender<Progress>,
    over: AtomicBool,
    seed: u64,
    calls: AtomicU64,
    /// Converts the drivers' clock to the history's clock.
    offset: u64,
}

impl Run {
    fn record(&self, at: u64, by: &str, op: u64, what: EventKind) {
        let (by, lock) = (by.to_owned(), "it".to_owned());
        let mut events = self.events.lock().unwrap_or_else(PoisonError::into_inner);
        events.push(Event {
            at,
            by,
            lock,
            op,
            what,
        });
    }

    fn drivers(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Driver>>> {
        self.drivers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn holder(&self) -> MutexGuard<'_, String> {
        self.holder.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// Counts a hold, and returns whether it should outlast the TTL.
    fn count_hold(&self, library: Library, renewed: bool) -> bool {
        let mut is_long = false;
        self.progress.send_modify(|progress| {
            let holds = progress.entry(library).or_default();
            is_long = renewed && holds.renewed % LONG_HOLD_INTERVAL == 0;
            holds.total += 1;
            holds.renewed += usize::from(renewed);
        });
        is_long
    }

    async fn wait_for(&self, condition: impl FnMut(&Progress) -> bool) {
        let mut progress = self.progress.subscribe();
        progress
            .wait_for(condition)
            .await
            .expect("the run owns the sender");
    }

    async fn wait_for_each_library(&self, count: usize) {
        self.wait_for(|progress| progress.values().all(|holds| holds.total >= count))
            .await;
    }

    async fn wait_for_round(&self) {
        let total = |progress: &Progress| progress.values().map(|holds| holds.total).sum::<usize>();
        let target = total(&self.progress.borrow()) + HOLDS_PER_ROUND;
        self.wait_for(|progress| total(progress) >= target).await;
    }

    /// Runs one driver process, and restarts it whenever it is killed.
    async fn supervise(self: Arc<Self>, library: Library, number: usize) {
        for generation in 1.. {
            if self.is_over() {
                return;
            }
            let name = format!("{} {number}.{generation}", library.name());
            let driver = Driver::start(library, PEER_BINARY);
            let peer = driver.connect(library, &self.server.url(), TTL).await;
            self.drivers().insert(name.clone(), driver);
            let mut actors = TaskSet::default();
            for actor in 0..ACTORS {
                let (run, name) = (Arc::clone(&self), name.clone());
                let random =
                    Random::fixed(self.seed ^ (number as u64) << 32 ^ generation << 8 ^ actor);
                actors.spawn(run.contend(name, peer.other(actor), random));
            }
            actors.join_all().await;
        }
    }

    /// Acquires and releases the lock until the run ends or the process dies.
    async fn contend(self: Arc<Self>, by: String, peer: Peer, mut random: Random) {
        while !self.is_over() {
            let op = self.calls.fetch_add(1, Ordering::Relaxed) + 1;
            // The other plain-format libraries have no watchdog.
            let renews = [Library::Leasehold, Library::Redisson].contains(&peer.library);
            let lease = (!renews || random.between(0, 3) == 0).then_some(TTL);
            let lock = match lease {
                Some(lease) => self
                    .lock
                    .lease(lease.as_millis().try_into().expect("the lease fits in u64")),
                None => self.lock.clone(),
            };
            let method = format!("{lease:?}");
            self.record(now(), &by, op, EventKind::Acquiring { method });
            // The lock is unfair, so a single call may wait for the whole run.
            let held = match peer.try_call_unbounded("lock", &lock).await {
                Ok(held) => held,
                Err(_) if !self.drivers().contains_key(&by) => return,
                Err(error) => {
                    let retryable = true;
                    self.record(now(), &by, op, EventKind::Failed { error, retryable });
                    sleep(MAX_PAUSE).await;
                    continue;
                }
            };
            // The process may have been paused between the start of the lease and the reply.
            let ends = |lease| held.ended + self.offset + nanos(lease - MAX_PAUSE);
            let until = lease.map_or(u64::MAX, ends);
            let hold = format!("{by}:{op}");
            let (token, max_holders) = (held.value.as_u64(), 1);
            let what = EventKind::Acquired {
                hold,
                token,
                until,
                max_holders,
            };
            self.record(held.ended + self.offset, &by, op, what);
            by.clone_into(&mut self.holder());
            // Occasionally hold the lock long enough to need a renewal.
            let is_long = self.count_hold(peer.library, lease.is_none());
            sleep(if is_long {
                TTL + random.up_to(TTL / 4)
            } else {
                random.up_to(Duration::from_millis(10))
            })
            .await;
            let releasing = now();
            if !self.drivers().contains_key(&by) {
                return;
            }
            let (left, error) = match peer.try_call("unlock", &lock).await {
                Ok(released) => (released, None),
                Err(_) if !self.drivers().contains_key(&by) => {
                    // The process may have released the lock and been killed before it replied.
                    self.record(releasing, &by, op, EventKind::Releasing { until });
                    return;
                }
                Err(error) => (held, Some(error)),
            };
            self.record(
                left.began + self.offset,
                &by,
                op,
                EventKind::Releasing { until },
            );
            self.record(
                left.ended + self.offset,
                &by,
                op,
                EventKind::Released { error },
            );
            sleep(random.up_to(Duration::from_millis(10))).await;
        }
    }

    /// Alternately pauses and kills a process, and lets the run recover after each fault.
    async fn inject_faults(self: Arc<Self>, mut random: Random) {
        let end = Instant::now() + soak(Duration::ZERO);
        self.wait_for_each_library(1).await;
        self.wait_for_round().await;
        for number in (0..).take_while(|number| *number < FAULTS || Instant::now() < end) {
            let names: Vec<_> = self.drivers().keys().cloned().collect();
            let holder = self.holder().clone();
            let victim = if names.contains(&holder) && number % 4 < 2 {
                holder
            } else {
                random.one_of(&names).clone()
            };
            let fault = |name: &str, begins| EventKind::Fault {
                name: name.to_owned(),
                victim: victim.clone(),
                begins,
            };
            if number % 2 == 1 {
                let driver = self
                    .drivers()
                    .remove(&victim)
                    .expect("the victim is running");
                self.record(now(), "nemesis", 0, fault(KILLED, true));
                driver.kill();
            } else {
                let driver = Arc::clone(&self.drivers()[&victim]);
                self.record(now(), "nemesis", 0, fault("stopped", true));
                driver.pause();
                sleep(random.up_to(MAX_PAUSE)).await;
                driver.resume();
                self.record(now(), "nemesis", 0, fault("stopped", false));
            }
            // `idle` ignores one TTL after a fault, so only later holds count towards the round.
            sleep(TTL).await;
            self.wait_for_round().await;
        }
        self.wait_for_each_library(HOLDS_PER_LIBRARY).await;
        self.over.store(true, Ordering::Relaxed);
    }
}

/// The history's clock minus the drivers' clock. A delay between the two readings inflates a
/// sample, so the smallest is the most accurate.
fn clock_offset() -> u64 {
    let sample = |_| {
        let monotonic = clock_gettime(ClockId::CLOCK_MONOTONIC).expect("the machine has a clock");
        now() - nanos(monotonic.into())
    };
    (0..10).map(sample).min().expect("there are samples")
}

/// Runs one contending process per entry of `libraries`, and checks the history.
async fn contend(what: &str, kind: &str, libraries: &[Library]) {
    let dir = TempDir::new().expect("failed to create a directory");
    let mut random = Random::seeded(what);
    let log = Arc::new(Log::new(dir.path(), MACHINE));
    let (ttl, slack) = (nanos(TTL), nanos(MAX_IDLE));
    let seed = random.seed();
    log.record("", 0, EventKind::Run { seed, ttl, slack });
    record_stalls(&log);
    let run = Arc::new(Run {
        server: Server::start().await,
        lock: Object::new(kind, "it"),
        events: Mutex::default(),
        drivers: Mutex::default(),
        holder: Mutex::default(),
        progress: watch::Sender::new(
            libraries
                .iter()
                .map(|library| (*library, Holds::default()))
                .collect(),
        ),
        over: AtomicBool::default(),
        seed,
        calls: AtomicU64::default(),
        offset: clock_offset(),
    });
    let mut tasks = TaskSet::default();
    tasks.spawn(Arc::clone(&run).inject_faults(Random::fixed(random.number())));
    for (number, library) in libraries.iter().enumerate() {
        tasks.spawn(Arc::clone(&run).supervise(*library, number));
    }
    // A waiter that misses its last wake-up hits this timeout.
    let limit = soak(Duration::ZERO) + TEST_TIMEOUT;
    let all = tokio::time::timeout(limit, tasks.join_all()).await;
    drop(log);
    let mut events =
        std::mem::take(&mut *run.events.lock().unwrap_or_else(PoisonError::into_inner));
    events.extend(History::read(dir.path()).events);
    let history = History::new(events);
    check_history(what, libraries, &history);
    assert!(
        all.is_ok(),
        "unfinished calls: {:#?}",
        unfinished_calls(&history)
    );
}

/// Returns the unfinished calls of processes that were not killed.
fn unfinished_calls(history: &History) -> Vec<&Event> {
    let killed = history.killed();
    let mut calls = BTreeMap::new();
    for event in &history.events {
        match event.what {
            EventKind::Released { .. } | EventKind::Failed { .. } => calls.remove(&event.op),
            _ if event.op > 0 && !killed.contains_key(&*event.by) => calls.insert(event.op, event),
            _ => None,
        };
    }
    calls.into_values().collect()
}

/// Returns the errors of processes that were not killed. None is expected, because pauses are
/// shorter than a lease and the server is healthy.
fn errors(history: &History) -> Vec<String> {
    let killed = history.killed();
    let describe = |event: &Event| match &event.what {
        EventKind::Failed { error, .. } | EventKind::Released { error: Some(error) } => {
            (!killed.contains_key(&*event.by)).then(|| format!("{}: {error}", event.by))
        }
        _ => None,
    };
    history.events.iter().filter_map(describe).collect()
}

/// Writes a summary with the number of holds per library, and asserts that there are no violations.
fn check_history(what: &str, libraries: &[Library], history: &History) {
    let mut holds: BTreeMap<&str, usize> = libraries
        .iter()
        .map(|library| (library.name(), 0))
        .collect();
    let entries = history.entries();
    for entry in &entries {
        let library = entry.by.split(' ').next().unwrap_or_default();
        *holds.entry(library).or_default() += 1;
    }
    let stops = |event: &&Event| match &event.what {
        EventKind::Fault { name, begins, .. } => *begins && name == "stopped",
        _ => false,
    };
    let stopped = history.events.iter().filter(stops).count();
    let killed = history.killed().len();
    let mut text = format!("{what}: {} holds", entries.len());
    for (library, holds) in &holds {
        let _ = write!(text, ", {library} {holds}");
    }
    let _ = write!(text, "; {killed} killed, {stopped} stopped");
    let found = [
        ("overlaps", overlaps(history)),
        ("lost wake-ups", idle(history)),
        ("tokens out of order", disorder(history)),
        ("errors", errors(history)),
    ];
    for (name, wrong) in &found {
        let _ = write!(text, "; {name}: {}", wrong.len());
    }
    text.push('\n');
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("interop");
    std::fs::create_dir_all(&file).expect("failed to create the directory");
    let name = format!("soak-{}.txt", what.replace(' ', "-"));
    std::fs::write(file.join(name), &text).expect("failed to write the summary");
    let is_clean = found.iter().all(|(_, wrong)| wrong.is_empty());
    assert!(is_clean, "{text}{found:#?}");
    assert!(
        holds.values().all(|holds| *holds >= HOLDS_PER_LIBRARY),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn soak_redisson_and_leasehold() {
    let libraries = [Library::Redisson, Library::Leasehold].repeat(2);
    contend("redisson", "fenced", &libraries).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn soak_plain_format_libraries() {
    let libraries = [
        Library::Leasehold,
        Library::Rslock,
        Library::Redsync,
        Library::Redislock,
        Library::RedisPy,
        Library::Redlock,
    ];
    contend("plain", "plain", &libraries).await;
}
