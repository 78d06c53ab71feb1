//! Breaks a tie: a majority has replied, some with a grant and some with busy, and the servers that
//! would decide the round may never reply.
//!
//! Callers that all keep their grants until they time out can livelock. A caller therefore keeps
//! its grants only if they include the first of the servers that have replied, and otherwise
//! releases them. Each caller repeats its requests, and keeps waiting for the late votes, because a
//! busy server may have only a stale key.

use std::time::Duration;

use super::node::Nodes;
use super::round::Round;
use crate::model::{Backoff, Timestamp};

/// How long the other votes may take before a round counts as tied.
const GRACE: Duration = Duration::from_millis(1);
/// The delay between the requests of the caller that keeps its grants. It stays short, because new
/// callers may leave a server free only briefly.
const KEEPER_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(1), Duration::from_millis(8), 2);
/// The delay of a caller that has released its grants, so that another caller can take them.
pub(super) const SPLIT_VOTE_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(2), Duration::from_millis(200), 2);

/// Collects votes until `round` is decided. Repeats no request whose reply is expected after
/// `deadline`, which the caller must enforce.
pub(super) async fn decide(nodes: &Nodes, round: &mut Round, deadline: Timestamp) {
    let clock = nodes.clock;
    round
        .until(|round| round.is_decided() || round.has_definite_majority())
        .await;
    for retries in 0.. {
        let grace_end = clock.now().after(GRACE);
        if clock
            .timeout_at(grace_end, round.until(Round::is_decided))
            .await
            .is_some()
        {
            return;
        }
        let mut to_repeat: Vec<_> = round.definite_nodes().collect();
        let delay = if to_repeat.first().is_some_and(|&first| round.holds(first)) {
            to_repeat.retain(|&index| !round.holds(index));
            KEEPER_BACKOFF.delay(retries)
        } else {
            round.longest_round_trip(&to_repeat) + SPLIT_VOTE_BACKOFF.delay(retries)
        };
        let send_at = clock.now().after(delay);
        let expected_at = send_at.after(round.longest_round_trip(&to_repeat));
        if to_repeat.is_empty() || expected_at >= deadline {
            break;
        }
        round.repeat(&to_repeat, |index| {
            let vote = nodes.all[index].vote();
            Box::pin(async move {
                clock.sleep_until(send_at).await;
                vote.await
            })
        });
        let has_replies = |round: &Round| to_repeat.iter().all(|&index| round.has_reply(index));
        round
            .until(|round| round.is_decided() || has_replies(round))
            .await;
    }
    round.until(Round::is_decided).await;
}
