//! Waiting for a lock to change: the local queues, notifications, polls and heartbeats.

pub(super) mod heartbeat;
pub(super) mod invalidations;
pub(super) mod queue;
pub(super) mod quorum_lock;
pub(super) mod rotation;
pub(super) mod slow_poll;
mod sparse;
pub(super) mod subscriptions;
pub(super) mod turns;
