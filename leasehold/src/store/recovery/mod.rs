//! Recovery files, which tell other processes what to release after a client's death.
//!
//! A client lists its holds in a file, and keeps an exclusive `flock` on it. The kernel drops that
//! lock only when no process has the file open, so whoever gets it knows that the holder is gone.
//! A file that is missing, damaged or unread leaves its locks to their TTL.

mod directory;
mod format;
#[cfg(feature = "__test-util")]
pub(super) mod fuzz;
mod own_file;

pub(crate) use directory::RecoveryDir;
pub(crate) use own_file::{Entry, RecoveryFile};
