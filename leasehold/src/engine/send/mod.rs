//! Sending one request for a hold.

pub(super) mod budget;
pub(super) mod custody;
pub(crate) mod dispatch;
pub(super) mod overdue;
pub(super) mod own_releases;
pub(super) mod replaced;
