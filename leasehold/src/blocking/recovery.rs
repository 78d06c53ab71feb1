//! The settings and calls of crash recovery.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use super::client::{Client, ClientBuilder};
use crate::error::Result;

impl ClientBuilder {
    /// Lets another process on this host release this one's locks if it dies.
    ///
    /// See the async [`recovery_dir`](crate::ClientBuilder::recovery_dir).
    #[doc(alias = "robust")]
    #[must_use]
    pub fn recovery_dir(self, dir: impl Into<PathBuf>) -> Self {
        let inner = self.inner.recovery_dir(dir);
        Self { inner }
    }

    /// Sets how long others must wait after this process's death before they release its locks.
    ///
    /// See the async [`recovery_delay`](crate::ClientBuilder::recovery_delay).
    #[doc(alias = "lock_delay")]
    #[must_use]
    pub fn recovery_delay(self, delay: Duration) -> Self {
        let inner = self.inner.recovery_delay(delay);
        Self { inner }
    }
}

impl Client {
    /// Releases the locks of the processes that have died so far, each after its delay.
    ///
    /// See the async [`recover`](crate::Client::recover).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    #[track_caller]
    pub fn recover(&self) -> Result<u64> {
        self.driver.call(self.driver.client.recover())
    }

    /// Returns the file in which the client records its locks, for a child process to inherit.
    ///
    /// See the async [`recovery_file`](crate::Client::recovery_file).
    ///
    /// # Errors
    ///
    /// Returns the same errors as the async method.
    pub fn recovery_file(&self) -> Result<Option<File>> {
        self.driver.client.recovery_file()
    }
}
