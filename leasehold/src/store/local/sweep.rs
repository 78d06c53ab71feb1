//! Removes the files of expired names and dead processes, in bounded steps.
//!
//! A pass lists the directory once and visits the lock files in random order, so that processes
//! which live for only one step still cover all of them over time. A step runs when the store
//! opens, when it has grown, and on a timer.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::file::{CommitError, LockAttempt, LockedFile, Record};
use super::shared::LocalState;
use super::sys::io_error;
use super::time::local_store_now;
use super::{hold, reserve, tokens};
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Now};
use crate::op::Keyspace;
use crate::op::queue::{Keys, Queue};
use crate::telemetry::log;

/// The number of lock files that a step visits, and of hold files that a pass checks.
const FILES_PER_STEP: usize = 64;
/// The number of new files or tokens that triggers a step. Well below [`FILES_PER_STEP`], so that
/// sweeping outpaces growth.
const GROWTH_PER_STEP: usize = 16;
/// Idle tokens are removed once the directory has more than this many files, or one file has more
/// than this many idle tokens.
const TOKEN_THRESHOLD: usize = 128;
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The delay after a step that found a backlog.
const BACKLOG_INTERVAL: Duration = Duration::from_millis(50);

/// The progress of a store's sweep.
pub(super) struct Sweeper {
    shared: Arc<LocalState>,
    pass: Mutex<Pass>,
    growth: AtomicUsize,
}

#[derive(Debug, Default)]
struct Pass {
    unvisited: Vec<PathBuf>,
    /// The number of listed lock files, less those that this pass found removed.
    files: usize,
    /// Unlocked hold files that do not name their lock file. Each is the only evidence that its
    /// holder died, so it stays until every lock file has been visited.
    stale_holds: Vec<PathBuf>,
}

/// The result of sweeping one lock file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Visit {
    Kept,
    Removed,
    /// The file was busy or unreadable, and may still list dead holders.
    Skipped,
}

/// What [`Sweeper::prune`] removed from a record.
struct Pruned {
    dead: Vec<HoldId>,
    highest_token: Option<u64>,
}

impl Sweeper {
    pub(super) fn new(shared: Arc<LocalState>) -> Self {
        Self {
            shared,
            pass: Mutex::default(),
            growth: AtomicUsize::new(0),
        }
    }

    /// Counts files or tokens that a write added. Returns whether a step is due.
    pub(super) fn count_added(&self, count: usize) -> bool {
        self.growth.fetch_add(count, Ordering::Relaxed) + count >= GROWTH_PER_STEP
    }

    /// Counts a file that an operation removed, so that lock/unlock cycles trigger no step.
    pub(super) fn count_removed(&self) {
        // A lost update only moves the next step slightly.
        let growth = self.growth.load(Ordering::Relaxed).saturating_sub(1);
        self.growth.store(growth, Ordering::Relaxed);
    }

    /// Sweeps for as long as the store is open.
    pub(super) async fn run(self: Arc<Self>, mut backlog: bool) {
        loop {
            let interval = if backlog {
                BACKLOG_INTERVAL
            } else {
                IDLE_INTERVAL
            };
            tokio::time::sleep(interval).await;
            backlog = self.sweep();
        }
    }

    /// Runs one step. Returns whether it removed enough files to suggest a backlog.
    pub(super) fn sweep(&self) -> bool {
        let Ok(mut pass) = self.pass.try_lock() else {
            return false;
        };
        // Growth during another thread's step is carried over.
        let growth = &self.growth;
        let remaining = growth
            .load(Ordering::Relaxed)
            .saturating_sub(GROWTH_PER_STEP);
        growth.store(remaining, Ordering::Relaxed);
        match self.sweep_step(&mut pass) {
            Ok(removed) => removed >= FILES_PER_STEP / 4,
            Err(error) => {
                log!(
                    debug,
                    local_store_failed,
                    "failed to remove unused lock files",
                    error
                );
                false
            }
        }
    }

