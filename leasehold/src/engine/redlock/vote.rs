//! One server's vote, before and after it arrives.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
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

impl Vote {
    /// Returns `true` if the vote counts toward the quorum.
    pub(super) fn is_grant(&self) -> bool {
        matches!(self.answer, Answer::Given)
    }
}

/// A vote that has not arrived. Dropping it rolls the request back.
pub(super) struct PendingVote {
    /// Returns the vote, or the retry that it needs.
    pub(super) request: BoxFuture<'static, RoundSlot>,
    pub(super) previous: Previous,
    /// The round trip of the previous vote, or zero.
    pub(super) round_trip: Duration,
}

/// The vote that a pending one replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Previous {
    None,
    /// A grant that the caller has released.
    Released,
    Busy,
    /// Busy, but possibly with a hold that this client was releasing.
    BusyDuringRelease,
}

impl Future for PendingVote {
    type Output = Vote;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Vote> {
        loop {
            match ready!(self.request.as_mut().poll(context)) {
                RoundSlot::Pending(retry) => *self = retry,
                RoundSlot::Voted(vote) => return Poll::Ready(vote),
            }
        }
    }
}

/// A server's state in a round of votes.
pub(super) enum RoundSlot {
    Pending(PendingVote),
    Voted(Vote),
}

impl RoundSlot {
    pub(super) fn vote(&self) -> Option<&Vote> {
        match self {
            Self::Voted(vote) => Some(vote),
            Self::Pending(_) => None,
        }
    }

    /// Returns `true` if the vote is pending, and no other holder is known on the server.
    pub(super) fn may_be_free(&self) -> bool {
        matches!(self, Self::Pending(vote) if vote.previous != Previous::Busy)
    }

    pub(super) fn round_trip(&self) -> Duration {
        match self {
            Self::Voted(vote) => vote.round_trip,
            Self::Pending(vote) => vote.round_trip,
        }
    }

    /// Returns the server's result if the round ends now. A retry gets less than a full timeout,
    /// so its server keeps its last known state. Otherwise a slow link would look like an outage.
    pub(super) fn answer(&self) -> &Answer {
        match self {
            Self::Voted(vote) => &vote.answer,
            Self::Pending(vote) => match vote.previous {
                Previous::None => &Answer::Silent,
                Previous::Released => &Answer::Free,
                Previous::Busy | Previous::BusyDuringRelease => &Answer::Busy,
            },
        }
    }
}
