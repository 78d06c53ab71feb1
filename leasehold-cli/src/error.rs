//! The errors that end a subcommand, and how they are reported.

use std::io::ErrorKind;
use std::sync::OnceLock;

use leasehold::{Error, RedLock};

use crate::cli::Sources;
use crate::exit::Exit;
use crate::output;

/// A message that describes invalid input. The process prints it and exits with 64.
pub(crate) type UsageError = String;

/// The addresses of the RedLock's servers, which the library's errors identify only by position.
static SERVERS: OnceLock<Vec<String>> = OnceLock::new();

/// An error that prevents a subcommand from completing.
#[derive(Debug)]
pub(crate) enum CommandError {
    Library(Error),
    /// A write to stdout or another system call failed.
    Io(std::io::Error),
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

/// Makes [`report`] name the servers of `lock` by address. A process has one list of servers.
pub(crate) fn name_servers(lock: &RedLock) {
    SERVERS.get_or_init(|| lock.addresses());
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
        CommandError::Library(error) => (describe(&error, sources), Exit::from(&error)),
        CommandError::Io(error) => (format!("I/O error: {error}"), Exit::Internal),
    };
    // A RedLock error has one line per server.
    message.lines().for_each(output::print_stderr);
    exit
}

fn describe(error: &Error, sources: &Sources) -> String {
    let (Error::NoQuorum(answers), Some(addresses)) = (error, SERVERS.get()) else {
        return sources.describe(error);
    };
    let mut message = format!("no quorum among {} servers", answers.len());
    for (address, answer) in addresses.iter().zip(answers.iter()) {
        let line = format!("{address}: {}", sources.translate(&answer.to_string()));
        message += &format!("\n  {}", output::escaped(&line));
    }
    message
}
