//! Acquires a RedLock in rounds.
//!
//! A round requests the lock from all servers concurrently, and ends as soon as the remaining votes
//! cannot change the result. If the votes are [tied](tie), it retries some of its requests.
//!
//! After a failed round, the caller releases its grants and waits at one server. Most callers
//! pick the same one, so the winner there usually finds the others free.
//! While other clients are known to be waiting, a caller joins them there before its first round.
//! One server says nothing about the others, so a wait that expires there ends with another round.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};

use super::distinct;
use super::fan_out::{finish_in_background, finish_releases, release_on_node};
use super::maintain::QuorumHold;
use super::node::Nodes;
use super::round::{Round, is_reachable};
use super::tie::{self, SPLIT_VOTE_BACKOFF};
use super::vote::{RoundSlot, Vote};
use crate::engine::acquire::mistakes::watch_nested_wait;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::budget::Budget;
use crate::engine::spec::request::{MIN_REQUEST_TIME, WaitLimit};
use crate::error::{Answer, Error, Result};
use crate::model::{Backoff, Timestamp, Token};

/// How long to wait at one server before starting a new round anyway: the holder may have released
/// the lock on every server but that one.
const SINGLE_NODE_WAIT: Backoff =
    Backoff::exponential(Duration::from_secs(1), Duration::from_secs(16), 2);
/// The delay after a round in which too many servers were unreachable or quarantined.
const NO_QUORUM_BACKOFF: Backoff =
    Backoff::exponential(Duration::from_millis(50), Duration::from_millis(500), 2);
/// How often a caller waits at a free first server after a split. Without a limit, it would poll a
/// holder that lacks that server.
const RETURNS_TO_FIRST: u32 = 2;
/// How much later than a majority a server may reply, and still be chosen to wait at. Waiting at a
/// much slower one would delay every hand-off.
const MAX_REPLY_LAG: Duration = Duration::from_millis(5);
/// The least time that a round without a quorum waits for the remaining votes.
const MIN_FINISH_TIME: Duration = Duration::from_millis(100);

/// Acquires the lock on a majority of `nodes`, or returns `None` if it stays busy. A round waits up
/// to `node_timeout` for the votes. Dropping the future releases every grant.
pub(crate) async fn acquire(
    nodes: &Arc<Nodes>,
    node_timeout: Duration,
    limit: WaitLimit,
) -> Result<Option<Arc<QuorumHold>>> {
    distinct::check_before_round(nodes).await?;
    let acquisition = QuorumAcquisition {
        nodes,
        node_timeout,
        budget: Budget::new(limit, nodes.clock.now()),
        failed_rounds: 0,
        expired_waits: 0,
        returns_to_first: 0,
        avoided: None,
        unresponsive: vec![],
    };
    let first = &nodes.all[0];
    let run = pin!(acquisition.run());
    let answers = match watch_nested_wait(&first.engine.shared, &first.request, run).await {
        Err(Error::NoQuorum(answers)) => answers,
        result => return result,
    };
    let answers = nodes
        .all
        .iter()
        .zip(&*answers)
        .map(|(node, answer)| node.diagnose(answer, node_timeout));
    Err(Error::NoQuorum(join_all(answers).await.into()))
}

struct QuorumAcquisition<'a> {
    nodes: &'a Arc<Nodes>,
    node_timeout: Duration,
    /// An outage is a time in which too few servers are reachable.
    budget: Budget,
    failed_rounds: u32,
    expired_waits: u32,
    /// What is left of [`RETURNS_TO_FIRST`].
    returns_to_first: u32,
    /// The server at which the last wait failed.
    avoided: Option<usize>,
    /// The servers that timed out in the last round without a quorum.
    unresponsive: Vec<usize>,
}

