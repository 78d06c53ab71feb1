//! Acquiring a lock, and adopting, extending, upgrading or downgrading an existing hold.
//!
//! [`acquisition`] has the acquire loop, which sends each request through an [`attempt`].

pub(super) mod acquisition;
pub(super) mod attempt;
mod call;
pub(super) mod existing_hold;
pub(super) mod mistakes;
mod reentry;
pub(super) mod related_names;
pub(super) mod trace;
pub(super) mod upgrade;
mod wait;
