//! A missing reply.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The details of [`Error::Timeout`](super::Error::Timeout).
#[derive(Clone, Debug)]
pub struct TimeoutError {
    pub(super) duration: Duration,
    pub(super) address: Option<Arc<str>>,
}

impl TimeoutError {
    /// Returns for how long the call has waited for the reply.
    #[must_use]
    pub fn duration(&self) -> Duration {
        self.duration
    }

    /// Returns the address of the server that has not replied, or else the addresses in the URL.
    ///
    /// This is `None` for a store without a server, and if a [`RedLock`](crate::RedLock) has waited
    /// for several. The format may change between releases.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }
}

impl fmt::Display for TimeoutError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "timed out after {:.1?} without a reply", self.duration)?;
        if let Some(address) = &self.address {
            write!(f, " from the store at {address}")?;
        }
        f.write_str("; the request may have been executed")
    }
}

impl std::error::Error for TimeoutError {}
