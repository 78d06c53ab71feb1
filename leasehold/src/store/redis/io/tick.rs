//! One timer for all requests that wait on the same runtime.
//!
//! Almost every reply arrives before the next tick. Only the other requests need timers of their
//! own. The tick comes from the callers' runtime, so it needs no other thread and no task.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::coop;

use crate::sync::time::sleep;

/// The longest time until a tick.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// Dropping it cancels the tick.
#[derive(Default)]
pub(super) struct Tick(OnceLock<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>);

impl Tick {
    /// Makes the current runtime call `on_tick`, possibly before this returns.
    pub(super) fn start(&self, on_tick: impl Fn() + Send + Sync + 'static) {
        let waker = Waker::from(Arc::new(Callback(on_tick)));
        let mut timer = Box::pin(sleep(TICK));
        let poll = coop::unconstrained(&mut timer).poll_unpin(&mut Context::from_waker(&waker));
        if poll.is_ready() {
            waker.wake();
        }
        let _ = self.0.set(timer);
    }
}

struct Callback<F>(F);

impl<F: Fn()> Wake for Callback<F> {
    fn wake(self: Arc<Self>) {
        self.0();
    }
}
