//! What a call asks of its sender, and what it gets back.

use super::attempt::Grant;
use crate::engine::hold::pending::PendingHold;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::budget::RequestTime;
use crate::model::{Timestamp, WaiterTtl};
use crate::op::reply::Acquired;
use crate::store::{Purpose, RequestOptions};

/// The settings of one acquire request.
#[derive(Clone, Copy)]
pub(super) struct SendOptions {
    pub(super) time: RequestTime,
    /// The TTL with which a busy lock must record the caller as a waiter.
    pub(super) enqueue: Option<WaiterTtl>,
    pub(super) is_hand_off: bool,
    pub(super) optimistic: bool,
    pub(super) track: bool,
}

impl SendOptions {
    pub(super) fn for_hold(self, pending: &PendingHold) -> RequestOptions {
        // Other clients may wait behind an entry in a fair lock's queue.
        let is_ordered = self.is_hand_off || pending.queue().is_some();
        RequestOptions {
            is_hand_off: self.is_hand_off,
            optimistic: self.optimistic,
            is_awaited: true,
            purpose: if is_ordered {
                Purpose::Call
            } else {
                Purpose::Independent
            },
            fail_fast: self.time.fail_fast,
            track: self.track,
            ..pending.spec.options(self.time.deadline)
        }
    }
}

pub(super) enum Reply {
    /// A new hold, from a request that was sent at this time.
    Granted(Grant, Timestamp),
    Reentered(OwnedHold),
    /// A grant whose lease has ended before the reply was read. It has been rolled back.
    Expired,
    /// Any reply of the store but a grant.
    Refused(Acquired),
    /// The sender has learned nothing about the lock, and nothing has failed.
    Retry,
}
