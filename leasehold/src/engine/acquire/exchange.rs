//! What a call asks of its sender, and what it gets back.

use super::attempt::Grant;
use crate::engine::hold::pending::{PendingHold, Stored};
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::budget::RequestTime;
use crate::model::grace::Claim;
use crate::model::{Timestamp, WaiterTtl};
use crate::op::reply::Acquired;
use crate::store::{Purpose, RequestOptions};

/// The settings of one acquire request.
#[derive(Clone, Copy)]
pub(in crate::engine) struct SendOptions {
    pub(super) time: RequestTime,
    /// The TTL with which a busy lock must record the caller as a waiter.
    pub(super) enqueue: Option<WaiterTtl>,
    /// A hold that this client already has covers the request, so a grant is no new hold.
    pub(super) is_covered: bool,
    pub(super) is_hand_off: bool,
    /// The request is a RedLock's vote, whose response a task may poll later.
    pub(super) is_vote: bool,
    /// The caller expects the lock to be free.
    pub(super) optimistic: bool,
    pub(super) track: bool,
}

impl SendOptions {
    pub(in crate::engine) fn vote(deadline: Timestamp) -> Self {
        Self {
            time: RequestTime::until(deadline),
            enqueue: None,
            is_covered: false,
            is_hand_off: false,
            is_vote: true,
            optimistic: true,
            track: false,
        }
    }

    /// Decides how the next request of `pending` is sent.
    pub(super) fn for_hold(self, pending: &PendingHold) -> RequestOptions {
        // Other clients may wait behind an entry in a fair lock's queue. The commands that track a
        // request's keys must follow it.
        let is_ordered =
            self.is_hand_off || self.is_vote || self.track || pending.queue().is_some();
        RequestOptions {
            claim: self.is_covered.then_some(Claim::Renewal),
            // Later requests follow a busy lock or a lost reply.
            optimistic: self.optimistic && matches!(pending.stored, Stored::NotAsked),
            is_hand_off: self.is_hand_off,
            is_awaited: !self.is_vote,
            may_be_read_late: true,
            purpose: if is_ordered {
                Purpose::Call
            } else {
                Purpose::Independent
            },
            admission_deadline: self.time.admission_deadline,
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
