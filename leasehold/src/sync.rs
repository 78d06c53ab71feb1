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
        call_after(time::sleep(Duration::from_secs(3600)), call);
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

/// Calls `call` when `timer` fires, on the thread that fires it. That needs no task.
pub(crate) fn call_after(
    timer: impl Future<Output = ()> + Send + 'static,
    call: impl FnOnce() + Send + 'static,
) {
    let hook = Arc::new(TimerHook(Mutex::new(Hook::Starting)));
    let waker = Waker::from(Arc::clone(&hook));
    let mut timer = Box::pin(task::coop::unconstrained(timer));
    // The timer can fire during this poll, even on this thread.
    let is_pending = timer
        .as_mut()
        .poll(&mut Context::from_waker(&waker))
        .is_pending();
    let mut state = hook.0.lock();
    if is_pending && matches!(*state, Hook::Starting) {
        *state = Hook::Waiting(timer, call);
    } else {
        drop(state);
        call();
    }
}

/// Keeps a timer alive, and calls a function when it fires.
struct TimerHook<T, F>(Mutex<Hook<T, F>>);

enum Hook<T, F> {
    Starting,
    Waiting(Pin<Box<T>>, F),
    Fired,
}

impl<T: Send, F: FnOnce() + Send> Wake for TimerHook<T, F> {
    fn wake(self: Arc<Self>) {
        let state = std::mem::replace(&mut *self.0.lock(), Hook::Fired);
        if let Hook::Waiting(_timer, call) = state {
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

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::mpsc::{self, TryRecvError};

    use tokio::runtime::Builder;

    use super::*;

    fn new_runtime() -> tokio::runtime::Runtime {
        let mut builder = Builder::new_current_thread();
        builder.max_blocking_threads(1).build().unwrap()
    }

    #[test]
    fn a_runtime_that_has_shut_down_drops_a_new_task_at_once() {
        let runtime = Runtime::from(new_runtime().handle().clone());
        let (sender, receiver) = mpsc::channel();
        runtime.spawn(async move { sender.send(()).unwrap() });
        assert_eq!(receiver.try_recv(), Err(TryRecvError::Disconnected));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "occupies the blocking pool")]
    fn a_queued_wait_delays_the_shutdown_of_another_runtime() {
        let (runtime, other) = (Runtime::from(new_runtime().handle().clone()), new_runtime());
        other.spawn_blocking(|| std::thread::sleep(Duration::from_millis(100)));
        let (sender, receiver) = mpsc::channel();
        other.block_on(async { runtime.block_exit(move || sender.send(()).unwrap()) });
        drop(other);
        assert_eq!(receiver.try_recv(), Ok(()));
    }

    #[test]
    fn a_new_runtime_does_not_reuse_the_id_of_an_earlier_one() {
        let ids: HashSet<_> = (0..100).map(|_| new_runtime().handle().id()).collect();
        assert_eq!(ids.len(), 100);
    }

    #[test]
    fn a_timer_may_fire_while_it_is_first_polled() {
        let timer = std::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            std::task::Poll::Pending
        });
        let (sender, calls) = mpsc::channel();
        call_after(timer, move || sender.send(()).unwrap());
        assert_eq!(calls.try_recv(), Ok(()));
    }
}
