//! Replaces `leasehold/src/sync.rs` with shuttle's mutex and tasks, and a manual clock.
//!
//! The scheduler can switch threads at every mutex operation. The `tokio::sync` types work with any
//! executor, so they stay, and each of their operations is one step.

use std::sync::TryLockError;

pub(crate) use shuttle::sync::MutexGuard;
pub(crate) use shuttle::sync::atomic::AtomicBool;
pub(crate) use tokio::task_local;

#[derive(Debug, Default)]
pub(crate) struct Mutex<T>(shuttle::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(shuttle::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.0.try_lock() {
            Ok(guard) => Some(guard),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.0
            .get_mut()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

/// The scheduler runs the tasks of every runtime.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Runtime {
    Current,
    Other,
}

impl From<tokio::runtime::Handle> for Runtime {
    fn from(_: tokio::runtime::Handle) -> Self {
        Self::Other
    }
}

impl Runtime {
    pub(crate) fn current() -> Self {
        Self::Current
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        task::spawn(task);
    }

    pub(crate) fn is_current(&self) -> bool {
        *self == Self::Current
    }

    pub(crate) fn after_last_task(&self, _call: impl FnOnce() + Send + 'static) {}

    pub(crate) fn block_exit(&self, wait: impl FnOnce() + Send + 'static) {
        wait();
    }
}

pub(crate) fn call_after(
    timer: impl Future<Output = ()> + Send + 'static,
    call: impl FnOnce() + Send + 'static,
) {
    task::spawn(async move {
        timer.await;
        call();
    });
}

/// Keeps a request in flight while other tasks run.
pub(crate) async fn reply_latency() {
    task::yield_now().await;
}

/// Runs `scenario` under `times` random schedules, which are derived from `seed`.
///
/// # Panics
///
/// If the scenario panics or deadlocks.
pub fn interleave(seed: u64, times: usize, scenario: impl Fn() + Send + Sync + 'static) {
    let scheduler = shuttle::scheduler::RandomScheduler::new_from_seed(seed, times);
    let mut config = shuttle::Config::new();
    config.stack_size = 1 << 20;
    let runner = shuttle::Runner::new(scheduler, config);
    runner.run(move || {
        time::reset();
        scenario();
    });
}

pub(crate) mod task {
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::task::Poll;

    use shuttle::future::{JoinError, JoinHandle};

    pub(crate) use shuttle::future::{spawn, yield_now};

    /// Like tokio's, it aborts its tasks on drop.
    #[derive(Debug)]
    pub(crate) struct JoinSet<T>(Vec<JoinHandle<T>>);

    impl<T: Send + 'static> JoinSet<T> {
        pub(crate) fn new() -> Self {
            Self(vec![])
        }

        pub(crate) fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
            self.0.push(spawn(task));
        }

        pub(crate) fn detach_all(&mut self) {
            self.0.clear();
        }

        pub(crate) fn is_empty(&self) -> bool {
            self.0.is_empty()
        }

        pub(crate) async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
            poll_fn(|context| {
                for index in 0..self.0.len() {
                    if let Poll::Ready(done) = Pin::new(&mut self.0[index]).poll(context) {
                        drop(self.0.swap_remove(index));
                        return Poll::Ready(Some(done));
                    }
                }
                match self.0.is_empty() {
                    true => Poll::Ready(None),
                    false => Poll::Pending,
                }
            })
            .await
        }
    }

    impl<T> Drop for JoinSet<T> {
        fn drop(&mut self) {
            self.0.iter().for_each(JoinHandle::abort);
        }
    }
}

pub(crate) mod time {
    use std::cell::RefCell;
    use std::future::poll_fn;
    use std::task::{Poll, Waker};
    use std::time::Duration;

    thread_local! {
        /// The clock of the current scenario. Shuttle runs all of its threads on one OS thread.
        static TIME: RefCell<Time> = RefCell::default();
    }

    #[derive(Default)]
    struct Time {
        now: Duration,
        sleepers: Vec<Waker>,
    }

    /// Resets the clock.
    pub(super) fn reset() {
        TIME.take();
    }

    /// Advances the clock, which otherwise stands still.
    pub fn advance(time: Duration) {
        let woken = TIME.with_borrow_mut(|clock| {
            clock.now += time;
            std::mem::take(&mut clock.sleepers)
        });
        woken.into_iter().for_each(Waker::wake);
    }

    #[derive(Clone, Copy, Debug)]
    pub(crate) struct Instant(Duration);

    impl Instant {
        pub(crate) fn now() -> Self {
            Self(TIME.with_borrow(|time| time.now))
        }

        pub(crate) fn elapsed(self) -> Duration {
            Self::now().0 - self.0
        }
    }

    pub(crate) async fn sleep(time: Duration) {
        let end = Instant::now().0.saturating_add(time);
        poll_fn(|context| {
            TIME.with_borrow_mut(|clock| {
                if clock.now >= end {
                    return Poll::Ready(());
                }
                clock.sleepers.push(context.waker().clone());
                Poll::Pending
            })
        })
        .await;
    }
}
