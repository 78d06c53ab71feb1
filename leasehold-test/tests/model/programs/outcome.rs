//! What can go wrong in a step.

use std::fmt::Debug;

pub(super) enum Stop {
    /// The library has returned an error, which may be the right result.
    Error(leasehold::Error),
    /// The library has broken a rule that holds on every store and under every name.
    Violation(String),
}

pub(super) type Result<T> = std::result::Result<T, Stop>;

impl From<leasehold::Error> for Stop {
    fn from(error: leasehold::Error) -> Self {
        Self::Error(error)
    }
}

/// Checks that a value reads back as it was written.
pub(super) fn read_back<T: Debug + PartialEq>(written: T, read: T) -> Result<()> {
    if written == read {
        return Ok(());
    }
    let reason = format!("wrote {written:?}, but read {read:?}");
    Err(Stop::Violation(reason))
}
