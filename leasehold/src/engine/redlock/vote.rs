//! One server's vote, before and after it arrives.

use futures_util::future::BoxFuture;

use crate::engine::release::owned_hold::OwnedHold;
use crate::error::Answer;

/// A server's result for one acquire request.
pub(super) struct Vote {
    pub(super) answer: Answer,
    /// The granted hold. A server that is quarantined or behind a proxy has one too.
    pub(super) hold: Option<OwnedHold>,
}

/// Returns the vote, or the retry of a request that may have overtaken a release of this client.
pub(super) type PendingVote = BoxFuture<'static, VoteState>;

/// A server's state in a round of votes. Dropping it undoes the vote.
pub(super) enum VoteState {
    Pending(PendingVote),
    Voted(Vote),
}
