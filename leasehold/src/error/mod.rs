//! Error types.

mod config;
mod loss;
mod optional;
mod quorum;
mod refusal;
mod timeout;
mod unavailable;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use config::ConfigError;
pub use loss::{Loss, LostError};
pub use optional::OptionalExtension;
pub use quorum::{Answer, QuorumError};
pub use refusal::Refusal;
pub use timeout::TimeoutError;
pub(crate) use unavailable::{EarlyEnd, PauseKind, never};
pub use unavailable::{Pause, UnavailableKind};

/// The most bytes of a reply that an error quotes.
const MAX_EXCERPT_LEN: usize = 200;

/// A `Result` whose error type defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error type for all Leasehold operations.
///
/// Errors never contain passwords or other secrets. Messages may change between releases, so match
/// on the variant and its details instead of the text.
#[doc(alias = "RedisException")]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Error {
    /// A call that does not wait, or waits for a limited time, has found the lock held.
    ///
    /// The same error means that a semaphore has too few permits, that a latch is still closed, or that a job
    /// is not due. The call acquired nothing. An outage or a pause of the store is always another error.
    ///
    /// [`optional`](OptionalExtension::optional) turns this error into `None`.
    #[doc(alias = "WouldBlock", alias = "TryLockError", alias = "contention")]
    Busy,
    /// The client was closed, or the tokio runtime that created it has shut down.
    #[doc(alias = "RedissonShutdownException")]
    Closed(&'static str),
    /// The call waited for another caller's computation of a value, which returned an error.
    ///
    /// Only a handle that [shares failures](crate::ValueMutex::share_failures) returns this.
    ComputationFailed,
    /// A setting, name or URL is invalid, or does not match the server's configuration.
    Config(ConfigError),
    /// The application interrupted a blocking wait. The call acquired nothing.
    #[doc(alias = "InterruptedException")]
    Interrupted,
    /// The lock is no longer held, for example because its lease expired or its key was deleted.
    ///
    /// Another client may have acquired it since. See [leases and
    /// loss](crate::manual::leases_and_loss).
    ///
    /// For a latch or a counting semaphore, this error means that the store may have lost its count.
    #[doc(alias = "IllegalMonitorStateException", alias = "expired")]
    Lost(LostError),
    /// A [`RedLock`](crate::RedLock) did not reach a quorum, for a reason other than contention.
    ///
    /// The call acquired nothing.
    NoQuorum(QuorumError),
    /// A key or lock file contains unexpected data, or the server sent an unexpected reply.
    ///
    /// The usual cause is a name that is already used for application data or for another kind of
    /// lock.
    ///
    /// For a key of another type, a hash that is not a lock, or a corrupt count, mode or token, the
    /// error names the key, and the key is left unchanged. A holder whose renewal finds such a key
    /// loses the lock.
    ///
    /// A server also replies with this error to a name that exceeds its size limit.
    #[doc(alias = "WRONGTYPE")]
    Protocol(String),
    /// The server rejected the request, or the TLS handshake failed.
    #[doc(alias = "rejected")]
    Refused(Refusal),
    /// No reply arrived in time. The request may still have been executed.
    #[doc(alias = "RedisTimeoutException")]
    Timeout(TimeoutError),
    /// The store is unreachable, or is temporarily unable to serve requests.
    ///
    /// That includes a master that [pauses new locks](Self::grace_remaining).
    #[doc(alias = "RedisConnectionException")]
    #[non_exhaustive]
    Unavailable {
        /// The reason, which tells a pause from an outage.
        kind: UnavailableKind,
        /// A description of the failure.
        message: String,
        /// The underlying error, if any. [`source`](std::error::Error::source) skips it if the
        /// message includes it, so that a report of the whole chain prints each cause once.
        source: Option<Arc<dyn std::error::Error + Send + Sync>>,
        /// Whether the request may have been executed before the failure.
        outcome_unknown: bool,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy => f.write_str("the lock is busy"),
            Self::Closed(reason) => write!(f, "the client is closed: {reason}"),
            Self::ComputationFailed => f.write_str("another caller failed to compute the value"),
            Self::Config(invalid) => write!(f, "invalid configuration: {invalid}"),
            Self::Interrupted => f.write_str("the wait was interrupted"),
            Self::Lost(lost) => write!(f, "lock lost: {lost}"),
            Self::NoQuorum(quorum) => quorum.fmt(f),
            Self::Protocol(message) => write!(f, "unexpected data or reply: {message}"),
            Self::Refused(refusal) => refusal.fmt(f),
            Self::Timeout(timeout) => timeout.fmt(f),
            Self::Unavailable { message, .. } => write!(f, "store unavailable: {message}"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        let Self::Unavailable {
            message,
            source: Some(cause),
            ..
        } = self
        else {
            return None;
        };
        if message.contains(&cause.to_string()) {
            cause.source()
        } else {
            Some(cause)
        }
    }
}

impl Error {
    /// Returns `true` if a retry may succeed without changes to configuration or permissions.
    ///
    /// That is the case for `Busy`, `Timeout`, `Unavailable`, the refusals `ReadOnly` and `OutOfMemory`,
    /// and `NoQuorum` unless at least half of the servers have failed permanently.
    ///
    /// Before retrying an operation that is not idempotent, such as incrementing a counter, check
    /// [`outcome_is_unknown`](Self::outcome_is_unknown).
    #[doc(alias = "is_transient")]
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Busy | Self::Timeout(_) | Self::Unavailable { .. } => true,
            Self::Refused(refusal) => match refusal {
                Refusal::ReadOnly(_) | Refusal::OutOfMemory(_) => true,
                Refusal::Auth(_)
                | Refusal::Permission(_)
                | Refusal::ScriptsDisabled(_)
                | Refusal::Tls(_) => false,
            },
            // A retry can reach a quorum only if fewer than half of the servers failed permanently.
            Self::NoQuorum(QuorumError { answers, .. }) => {
                let is_permanent = |answer: &&Answer| match answer {
                    Answer::Failed(error) => !error.is_retryable(),
                    Answer::Given
                    | Answer::Free
                    | Answer::Busy
                    | Answer::Forgetful(_)
                    | Answer::Silent => false,
                };
                answers.iter().filter(is_permanent).count() * 2 < answers.len()
            }
            Self::Closed(_)
            | Self::ComputationFailed
            | Self::Config(_)
            | Self::Interrupted
            | Self::Lost(_)
            | Self::Protocol(_) => false,
        }
    }

    /// Returns `true` if the request, or an earlier attempt at it, may have been executed.
    ///
    /// Returns `false` for a permanent rejection, such as a wrong password. In that case, anything
    /// that an earlier attempt may have acquired is released in the background. With `replicas`,
    /// an ACL that starts to deny `WAIT` causes such a rejection after the request was executed, so
    /// a change to a semaphore's permits or the reset of a job remains.
    #[must_use]
    pub fn outcome_is_unknown(&self) -> bool {
        match self {
            Self::Timeout(_) => true,
            Self::Unavailable {
                outcome_unknown, ..
            } => *outcome_unknown,
            Self::Busy
            | Self::Closed(_)
            | Self::ComputationFailed
            | Self::Config(_)
            | Self::Interrupted
            | Self::Lost(_)
            | Self::NoQuorum(_)
            | Self::Protocol(_)
            | Self::Refused(_) => false,
        }
    }

    /// Returns the rest of the [pause](crate::manual::failover#during-a-pause) or the
    /// [failover grace](crate::ClientBuilder::failover_grace) that has kept a call from acquiring a
    /// lock, or `None` for any other error.
    ///
    /// For `NoQuorum`, that is the time until enough servers grant locks again.
    #[must_use]
    pub fn grace_remaining(&self) -> Option<Duration> {
        match self {
            Self::Unavailable { .. } => self.as_pause().map(Pause::remaining),
            Self::NoQuorum(QuorumError { answers, .. }) => {
                let available_in = |answer: &Answer| match answer {
                    Answer::Given | Answer::Free | Answer::Busy => Some(Duration::ZERO),
                    Answer::Failed(error) => error.grace_remaining(),
                    Answer::Forgetful(_) | Answer::Silent => None,
                };
                let mut times: Vec<_> = answers.iter().filter_map(available_in).collect();
                times.sort();
                times
                    .get(answers.len() / 2)
                    .copied()
                    .filter(|time| !time.is_zero())
            }
            _ => None,
        }
    }

    /// Returns a future that completes once a pause that has caused this error is known to end
    /// earlier than reported. It never completes for any other error.
    pub(crate) fn grace_ends_early(&self) -> EarlyEnd {
        self.as_pause().map_or_else(never, Pause::early_end)
    }

    pub(crate) fn pause_kind(&self) -> Option<PauseKind> {
        self.as_pause().map(Pause::kind)
    }

    fn as_pause(&self) -> Option<&Pause> {
        match self {
            Self::Unavailable {
                kind: UnavailableKind::Pause(pause),
                ..
            } => Some(pause),
            _ => None,
        }
    }

    /// Marks a [retryable](Self::is_retryable) error as having an
    /// [unknown outcome](Self::outcome_is_unknown), as after an attempt that got no reply.
    #[must_use]
    pub fn with_unknown_outcome(self) -> Self {
        // A permanent rejection stays unchanged, because the caller must fix that first.
        if self.is_retryable() {
            self.into_unknown_outcome()
        } else {
            self
        }
    }

    /// Converts any error of the store into a transient one with an unknown outcome.
    pub(crate) fn into_unknown_outcome(mut self) -> Self {
        if let Self::Refused(_) | Self::Protocol(_) = self {
            self = Self::unavailable(self.to_string()).with_source(Arc::new(self));
        }
        if let Self::Unavailable {
            outcome_unknown, ..
        } = &mut self
        {
            *outcome_unknown = true;
        }
        self
    }

    /// Returns `true` if a request for fewer keys might succeed right away.
    pub(crate) fn may_depend_on_keys(&self) -> bool {
        match self {
            Self::Unavailable { kind, .. } => matches!(kind, UnavailableKind::Keys),
            other => !other.is_retryable(),
        }
    }
}

