//! Breaks a tie: a majority has replied, some with a grant and some with busy, and the servers that
//! would decide the round may never reply.
//!
//! Each caller retries the busy servers. Callers that all keep their grants until they time out can
//! livelock. Once the missing votes are overdue, a caller therefore releases its grants, unless it
//! holds the lock on the first listed server that replied. It retries after a delay, and keeps
//! waiting for the missing votes, because a busy server may have only a stale key.

use std::time::Duration;

use super::node::Nodes;
use super::round::Round;
use crate::model::{Backoff, Timestamp};

/// The longest delay between retries. It is short, because new callers may leave a server free only
/// briefly.
const MAX_BUSY_RETRY_DELAY: Duration = Duration::from_millis(8);
const RETRY_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(1), MAX_BUSY_RETRY_DELAY, 2);
/// The delay of a caller that has released its grants, so that another caller can take them.
pub(super) const SPLIT_VOTE_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(2), Duration::from_millis(200), 2);

/// Collects votes until `round` is decided. Sends no retry whose reply is expected after
/// `deadline`, which the caller must enforce.
pub(super) async fn decide(nodes: &Nodes, round: &mut Round, deadline: Timestamp) {
    let clock = nodes.clock;
    let halfway = deadline.before(deadline.since(clock.now()) / 2);
    round
        .until(|round| round.is_decided() || round.has_definite_majority())
        .await;
    let (mut retries, mut releases) = (0, 0);
    while !is_decided_within(nodes, round, RETRY_BACKOFF.delay(retries)).await {
        retries = retries.saturating_add(1);
        round.replace_outdated_votes(nodes);
        if must_release(nodes, round, halfway) {
            let round_trip = round.longest_round_trip();
            // Long enough for one of the other caller's retries to arrive.
            let delay = round_trip + MAX_BUSY_RETRY_DELAY + SPLIT_VOTE_BACKOFF.delay(releases);
            if clock.now().after(delay + round_trip) < deadline {
                releases = releases.saturating_add(1);
                round.retry(nodes, delay, |_| true);
                is_decided_within(nodes, round, delay + round_trip).await;
                continue;
            }
        }
        round.retry(nodes, Duration::ZERO, |vote| {
            !vote.is_grant() && clock.now().after(vote.round_trip) < deadline
        });
    }
}

/// Returns `true` if the caller must leave its grants to another caller.
fn must_release(nodes: &Nodes, round: &Round, halfway: Timestamp) -> bool {
    // A connected server is more likely slow than dead, and its vote may end the tie.
    let is_overdue =
        |index: usize| !nodes.clock.is_before(halfway) || !nodes.all[index].is_connected();
    let is_stalled = round.silent_nodes().count() > 0 && round.silent_nodes().all(is_overdue);
    is_stalled && round.grants() > 0 && !round.holds_first()
}

async fn is_decided_within(nodes: &Nodes, round: &mut Round, timeout: Duration) -> bool {
    let deadline = nodes.clock.now().after(timeout);
    let decided = round.until(Round::is_decided);
    nodes.clock.timeout_at(deadline, decided).await.is_some()
}
