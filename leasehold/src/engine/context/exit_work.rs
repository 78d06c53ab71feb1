//! Starts and limits the work that `close` and the [exit](super::exit) wait for.

use futures_util::FutureExt;

use super::exit::{Awaited, EXIT_TIMEOUT};
use super::reaper::Cleanup;
use super::shared::Shared;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::{Purpose, RequestOptions};

impl Shared {
    /// Returns the time at which a `close` that starts now stops waiting for the store.
    pub(crate) fn close_deadline(&self) -> Timestamp {
        let now = self.clock.now();
        now.after(
            self.reaper
                .exit
                .shortened_wait(now)
                .unwrap_or(self.call_timeout),
        )
    }

    /// Moves work that the client's runtime has dropped unfinished to the renewal thread, and makes
    /// the exit wait for it. Fails if the client has disconnected, or has already waited for it.
    pub(crate) fn finish_at_exit(
        &self,
        cleanup: Cleanup,
        work: impl Future<Output = Result<()>> + Send + 'static,
    ) -> Result<()> {
        let closed = || Error::Closed("the store had not confirmed the request");
        if self.store.is_disconnected() {
            return Err(closed());
        } else if self.reaper.exit.was_flushed(cleanup.started_at) {
            return Err(self.timeout(self.call_timeout));
        }
        let runtime = self.store.renewal_runtime().ok_or_else(closed)?;
        let release = Awaited::Release(cleanup.name.clone());
        self.reaper.exit.wait_for(release, |exit| {
            let future = async move {
                let result = work.await.map(|()| cleanup.confirm());
                let _ = exit.send(result);
            };
            runtime.spawn(future.boxed());
        });
        Ok(())
    }

    /// Returns the options for such work, which does not wait for a store that is down.
    pub(crate) fn exit_options(&self) -> RequestOptions {
        RequestOptions {
            fail_fast: true,
            purpose: Purpose::Release,
            ..RequestOptions::new(self.clock.now().after(EXIT_TIMEOUT))
        }
    }
}