/// Constructors, for tests and wrappers. An [`Error::Lost`] converts from a [`Loss`].
impl Error {
    /// Creates an [`Error::Config`] that names no setting.
    pub fn config(message: impl Into<String>) -> Self {
        Self::invalid(&[], message)
    }

    /// Creates an [`Error::NoQuorum`] from the address and the result of each server.
    pub fn no_quorum(servers: impl IntoIterator<Item = (String, Answer)>) -> Self {
        let (addresses, answers): (Vec<_>, Vec<_>) = servers.into_iter().unzip();
        Self::NoQuorum(QuorumError {
            addresses: addresses.into(),
            answers: answers.into(),
        })
    }

    /// Creates the [`Error::Unavailable`] of a [pause](UnavailableKind::Pause).
    #[must_use]
    pub fn pause(remaining: Duration) -> Self {
        Self::in_grace("the master", "no cause given", remaining)
    }

    /// Creates an [`Error::Timeout`] that names no server.
    #[must_use]
    pub fn timeout(duration: Duration) -> Self {
        let address = None;
        Self::Timeout(TimeoutError { duration, address })
    }

    /// Creates the [`Error::Unavailable`] of an outage, for a request that was not executed.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::unavailable_as(UnavailableKind::Outage, message)
    }

    /// Creates an [`Error::Config`] for these [settings](ConfigError::settings).
    pub(crate) fn invalid(settings: &[&'static str], message: impl Into<String>) -> Self {
        Self::Config(ConfigError {
            message: message.into().into(),
            settings: settings.into(),
        })
    }

    pub(crate) const fn lost(loss: Option<Loss>, message: &'static str) -> Self {
        Self::Lost(LostError { loss, message })
    }

    pub(crate) fn protocol(message: impl Into<String>) -> Self {
        Self::Protocol(message.into())
    }

    pub(crate) fn unavailable_as(kind: UnavailableKind, message: impl Into<String>) -> Self {
        Self::Unavailable {
            kind,
            message: message.into(),
            source: None,
            outcome_unknown: false,
        }
    }

    pub(crate) fn in_grace(server: &str, cause: &str, remaining: Duration) -> Self {
        let message = format!(
            "{server} is in its failover grace ({cause}), and grants no lock for another \
             {remaining:.1?}"
        );
        Self::paused(message, PauseKind::Grace, remaining, never)
    }

    /// Creates the error of a master that grants no lock for the `remaining` time, or until `early_end`.
    pub(crate) fn paused(
        message: String,
        kind: PauseKind,
        remaining: Duration,
        early_end: impl Fn() -> EarlyEnd + Send + Sync + 'static,
    ) -> Self {
        // A retry without any delay could run forever on a paused clock.
        let remaining = remaining.max(Duration::from_millis(1));
        let pause = Pause::new(kind, remaining, early_end);
        Self::unavailable_as(UnavailableKind::Pause(pause), message)
    }

    /// Sets the source of an [`Error::Unavailable`].
    pub(crate) fn with_source(mut self, cause: Arc<dyn std::error::Error + Send + Sync>) -> Self {
        if let Self::Unavailable { source, .. } = &mut self {
            *source = Some(cause);
        }
        self
    }

    /// Sets the address of an [`Error::Timeout`] that has none.
    pub(crate) fn at(mut self, server: Option<&Arc<str>>) -> Self {
        if let Self::Timeout(TimeoutError {
            address: address @ None,
            ..
        }) = &mut self
        {
            *address = server.cloned();
        }
        self
    }
}

/// Formats the start of a server's `reply`, at a cost that does not depend on its size.
pub(crate) fn excerpt(reply: &(impl fmt::Debug + ?Sized)) -> String {
    use std::io::Write;

    let mut buffer = std::io::Cursor::new([0; MAX_EXCERPT_LEN]);
    let is_cut = write!(buffer, "{reply:?}").is_err();
    let text = String::from_utf8_lossy(buffer.get_ref());
    let ellipsis = if is_cut { "..." } else { "" };
    format!("{}{ellipsis}", text.trim_end_matches('\0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unanswered_attempt_makes_only_transient_errors_unknown() {
        let read_only = Refusal::ReadOnly("demoted".to_owned());
        for transient in [Error::unavailable("gone"), Error::Refused(read_only)] {
            assert!(!transient.outcome_is_unknown());
            let message = transient.to_string();
            let error = transient.with_unknown_outcome();
            assert!(error.outcome_is_unknown() && error.is_retryable());
            assert!(error.to_string().contains(&message), "{error}");
        }
        let auth = Error::Refused(Refusal::Auth("no".to_owned())).with_unknown_outcome();
        assert!(matches!(auth, Error::Refused(Refusal::Auth(_))));
    }
}
