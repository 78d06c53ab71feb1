//! Tells a blocked runtime from an unavailable store.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::shared::Shared;
use crate::error::{Error, UnavailableKind};

/// How long the client's runtime may take to run a task before it counts as blocked.
const RUNTIME_TIMEOUT: Duration = Duration::from_millis(100);

impl Shared {
    /// Names the client's runtime as the cause of an outage if it runs no tasks, and so no I/O.
    pub(crate) fn diagnose(&self, error: Error) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            let is_unexplained = match &error {
                // Calls can be nested. An error that wraps another is already its explanation.
                Error::Unavailable { source, .. } => {
                    !source.as_ref().is_some_and(|source| source.is::<Error>())
                }
                Error::Timeout(_) => true,
                _ => false,
            };
            if !is_unexplained || self.reaper.runtime().is_current() {
                return error;
            }
            let (probe, has_run) = oneshot::channel::<()>();
            self.reaper.spawn(async move { drop(probe) });
            let deadline = self.clock.now().after(RUNTIME_TIMEOUT);
            if self.clock.timeout_at(deadline, has_run).await.is_some() {
                return error;
            }
            Error::Unavailable {
                kind: UnavailableKind::Outage,
                message: format!(
                    "the runtime that created the client is blocked or not running ({error})"
                ),
                outcome_unknown: error.outcome_is_unknown(),
                source: Some(Arc::new(error)),
            }
        })
    }
}
