//! Takes over a RedLock from another process, whose clients the nodes continue.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt;

use super::maintain::QuorumHold;
use super::node::{Node, Nodes};
use super::vote::{Vote, VoteState};
use crate::engine::acquire::existing_hold;
use crate::engine::context::retry::retry;
use crate::error::{Answer, Error, Loss, Result};
use crate::model::{ClientId, HoldId, Timestamp, Token};
use crate::store::Outcome;

/// The adoptions until a majority has succeeded. Dropping this releases nothing, because the other process may
/// still rely on the holds.
struct Adoptions(Vec<VoteState>);

impl Adoptions {
    /// Returns why one of the holds was not adopted.
    fn failure(&self) -> Error {
        let errors = self.0.iter().filter_map(|state| match state {
            VoteState::Voted(Vote {
                answer: Answer::Failed(error),
                ..
            }) => Some(error.clone()),
            _ => None,
        });
        // A missing hold is normal on a minority of the servers.
        let error = errors.min_by_key(|it| matches!(it, Error::Lost(_)));
        error.unwrap_or_else(|| Loss::Removed.into())
    }
}

impl Drop for Adoptions {
    fn drop(&mut self) {
        for state in &self.0 {
            if let VoteState::Voted(Vote {
                hold: Some(hold), ..
            }) = state
            {
                hold.forget();
            }
        }
    }
}

/// Waits until a majority of the `holds` has been adopted, even through an outage.
pub(crate) async fn adopt(
    nodes: &Arc<Nodes>,
    holds: &[HoldId],
    token: Option<Token>,
) -> Result<Arc<QuorumHold>> {
    let start = |node: &Arc<Node>| {
        let own = holds
            .iter()
            .find(|it| ClientId::of(it) == Some(node.engine.id()));
        VoteState::Pending(Box::pin(adopt_vote(Arc::clone(node), own.cloned())))
    };
    let mut adoptions = Adoptions(nodes.all.iter().map(start).collect());
    poll_fn(|context| {
        let (mut adopted, mut pending) = (0, 0);
        for state in &mut adoptions.0 {
            if let VoteState::Pending(vote) = state
                && let Poll::Ready(next) = vote.poll_unpin(context)
            {
                *state = next;
            }
            match state {
                VoteState::Pending(_) => pending += 1,
                VoteState::Voted(vote) => adopted += usize::from(vote.hold.is_some()),
            }
        }
        if adopted >= nodes.quorum() {
            let states = std::mem::take(&mut adoptions.0);
            Poll::Ready(Ok(QuorumHold::start(nodes, states, token)))
        } else if adopted + pending >= nodes.quorum() {
            Poll::Pending
        } else {
            Poll::Ready(Err(adoptions.failure()))
        }
    })
    .await
}

/// An adopted hold needs no quarantine, because its lock has been held since the server granted it.
async fn adopt_vote(node: Arc<Node>, id: Option<HoldId>) -> VoteState {
    let voted = |answer, hold| VoteState::Voted(Vote { answer, hold });
    let Some(id) = id else {
        return voted(Answer::Busy, None);
    };
    let attempt = || {
        let hold = existing_hold::adopt(&node.engine, &node.request, id.clone());
        hold.map(|result| result.map_or_else(Outcome::NotExecuted, Outcome::Done))
    };
    match retry(node.engine.shared.clock, Timestamp::NEVER, attempt).await {
        Ok(hold) => voted(Answer::Given, Some(hold)),
        Err(error) => voted(Answer::Failed(error), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_hold_does_not_hide_the_error_of_another_server() {
        let failed = |error| {
            let answer = Answer::Failed(error);
            VoteState::Voted(Vote { answer, hold: None })
        };
        let errors = [
            Loss::Removed.into(),
            Error::config("no permission"),
            Loss::Removed.into(),
        ];
        let failure = Adoptions(errors.map(failed).into()).failure();
        assert!(matches!(failure, Error::Config(_)), "{failure:?}");
    }
}
