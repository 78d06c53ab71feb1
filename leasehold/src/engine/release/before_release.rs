//! A write that must precede the release of a hold, such as the outcome of a job's run.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::engine::state::Engine;
use crate::error::Result;

pub(in crate::engine) trait BeforeRelease: Send + Sync {
    /// Writes, and then awaits the `release`.
    fn write_then<'a>(
        self: Arc<Self>,
        engine: &'a Engine,
        release: BoxFuture<'a, Result<()>>,
    ) -> BoxFuture<'a, Result<()>>;

    /// Writes in the background. Returns the write if the release must wait for it.
    fn write_on_drop(self: Arc<Self>, engine: &Engine) -> Option<OutcomeWrite>;
}

/// Observes a background write, which drops the sender when it ends.
pub(in crate::engine) struct OutcomeWrite(pub(in crate::engine) watch::Receiver<()>);

impl OutcomeWrite {
    /// Waits until the write has succeeded or has been given up.
    pub(super) async fn ended(&self) {
        let _ = self.0.clone().changed().await;
    }
}
