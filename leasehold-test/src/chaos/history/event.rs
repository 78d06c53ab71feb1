//! History events, and the log that records them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// One line of a history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Event {
    /// Nanoseconds since boot, including suspend. All processes on a machine share this clock.
    pub at: u64,
    /// The recording process, or `nemesis` or `observer`.
    pub by: String,
    /// The lock name, or empty.
    pub lock: String,
    /// The call's ID within its process, or 0.
    pub op: u64,
    /// What happened.
    #[serde(flatten)]
    pub what: EventKind,
}

/// The holder limit of a hold that any number of its kind can share, such as a read lock.
pub const ANY: u64 = u64::MAX;

/// The kind of an event, with its data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum EventKind {
    /// A worker was started.
    Started {
        /// The worker's name.
        worker: String,
    },
    /// An acquire started.
    Acquiring {
        /// The acquire method used.
        method: String,
    },
    /// The acquire reported a busy lock.
    Busy,
    /// The call failed.
    Failed {
        /// The error message.
        error: String,
        /// Whether the error is retryable.
        retryable: bool,
    },
    /// The acquire was cancelled before it completed.
    Cancelled,
    /// The acquire returned a guard.
    Acquired {
        /// The hold ID, which reentrant acquires share.
        hold: String,
        /// The fencing token.
        token: Option<u64>,
        /// The lease deadline before any renewal.
        until: u64,
        /// The maximum number of concurrent holders.
        max_holders: u64,
    },
    /// A critical section started.
    Enter {
        /// Whether the work stops when the hold is lost. Work that ignores the loss shows what a
        /// lease alone guarantees.
        watches: bool,
    },
    /// The holder wrote to a resource.
    Effect(Effect),
    /// A critical section ended.
    Exit,
    /// The holder was notified that the hold is lost.
    Lost {
        /// The cause of the loss.
        reason: String,
    },
    /// The guard is about to be released or dropped.
    Releasing {
        /// The lease deadline, including renewals.
        until: u64,
    },
    /// The release returned.
    Released {
        /// The error message, if the release failed.
        error: Option<String>,
    },
    /// An update of a semaphore or latch started.
    Updating {
        /// The change in the count if the update takes effect.
        delta: i64,
    },
    /// An update of a semaphore or latch completed or was cancelled.
    Updated {
        /// The change in the count.
        delta: i64,
        /// Whether the store acknowledged the change. If not, the change is what the library
        /// guarantees for a cancelled call.
        acknowledged: bool,
    },
    /// A count was read at the end of the run.
    FinalCount {
        /// The final value.
        count: i64,
    },
    /// A worker exited normally. The fields count its waiters' wake-ups by cause.
    Exited {
        /// Wake-ups by a notification.
        message: u64,
        /// Wake-ups because notifications may have been missed.
        gap: u64,
        /// Wake-ups to poll a lock whose holder publishes no notifications.
        poll: u64,
        /// Wake-ups by lease expiry alone.
        timer: u64,
        /// The number of holds, waiters, channels, owners and releases that remained in the client.
        left: usize,
    },
    /// The observer found a hold on the server, without using Leasehold.
    Observed {
        /// When the observer sent its request.
        requested_at: u64,
        /// The hold ID.
        hold: String,
        /// The hold's TTL in milliseconds, as returned by `PTTL`.
        ttl: i64,
    },
    /// The store was scanned after all workers had exited and all leases had expired.
    Leftovers {
        /// The remaining keys (except token counters), channels and connections.
        left: Vec<String>,
    },
    /// A fault started or ended.
    Fault {
        /// The fault's name.
        name: String,
        /// The affected process, or empty.
        victim: String,
        /// `true` at the start, `false` at the end.
        begins: bool,
    },
    /// The recording process was paused or starved of CPU time.
    Stalled {
        /// When the process should have run.
        since: u64,
    },
    /// The parameters needed to check and reproduce the run.
    Run {
        /// The value for the `SEED` variable.
        seed: u64,
        /// The time allowed for recovery from a fault, in nanoseconds: normally the lease TTL.
        ttl: u64,
        /// The scheduling delay that the checkers tolerate, in nanoseconds.
        slack: u64,
    },
}

