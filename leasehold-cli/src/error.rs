//! The errors that end a subcommand, and how they are reported.

use std::io::ErrorKind;

use leasehold::Error;

use crate::cli::Sources;
use crate::exit::Exit;
use crate::output;

/// A message that describes invalid input. The process prints it and exits with 64.
pub(crate) type Wrong = String;

/// Why a command ends without having done its work.
#[derive(Debug)]
pub(crate) enum Failure {
    Lock(Error),
    /// Stdout is gone, or the process could not get what it needs from the system.
    System(std::io::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Lock(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::System(error)
    }
}

/// How a command ends that only prints.
pub(crate) fn tell(printed: std::io::Result<()>) -> Exit {
    match printed {
        Ok(()) => Exit::Success,
        Err(error) => explain(error.into(), &Sources::default()),
    }
}

pub(crate) fn explain(failure: Failure, sources: &Sources) -> Exit {
    if let Failure::System(error) = &failure
        && error.kind() == ErrorKind::BrokenPipe
    {
        // Whoever read our output has seen enough. We end as if by the signal, without a word.
        return Exit::Signal(rustix::process::Signal::PIPE.as_raw());
    }
    let (message, exit) = match failure {
        Failure::Lock(error) => (sources.describe(&error), Exit::from(&error)),
        Failure::System(error) => (format!("I/O error: {error}"), Exit::Internal),
    };
    // A RedLock error has one line per server.
    message.lines().for_each(output::complain);
    exit
}