    fn sweep_step(&self, pass: &mut Pass) -> Result<usize> {
        if !self.shared.dir.is_current() {
            return Ok(0);
        }
        // At the descriptor limit, leave the reserve to renewals.
        reserve::open_unreserved(|| fs::File::open(self.shared.dir.path()))
            .map_err(|error| io_error("cannot open the lock directory", error))?;
        if pass.unvisited.is_empty() {
            *pass = self.start_pass()?;
        }
        let before = pass.files;
        let first = pass.unvisited.len().saturating_sub(FILES_PER_STEP);
        for path in pass.unvisited.drain(first..) {
            match self.visit(&path, pass.files > TOKEN_THRESHOLD) {
                Visit::Kept => {}
                Visit::Removed => pass.files -= 1,
                Visit::Skipped => pass.stale_holds.clear(),
            }
        }
        if pass.unvisited.is_empty() {
            for path in pass.stale_holds.drain(..) {
                let _ = fs::remove_file(path);
            }
        }
        Ok(before - pass.files)
    }

    fn start_pass(&self) -> Result<Pass> {
        // A missing subdirectory has nothing to sweep, and is recreated when it is needed.
        let _ = self.shared.sender.sweep();
        let holds = shuffled(self.shared.holds.files().unwrap_or_default());
        let mut stale_holds = vec![];
        for path in holds.into_iter().take(FILES_PER_STEP) {
            let Some(stale) = hold::read_stale(&path) else {
                continue;
            };
            let Some(file) = stale.lock_file else {
                stale_holds.push(path);
                continue;
            };
            if self.visit(&self.shared.dir.path().join(file), false) != Visit::Skipped {
                let _ = fs::remove_file(path);
            }
        }
        // Listed last, so that it includes every file that the dead holders wrote.
        let unvisited = shuffled(self.shared.lock_files()?);
        Ok(Pass {
            files: unvisited.len(),
            unvisited,
            stale_holds,
        })
    }

    fn visit(&self, path: &Path, drop_tokens: bool) -> Visit {
        self.try_visit(path, drop_tokens).unwrap_or_else(|error| {
            log!(
                debug,
                local_store_failed,
                "failed to clean up a lock file",
                error
            );
            match error {
                Error::Protocol(_) => Visit::Kept,
                _ => Visit::Skipped,
            }
        })
    }

    fn try_visit(&self, path: &Path, drop_tokens: bool) -> Result<Visit> {
        // Lock only files that need a change: a process that is paused while it has a file locked
        // blocks every user of that file.
        if let Ok(Some(mut record)) = Record::peek(path, &self.shared.boot_id) {
            let pruned = self.prune(&mut record, drop_tokens)?;
            let has_pruned = !pruned.dead.is_empty() || pruned.highest_token.is_some();
            if !record.is_empty() && !has_pruned && !record.would_shrink(path) {
                return Ok(Visit::Kept);
            }
        }
        let locked = match LockedFile::try_lock(path, false)? {
            LockAttempt::Locked(locked) => locked,
            LockAttempt::Missing => return Ok(Visit::Removed),
            LockAttempt::Busy => return Ok(Visit::Skipped),
        };
        let mut record = locked.read_record(&self.shared.boot_id)?;
        let pruned = self.prune(&mut record, drop_tokens)?;
        if let Some(token) = pruned.highest_token {
            self.shared.floor.raise(token)?;
        }
        let visit = if record.is_empty() {
            Visit::Removed
        } else {
            Visit::Kept
        };
        self.shared
            .commit(locked, record, &pruned.dead)
            .map_err(CommitError::into_error)?;
        Ok(visit)
    }

