//! Breaks a tie: a majority has replied, some with a grant and some with busy, and the others,
//! which would decide the round, may never reply.
//!
//! If every caller kept its grants until it timed out, each would block the others for that long,
//! and its next round would meet those that have not timed out yet. The caller that holds the first
//! server therefore keeps its grants, and the others release theirs. All of them repeat their
//! requests, and keep waiting for the late votes, because a busy server may have only a stale key.

use std::time::Duration;

use futures_util::future::join_all;

use super::node::{Nodes, RoundSlot, Vote};
use super::round::Round;
use crate::error::Answer;
use crate::model::Backoff;

/// How long the other votes may take before a round counts as tied.
const GRACE: Duration = Duration::from_millis(1);
/// The delay between the requests of the caller that keeps its grants. It stays short, because new
/// callers may leave a server free only briefly.
const KEEPER_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(1), Duration::from_millis(8), 2);
/// The delay after concurrent callers have split the votes.
pub(super) const SPLIT_VOTE_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(2), Duration::from_millis(200), 2);

/// Returns once `round` is decided. A majority must have replied, which took `round_trip`.
///
/// If the future is dropped, the round counts the grants that it has released as busy.
pub(super) async fn break_tie(nodes: &Nodes, round: &mut Round, round_trip: Duration) {
    let clock = nodes.clock;
    for retries in 0.. {
        let decided = round.until(Round::is_decided);
        if clock
            .timeout_at(clock.now().after(GRACE), decided)
            .await
            .is_some()
        {
            return;
        }
        let mut missing: Vec<_> = round.definite_nodes().collect();
        let delay = if missing.first().is_some_and(|&first| round.holds(first)) {
            missing.retain(|&index| !round.holds(index));
            KEEPER_BACKOFF.delay(retries)
        } else {
            for &index in &missing {
                round.0[index] = RoundSlot::Voted(Vote {
                    answer: Answer::Busy,
                    hold: None,
                });
            }
            // The caller that keeps its grants needs this time to take the released servers.
            round_trip * 2 + SPLIT_VOTE_BACKOFF.delay(retries)
        };
        let replies = round.replies();
        let late_vote = round.until(|round| round.replies() > replies);
        clock.timeout_at(clock.now().after(delay), late_vote).await;
        if round.grants() >= nodes.quorum() {
            return;
        }
        let votes = join_all(missing.iter().map(|&index| nodes.all[index].vote())).await;
        for (index, vote) in missing.into_iter().zip(votes) {
            round.0[index] = RoundSlot::Voted(vote);
        }
    }
}
