//! The votes of one round, and their result.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;

use super::node::Nodes;
use super::vote::{PendingVote, Previous, RoundSlot, Vote};
use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Answer, Error, Result};
use crate::model::{Tally, majority, tally};

/// One vote per server. Dropping it rolls back every request.
pub(super) struct Round {
    pub(super) slots: Vec<RoundSlot>,
}

impl Round {
    /// Retries the selected servers after `delay`, and releases their grants now.
    pub(super) fn retry(&mut self, nodes: &Nodes, delay: Duration, select: impl Fn(&Vote) -> bool) {
        let clock = nodes.clock;
        let send_at = clock.now().after(delay);
        for (slot, node) in self.slots.iter_mut().zip(&nodes.all) {
            if !is_definite(slot.answer()) || !slot.vote().is_some_and(&select) {
                continue;
            }
            let previous = match slot.answer() {
                Answer::Given => Previous::Released,
                _ => Previous::Busy,
            };
            let request = node.vote().request;
            *slot = RoundSlot::Pending(PendingVote {
                request: Box::pin(async move {
                    clock.sleep_until(send_at).await;
                    request.await
                }),
                previous,
                round_trip: slot.round_trip(),
            });
        }
    }

    /// Requests a new vote from each server that has gone down or lost its grant since it replied.
    /// The old vote could hide a lost quorum.
    pub(super) fn replace_outdated_votes(&mut self, nodes: &Nodes) {
        for (slot, node) in self.slots.iter_mut().zip(&nodes.all) {
            let held = slot.vote().and_then(|vote| vote.hold.as_ref());
            let is_lost = held.is_some_and(|held| held.hold().has_ended());
            if is_reachable(slot.answer()) && (is_lost || node.is_down()) {
                *slot = RoundSlot::Pending(node.vote());
            }
        }
    }

    /// Collects votes until `is_done` returns `true`. The first poll sends their requests.
    pub(super) async fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        poll_fn(|context| {
            for slot in &mut self.slots {
                if let RoundSlot::Pending(vote) = slot
                    && let Poll::Ready(vote) = vote.poll_unpin(context)
                {
                    *slot = RoundSlot::Voted(vote);
                }
            }
            if is_done(self) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    /// Returns `true` if the caller has won, or cannot win without a server that was busy or has
    /// failed.
    pub(super) fn is_decided(&self) -> bool {
        let size = self.slots.len();
        let result = |votes: usize, open: usize| tally(size, votes, size - votes - open);
        let silent = self.silent_nodes().count();
        let open = self.slots.iter().filter(|slot| slot.may_be_free());
        let grants = result(self.grants(), open.count());
        // A lost round must also tell a busy lock from an outage.
        match (grants, result(self.definite_nodes().count(), silent)) {
            (Tally::Open, _) | (Tally::Lost, Tally::Open) => false,
            (Tally::Won | Tally::Lost, _) => true,
        }
    }

    /// Returns `true` if a majority has replied with a grant or busy.
    pub(super) fn has_definite_majority(&self) -> bool {
        self.definite_nodes().count() >= majority(self.slots.len())
    }

    fn votes(&self) -> impl Iterator<Item = (usize, &Vote)> {
        let votes = self.slots.iter().enumerate();
        votes.filter_map(|(index, slot)| Some((index, slot.vote()?)))
    }

    pub(super) fn grants(&self) -> usize {
        self.votes().filter(|(_, vote)| vote.is_grant()).count()
    }

    /// Returns how long the slowest grant or busy reply took.
    pub(super) fn longest_round_trip(&self) -> Duration {
        let round_trips = self
            .definite_nodes()
            .map(|index| self.slots[index].round_trip());
        round_trips.max().unwrap_or_default()
    }

    /// Returns `true` if the server at `index` has granted the lock.
    pub(super) fn holds(&self, index: usize) -> bool {
        self.slots[index].vote().is_some_and(Vote::is_grant)
    }

    /// Returns `true` if the caller has the grant of the first listed server that has replied with
    /// a grant or busy. After a split vote, the other callers yield to this caller.
    pub(super) fn holds_first(&self) -> bool {
        self.definite_nodes()
            .next()
            .is_some_and(|first| self.holds(first))
    }

    /// Returns `true` unless a connected but silent server is listed before the first that has
    /// replied with a grant or busy.
    pub(super) fn knows_first(&self, nodes: &Nodes) -> bool {
        self.definite_nodes().next().is_none_or(|first| {
            let mut earlier = self.silent_nodes().filter(|&index| index < first);
            !earlier.any(|index| nodes.all[index].is_connected())
        })
    }

    /// Returns `true` if any server has granted the lock, even if the caller has released it again.
    pub(super) fn has_free_node(&self) -> bool {
        self.slots
            .iter()
            .any(|slot| matches!(slot.answer(), Answer::Given | Answer::Free))
    }

    fn nodes_with(&self, select: impl Fn(&Answer) -> bool) -> impl Iterator<Item = usize> {
        (0..self.slots.len()).filter(move |&index| select(self.slots[index].answer()))
    }

    /// Returns the servers that have replied with a grant or busy.
    pub(super) fn definite_nodes(&self) -> impl Iterator<Item = usize> {
        self.nodes_with(is_definite)
    }

    /// Returns the servers that have yet to reply.
    pub(super) fn silent_nodes(&self) -> impl Iterator<Item = usize> {
        self.nodes_with(|answer| matches!(answer, Answer::Silent))
    }

    /// Returns the holds that count toward the quorum, with their servers.
    pub(super) fn granted(&self) -> Vec<(usize, &OwnedHold)> {
        let grants = self.votes().filter(|(_, vote)| vote.is_grant());
        let holds = grants.filter_map(|(index, vote)| Some((index, vote.hold.as_ref()?)));
        holds.collect()
    }

    /// Returns for each server whether its latest request has succeeded.
    pub(super) fn replied_ok(&self) -> Vec<bool> {
        let succeeded = |vote: &Vote| is_reachable(&vote.answer);
        let slots = self.slots.iter();
        slots
            .map(|slot| slot.vote().is_some_and(succeeded))
            .collect()
    }

    /// Fails unless a majority has replied with a grant or busy.
    pub(super) fn check_quorum(&self) -> Result<()> {
        if self.has_definite_majority() {
            return Ok(());
        }
        for (_, vote) in self.votes() {
            if let Answer::Failed(closed @ Error::Closed(_)) = &vote.answer {
                return Err(closed.clone());
            }
        }
        let answers = self.slots.iter().map(RoundSlot::answer);
        Err(Error::NoQuorum(answers.cloned().collect()))
    }
}

/// Returns `true` if the answer says who holds the lock.
fn is_definite(answer: &Answer) -> bool {
    matches!(answer, Answer::Given | Answer::Busy | Answer::Free)
}

/// Returns `true` if the server replied without an error, even if it is quarantined.
pub(super) fn is_reachable(answer: &Answer) -> bool {
    !matches!(answer, Answer::Failed(_) | Answer::Silent)
}