    /// Removes expired keys, dead holders and waiters, and surplus tokens from `record`.
    fn prune(&self, record: &mut Record, drop_tokens: bool) -> Result<Pruned> {
        let now = local_store_now();
        let dead = self.shared.holds.reclaim(&mut record.state, now)?;
        record.remove_sockets(|socket| !self.shared.sender.socket_exists(socket));
        remove_abandoned_queues(&mut record.state, now);
        let idle = tokens::idle(record, now);
        let mut highest_token = None;
        if drop_tokens || idle.len() > TOKEN_THRESHOLD {
            for (key, token) in idle {
                record.state.remove(&key);
                highest_token = highest_token.max(Some(token));
            }
        }
        Ok(Pruned {
            dead,
            highest_token,
        })
    }
}

/// Removes fair queues whose waiters have all expired, if only tokens remain without them. Queue
/// keys have no TTL.
fn remove_abandoned_queues(state: &mut Keyspace, now: Now) {
    let queue_keys = |key: &str| {
        let lock = Name::new(key.split_once(':')?.1).ok()?;
        (lock.queue_key() == key).then(|| Keys::new(&lock))
    };
    let queues: Vec<_> = state.names().filter_map(queue_keys).collect();
    if queues.is_empty() {
        return;
    }
    let mut pruned = state.clone();
    for keys in &queues {
        if let Ok(mut queue) = Queue::take(&mut pruned, keys, now) {
            queue.prune_head();
            queue.put_back(&mut pruned);
        }
    }
    if pruned
        .names()
        .all(|key| tokens::lock_for_token_key(key).is_some())
    {
        *state = pruned;
    }
}

