//! Exit codes: one enum, one table. Each tells a script what to do next, not what the cause was.

use std::process::ExitCode;

use leasehold::{Answer, Error, Refusal};
use rustix::process::{DumpableBehavior, Signal, set_dumpable_behavior};
use signal_hook::low_level::emulate_default_handler;

/// The table, as `--help` shows it.
pub(crate) const TABLE: &str = "\
Exit codes:
  0..255  run: the exit code of CMD
  128+N   run, acquire: signal N killed CMD, or interrupted the wait for the
          lock. leasehold re-raises SIGINT and SIGQUIT, so shell loops stop
  141     Except for run: stdout is a broken pipe
  126     run: CMD could not be executed
  127     run: CMD was not found
  0       Success. status: the lock is held, or the key is a semaphore, latch
          or counter. doctor: no warnings or errors
  1       status: the lock is free. doctor: warnings, but no errors
  64      Invalid option, name, URL or combination of options
  65      The key has the wrong type or format, or a number would overflow
          (the key is not modified); or the server is too old or is not Redis
  69      The server is unreachable, timed out, is read-only or is out of
          memory; a retry may succeed
  70      Internal or operating system error (such as a failed fork or a full
          disk), or the supervisor of CMD was killed
  75      Busy: the lock or permit was not available in time, or the latch is
          still closed or already set. Use -E to choose another code
  76      run: the lock was lost or about to expire; overrides the exit code
          of CMD. renew, release: the hold ID does not hold the lock
  77      Authentication failed, or an ACL permission is missing
  78      Server configuration error: TLS failed (certificate, host name),
          scripting is disabled, or doctor found an error";

/// The rows of the table: codes and what they mean.
pub(crate) fn rows() -> Vec<(String, String)> {
    let mut rows: Vec<(String, String)> = Vec::new();
    for line in TABLE.lines().skip(1) {
        let (code, meaning) = line.split_at_checked(10).unwrap_or((line, ""));
        match rows.last_mut().filter(|_| code.trim().is_empty()) {
            Some((_, before)) => *before = format!("{before} {}", meaning.trim()),
            None => rows.push((code.trim().to_owned(), meaning.trim().to_owned())),
        }
    }
    rows
}

/// How the command ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Success,
    /// `status` found nobody.
    Free,
    /// `doctor` found what matters once something fails.
    Warned,
    /// CMD ended with this code.
    Command(u8),
    /// This signal ended CMD, or us while we waited.
    Signal(i32),
    CannotStart,
    NotFound,
    Usage,
    /// Whatever is there is no lock.
    Foreign,
    /// Not now, perhaps later.
    Unavailable,
    Internal,
    /// Not acquired; `-E` names another code.
    Busy(u8),
    Lost,
    /// Who asks may not.
    Denied,
    /// Nobody can use the server as it is.
    Setup,
}

impl Exit {
    pub(crate) const BUSY: u8 = 75;

    /// The code that the shell sees.
    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Free | Self::Warned => 1,
            Self::Command(code) | Self::Busy(code) => code,
            Self::Signal(number) => u8::try_from(128 + number).unwrap_or(u8::MAX),
            Self::CannotStart => 126,
            Self::NotFound => 127,
            Self::Usage => 64,
            Self::Foreign => 65,
            Self::Unavailable => 69,
            Self::Internal => 70,
            Self::Lost => 76,
            Self::Denied => 77,
            Self::Setup => 78,
        }
    }

    /// Ends this process where its parent must see a death by signal; otherwise gives the code.
    ///
    /// A shell goes on with its script when a command exits with 130, since the command may have
    /// used Ctrl-C for itself; it stops when the command died of it.
    pub(crate) fn leave(self) -> ExitCode {
        if let Self::Signal(number) = self
            && [Signal::INT, Signal::QUIT]
                .map(Signal::as_raw)
                .contains(&number)
        {
            // A core file of ours would take the place of CMD's.
            let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
            let _ = emulate_default_handler(number);
        }
        self.code().into()
    }
}

impl From<&Error> for Exit {
    fn from(error: &Error) -> Self {
        match error {
            Error::Config(_) => Self::Usage,
            Error::Timeout(_) | Error::Unavailable { .. } => Self::Unavailable,
            Error::NoQuorum(answers) if !error.is_retryable() => {
                let lasting = answers.iter().find_map(|answer| match answer {
                    Answer::Failed(error) if !error.is_retryable() => Some(Self::from(error)),
                    _ => None,
                });
                lasting.unwrap_or(Self::Unavailable)
            }
            Error::NoQuorum(_) => Self::Unavailable,
            Error::Lost(_) => Self::Lost,
            Error::Protocol(_) => Self::Foreign,
            Error::Refused(Refusal::Auth(_) | Refusal::Permission(_)) => Self::Denied,
            Error::Refused(Refusal::ReadOnly(_) | Refusal::OutOfMemory(_)) => Self::Unavailable,
            Error::Refused(Refusal::ScriptsDisabled(_) | Refusal::Tls(_)) => Self::Setup,
            // Only we close the client, and not while it is in use. A variant that is new to this
            // table is a bug of ours, too.
            _ => Self::Internal,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_error_has_the_code_of_the_table() {
        let unavailable = Error::Unavailable {
            message: String::new(),
            source: None,
            outcome_unknown: false,
        };
        let refused = |why: fn(String) -> Refusal| Error::Refused(why(String::new()));
        for (error, code) in [
            (Error::Config(String::new()), 64),
            (Error::Timeout(Duration::ZERO), 69),
            (unavailable, 69),
            (Error::Closed(""), 70),
            (Error::Lost(""), 76),
            (Error::Protocol(String::new()), 65),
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
    fn the_codes_are_those_of_the_table() {
        for exit in [
            Exit::CannotStart,
            Exit::NotFound,
            Exit::Usage,
            Exit::Foreign,
            Exit::Unavailable,
            Exit::Internal,
            Exit::Busy(Exit::BUSY),
            Exit::Lost,
            Exit::Denied,
            Exit::Setup,
        ] {
            let row = format!("\n  {}     ", exit.code());
            assert!(TABLE.contains(row.trim_end()), "{exit:?}");
        }
        assert_eq!(Exit::Signal(15).code(), 143);
    }
}
