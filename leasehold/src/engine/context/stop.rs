//! The request that the loop of a job or an election ends, and how long the store may delay that.
//!
//! A process stops its loops and then closes its client. During an outage both wait for the store,
//! so they share one call timeout.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::future::{BoxFuture, Fuse};
use tokio::sync::watch;

use super::shared::Shared;
use crate::error::Result;
use crate::sync::task;

/// A flag that its clones share.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stop(Arc<watch::Sender<bool>>);

impl Stop {
    /// Sets or clears the flag, and returns its previous value.
    pub(crate) fn replace(&self, is_requested: bool) -> bool {
        self.0.send_replace(is_requested)
    }

    pub(crate) fn is_requested(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) async fn requested(&self) {
        let _ = self.0.subscribe().wait_for(|flag| *flag).await;
    }

    /// Awaits `body`, and requests the stop if `shutdown` completes meanwhile.
    pub(crate) fn follow<T>(
        &self,
        mut shutdown: Pin<&mut Fuse<impl Future>>,
        mut body: Pin<&mut impl Future<Output = T>>,
    ) -> impl Future<Output = T> {
        poll_fn(move |context| {
            if shutdown.as_mut().poll(context).is_ready() {
                self.replace(true);
            }
            body.as_mut().poll(context)
        })
    }

    /// Lets [`follow`](Self::follow) see a shutdown that the work has just seen or caused.
    pub(crate) fn catch_up() -> BoxFuture<'static, ()> {
        Box::pin(async move {
            task::yield_now().await;
        })
    }

    /// Runs `requests`, but cancels them if they delay a stop for too long.
    pub(in crate::engine) async fn limit<T>(
        &self,
        shared: &Shared,
        requests: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        // The rest is for `close`, which may have releases for other servers.
        let share = shared.call_timeout / 5 * 4;
        let mut stopped_at = None;
        let is_overdue = async {
            self.requested().await;
            stopped_at = Some(shared.clock.now());
            shared.clock.sleep(share).await;
        };
        let result = tokio::select! {
            biased;
            result = requests => result,
            () = is_overdue => Err(shared.timeout(share)),
        };
        if let (Some(stopped_at), Err(_)) = (stopped_at, &result) {
            let now = shared.clock.now();
            let rest = shared.call_timeout - now.since(stopped_at).min(share);
            shared
                .reaper
                .exit
                .shorten(rest, now.after(shared.call_timeout));
        }
        result
    }
}
