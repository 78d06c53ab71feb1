//! Exit codes. Errors are grouped by what a script should do next, not by their cause.

use std::process::ExitCode;
use std::{fmt, io};

use leasehold::{Answer, Error, Refusal, UnavailableKind};
use rustix::process::Signal;
use signal_hook::low_level::emulate_default_handler;

use crate::platform::platform;
use crate::signals::is_init;

/// The exit code section of `--help`.
pub(crate) const TABLE: &str = "\
Exit codes:
  0..255  run, elect: the exit code of CMD
  128+N   Signal N killed CMD, or interrupted a wait. leasehold re-raises
          SIGINT and SIGQUIT, so shell loops stop
  141     Except for run and elect: stdout is a broken pipe
  126     run, elect: CMD could not be executed
  127     run, elect: CMD was not found
  0       Success. status: the lock is held, or the key is a semaphore, latch
          or counter. doctor: no warnings or errors
  1       status: the lock is free. leader: there is no leader. job: it has
          never run, or not succeeded within --max-age. doctor: warnings, but
          no errors. value: there is no value
  64      Invalid option, name, URL or combination of options
  65      The key has the wrong type or format, or a number would overflow
          (the key is not modified); or the server is too old or is not Redis
  69      The server is unreachable, timed out, is read-only or is out of
          memory; a retry may succeed
  70      Internal or operating system error (such as a failed fork or a full
          disk), or the supervisor of CMD was killed
  75      Busy: the lock or permit was not available in time, --cron or
          --once-per skipped the run, or the latch is still closed or already
          set. Use -E to choose another code. unlock --hold: the holder of a
          RedLock may still have a majority
  76      run: the lock was lost or about to expire, or CMD ran longer than
          --max-hold; overrides the exit code of CMD. elect: the lock was lost,
          and it does not campaign again. renew, release, unlock, value: the
          hold ID does not hold the lock. latch, semaphore: the server lost
          it during a wait
  77      Authentication failed, or an ACL permission is missing
  78      Server configuration error: TLS failed (certificate, host name),
          scripting is disabled, or doctor found an error";

/// Parses [`TABLE`] into pairs of a code and its meaning.
pub(crate) fn rows() -> Vec<(String, String)> {
    let mut rows: Vec<(String, String)> = Vec::new();
    for line in TABLE.lines().skip(1) {
        let (code, meaning) = line.split_at_checked(10).unwrap_or((line, ""));
        match rows.last_mut().filter(|_| code.trim().is_empty()) {
            Some((_, previous)) => *previous = format!("{previous} {}", meaning.trim()),
            None => rows.push((code.trim().to_owned(), meaning.trim().to_owned())),
        }
    }
    rows
}

/// The exit status of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Success,
    /// The lock is free, or there is no leader, value or recent success of a job.
    Free,
    /// The worst finding of `doctor` is a warning.
    Warnings,
    /// CMD exited with this code.
    Command(u8),
    /// This signal killed CMD, or interrupted the wait for the lock.
    Signal(i32),
    CannotStart,
    NotFound,
    Usage,
    /// The key has the wrong type or format, or the server is not supported.
    InvalidData,
    /// The store is unavailable; a retry may succeed.
    Unavailable,
    Internal,
    /// The lock was not acquired. `-E` overrides the code.
    Busy(u8),
    Lost,
    /// Authentication failed, or an ACL permission is missing.
    Denied,
    /// The server's configuration prevents any client from using it safely.
    ServerConfig,
}

impl Exit {
    pub(crate) const BUSY: u8 = 75;

    /// Returns the code as the shell reports it in `$?`.
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Free | Self::Warnings => 1,
            Self::Command(code) | Self::Busy(code) => code,
            Self::Signal(number) => u8::try_from(128 + number).unwrap_or(u8::MAX),
            Self::CannotStart => 126,
            Self::NotFound => 127,
            Self::Usage => 64,
            Self::InvalidData => 65,
            Self::Unavailable => 69,
            Self::Internal => 70,
            Self::Lost => 76,
            Self::Denied => 77,
            Self::ServerConfig => 78,
        }
    }

    /// Re-raises `SIGINT` or `SIGQUIT`, or returns the exit code for any other status.
    ///
    /// A shell continues its script after a command exits with 130, because the command may have
    /// handled Ctrl-C itself. It aborts the script only if the signal killed the command.
    pub(crate) fn finish(self) -> ExitCode {
        if let Self::Signal(number) = self
            && [Signal::INT, Signal::QUIT]
                .map(Signal::as_raw)
                .contains(&number)
            // PID 1 cannot be killed by its own signal.
            && !is_init()
        {
            // A core dump of this process would overwrite that of CMD.
            platform().disable_core_dump();
            let _ = emulate_default_handler(number);
        }
        self.code().into()
    }
}

