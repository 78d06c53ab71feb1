//! Polls the I/O of one connection, even if the runtime that it belongs to is blocked or gone.
//!
//! A task on the callers' runtime owns the I/O, so that their requests need no thread switch. While
//! the renewal thread waits for a reply, a standby task on that thread keeps waking the owner, and
//! takes over if it does not run. The owner takes the I/O back as soon as it runs again.
//!
//! ```text
//!      a reply is awaited              the owner has not run
//! Off ────────────────────► Watching ─────────────────────────► Polling
//!     ◄────────────────────          ◄─────────────────────────
//!      none is awaited                 the owner runs
//! ```

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::sync::{Mutex, Runtime, time};

/// How long the owner may take to run after it was woken.
pub(super) const OWNER_TIMEOUT: Duration = Duration::from_millis(10);

pub(crate) struct IoDriver {
    state: Mutex<State>,
    /// The I/O future has the sender, so this is closed once that has ended or been dropped.
    running: watch::Receiver<()>,
}

struct State {
    /// It wakes only the task that polled it last. `None` once the connection has ended.
    io: Option<BoxFuture<'static, ()>>,
    owner: OwnerState,
    /// `None` before the first owner.
    owner_runtime: Option<Runtime>,
    /// Counts the owners, so that an earlier one can tell that it was replaced.
    generation: u64,
    standby: StandbyState,
    /// The number of [`Standby`] guards.
    demand: usize,
}

enum OwnerState {
    /// It has polled the I/O since the driver last woke it.
    Responsive(Waker),
    /// It will poll the I/O when its runtime runs it.
    Scheduled,
    /// Its runtime has dropped it.
    Gone,
}

enum StandbyState {
    /// There is no standby task.
    Off,
    /// The task gives the owner time to run.
    Watching,
    /// The task polls the I/O. It continues without demand too, so that it reads pushes and the end
    /// of the stream.
    Polling(Waker),
}

/// Polls the I/O until the connection ends or gets another owner.
pub(crate) struct IoOwner {
    driver: Arc<IoDriver>,
    generation: u64,
}

/// Makes the renewal thread stand by until it is dropped.
pub(super) struct Standby(Arc<IoDriver>);

impl IoDriver {
    /// Creates a driver that polls `io` once it has an owner.
    pub(super) fn new(io: impl Future<Output = ()> + Send + 'static) -> Arc<Self> {
        let (sender, running) = watch::channel(());
        let io = async move {
            io.await;
            drop(sender);
        };
        let state = Mutex::new(State {
            io: Some(Box::pin(io)),
            owner: OwnerState::Gone,
            owner_runtime: None,
            generation: 0,
            standby: StandbyState::Off,
            demand: 0,
        });
        Arc::new(Self { state, running })
    }

    /// Replaces the owner with the result, which must be spawned on `runtime`.
    pub(crate) fn new_owner(self: &Arc<Self>, runtime: Runtime) -> IoOwner {
        let mut state = self.state.lock();
        state.wake_owner();
        state.owner = OwnerState::Scheduled;
        state.owner_runtime = Some(runtime);
        state.generation += 1;
        IoOwner {
            driver: Arc::clone(self),
            generation: state.generation,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.has_changed().is_ok()
    }

    pub(crate) async fn stopped(&self) {
        let _ = self.running.clone().changed().await;
    }

    /// Closes the socket, and fails the pending requests.
    pub(crate) fn stop(&self) {
        let io = self.state.lock().end();
        drop(io);
    }

    /// Makes the current runtime stand by, unless the owner runs on it.
    pub(super) fn stand_by(self: &Arc<Self>) -> Option<Standby> {
        let mut state = self.state.lock();
        if state.owner_runtime.as_ref()?.is_current() {
            return None;
        }
        state.demand += 1;
        if let StandbyState::Off = state.standby {
            state.standby = StandbyState::Watching;
            Runtime::current().spawn(Arc::clone(self).run_standby().boxed());
        }
        Some(Standby(Arc::clone(self)))
    }

    async fn run_standby(self: Arc<Self>) {
        loop {
            let has_owner = {
                let mut state = self.state.lock();
                if state.demand == 0 || state.io.is_none() {
                    state.standby = StandbyState::Off;
                    return;
                }
                state.wake_owner();
                !matches!(state.owner, OwnerState::Gone)
            };
            if has_owner {
                time::sleep(OWNER_TIMEOUT).await;
            }
            poll_fn(|context| self.state.lock().poll_until_owner_runs(context)).await;
        }
    }
}

impl Future for IoOwner {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.driver.state.lock();
        if state.generation != self.generation {
            return Poll::Ready(());
        }
        match &mut state.owner {
            OwnerState::Responsive(waker) => waker.clone_from(context.waker()),
            other => *other = OwnerState::Responsive(context.waker().clone()),
        }
        state.end_takeover();
        state.poll_io(context)
    }
}

impl Drop for IoOwner {
    fn drop(&mut self) {
        let mut state = self.driver.state.lock();
        if state.generation == self.generation {
            state.owner = OwnerState::Gone;
        }
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        self.0.state.lock().demand -= 1;
    }
}

impl State {
    fn poll_until_owner_runs(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let OwnerState::Responsive(_) = self.owner {
            return Poll::Ready(());
        }
        self.standby = StandbyState::Polling(context.waker().clone());
        self.poll_io(context)
    }

    fn poll_io(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // Taken out, so that a panic drops it, which closes the connection.
        if let Some(mut io) = self.io.take()
            && io.as_mut().poll(context).is_pending()
        {
            self.io = Some(io);
            return Poll::Pending;
        }
        self.end();
        Poll::Ready(())
    }

    /// Makes both tasks end, and returns the I/O future if it is unfinished.
    fn end(&mut self) -> Option<BoxFuture<'static, ()>> {
        self.wake_owner();
        self.end_takeover();
        self.io.take()
    }

    fn wake_owner(&mut self) {
        if let OwnerState::Responsive(waker) = &self.owner {
            waker.wake_by_ref();
            self.owner = OwnerState::Scheduled;
        }
    }

    /// The I/O is about to forget the standby task's waker, so that task must not keep waiting.
    fn end_takeover(&mut self) {
        if let StandbyState::Polling(waker) = &self.standby {
            waker.wake_by_ref();
            self.standby = StandbyState::Watching;
        }
    }
}
