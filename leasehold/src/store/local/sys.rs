//! The descriptor limit, and the conversion of I/O errors.

use std::io;
use std::sync::Arc;

use rustix::io::Errno;

use crate::error::Error;
use crate::platform::files::is_full;

/// Wraps an I/O error that occurred before anything was modified.
pub(super) fn io_error(context: &str, error: io::Error) -> Error {
    let hint = if error.kind() == io::ErrorKind::FileTooLarge {
        "; raise the limit on file sizes (`ulimit -f`)".to_owned()
    } else if is_full(&error) {
        "; the local store is full: free space on its file system, or delete values".to_owned()
    } else {
        fd_limit_hint(&error).unwrap_or_default()
    };
    Error::unavailable(format!("{context}: {error}{hint}")).with_source(Arc::new(error))
}

/// Returns `true` if the process or the system has reached its limit of open files.
pub(super) fn is_exhausted(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    errno == Some(Errno::MFILE) || errno == Some(Errno::NFILE)
}

/// Returns the descriptor limit of the process, if it has one.
pub(super) fn fd_limit() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Returns the text to append to `error` if it reports the descriptor limit of the process.
fn fd_limit_hint(error: &io::Error) -> Option<String> {
    Errno::from_io_error(error).filter(|errno| *errno == Errno::MFILE)?;
    let limit = fd_limit()?;
    Some(format!(
        "; each local hold needs a file descriptor and the process limit is {limit}: \
         release locks, close files or raise `ulimit -n`"
    ))
}