impl QuorumAcquisition<'_> {
    async fn run(mut self) -> Result<Option<Arc<QuorumHold>>> {
        let mut first_grant = None;
        // A round would overtake the waiting clients, who need a notification and then a round.
        if self.budget.limit.may_wait()
            && let Some(contended) = self.nodes.all.iter().position(|node| node.is_contended())
        {
            first_grant = Box::pin(self.wait_at_one_node(&[contended])).await;
        }
        loop {
            let has_waited = first_grant.is_some();
            let started = self.nodes.clock.now();
            let (mut round, timed_out) = self.run_round(started, first_grant.take()).await;
            if let Err(Error::NoQuorum(_)) = round.check_quorum() {
                Box::pin(self.finish_round(&mut round, started)).await;
            }
            self.count_missing_votes(&round, timed_out);
            let voted = round.replied_ok();
            let deadline = self.round_deadline();
            if let Err(error) = distinct::check_after_round(self.nodes, &voted, deadline).await {
                self.roll_back(round).await;
                return Err(error);
            }
            let wait_at = if round.grants() >= self.nodes.quorum() {
                match self.confirm(round.granted()).await {
                    Ok(token) => {
                        return Ok(Some(QuorumHold::start(self.nodes, round.slots, token)));
                    }
                    Err(error) => Err(error),
                }
            } else {
                round
                    .check_quorum()
                    .map(|()| self.choose_nodes_to_wait_at(&round))
            };
            self.roll_back(round).await;
            if !self.may_wait() {
                return wait_at.map(|_| None);
            }
            match wait_at {
                Ok(candidates) => {
                    self.budget.end_outage();
                    if has_waited {
                        self.sleep(&SPLIT_VOTE_BACKOFF).await;
                    }
                    first_grant = self.wait_at_one_node(&candidates).await;
                }
                Err(error) => {
                    self.check_outage(&error)?;
                    self.sleep(&NO_QUORUM_BACKOFF).await;
                    if !self.may_wait() {
                        return Err(error);
                    }
                }
            }
            self.failed_rounds = self.failed_rounds.saturating_add(1);
        }
    }

    /// Returns when a round that starts now times out. It outlasts a wait that is about to end,
    /// unless too few servers were reachable in the last one.
    fn round_deadline(&self) -> Timestamp {
        let deadline = self.within_wait(self.node_timeout);
        if self.budget.failing_since().is_some() {
            return deadline;
        }
        let minimum = self.node_timeout.min(MIN_REQUEST_TIME);
        deadline.max(self.nodes.clock.now().after(minimum))
    }

    /// Collects votes until the round is decided or times out, and returns whether it timed out.
    /// `first_grant` is a vote that the caller already has from waiting at one server.
    async fn run_round(
        &self,
        started: Timestamp,
        mut first_grant: Option<(usize, Vote)>,
    ) -> (Round, bool) {
        let slots = self.nodes.all.iter().map(|node| {
            match first_grant.take_if(|(index, _)| *index == node.index) {
                Some((_, vote)) => RoundSlot::Voted(vote),
                None => RoundSlot::Pending(node.vote()),
            }
        });
        let mut round = Round {
            slots: slots.collect(),
        };
        let clock = self.nodes.clock;
        let deadline = self.round_deadline();
        let decided = tie::decide(self.nodes, &mut round, deadline);
        let timed_out = clock.timeout_at(deadline, decided).await.is_none();
        // Callers take turns only at one server, so the order of the replies must not choose it.
        if round.grants() < self.nodes.quorum() && self.may_wait() {
            // The retries of a tie count toward the lag.
            let lag = clock.now().since(started.after(round.longest_round_trip()));
            let deadline = deadline.min(self.within_wait(MAX_REPLY_LAG.saturating_sub(lag)));
            let first_reply = round.until(|round| round.knows_first(self.nodes));
            clock.timeout_at(deadline, first_reply).await;
        }
        if round.grants() < self.nodes.quorum() {
            round.replace_outdated_votes(self.nodes);
        }
        (round, timed_out)
    }

    /// Counts the servers that timed out, and those that are down although a quorum replied.
    fn count_missing_votes(&self, round: &Round, timed_out: bool) {
        for (slot, node) in round.slots.iter().zip(&self.nodes.all) {
            if cfg!(feature = "metrics")
                && let RoundSlot::Pending(_) = slot
                && (node.is_down() || (timed_out && matches!(slot.answer(), Answer::Silent)))
            {
                node.counters.count(&Answer::Silent);
            }
        }
    }

    /// Collects the remaining votes of a round without a quorum, so that the error does not report
    /// a healthy or unreachable server as timed out. An unresponsive server delays only one round.
    async fn finish_round(&mut self, round: &mut Round, started: Timestamp) {
        let soon = self.nodes.clock.now().after(MIN_FINISH_TIME);
        let timeout = started.after(self.node_timeout.min(MIN_REQUEST_TIME));
        let timeout = timeout.min(self.round_deadline());
        let mut votes = vec![];
        for (slot, node) in round.slots.iter_mut().zip(&self.nodes.all) {
            let deadline = if self.unresponsive.contains(&node.index) {
                soon
            } else {
                soon.max(timeout)
            };
            votes.push(node.finish_vote(slot, deadline));
        }
        join_all(votes).await;
        self.unresponsive = round.silent_nodes().collect();
    }

    /// Completes a round that has a majority of grants. Returns the fencing token, if there is one.
    async fn confirm(&self, granted: Vec<(usize, &OwnedHold)>) -> Result<Option<Token>> {
        let token = granted
            .iter()
            .filter_map(|(_, held)| held.hold().token())
            .max();
        if let Some(token) = token {
            self.propagate_token(token, &granted).await?;
        }
        let valid = granted.iter().filter(|(_, held)| !held.hold().has_ended());
        if valid.count() < self.nodes.quorum() {
            return Err(Error::unavailable(
                "the lease expired before a quorum of servers replied; use a longer TTL",
            ));
        }
        Ok(token)
    }

    /// Stores the highest token on a majority. The next holder's majority overlaps with it, so one
    /// of its servers issues a higher token.
    async fn propagate_token(&self, token: Token, granted: &[(usize, &OwnedHold)]) -> Result<()> {
        let clock = self.nodes.clock;
        let deadline = clock.now().after(self.node_timeout);
        let mut writes = FuturesUnordered::new();
        for (index, held) in granted {
            if held.hold().token() != Some(token) {
                writes.push(self.nodes.all[*index].store_token(token, deadline));
            }
        }
        let mut stored = granted.len() - writes.len();
        let mut rejections = vec![];
        while stored < self.nodes.quorum() {
            match clock.timeout_at(deadline, writes.next()).await.flatten() {
                Some(Ok(())) => stored += 1,
                Some(Err(error)) if error.is_retryable() => {}
                Some(Err(error)) if self.nodes.len() - rejections.len() == self.nodes.quorum() => {
                    // The servers that have not rejected it are too few for a quorum.
                    return Err(error);
                }
                Some(Err(error)) => rejections.push(format!("; one replied: {error}")),
                None => {
                    return Err(Error::unavailable(format!(
                        "only {stored} of {} servers stored the fencing token; a quorum is \
                         required{}",
                        self.nodes.len(),
                        rejections.concat()
                    )));
                }
            }
        }
        finish_in_background(writes);
        Ok(())
    }

    /// Releases the grants of a failed round, and cancels its pending votes.
    async fn roll_back(&self, round: Round) {
        let holds = round.slots.into_iter().filter_map(|slot| match slot {
            RoundSlot::Voted(vote) => vote.hold,
            RoundSlot::Pending(_) => None,
        });
        let mut releases: FuturesUnordered<_> = holds.map(release_on_node).collect();
        let all = async { while releases.next().await.is_some() {} };
        let timeout = self.nodes.clock.now().after(self.node_timeout);
        let deadline = timeout.min(self.budget.rollback_deadline(self.nodes.clock.now()));
        self.nodes.clock.timeout_at(deadline, all).await;
        finish_releases(self.nodes, releases);
    }

    /// Returns the servers at which to wait after losing `round`, the best one first.
    ///
    /// Those are normally the busy servers. But two callers that wait at each other's servers swap
    /// them, and both lose again. A caller that has seen such a split therefore returns to the first
    /// server a few times, even if that granted the lock.
    fn choose_nodes_to_wait_at(&mut self, round: &Round) -> Vec<usize> {
        let busy = round.definite_nodes().filter(|&index| !round.holds(index));
        if round.holds_first() && self.returns_to_first > 0 {
            self.returns_to_first -= 1;
            return round.definite_nodes().take(1).chain(busy).collect();
        }
        if !round.holds_first() && round.has_free_node() {
            self.returns_to_first = RETURNS_TO_FIRST;
        }
        busy.collect()
    }

    /// Waits for the lock on the first of the `candidates`, while holding it on none.
    async fn wait_at_one_node(&mut self, candidates: &[usize]) -> Option<(usize, Vote)> {
        let preferred = candidates
            .iter()
            .find(|&&index| Some(index) != self.avoided);
        let index = *preferred.or_else(|| candidates.first())?;
        let vote = self.nodes.all[index].wait_for_grant(self.node_timeout);
        let deadline = self.within_wait(SINGLE_NODE_WAIT.delay(self.expired_waits));
        let Some(vote) = self.nodes.clock.timeout_at(deadline, vote).await else {
            self.expired_waits = self.expired_waits.saturating_add(1);
            return None;
        };
        if vote.hold.is_some() {
            self.avoided = None;
            Some((index, vote))
        } else {
            self.avoided = Some(index);
            None
        }
    }

    /// Returns `error` if it is permanent, or if too few servers have been reachable for the outage
    /// timeout.
    fn check_outage(&mut self, error: &Error) -> Result<()> {
        if !error.is_retryable() {
            return Err(error.clone());
        }
        if let Error::NoQuorum(answers) = error
            && answers.iter().filter(|answer| is_reachable(answer)).count() >= self.nodes.quorum()
        {
            self.budget.end_outage();
            return Ok(());
        }
        let now = self.nodes.clock.now();
        if now >= self.budget.begin_outage(now) {
            return Err(error.clone());
        }
        Ok(())
    }

    async fn sleep(&self, backoff: &Backoff) {
        let end = self.within_wait(backoff.delay(self.failed_rounds));
        self.nodes.clock.sleep_until(end).await;
    }

    fn may_wait(&self) -> bool {
        self.budget.may_wait(self.nodes.clock.now())
    }

    fn within_wait(&self, delay: Duration) -> Timestamp {
        self.budget.within_wait(self.nodes.clock.now(), delay)
    }
}
