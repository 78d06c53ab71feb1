//! The mutex, tasks and timers that the library uses.
//!
//! `leasehold-shuttle` compiles the same sources with its own version of this module, so that a
//! deterministic scheduler controls every interleaving.

use std::pin::Pin;
use std::sync::{Arc, PoisonError, TryLockError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

pub(crate) use std::sync::MutexGuard;
pub(crate) use std::sync::atomic::AtomicBool;
pub(crate) use tokio::{task, task_local, time};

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

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.0.try_lock() {
            Ok(guard) => Some(guard),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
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

    pub(crate) fn is_current(&self) -> bool {
        tokio::runtime::Handle::try_current().is_ok_and(|current| current.id() == self.0.id())
    }

    /// Makes the runtime, which must be dropping its tasks, call `call` after the last one.
    ///
    /// Tokio has no such hook, but it fires the remaining timers at that point.
    pub(crate) fn after_last_task(&self, call: impl FnOnce() + Send + 'static) {
        if !self.is_current() {
            return call();
        }
        let hook = Arc::new(TimerHook(Mutex::new(None)));
        let mut timer = Box::pin(task::coop::unconstrained(time::sleep(Duration::from_secs(
            3600,
        ))));
        let waker = Waker::from(Arc::clone(&hook));
        if timer
            .as_mut()
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
        {
            *hook.0.lock() = Some((timer, call));
        }
    }

    /// Runs `wait`, which blocks, without stalling another runtime.
    ///
    /// If the caller is within another runtime, `wait` goes to that one's blocking pool, so that it
    /// still delays that runtime's shutdown.
    pub(crate) fn block_exit(&self, wait: impl FnOnce() + Send + 'static) {
        match tokio::runtime::Handle::try_current() {
            Ok(current) if current.id() != self.0.id() => {
                // A pool that shuts down drops its queued closures instead of calling them.
                let wait = CallOnDrop(Some(wait));
                current.spawn_blocking(move || drop(wait));
            }
            _ => wait(),
        }
    }
}

/// Keeps a timer alive, and calls a function when it fires.
struct TimerHook<T, F>(Mutex<Option<(Pin<Box<T>>, F)>>);

impl<T: Send, F: FnOnce() + Send> Wake for TimerHook<T, F> {
    fn wake(self: Arc<Self>) {
        let hook = self.0.lock().take();
        if let Some((_timer, call)) = hook {
            call();
        }
    }
}

struct CallOnDrop<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> Drop for CallOnDrop<F> {
    fn drop(&mut self) {
        if let Some(call) = self.0.take() {
            call();
        }
    }
}

impl From<tokio::runtime::Handle> for Runtime {
    fn from(handle: tokio::runtime::Handle) -> Self {
        Self(handle)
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
