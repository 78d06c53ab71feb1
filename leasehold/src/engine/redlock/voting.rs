//! The requests and grants of a round. Dropping them rolls the round back.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::fan_out::{finish_in_background, finish_releases, release_on_node};
use super::machine::{Event, is_reachable};
use super::maintain::QuorumHold;
use super::node::Nodes;
use super::vote::{Vote, VoteState};
use crate::model::{Timestamp, Token};

pub(super) struct Voting<'a> {
    nodes: &'a Arc<Nodes>,
    /// All are `None` between rounds.
    states: Vec<Option<VoteState>>,
    token_writes: FuturesUnordered<BoxFuture<'static, Event>>,
}

impl<'a> Voting<'a> {
    pub(super) fn new(nodes: &'a Arc<Nodes>) -> Self {
        Self {
            nodes,
            states: nodes.all.iter().map(|_| None).collect(),
            token_writes: FuturesUnordered::new(),
        }
    }

    pub(super) fn request(&mut self, server: usize, delay: Duration) {
        self.states[server] = Some(VoteState::Pending(self.nodes.all[server].vote_after(delay)));
    }

    pub(super) fn fail_fast(&mut self, server: usize) {
        let node = Arc::clone(&self.nodes.all[server]);
        self.states[server] = match self.states[server].take() {
            Some(VoteState::Pending(vote)) => {
                Some(VoteState::Pending(node.fail_fast(vote).boxed()))
            }
            other => other,
        };
    }

    pub(super) fn store(&mut self, server: usize, token: Token, deadline: Timestamp) {
        let write = self.nodes.all[server].store_token(token, deadline);
        self.token_writes.push(
            write
                .map(move |result| Event::Stored(server, result))
                .boxed(),
        );
    }

    /// The first poll of a vote sends its request.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, events: &mut Vec<Event>) {
        for (server, state) in self.states.iter_mut().enumerate() {
            while let Some(VoteState::Pending(vote)) = state
                && let Poll::Ready(next) = vote.poll_unpin(context)
            {
                events.push(match state.insert(next) {
                    VoteState::Pending(_) => Event::BehindOwnRelease(server),
                    VoteState::Voted(Vote { answer, hold }) => {
                        let token = hold.as_ref().and_then(|held| held.hold().token());
                        Event::Voted(server, answer.clone(), token)
                    }
                });
            }
        }
        while let Poll::Ready(Some(event)) = self.token_writes.poll_next_unpin(context) {
            events.push(event);
        }
    }

    fn vote(&self, server: usize) -> Option<&Vote> {
        match self.states[server].as_ref()? {
            VoteState::Voted(vote) => Some(vote),
            VoteState::Pending(_) => None,
        }
    }

    /// Returns whether the server's grant is valid, or `None` if there is none.
    pub(super) fn is_valid(&self, server: usize) -> Option<bool> {
        Some(!self.vote(server)?.hold.as_ref()?.hold().has_ended())
    }

    /// Returns for each server whether its latest request has succeeded.
    pub(super) fn replied_ok(&self) -> Vec<bool> {
        let votes = (0..self.states.len()).map(|server| self.vote(server));
        votes
            .map(|vote| vote.is_some_and(|vote| is_reachable(&vote.answer)))
            .collect()
    }

    pub(super) fn take_hold(&mut self, token: Option<Token>) -> Arc<QuorumHold> {
        finish_in_background(std::mem::take(&mut self.token_writes));
        let states = self.states.iter_mut().filter_map(Option::take);
        QuorumHold::start(self.nodes, states.collect(), token)
    }

    /// Cancels the pending votes, and waits until `deadline` for the release of the grants.
    pub(super) async fn roll_back(&mut self, deadline: Timestamp) {
        let holds = self
            .states
            .iter_mut()
            .filter_map(|state| match state.take()? {
                VoteState::Voted(vote) => vote.hold,
                VoteState::Pending(_) => None,
            });
        let mut releases: FuturesUnordered<_> = holds.map(release_on_node).collect();
        let all = async { while releases.next().await.is_some() {} };
        self.nodes.clock.timeout_at(deadline, all).await;
        finish_releases(self.nodes, releases);
    }
}
