//! Follows the failover grace for `wait`, because a new master may have forgotten the lock.

use leasehold::cli_support::{LossWatch, PauseReading, read_pause};
use leasehold::{Client, Error};
use tokio::time::Instant;

use super::grace_warning::{connect_watcher, warn_of_failure};
use crate::config::StoreConfig;
use crate::warnings;

pub(crate) struct GraceWait {
    /// The grace that the latest poll has found.
    pub(crate) running: Option<PauseReading>,
    /// A client with the setting, which reports a grace and starts it.
    watcher: Option<Client>,
    losses: LossWatch,
    started: Instant,
}

impl GraceWait {
    pub(crate) fn start() -> Self {
        Self {
            running: None,
            watcher: None,
            losses: LossWatch::default(),
            started: Instant::now(),
        }
    }

    /// Records that a poll has found the lock `name` held.
    pub(crate) async fn on_held(&mut self, client: &Client, name: &str) {
        // After an error, the next poll tries again.
        if self.losses.needs_reading()
            && let Ok(reading) = read_pause(client, Some(name), None).await
        {
            self.losses.on_held(reading);
        }
    }

    /// Returns `true` unless the master of the lock `name` is known to be in its grace, or to have lost data.
    ///
    /// Within a grace, or once the lock has been held, an outage is an error. Otherwise a grace that cannot be read causes only a warning.
    pub(crate) async fn is_over(
        &mut self,
        store: &StoreConfig,
        client: &Client,
        name: &str,
    ) -> Result<bool, Error> {
        let longest_lease = store.grace_of(0);
        let read = async || read_pause(client, Some(name), longest_lease).await;
        let result = match read().await {
            // The event that has freed the lock may also have closed the connection.
            Err(error) if error.is_retryable() => read().await,
            result => result,
        };
        let is_needed = self.running.is_some() || self.losses.has_seen_held();
        let mut doubt = None;
        let pause = match result {
            Ok(pause) => {
                doubt = self.losses.on_free(pause, self.started.elapsed());
                Some(pause).filter(|pause| !pause.remaining.is_zero())
            }
            Err(error) if error.is_retryable() && is_needed => return Err(error),
            Err(error) => {
                warn_of_failure(store, 0, &error);
                None
            }
        };
        let previous = std::mem::replace(&mut self.running, pause);
        match (previous, pause) {
            (_, None) => {}
            (None, Some(_)) => self.replace_watcher(store).await?,
            (Some(_), Some(pause)) if pause.has_started => {}
            // An idle watcher does not notice a flush.
            (Some(previous), Some(_)) if previous.has_started || self.watcher.is_none() => {
                self.replace_watcher(store).await?;
            }
            (Some(_), Some(_)) => warnings::warn(
                "the failover grace cannot start until enough sentinels or replicas confirm the \
                 master; still waiting",
            ),
        }
        Ok(self.running.is_none() && doubt.is_none())
    }

    async fn replace_watcher(&mut self, store: &StoreConfig) -> Result<(), Error> {
        self.close().await;
        let Some(connection) = connect_watcher(store, 0) else {
            return Ok(());
        };
        match connection.await {
            Ok(watcher) => self.watcher = Some(watcher),
            Err(error) if error.is_retryable() => return Err(error),
            Err(error) => {
                warn_of_failure(store, 0, &error);
                // Without a watcher, the grace may never start.
                self.running.take_if(|pause| !pause.has_started);
            }
        }
        Ok(())
    }

    pub(crate) async fn close(&mut self) {
        if let Some(watcher) = self.watcher.take() {
            watcher.close().await;
        }
    }
}
