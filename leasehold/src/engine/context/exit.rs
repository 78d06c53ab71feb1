//! Keeps the process alive for the releases that are pending when a client's runtime shuts down.
//!
//! A runtime drops its tasks on shutdown, and refuses new ones. A background release that is
//! dropped unfinished moves to the renewal thread. Once the runtime has dropped all of its tasks,
//! it waits for those releases, which delays the end of `main`.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use crate::error::{Error, Result};
use crate::model::{Name, Timestamp};
use crate::store::Clock;
use crate::sync::{Mutex, Runtime};
use crate::telemetry::log;

/// How long a client may delay an exit in total.
pub(crate) const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct ExitFlush {
    runtime: Runtime,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The moved releases that the runtime has yet to wait for. `None` once it has shut down.
    moved: Option<Vec<Moved>>,
    /// When `close` last finished waiting for the pending releases.
    flushed_at: Option<Timestamp>,
    /// The part of [`EXIT_TIMEOUT`] that is left.
    budget: Duration,
    /// What stopping a loop has left of the call timeout, and until when that applies.
    rest: Option<(Duration, Timestamp)>,
}

/// What the exit waits for, and its result.
type Moved = (Awaited, Receiver<Result<()>>);

#[derive(Debug)]
pub(crate) enum Awaited {
    Release(Name),
    /// The deletion of the client's entries in the rosters.
    Departure,
    /// All releases of a client whose runtime has a thread of its own.
    #[cfg(feature = "blocking")]
    All {
        may_log: bool,
    },
}

impl ExitFlush {
    pub(in crate::engine) fn new(runtime: Runtime) -> Arc<Self> {
        let state = Mutex::new(State {
            moved: Some(vec![]),
            flushed_at: None,
            budget: EXIT_TIMEOUT,
            rest: None,
        });
        Arc::new(Self { runtime, state })
    }

    /// Limits the wait of an exit or a `close` that starts before `until`, to `rest`.
    pub(in crate::engine) fn shorten(&self, rest: Duration, until: Timestamp) {
        self.state.lock().rest = Some((rest, until));
    }

    pub(in crate::engine) fn shortened_wait(&self, now: Timestamp) -> Option<Duration> {
        let (rest, until) = self.state.lock().rest?;
        (now < until).then_some(rest)
    }

    pub(crate) fn on_flushed(&self, now: Timestamp) {
        self.state.lock().flushed_at = Some(now);
    }

    /// Returns `true` if `close` has already waited for a release that started at `started_at`.
    pub(crate) fn was_flushed(&self, started_at: Timestamp) -> bool {
        let flushed_at = self.state.lock().flushed_at;
        flushed_at.is_some_and(|at| at > started_at)
    }

    /// Must be called while the runtime drops its tasks.
    pub(crate) fn on_shutdown(self: Arc<Self>) {
        let runtime = self.runtime.clone();
        runtime.after_last_task(move || {
            let moved = self.state.lock().moved.take();
            self.wait(moved.unwrap_or_default());
        });
    }

    /// Calls `start`, which must send the result of `work`, and makes the exit wait.
    pub(crate) fn wait_for(
        self: &Arc<Self>,
        work: Awaited,
        start: impl FnOnce(Sender<Result<()>>),
    ) {
        let (sender, result) = mpsc::channel();
        start(sender);
        let release = (work, result);
        if self.runtime.is_current()
            && let Some(moved) = &mut self.state.lock().moved
        {
            return moved.push(release);
        }
        // No later point is known at which to wait.
        let this = Arc::clone(self);
        self.runtime.block_exit(move || this.wait(vec![release]));
    }

    fn wait(&self, releases: Vec<Moved>) {
        let now = Clock::Boot.now();
        let limit = self.shortened_wait(now).unwrap_or(EXIT_TIMEOUT);
        let deadline = now.after(self.state.lock().budget.min(limit));
        for (work, result) in releases {
            match result.recv_timeout(deadline.since(Clock::Boot.now())) {
                Ok(Ok(())) | Err(RecvTimeoutError::Disconnected) => {}
                Ok(Err(error)) => work.warn(&error),
                Err(RecvTimeoutError::Timeout) => work.warn(&Error::timeout(EXIT_TIMEOUT)),
            }
        }
        let mut state = self.state.lock();
        state.budget = state.budget.min(deadline.since(Clock::Boot.now()));
    }
}

pub(crate) fn warn_unreleased_lock(lock: &Name, error: &Error) {
    log!(
        warn,
        release_failed,
        "cannot release the lock at shutdown; it may stay held until its lease expires",
        lock = lock.as_str(),
        error
    );
}

impl Awaited {
    fn warn(&self, error: &Error) {
        match self {
            Self::Release(name) => warn_unreleased_lock(name, error),
            Self::Departure => {}
            #[cfg(feature = "blocking")]
            Self::All { may_log: false } => {}
            #[cfg(feature = "blocking")]
            Self::All { may_log: true } => log!(
                warn,
                release_failed,
                "the store did not confirm every release before shutdown; those locks may stay \
                 held until their leases expire"
            ),
        }
    }
}