/// The CLI's provider of credentials has met the process limit.
#[derive(Debug)]
pub(crate) struct NoThread(pub(crate) io::Error);

impl fmt::Display for NoThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot start a thread: {}", self.0)
    }
}

impl std::error::Error for NoThread {}

impl From<&Error> for Exit {
    fn from(error: &Error) -> Self {
        match error {
            Error::Config(_) => Self::Usage,
            // A lookup or a read of the URL file has met the process limit, as a failed fork does.
            Error::Unavailable {
                kind: UnavailableKind::NoThread,
                ..
            } => Self::Internal,
            Error::Unavailable {
                source: Some(cause),
                ..
            } if cause.is::<NoThread>() => Self::Internal,
            Error::Timeout(_) | Error::Unavailable { .. } => Self::Unavailable,
            Error::NoQuorum(failure) if !error.is_retryable() => {
                let permanent = failure.answers().iter().find_map(|answer| match answer {
                    Answer::Failed(error) if !error.is_retryable() => Some(Self::from(error)),
                    _ => None,
                });
                permanent.unwrap_or(Self::Unavailable)
            }
            Error::NoQuorum(_) => Self::Unavailable,
            Error::Lost(_) => Self::Lost,
            Error::Protocol(_) => Self::InvalidData,
            Error::Refused(Refusal::Auth(_) | Refusal::Permission(_)) => Self::Denied,
            Error::Refused(Refusal::ReadOnly(_) | Refusal::OutOfMemory(_)) => Self::Unavailable,
            Error::Refused(Refusal::ScriptsDisabled(_) | Refusal::Tls(_)) => Self::ServerConfig,
            // The CLI never uses a closed client, so `Closed` is a bug. So is a variant that is
            // missing above.
            _ => Self::Internal,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use leasehold::Loss;

    use super::*;

    /// Returns an error of the store that is unavailable for this reason.
    fn unavailable(
        reason: UnavailableKind,
        cause: impl std::error::Error + Send + Sync + 'static,
    ) -> Error {
        let mut error = Error::unavailable(cause.to_string());
        if let Error::Unavailable { kind, source, .. } = &mut error {
            *kind = reason;
            *source = Some(Arc::new(cause));
        }
        error
    }

    #[test]
    fn each_error_maps_to_its_documented_code_whatever_its_message() {
        for text in ["", "cannot start a thread", "permission denied: the URL"] {
            assert_codes(text);
        }
    }

    fn assert_codes(text: &str) {
        let cause = || io::Error::other(text);
        let refused = |refusal: fn(String) -> Refusal| Error::Refused(refusal(text.to_owned()));
        let everywhere = |error| Error::no_quorum([(text.to_owned(), Answer::Failed(error))]);
        for (error, code) in [
            (Error::config(text), 64),
            (Error::timeout(Duration::ZERO), 69),
            (unavailable(UnavailableKind::Outage, cause()), 69),
            (unavailable(UnavailableKind::LoginRefused, cause()), 69),
            (unavailable(UnavailableKind::NoThread, cause()), 70),
            (unavailable(UnavailableKind::Outage, NoThread(cause())), 70),
            (everywhere(Error::unavailable(text)), 69),
            (everywhere(refused(Refusal::Auth)), 77),
            (Error::Closed(""), 70),
            (Loss::Expired.into(), 76),
            (Error::Protocol(text.to_owned()), 65),
            (refused(Refusal::ReadOnly), 69),
            (refused(Refusal::OutOfMemory), 69),
            (refused(Refusal::Auth), 77),
            (refused(Refusal::Permission), 77),
            (refused(Refusal::ScriptsDisabled), 78),
            (refused(Refusal::Tls), 78),
        ] {
            assert_eq!(Exit::from(&error).code(), code, "{error:?}");
        }
    }

    #[test]
    fn each_exit_code_is_documented() {
        for exit in [
            Exit::CannotStart,
            Exit::NotFound,
            Exit::Usage,
            Exit::InvalidData,
            Exit::Unavailable,
            Exit::Internal,
            Exit::Busy(Exit::BUSY),
            Exit::Lost,
            Exit::Denied,
            Exit::ServerConfig,
        ] {
            let row = format!("\n  {}     ", exit.code());
            assert!(TABLE.contains(row.trim_end()), "{exit:?}");
        }
        assert_eq!(Exit::Signal(15).code(), 143);
    }
}
