//! Processes that work under locks at random and tell it in a history.

use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};

use crate::process;

/// A lock whose holds have no token. Its name, as those of the others, is the same in every run.
pub const BARE: &str = "bare";
/// A fenced lock.
pub const FENCED: &str = "fenced";
/// A fenced lock of the plain format.
pub const PLAIN: &str = "plain";
/// A fenced lock that goes to who has waited longest.
pub const FAIR: &str = "fair";
/// A lock with readers, whose writers are fenced.
pub const SHARED: &str = "shared";
/// A lock without tokens, which some take together with the bare one.
pub const PAIR: &str = "pair";
/// All locks.
pub const LOCKS: [&str; 6] = [BARE, FENCED, PLAIN, FAIR, SHARED, PAIR];
/// Permits, which are no lock by themselves, and how many there are.
pub const POOL: (&str, u64) = ("pool", 3);
/// Permits without leases, which anybody makes and takes, and how many there are at first.
pub const HEAP: (&str, u32) = ("heap", 5);
/// A latch, and more than anybody counts down.
pub const LATCH: (&str, u64) = ("latch", 1 << 40);
/// What counts, and is there whoever has gone.
pub const COUNTS: [&str; 3] = [POOL.0, HEAP.0, LATCH.0];

/// What a worker is to do; the argument of `src/bin/worker`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// Its name, which is in every line of its history.
    pub name: String,
    /// Where the locks are.
    pub url: String,
    /// A healthy server with the counters that the locks guard.
    pub resource: String,
    /// The directory of the history.
    pub history: PathBuf,
    /// Of its random choices.
    pub seed: u64,
    /// How many tasks work.
    pub tasks: u64,
    /// How many threads they have.
    pub threads: usize,
    /// The TTL of all leases.
    pub ttl: Duration,
    /// Whether some work goes on until its lease would have run out.
    pub outlasts: bool,
}

/// A running worker. Killed when dropped.
#[derive(Debug)]
pub struct Worker {
    /// What it does.
    pub plan: Plan,
    child: Child,
    stdin: ChildStdin,
}

impl Worker {
    /// Starts it; `binary` is `env!("CARGO_BIN_EXE_worker")`.
    ///
    /// # Panics
    ///
    /// When it cannot be started.
    #[must_use]
    pub fn spawn(binary: &str, plan: Plan) -> Self {
        let text = serde_json::to_string(&plan).expect("a plan is JSON");
        let child = Command::new(binary)
            .arg(text)
            .stdin(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let mut child = child.expect("the worker can be started");
        let stdin = child.stdin.take().expect("its input is a pipe");
        Self { plan, child, stdin }
    }

    /// Blocks all threads of its runtime for so long.
    ///
    /// # Panics
    ///
    /// When it is gone.
    pub async fn block(&mut self, time: Duration) {
        let line = format!("{}\n", time.as_millis());
        let told = self.stdin.write_all(line.as_bytes()).await;
        told.expect("the worker listens");
    }

    /// Stops the process without ending it.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Lets a stopped process go on.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Kills it with SIGKILL, and waits until it is gone.
    ///
    /// # Panics
    ///
    /// When it cannot be killed.
    pub async fn kill(mut self) {
        self.child.kill().await.expect("a child can be killed");
    }

    /// Lets it end: every call that has begun goes on to its end. None if it does not in time.
    ///
    /// # Panics
    ///
    /// When it cannot be waited for.
    pub async fn end(self, patience: Duration) -> Option<ExitStatus> {
        let Self {
            mut child, stdin, ..
        } = self;
        drop(stdin);
        let ended = tokio::time::timeout(patience, child.wait()).await;
        ended
            .ok()
            .map(|status| status.expect("a child can be waited for"))
    }

    fn signal(&self, signal: Signal) {
        process::signal(self.pid(), signal);
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id().expect("the worker runs")
    }
}