/// One read-modify-write of a counter.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Effect {
    /// The fencing token, or `None` for the unfenced counter.
    pub token: Option<u64>,
    /// Whether the resource accepted the write.
    pub accepted: bool,
    /// The value that was read.
    pub base: u64,
    /// The value that was overwritten. It differs from `base` if another update was lost.
    pub found: u64,
    /// The sequence number of this write at the resource.
    pub order: u64,
}

/// Returns the current time in nanoseconds since boot.
#[must_use]
pub fn now() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).expect("failed to read the clock");
    nanos(Duration::from(time))
}

/// Converts a duration to nanoseconds.
#[must_use]
pub fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("duration out of range")
}

/// How often a process checks for a stall.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The shortest delay that is recorded as a stall.
const STALL_THRESHOLD: Duration = Duration::from_millis(200);

/// Records the stalls of this process until the log is dropped. This uses a dedicated thread, so
/// that a blocked runtime is not excused as a stall.
pub fn record_stalls(log: &Arc<Log>) {
    let log = Arc::downgrade(log);
    std::thread::spawn(move || {
        while let Some(log) = log.upgrade() {
            let due = now() + nanos(STALL_CHECK_INTERVAL);
            std::thread::park_timeout(STALL_CHECK_INTERVAL);
            log.record_delay(due);
        }
    });
}

/// Records a stall whenever a thread of this process spends half of its time waiting for a CPU.
///
/// [`record_stalls`] misses this, because the scheduler keeps serving its mostly idle thread while
/// busy threads starve. A blocked thread is not runnable, so a blocked runtime is not recorded.
pub fn record_cpu_starvation(log: &Arc<Log>) {
    let log = Arc::downgrade(log);
    std::thread::spawn(move || {
        let mut previous = run_queue_delays();
        while let Some(log) = log.upgrade() {
            std::thread::park_timeout(STALL_THRESHOLD * 2);
            let current = run_queue_delays();
            let delays = current.iter().map(|(thread, total)| {
                total.saturating_sub(previous.get(thread).copied().unwrap_or(0))
            });
            log.record_delay(now() - delays.max().unwrap_or(0));
            previous = current;
        }
    });
}

/// Returns the nanoseconds that each thread has spent waiting for a CPU, if the kernel counts them.
fn run_queue_delays() -> BTreeMap<PathBuf, u64> {
    let threads = std::fs::read_dir("/proc/self/task")
        .into_iter()
        .flatten()
        .flatten();
    threads
        .filter_map(|thread| {
            let stats = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.path(), stats.split(' ').nth(1)?.parse().ok()?))
        })
        .collect()
}

/// The history file of one process.
#[derive(Debug)]
pub struct Log {
    by: String,
    file: File,
}

impl Log {
    /// Creates the log of `by` in a history directory.
    ///
    /// # Panics
    ///
    /// If the file cannot be created.
    #[must_use]
    pub fn new(dir: &Path, by: &str) -> Self {
        let file = File::options()
            .create_new(true)
            .append(true)
            .open(dir.join(format!("{by}.jsonl")));
        let file = file.expect("failed to write the history");
        let by = by.to_owned();
        Self { by, file }
    }

    /// Records an event at the current time. The write is unbuffered, so a kill loses nothing.
    ///
    /// # Panics
    ///
    /// If the write fails.
    pub fn record(&self, lock: &str, op: u64, what: EventKind) {
        let event = Event {
            at: now(),
            by: self.by.clone(),
            lock: lock.to_owned(),
            op,
            what,
        };
        let mut line = serde_json::to_vec(&event).expect("failed to serialize an event");
        line.push(b'\n');
        let written = (&self.file).write_all(&line);
        written.expect("failed to write the history");
        // On a busy disk, this write may itself have stalled the process.
        self.record_delay(event.at);
    }

    /// Records a stall if more than the threshold has elapsed after `since`.
    pub(crate) fn record_delay(&self, since: u64) {
        if now() > since + nanos(STALL_THRESHOLD) {
            self.record("", 0, EventKind::Stalled { since });
        }
    }
}
