//! One server's vote, before and after it arrives.

use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::engine::release::owned_hold::OwnedHold;
use crate::error::Answer;

/// A server's result for one acquire request.
pub(super) struct Vote {
    pub(super) answer: Answer,
    /// The granted hold. A server that is quarantined or behind a proxy has one too.
    pub(super) hold: Option<OwnedHold>,
    /// How long a grant or busy reply took. That includes connecting, but not waiting for the lock.
    pub(super) round_trip: Duration,
}

/// A request that returns the server's next state. Dropping it rolls the request back.
pub(super) type PendingVote = BoxFuture<'static, RoundSlot>;

/// A server's state in a round of votes.
pub(super) enum RoundSlot {
    Pending {
        vote: PendingVote,
        /// The server's result if the round ends before the vote arrives.
        fallback: Answer,
        /// `false` if the server's previous vote showed another caller's hold.
        may_be_free: bool,
        /// The round trip of the server's previous vote, or zero.
        round_trip: Duration,
    },
    Voted(Vote),
}

impl RoundSlot {
    /// Returns the state of a server that has yet to reply.
    pub(super) fn awaiting(vote: PendingVote) -> Self {
        Self::Pending {
            vote,
            fallback: Answer::Silent,
            may_be_free: true,
            round_trip: Duration::ZERO,
        }
    }

    pub(super) fn vote(&self) -> Option<&Vote> {
        match self {
            Self::Voted(vote) => Some(vote),
            Self::Pending { .. } => None,
        }
    }

    /// Returns `true` if the round must expect a grant from the pending vote.
    pub(super) fn may_be_free(&self) -> bool {
        matches!(self, Self::Pending { may_be_free, .. } if *may_be_free)
    }

    pub(super) fn round_trip(&self) -> Duration {
        match self {
            Self::Voted(Vote { round_trip, .. }) | Self::Pending { round_trip, .. } => *round_trip,
        }
    }

    /// Returns the server's result if the round ends now.
    pub(super) fn answer(&self) -> &Answer {
        match self {
            Self::Voted(vote) => &vote.answer,
            Self::Pending { fallback, .. } => fallback,
        }
    }
}

impl Vote {
    /// Returns `true` if the vote counts toward the quorum.
    pub(super) fn is_grant(&self) -> bool {
        matches!(self.answer, Answer::Given)
    }
}
