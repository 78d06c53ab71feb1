//! Sending one request for a hold.

pub(crate) mod dispatch;
pub(super) mod overdue;
pub(super) mod replaced;
