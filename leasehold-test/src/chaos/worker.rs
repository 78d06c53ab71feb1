//! Worker processes that run a random lock workload and record it in a history.

use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, ChildStdin, Command};

use crate::process;

/// A mutex without fencing tokens. All runs use the same lock names.
pub const UNFENCED: &str = "bare";
/// A fenced mutex.
pub const FENCED: &str = "fenced";
/// A fenced mutex in the plain format.
pub const PLAIN: &str = "plain";
/// A fenced fair mutex.
pub const FAIR: &str = "fair";
/// A read-write lock with fenced writers.
pub const SHARED: &str = "shared";
/// A second mutex without tokens, which the multi-lock acquires together with [`UNFENCED`].
pub const PAIR: &str = "pair";
/// A fenced mutex with a `min_hold`. Only workers with a failover grace use it, and it is not among
/// [`LOCKS`], because its key outlives a release.
pub const MIN_HELD: &str = "min-held";
/// All locks.
pub const LOCKS: [&str; 6] = [UNFENCED, FENCED, PLAIN, FAIR, SHARED, PAIR];
/// The name and permit count of the semaphore with leased permits.
pub const PERMITS: (&str, u64) = ("pool", 3);
/// The name and initial permit count of the semaphore without leases.
pub const SEMAPHORE: (&str, u32) = ("heap", 5);
/// The name and initial count of a latch that never reaches zero.
pub const LATCH: (&str, u64) = ("latch", 1 << 40);
/// The objects that hold a count, whose keys remain after all workers have exited.
pub const COUNTS: [&str; 3] = [PERMITS.0, SEMAPHORE.0, LATCH.0];

/// A worker's configuration, passed as the argument of `src/bin/worker`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The worker's name, which appears in each of its events.
    pub name: String,
    /// The URL of the store.
    pub url: String,
    /// The URL of a fault-free server with the counters that the locks protect.
    pub resource: String,
    /// The directory of the history.
    pub history: PathBuf,
    /// The seed for the worker's random choices.
    pub seed: u64,
    /// The number of tasks.
    pub tasks: u64,
    /// The number of runtime threads.
    pub threads: usize,
    /// The TTL of all leases.
    pub ttl: Duration,
    /// Whether some critical sections run past their initial lease deadline.
    pub outlasts: bool,
    /// The client's `failover_grace`.
    pub failover_grace: Option<Duration>,
    /// The client's `replicas`.
    pub replicas: u32,
    /// The client's `map_addresses`.
    pub addresses: Vec<(String, String)>,
}

/// A running worker. Killed when dropped.
#[derive(Debug)]
pub struct Worker {
    /// The worker's configuration.
    pub plan: Plan,
    child: Child,
    stdin: ChildStdin,
}

impl Worker {
    /// Starts a worker. `binary` is `env!("CARGO_BIN_EXE_worker")`.
    ///
    /// # Panics
    ///
    /// If the process cannot be started.
    #[must_use]
    pub fn spawn(binary: &str, plan: Plan) -> Self {
        let text = serde_json::to_string(&plan).expect("failed to serialize the plan");
        let child = Command::new(binary)
            .arg(text)
            .stdin(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let mut child = child.expect("failed to start the worker");
        let stdin = child.stdin.take().expect("stdin is not piped");
        Self { plan, child, stdin }
    }

    /// Blocks all threads of the worker's runtime for `time`.
    ///
    /// # Panics
    ///
    /// If the process has exited.
    pub async fn block(&mut self, time: Duration) {
        let line = format!("{}\n", time.as_millis());
        let written = self.stdin.write_all(line.as_bytes()).await;
        written.expect("failed to write to the worker");
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    ///
    /// # Panics
    ///
    /// If the process cannot be killed.
    pub async fn kill(mut self) {
        self.child.kill().await.expect("failed to kill the child");
    }

    /// Stops the worker after its current calls. Returns `None` if it does not exit in time.
    ///
    /// # Panics
    ///
    /// If waiting for the process fails.
    pub async fn stop(self, timeout: Duration) -> Option<ExitStatus> {
        let Self {
            mut child, stdin, ..
        } = self;
        drop(stdin);
        let ended = tokio::time::timeout(timeout, child.wait()).await;
        ended
            .ok()
            .map(|status| status.expect("failed to wait for the child"))
    }

    fn signal(&self, signal: Signal) {
        process::signal(self.pid(), signal);
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id().expect("the worker exited")
    }
}
