//! The mutex, tasks and timers that the library uses.
//!
//! `leasehold-shuttle` compiles the same sources with its own version of this module, so that a
//! deterministic scheduler controls every interleaving.

use std::sync::PoisonError;

pub(crate) use std::sync::MutexGuard;
pub(crate) use tokio::{task, time};

/// A mutex that ignores poisoning, so that guards can still release their locks during a panic.
#[derive(Debug, Default)]
pub(crate) struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(std::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle to a tokio runtime, for spawning tasks from any thread.
#[derive(Clone, Debug)]
pub(crate) struct Runtime(tokio::runtime::Handle);

impl Runtime {
    #[track_caller]
    pub(crate) fn current() -> Self {
        Self(tokio::runtime::Handle::current())
    }

    /// Spawns `task`, or drops it if the runtime has shut down.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(task);
    }
}

impl PartialEq for Runtime {
    fn eq(&self, other: &Self) -> bool {
        self.0.id() == other.0.id()
    }
}

/// Precedes each reply of the memory store. Under the deterministic scheduler it yields, so that
/// other tasks can run, or cancel the caller, while the request is in flight.
pub(crate) async fn reply_latency() {}
