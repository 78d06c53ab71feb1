//! The votes of one round, and their result.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use super::node::{PendingVote, RoundSlot, Vote};
use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Answer, Error, Result};
use crate::model::{Tally, majority, tally};

/// One vote per server. Dropping it rolls back every request.
pub(super) struct Round {
    pub(super) slots: Vec<RoundSlot>,
}

impl Round {
    /// Replaces the votes of `servers` with pending ones, which releases their grants.
    pub(super) fn repeat(&mut self, servers: &[usize], request: impl Fn(usize) -> PendingVote) {
        for &index in servers {
            // A retry gets less than a full timeout, so the server's last known state stands.
            let fallback = if self.holds(index) {
                Answer::Free
            } else {
                Answer::Busy
            };
            let vote = request(index);
            self.slots[index] = RoundSlot::Pending { vote, fallback };
        }
    }

    /// Collects votes until `is_done` returns `true`. The first poll sends their requests.
    pub(super) async fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        poll_fn(|context| {
            for slot in &mut self.slots {
                if let RoundSlot::Pending { vote, .. } = slot
                    && let Poll::Ready(vote) = vote.as_mut().poll(context)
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

    /// Returns `true` if the pending votes cannot change the result.
    pub(super) fn is_decided(&self) -> bool {
        let replies = self.votes().count();
        let result = |votes: usize| tally(self.slots.len(), votes, replies - votes);
        // A lost round must also tell a busy lock from an outage.
        match (result(self.grants()), result(self.definite_nodes().count())) {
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

    pub(super) fn has_reply(&self, index: usize) -> bool {
        self.slots[index].vote().is_some()
    }

    /// Returns how long the slowest vote of `servers` took.
    pub(super) fn longest_round_trip(&self, servers: &[usize]) -> Duration {
        let votes = servers.iter().filter_map(|&index| self.slots[index].vote());
        votes.map(|vote| vote.round_trip).max().unwrap_or_default()
    }

    /// Returns `true` if the server at `index` has granted the lock.
    pub(super) fn holds(&self, index: usize) -> bool {
        self.slots[index].vote().is_some_and(Vote::is_grant)
    }

    /// Returns the servers whose vote says who holds the lock.
    pub(super) fn definite_nodes(&self) -> impl Iterator<Item = usize> {
        let is_definite = |vote: &Vote| matches!(vote.answer, Answer::Given | Answer::Busy);
        let definite = self.votes().filter(move |(_, vote)| is_definite(vote));
        definite.map(|(index, _)| index)
    }

    /// Returns the holds that count toward the quorum, with their servers.
    pub(super) fn granted(&self) -> Vec<(usize, &OwnedHold)> {
        let grants = self.votes().filter(|(_, vote)| vote.is_grant());
        let holds = grants.filter_map(|(index, vote)| Some((index, vote.hold.as_ref()?)));
        holds.collect()
    }

    /// Returns for each server whether it has replied without an error.
    pub(super) fn replied_ok(&self) -> Vec<bool> {
        let succeeded = |vote: &Vote| !matches!(vote.answer, Answer::Failed(_));
        let slots = self.slots.iter();
        slots
            .map(|slot| slot.vote().is_some_and(succeeded))
            .collect()
    }

    /// Returns the servers on which the lock is busy or was left to another caller, or an error if
    /// the round failed for another reason.
    pub(super) fn busy_nodes(&self) -> Result<Vec<usize>> {
        let is_busy =
            |&index: &usize| matches!(self.slots[index].answer(), Answer::Busy | Answer::Free);
        let busy: Vec<_> = (0..self.slots.len()).filter(is_busy).collect();
        if !busy.is_empty() && busy.len() + self.grants() >= majority(self.slots.len()) {
            return Ok(busy);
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