fn shuffled(mut paths: Vec<PathBuf>) -> Vec<PathBuf> {
    let random = RandomState::new();
    paths.sort_by_cached_key(|path| random.hash_one(path.as_os_str()));
    paths
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Expiry;
    use crate::model::{ClientId, Ttl};
    use crate::op::fence::TokenKey;
    use crate::op::mutex::Acquire;
    use crate::op::reply::Acquired;
    use crate::store::Clock;
    use crate::store::local::call::downcast;
    use crate::store::local::shared::NoopHandler;

    const TOKEN_KEY: &str = "redisson_lock_token:{x}";

    /// Returns a sweeper for a directory with one lock file, whose record `fill` writes.
    fn sweeper_with(fill: impl FnOnce(&mut Record)) -> (tempfile::TempDir, Sweeper, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let (shared, _) =
            LocalState::open(Some(&dir.path().join("locks")), Arc::new(NoopHandler)).unwrap();
        let path = shared.lock_file_path(&["x"]).unwrap();
        let LockAttempt::Locked(locked) = LockedFile::try_lock(&path, true).unwrap() else {
            panic!("the file is busy");
        };
        let mut record = locked.read_record(&shared.boot_id).unwrap();
        fill(&mut record);
        locked.commit(&record).unwrap();
        (dir, Sweeper::new(shared), path)
    }

    #[tokio::test]
    async fn token_increases_after_a_sweep_and_a_clock_rollback() {
        let (_dir, sweeper, path) =
            sweeper_with(|record| record.state.set_string(TOKEN_KEY, "500"));
        assert_eq!(sweeper.visit(&path, false), Visit::Kept);
        assert_eq!(sweeper.visit(&path, true), Visit::Removed);
        sweeper.shared.floor.raise(400).unwrap();
        let acquire = Acquire {
            name: Name::new("x").unwrap(),
            hold: ClientId::random().hold(1),
            count: 1,
            ttl: Ttl::DEFAULT,
            token_key: Some(TokenKey::new(&Name::new("x").unwrap(), Expiry::Never)),
        };
        let epoch = Now::new(Clock::Boot.now(), Duration::ZERO);
        let applied = sweeper
            .shared
            .floor
            .apply(&acquire, &mut Keyspace::default(), epoch);
        let (reply, added_token) = applied.unwrap();
        assert!(matches!(downcast(reply), Acquired::Held(Some(token)) if token.get() == 501));
        assert!(added_token);
    }

    #[tokio::test]
    async fn a_retry_after_the_counter_expired_does_not_get_the_floor() {
        let (_dir, sweeper, _) = sweeper_with(|_| {});
        let floor = &sweeper.shared.floor;
        floor.raise(500).unwrap();
        let name = Name::new("x").unwrap();
        let acquire = Acquire {
            token_key: Some(TokenKey::new(&name, Expiry::After(Ttl::DEFAULT))),
            name,
            hold: ClientId::random().hold(1),
            count: 1,
            ttl: Ttl::DEFAULT,
        };
        let token_at = |state: &mut Keyspace, second| {
            let now = Now::new(Clock::Boot.now(), Duration::from_secs(second));
            match downcast(floor.apply(&acquire, state, now).unwrap().0) {
                Acquired::Held(Some(token)) => token,
                other => panic!("{other:?}"),
            }
        };
        let mut state = Keyspace::default();
        let first = token_at(&mut state, 1);
        assert_eq!(token_at(&mut state, 2), first);
        state.remove(TOKEN_KEY);
        assert!(token_at(&mut state, 3) > first);
    }

    #[tokio::test]
    async fn keeps_held_and_future_tokens() {
        let cases: [fn(&mut Record); 3] = [
            |record| record.state.set_field("x", "holder", 1).unwrap(),
            |record| record.state.set_field("{x}", "holder", 1).unwrap(),
            |record| record.state.set_string(TOKEN_KEY, &i64::MAX.to_string()),
        ];
        for case in cases {
            let (_dir, sweeper, path) = sweeper_with(|record| {
                record.state.set_string(TOKEN_KEY, "500");
                case(record);
            });
            let before = fs::read(&path).unwrap();
            assert_eq!(sweeper.visit(&path, true), Visit::Kept);
            assert_eq!(fs::read(&path).unwrap(), before);
        }
    }

    #[tokio::test]
    async fn keeps_a_token_if_the_floor_cannot_be_raised() {
        let (_dir, sweeper, path) =
            sweeper_with(|record| record.state.set_string(TOKEN_KEY, "500"));
        let _busy = LockedFile::try_lock(&path.with_file_name("token.floor"), true).unwrap();
        assert_eq!(sweeper.visit(&path, true), Visit::Skipped);
        assert!(path.exists());
    }

    #[tokio::test]
    async fn removes_a_fair_queue_after_its_waiters_expire() {
        for (waiter_ttl_ms, expected) in [(0, Visit::Removed), (600_000, Visit::Kept)] {
            let (_dir, sweeper, path) = sweeper_with(|record| {
                let keys = Keys::new(&Name::new("x").unwrap());
                let now = local_store_now();
                let mut queue = Queue::take(&mut record.state, &keys, now).unwrap();
                queue.enqueue(&ClientId::random().hold(1), waiter_ttl_ms);
                queue.put_back(&mut record.state);
            });
            assert_eq!(sweeper.visit(&path, false), expected);
        }
    }

    #[tokio::test]
    async fn keeps_a_dead_hold_file_until_its_lock_is_released() {
        // The first release does not write the name of the lock file.
        for lock_file in [
            String::new(),
            crate::store::local::file_name::lock_file_name("x"),
        ] {
            let hold = ClientId::random().hold(1);
            let (_dir, sweeper, path) =
                sweeper_with(|record| record.state.set_field("x", hold.as_str(), 1).unwrap());
            let holds = path.with_file_name("holds");
            for name in [hold.as_str(), "orphan"] {
                fs::write(holds.join(name), format!("fixed\n{lock_file}")).unwrap();
            }
            let busy = LockedFile::try_lock(&path, false).unwrap();
            sweeper.sweep();
            assert!(holds.join(hold.as_str()).exists());
            drop(busy);
            sweeper.sweep();
            assert!(!path.exists());
            assert_eq!(fs::read_dir(holds).unwrap().count(), 0);
        }
    }
}
