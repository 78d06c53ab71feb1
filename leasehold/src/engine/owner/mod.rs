//! Reentrant locks: what the calls and guards of one owner share.

pub(super) mod reentrancy;
pub(super) mod request_queue;
pub(super) mod state;
