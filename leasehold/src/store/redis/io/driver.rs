//! Polls the I/O of one connection, even if the runtime that it belongs to is blocked or gone.
//!
//! A task on the callers' runtime owns the I/O, so that their requests need no thread switch. While
//! the renewal thread waits for a reply or a push, it stands by, and takes over if the owner does
//! not run. The owner takes the I/O back as soon as it runs again.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::{Handle, Id};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::store::Clock;
use crate::sync::Mutex;

/// How long the owner may take to run after it was woken.
const OWNER_TIMEOUT: Duration = Duration::from_millis(10);

pub(crate) struct Driver {
    state: Mutex<State>,
    /// The I/O future has the sender, so this is closed once that has ended or been dropped.
    running: watch::Receiver<()>,
}

#[derive(Default)]
struct State {
    io: Option<BoxFuture<'static, ()>>,
    owner: Option<(Id, AbortHandle)>,
    /// Counts the owners, so that an earlier one can tell that it was replaced.
    generation: u64,
    /// The owner's waker. The standby task takes it, and the owner puts it back when it runs.
    owner_waker: Option<Waker>,
    /// Each [`Standby`] has a reference. `None` while there is no standby task.
    demand: Option<Arc<()>>,
    standby_waker: Option<Waker>,
}

/// Makes the renewal thread stand by until it is dropped.
pub(crate) struct Standby {
    _demand: Arc<()>,
}

impl Driver {
    /// Creates a driver that polls `io` once it has an owner.
    pub(crate) fn new(io: impl Future<Output = ()> + Send + 'static) -> Arc<Self> {
        let (sender, running) = watch::channel(());
        let io = async move {
            io.await;
            drop(sender);
        };
        let state = Mutex::new(State {
            io: Some(Box::pin(io)),
            ..State::default()
        });
        Arc::new(Self { state, running })
    }

    /// Replaces the owner with the task that `spawn` starts on `runtime`.
    pub(crate) fn set_owner(
        self: &Arc<Self>,
        runtime: &Handle,
        spawn: impl FnOnce(BoxFuture<'static, ()>) -> AbortHandle,
    ) {
        let mut state = self.state.lock();
        state.generation += 1;
        let (this, generation) = (Arc::clone(self), state.generation);
        let task = spawn(Box::pin(poll_fn(move |context| {
            let mut state = this.state.lock();
            if state.generation != generation {
                return Poll::Ready(());
            }
            let waker = context.waker();
            if !(state.owner_waker.as_ref()).is_some_and(|known| known.will_wake(waker)) {
                state.owner_waker = Some(waker.clone());
                wake(&mut state.standby_waker);
            }
            state.poll(context)
        })));
        state.owner = Some((runtime.id(), task));
        wake(&mut state.owner_waker);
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
    pub(crate) fn stand_by(self: &Arc<Self>) -> Option<Standby> {
        let (mut state, runtime) = (self.state.lock(), Handle::current());
        state.owner.as_ref().filter(|(id, _)| *id != runtime.id())?;
        let demand = state.demand.get_or_insert_with(|| {
            runtime.spawn(Arc::clone(self).run_standby());
            Arc::default()
        });
        let _demand = Arc::clone(demand);
        Some(Standby { _demand })
    }

    async fn run_standby(self: Arc<Self>) {
        while let Some(timeout) = self.wake_owner() {
            Clock::Boot.sleep(timeout).await;
            // Continues without demand too, so that pushes and the end of the stream are read.
            let until_owner_runs = poll_fn(|context| {
                let mut state = self.state.lock();
                if state.owner_waker.is_some() {
                    return Poll::Ready(());
                }
                state.standby_waker = Some(context.waker().clone());
                state.poll(context)
            });
            until_owner_runs.await;
        }
    }

    /// Returns how long to wait for the owner, or `None` if the standby task must end.
    fn wake_owner(&self) -> Option<Duration> {
        let mut state = self.state.lock();
        let has_ended = state.io.is_none();
        (state.demand).take_if(|demand| has_ended || Arc::strong_count(demand) == 1);
        state.demand.as_ref()?;
        wake(&mut state.owner_waker);
        let is_alive = |(_, task): &(Id, AbortHandle)| !task.is_finished();
        let has_owner = state.owner.as_ref().is_some_and(is_alive);
        Some(OWNER_TIMEOUT * u32::from(has_owner))
    }
}

impl State {
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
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
        wake(&mut self.owner_waker);
        wake(&mut self.standby_waker);
        self.io.take()
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
