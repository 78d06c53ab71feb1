//! The votes of one round, and what they amount to.

use std::task::{Context, Poll};

use super::node::{RoundSlot, Vote};
use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Answer, Error, Result};
use crate::model::{Tally, majority, tally};

/// One vote per server. Dropping it rolls back every request.
pub(super) struct Round(pub(super) Vec<RoundSlot>);

impl Round {
    /// Polls the pending votes. The first poll sends their requests.
    pub(super) fn poll_decided(&mut self, context: &mut Context<'_>) -> Poll<()> {
        for slot in &mut self.0 {
            if let RoundSlot::Pending(vote) = slot
                && let Poll::Ready(vote) = vote.as_mut().poll(context)
            {
                *slot = RoundSlot::Voted(vote);
            }
        }
        let size = self.0.len();
        let replies = self.votes().count();
        let result = |votes: usize| tally(size, votes, replies - votes);
        // A lost round must also tell a busy lock from an outage.
        match (result(self.grants()), result(self.definite_votes())) {
            (Tally::Open, _) | (Tally::Lost, Tally::Open) => Poll::Pending,
            (Tally::Won | Tally::Lost, _) => Poll::Ready(()),
        }
    }

    fn votes(&self) -> impl Iterator<Item = (usize, &Vote)> {
        let votes = self.0.iter().enumerate();
        votes.filter_map(|(index, slot)| Some((index, slot.vote()?)))
    }

    pub(super) fn grants(&self) -> usize {
        self.votes().filter(|(_, vote)| vote.is_grant()).count()
    }

    /// Counts the servers whose vote says who holds the lock.
    fn definite_votes(&self) -> usize {
        let is_definite = |vote: &Vote| matches!(vote.answer, Answer::Given | Answer::Busy);
        self.votes().filter(|(_, vote)| is_definite(vote)).count()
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
        let slots = self.0.iter();
        slots
            .map(|slot| slot.vote().is_some_and(succeeded))
            .collect()
    }

    /// Returns the servers on which the lock is busy, or an error if the round failed for another
    /// reason.
    pub(super) fn busy_nodes(&self) -> Result<Vec<usize>> {
        let busy = self
            .votes()
            .filter(|(_, vote)| matches!(vote.answer, Answer::Busy));
        let busy: Vec<_> = busy.map(|(index, _)| index).collect();
        if !busy.is_empty() && self.definite_votes() >= majority(self.0.len()) {
            return Ok(busy);
        }
        for (_, vote) in self.votes() {
            if let Answer::Failed(closed @ Error::Closed(_)) = &vote.answer {
                return Err(closed.clone());
            }
        }
        let answer = |slot: &RoundSlot| slot.vote().map_or(Answer::Silent, |v| v.answer.clone());
        Err(Error::NoQuorum(self.0.iter().map(answer).collect()))
    }
}
