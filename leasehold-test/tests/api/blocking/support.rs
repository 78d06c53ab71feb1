//! A per-test store and thread helpers for the blocking tests.

use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use leasehold::blocking::{Client, ClientBuilder};
use leasehold_test::{Backend, HANG, Kind};
use tokio::runtime::Runtime;

/// Longer than any wake-up, but shorter than a lease whose expiry would hide a missed wake-up.
pub(crate) const WAIT_TIMEOUT: Duration = HANG;
/// How long to wait before asserting that something has not happened.
pub(crate) const QUIET_PERIOD: Duration = Duration::from_millis(150);

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the current time, to measure how long a thread waits.
#[expect(
    clippy::disallowed_methods,
    reason = "the machine is not suspended during a test"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

pub(crate) struct Fixture {
    runtime: Runtime,
    store: Backend,
    pub(crate) kind: Kind,
}

impl Fixture {
    pub(crate) fn new(kind: Kind) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let store = runtime.block_on(Backend::start(kind));
        Self {
            runtime,
            store,
            kind,
        }
    }

    pub(crate) fn client(&self) -> Client {
        self.build(Client::builder())
    }

    pub(crate) fn build(&self, builder: ClientBuilder) -> Client {
        match &self.store {
            Backend::Memory(memory) => builder.memory(memory),
            other => builder.connect(&other.url().unwrap()).unwrap(),
        }
    }

    pub(crate) fn remove(&self, name: &str) {
        self.runtime.block_on(self.store.remove(name));
    }
}

/// A closure that runs on its own thread.
pub(crate) struct Worker<T> {
    thread: JoinHandle<()>,
    done: mpsc::Receiver<T>,
}

pub(crate) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Worker<T> {
    let (sender, done) = mpsc::channel();
    let thread = thread::spawn(move || {
        let _ = sender.send(work());
    });
    Worker { thread, done }
}

impl<T> Worker<T> {
    /// Returns the closure's result, or `None` if it has not finished within `wait`.
    pub(crate) fn join_timeout(&self, wait: Duration) -> Option<T> {
        self.done.recv_timeout(wait).ok()
    }

    pub(crate) fn join(self) -> T {
        let done = self
            .join_timeout(WAIT_TIMEOUT)
            .expect("the thread finishes in time");
        self.thread.join().unwrap();
        done
    }
}

/// Polls until `condition` is true.
pub(crate) fn eventually(what: &str, condition: impl Fn() -> bool) {
    let begun = now();
    while !condition() {
        assert!(begun.elapsed() < HANG, "timed out waiting until {what}");
        thread::park_timeout(ms(2));
    }
}
