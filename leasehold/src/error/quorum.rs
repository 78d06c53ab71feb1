//! The results of the servers of a RedLock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::Error;

/// The result of a [`RedLock`](crate::RedLock) request on one server.
#[doc(alias = "NodeResult", alias = "vote")]
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Answer {
    /// The server granted the lock, and the grant counts toward the quorum.
    #[doc(alias = "granted")]
    #[error("granted the lock")]
    Given,
    /// The lock is not held on this server.
    #[error("the lock is free")]
    Free,
    /// The lock has another holder on this server.
    #[error("the lock is already held")]
    Busy,
    /// The lock has no other holder on this server, but a grant does not count toward the quorum.
    ///
    /// The server started recently, so it may have lost a lock that is still held. Its grants count
    /// again after the given duration.
    #[doc(alias = "restarted", alias = "quarantine")]
    #[error(
        "started recently and may have lost locks; counts toward the quorum in {0:.1?}, when its \
         uptime reaches `longest_lease`"
    )]
    Forgetful(Duration),
    /// The server was unreachable or rejected the request.
    #[error("{0}")]
    Failed(Error),
    /// The server did not reply in time: within the per-node timeout, or within one second if the
    /// other servers had already made a quorum impossible.
    #[doc(alias = "TimedOut")]
    #[error("timed out")]
    Silent,
}

/// The details of [`Error::NoQuorum`]. It displays each server's result on its own line.
#[derive(Clone, Debug)]
pub struct QuorumError {
    pub(super) addresses: Arc<[String]>,
    pub(super) answers: Arc<[Answer]>,
}

impl QuorumError {
    /// Returns the result from each server, in the order of the clients.
    #[must_use]
    pub fn answers(&self) -> &[Answer] {
        &self.answers
    }

    /// Returns the [address](crate::RedLock::addresses) of each server, in the same order.
    #[must_use]
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }
}

impl fmt::Display for QuorumError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no quorum among {} servers", self.answers.len())?;
        let mut servers = self.addresses.iter().zip(self.answers());
        servers.try_for_each(|(address, answer)| write!(f, "\n  {address}: {answer}"))
    }
}

impl std::error::Error for QuorumError {}
