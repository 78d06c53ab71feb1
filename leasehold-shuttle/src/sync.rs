//! What the engine is made of, under a scheduler: in the place of `leasehold/src/sync.rs`.
//!
//! Locks are shuttle's: before each of their steps another thread may run. What the engine uses of
//! `tokio::sync` is the real thing, which works with any executor, and counts as one step.

pub(crate) use shuttle::sync::MutexGuard;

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
}

/// Runs `scenario` in as many orders of steps as `times` says, all of which follow from `seed`.
///
/// # Panics
///
/// When the scenario does, or when nothing can go on any more.
pub fn interleave(seed: u64, times: usize, scenario: impl Fn() + Send + Sync + 'static) {
    let scheduler = shuttle::scheduler::RandomScheduler::new_from_seed(seed, times);
    let mut config = shuttle::Config::new();
    config.stack_size = 1 << 20;
    let runner = shuttle::Runner::new(scheduler, config);
    runner.run(move || {
        time::begin();
        scenario();
    });
}

pub(crate) mod task {
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::task::Poll;

    use shuttle::future::{JoinError, JoinHandle};

    pub(crate) use shuttle::future::{spawn, yield_now};

    /// As tokio's: tasks that end with it.
    #[derive(Debug)]
    pub(crate) struct JoinSet<T>(Vec<JoinHandle<T>>);

    impl<T: Send + 'static> JoinSet<T> {
        pub(crate) fn new() -> Self {
            Self(vec![])
        }

        pub(crate) fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
            self.0.push(spawn(task));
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
        /// Of the scenario that runs: shuttle runs all its threads on one of the system's.
        static TIME: RefCell<Time> = RefCell::default();
    }

    #[derive(Default)]
    struct Time {
        now: Duration,
        sleepers: Vec<Waker>,
    }

    /// Time begins anew, with nobody asleep.
    pub(super) fn begin() {
        TIME.take();
    }

    /// Lets time pass. It does so in no other way.
    pub fn pass(time: Duration) {
        let woken = TIME.with_borrow_mut(|here| {
            here.now += time;
            std::mem::take(&mut here.sleepers)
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
            TIME.with_borrow_mut(|here| {
                if here.now >= end {
                    return Poll::Ready(());
                }
                here.sleepers.push(context.waker().clone());
                Poll::Pending
            })
        })
        .await;
    }
}
