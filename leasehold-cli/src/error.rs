//! The errors that end a subcommand, and how they are reported.

use std::io::ErrorKind;

use leasehold::Error;

use crate::cli::Sources;
use crate::exit::Exit;
use crate::output;

/// A message that describes invalid input. The process prints it and exits with 64.
pub(crate) type UsageError = String;

/// An error that prevents a subcommand from completing.
#[derive(Debug)]
pub(crate) enum CommandError {
    Library(Error),
    /// A write to stdout or another system call failed.
    Io(std::io::Error),
}

impl CommandError {
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::Library(error) if error.is_retryable())
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        Self::Library(error)
    }
}

impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error)
    }
}

/// Returns the exit status of a subcommand that only prints, and reports a failed write.
pub(crate) fn exit_after_print(printed: std::io::Result<()>) -> Exit {
    match printed {
        Ok(()) => Exit::Success,
        Err(error) => report(error.into(), &Sources::default()),
    }
}

/// Prints `error` on stderr and returns its exit status.
pub(crate) fn report(error: CommandError, sources: &Sources) -> Exit {
    if let CommandError::Io(error) = &error
        && error.kind() == ErrorKind::BrokenPipe
    {
        // The reader has closed the pipe. Exit silently, as if killed by `SIGPIPE`.
        return Exit::Signal(rustix::process::Signal::PIPE.as_raw());
    }
    let (message, exit) = match error {
        CommandError::Library(error) => (sources.describe(&error), Exit::from(&error)),
        CommandError::Io(error) => (format!("I/O error: {error}"), Exit::Internal),
    };
    // A RedLock error has one line per server.
    let hint = sources.password_hint().filter(|_| exit == Exit::Denied);
    output::print_stderr_lines(message.lines().chain(hint));
    exit
}
