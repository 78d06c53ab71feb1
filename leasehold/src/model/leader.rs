//! The leader of an election.

use super::{HoldId, Token};
use crate::error::{Error, Result};

/// The maximum length of a leader's value in bytes, as in `election_read.lua`.
pub(crate) const MAX_VALUE_LEN: usize = 4096;

/// The leader of an [`Election`](crate::Election), as the store reported it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Leader {
    /// The value that the leader has published, such as its address.
    pub value: String,
    /// The leader's term: a fencing token that is greater than that of every earlier leader.
    pub term: Token,
    /// The ID with which the leader holds the election's lock.
    pub hold: HoldId,
}

/// Rejects a value that is too long. The error omits the value, which may be confidential.
pub(crate) fn check_value(value: &str) -> Result<()> {
    if value.len() > MAX_VALUE_LEN {
        return Err(Error::invalid(
            &["leader_value"],
            format!(
                "a leader's value must be at most {MAX_VALUE_LEN} bytes long, got {}; store the \
                 data elsewhere and publish its location",
                value.len()
            ),
        ));
    }
    Ok(())
}
