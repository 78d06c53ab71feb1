//! The key formats of a mutex.

use std::fmt;

/// The key format of a mutex, which determines the libraries that it interoperates with.
///
/// All clients must use the same format for a given name. An operation on a key in the other format
/// returns [`Error::Protocol`](crate::Error::Protocol) and leaves the key unchanged.
///
/// [`ClientBuilder::wire`](crate::ClientBuilder::wire) sets the default. A lock can
/// [change its format](crate::manual::migrating#jobs-elections-and-other-formats) in two rolling deploys.
#[doc(alias = "KeyFormat")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub enum Wire {
    /// A hash that maps the hold ID to its hold count, as in Redisson. This is the default.
    #[doc(alias = "hash")]
    #[default]
    Redisson,
    /// A string that identifies the holder, as written by `SET name value NX PX ttl`.
    ///
    /// This is the format of rslock, redsync, node-redlock, redis-py's `Lock`, redislock and many others.
    /// Those libraries do not publish release notifications, so waiters also poll, with a backoff
    /// from 20 ms to 250 ms. Requires Redis 6.2 or later, or Valkey, when used with a server.
    ///
    /// With `Wait::Poll`, a waiter polls at your intervals and does not subscribe.
    #[doc(alias = "SETNX")]
    Plain,
}

impl Wire {
    /// Returns `"redisson"` or `"plain"`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Redisson => "redisson",
            Self::Plain => "plain",
        }
    }
}

impl fmt::Display for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
