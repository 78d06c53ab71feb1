//! The results of the servers of a RedLock.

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

/// Formats each server's result on its own line, after its name.
pub(crate) fn format_no_quorum(answers: &[Answer], names: impl Iterator<Item = String>) -> String {
    let line = |(name, answer)| format!("\n  {name}: {answer}");
    let lines: String = names.zip(answers).map(line).collect();
    format!("no quorum among {} servers{lines}", answers.len())
}
