//! Follows the failover grace for `wait`, because a new master may have forgotten the lock.

use leasehold::cli_support::{PauseReading, read_pause};
use leasehold::{Client, Error};
use tokio::time::Instant;

use super::grace_warning::{connect_watcher, warn_of_failure};
use crate::config::StoreConfig;
use crate::warnings;

#[derive(Default)]
pub(crate) struct GraceWait {
    /// The grace that the latest poll has found.
    pub(crate) running: Option<PauseReading>,
    /// A client with the setting, which reports a grace and starts it.
    watcher: Option<Client>,
    /// The latest reading, once a poll has found the lock held.
    held_in: Option<PauseReading>,
    /// Until then, the holder may restore a lock that appears free.
    doubted_until: Option<Instant>,
}

impl GraceWait {
    /// Records that a poll has found the lock `name` held.
    pub(crate) async fn on_held(&mut self, client: &Client, name: &str) {
        self.doubted_until = None;
        if self.held_in.is_none() {
            // After an error, the next poll tries again.
            self.held_in = read_pause(client, Some(name), None).await.ok();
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
        let pause = match result {
            Ok(pause) => {
                self.compare(pause);
                Some(pause).filter(|pause| !pause.remaining.is_zero())
            }
            Err(error) if error.is_retryable() && self.running.or(self.held_in).is_some() => {
                return Err(error);
            }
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
        let is_doubted = self.doubted_until.is_some();
        self.doubted_until.take_if(|until| *until <= Instant::now());
        Ok(self.running.is_none() && !is_doubted)
    }

    fn compare(&mut self, pause: PauseReading) {
        if let Some(earlier) = &mut self.held_in
            && let Some(delay) = pause.doubt_since(std::mem::replace(earlier, pause))
        {
            self.doubted_until = Some(Instant::now() + delay);
        }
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
