//! An invalid setting or argument.

/// The details of [`Error::Config`](super::Error::Config). It displays as its message.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    pub(super) message: Box<str>,
    pub(super) settings: Box<[&'static str]>,
}

impl ConfigError {
    /// Returns the names of the settings that are invalid, or that contradict each other.
    ///
    /// A setting has the name of the method that sets it, such as `"ttl"` or `"ca_certificate"`.
    /// These have no method of their own:
    ///
    /// | Name | Setting |
    /// |---|---|
    /// | `"url"` | The URL or one of its parameters; for a RedLock, the list of its servers |
    /// | `"client_key"` | The private key of `client_certificate` |
    /// | `"directory"` | The directory of the local store |
    /// | `"name"` | The name of a lock |
    /// | `"lease"` | A fixed lease, its extension, or the expiry of a semaphore |
    /// | `"period"`, `"cron"`, `"zone"` | The schedule of a job |
    /// | `"leader_value"` | The value that a leader publishes |
    ///
    /// The list is empty if the cause is another argument, or the state of the program.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// use leasehold::{Client, Error};
    ///
    /// let mutex = Client::memory().mutex("a").ttl(std::time::Duration::ZERO);
    /// let Err(Error::Config(invalid)) = mutex.lock().await else {
    ///     unreachable!()
    /// };
    /// assert_eq!(invalid.settings(), ["ttl"]);
    /// # }
    /// ```
    #[must_use]
    pub fn settings(&self) -> &[&'static str] {
        &self.settings
    }
}
