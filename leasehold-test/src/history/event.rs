//! What a history is made of.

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
    /// Nanoseconds since boot, sleep included: one clock for all processes of a machine.
    pub at: u64,
    /// The process that tells it, or `nemesis`, or `observer`.
    pub by: String,
    /// Which lock it is about; empty if none.
    pub lock: String,
    /// Which call of that process it is about; 0 if none.
    pub op: u64,
    /// What happened.
    #[serde(flatten)]
    pub what: What,
}

/// The share of a hold that bears all of its kind beside it, as a reader does.
pub const ANY: u64 = u64::MAX;

/// What can happen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum What {
    /// A worker was started.
    Started {
        /// Its name.
        worker: String,
    },
    /// The lock was asked for.
    Asked {
        /// By which call, and with what lease.
        how: String,
    },
    /// The call said busy.
    Busy,
    /// The call failed.
    Failed {
        /// With what.
        error: String,
        /// Whether the same call may succeed later.
        passing: bool,
    },
    /// The future of the call was dropped before its answer.
    Dropped,
    /// The call gave a guard.
    Held {
        /// The identity of the hold; the same for all who entered it.
        hold: String,
        /// Its fencing token.
        token: Option<u64>,
        /// Until when it is valid unless it is renewed.
        until: u64,
        /// How many such holds there may be at a time.
        share: u64,
    },
    /// Work under the hold begins.
    Enter {
        /// Whether it stops when the hold is lost. Who does not look shows what a lease alone is
        /// worth.
        watches: bool,
    },
    /// Work has changed a resource.
    Effect(Effect),
    /// Work under the hold is over.
    Exit,
    /// The holder was told that the hold is lost.
    Lost {
        /// Why.
        reason: String,
    },
    /// The guard goes: by `release` or a drop.
    Left {
        /// Until when the hold was or is valid, renewals included.
        until: u64,
    },
    /// The release was answered.
    Released {
        /// None if all was well.
        error: Option<String>,
    },
    /// A count that belongs to nobody may change.
    Changes {
        /// By this, or not at all.
        step: i64,
    },
    /// It has changed, or will.
    Changed {
        /// By what.
        step: i64,
        /// Whether the store said so. Else it is what the library promises of a call that was given
        /// up.
        answered: bool,
    },
    /// A count at the end.
    Counted {
        /// What it is.
        count: i64,
    },
    /// A process has ended as it should; this is what woke its waiters.
    Ended {
        /// An announcement.
        message: u64,
        /// Announcements that may have been missed.
        gap: u64,
        /// The time to look where holders announce nothing.
        look: u64,
        /// Nothing but the end of a lease.
        timer: u64,
        /// How many holds, waiters, channels, owners and releases its client still had.
        left: usize,
    },
    /// What an observer saw at the server, without our library.
    Seen {
        /// The moment before it asked.
        asked: u64,
        /// One who holds.
        hold: String,
        /// Its TTL in milliseconds, as PTTL says it.
        ttl: i64,
    },
    /// What was left when all had ended and all leases had run out.
    Rest {
        /// Keys but for counters of tokens, channels, connections.
        left: Vec<String>,
    },
    /// A fault begins or ends.
    Fault {
        /// Which.
        name: String,
        /// The process that it hits; empty if none.
        victim: String,
        /// Whether it begins.
        begins: bool,
    },
    /// The process that tells this got no processor, or stood still.
    Stalled {
        /// When it should have gone on.
        since: u64,
    },
    /// What the checkers must know of the run, and who wants to repeat it.
    Run {
        /// For the variable `SEED`.
        seed: u64,
        /// The time allowed for recovery from a fault, in nanoseconds: normally the lease TTL.
        ttl: u64,
        /// How late on this machine anybody may be, in nanoseconds.
        slack: u64,
    },
}

/// One change of a counter that was read before and written after some time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Effect {
    /// The token that was shown; none to the counter that looks at none.
    pub token: Option<u64>,
    /// Whether the resource took it.
    pub accepted: bool,
    /// What was read.
    pub base: u64,
    /// What was there when it was written over: another number if somebody's update is now lost.
    pub found: u64,
    /// The place of this change among all of the resource.
    pub order: u64,
}

/// Now, as histories count.
#[must_use]
pub fn now() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_BOOTTIME).expect("the machine has a clock");
    nanos(Duration::from(time))
}

/// A time as histories count.
#[must_use]
pub fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).expect("no test takes centuries")
}

/// How often a process looks whether it is late, and from when on it tells.
const TICK: Duration = Duration::from_millis(20);
const LATE: Duration = Duration::from_millis(200);

/// Tells when this process stands still, for as long as the log is in use: on a thread of its own,
/// so that a runtime which is blocked finds no excuse here.
pub fn tell_stalls(log: &Arc<Log>) {
    let log = Arc::downgrade(log);
    std::thread::spawn(move || {
        while let Some(log) = log.upgrade() {
            let due = now() + nanos(TICK);
            std::thread::park_timeout(TICK);
            log.tell_delay(due);
        }
    });
}

/// Records a stall whenever a thread of this process spends half of its time waiting for a CPU.
///
/// [`tell_stalls`] misses this, because the scheduler keeps serving its mostly idle thread while
/// busy threads starve. A blocked thread is not runnable, so a blocked runtime is not recorded.
pub fn record_cpu_starvation(log: &Arc<Log>) {
    let log = Arc::downgrade(log);
    std::thread::spawn(move || {
        let mut previous = run_queue_delays();
        while let Some(log) = log.upgrade() {
            std::thread::park_timeout(LATE * 2);
            let current = run_queue_delays();
            let delays = current.iter().map(|(thread, total)| {
                total.saturating_sub(previous.get(thread).copied().unwrap_or(0))
            });
            log.tell_delay(now() - delays.max().unwrap_or(0));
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

/// A file that one teller writes.
#[derive(Debug)]
pub struct Log {
    by: String,
    file: File,
}

impl Log {
    /// A new file in the directory of a history.
    ///
    /// # Panics
    ///
    /// When it cannot be made.
    #[must_use]
    pub fn new(dir: &Path, by: &str) -> Self {
        let file = File::options()
            .create_new(true)
            .append(true)
            .open(dir.join(format!("{by}.jsonl")));
        let file = file.expect("a history can be written");
        let by = by.to_owned();
        Self { by, file }
    }

    /// Writes what happened just now. It is in the file when this returns, so a kill loses nothing.
    ///
    /// # Panics
    ///
    /// When it cannot be written.
    pub fn tell(&self, lock: &str, op: u64, what: What) {
        let event = Event {
            at: now(),
            by: self.by.clone(),
            lock: lock.to_owned(),
            op,
            what,
        };
        let mut line = serde_json::to_vec(&event).expect("an event is JSON");
        line.push(b'\n');
        let written = (&self.file).write_all(&line);
        written.expect("a history can be written");
        // On a disk that is busy, this very line may have kept the process from its work.
        self.tell_delay(event.at);
    }

    /// Tells of a stall if what began then took so long that somebody is late for it.
    pub(crate) fn tell_delay(&self, since: u64) {
        if now() > since + nanos(LATE) {
            self.tell("", 0, What::Stalled { since });
        }
    }
}
