//! Acquires a `RedLock` on a majority of servers, rolling back each attempt that fails.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::asking::Questions;
use super::distinct::DistinctServers;
use super::node::{Node, Reply};
use super::returning::Returns;
use crate::engine::chance::random;
use crate::engine::several::background;
use crate::engine::{Held, Patience};
use crate::error::{Answer, Error, Result};
use crate::model::{Backoff, Tally, Timestamp, Token, fewest, majority, tally};
use crate::op::counter::Replace;
use crate::planted::{Fault, planted};
use crate::store::{Clock, InFlight, Outcome};

/// How long to wait at one server for the lock before looking at all again: who holds it may have
/// given it back everywhere but there.
const LINE: Backoff = Backoff::exponential(Duration::from_secs(1), Duration::from_secs(16), 2);
/// How long to let others go first after each had a part.
const PAUSE: Backoff =
    Backoff::exponential(Duration::from_millis(2), Duration::from_millis(200), 2);
/// How long to wait for servers that are away, or that may have forgotten.
const AWAY: Backoff =
    Backoff::exponential(Duration::from_millis(50), Duration::from_millis(500), 2);

/// One call that takes the lock.
pub(super) struct Taking {
    nodes: Arc<[Arc<Node>]>,
    clock: Clock,
    /// How long a server has for its answer before the others decide.
    answer: Duration,
    /// How long to bear that too few answer.
    outage: Duration,
    /// For ever, if none.
    wait: Option<Duration>,
    limit: Timestamp,
    failing: Option<Timestamp>,
    tries: u32,
    /// The server at which it was waited for in vain.
    avoided: Option<usize>,
}

/// What was taken.
pub(super) struct Taken {
    pub(super) replies: Vec<Reply>,
    /// Who has not answered yet, and may still give its part.
    pub(super) asked: Questions,
    pub(super) token: Option<Token>,
}

/// So many have given the lock that it is had.
struct Won {
    token: Option<Token>,
}

/// The answers to one question that all servers are asked.
struct Round {
    replies: Vec<Option<Reply>>,
    asked: Questions,
}

impl Round {
    fn take(&mut self, reply: Reply) {
        let number = reply.number;
        self.replies[number] = Some(reply);
    }

    fn count(&self, is: impl Fn(&Answer) -> bool) -> usize {
        let replies = self.replies.iter().flatten();
        replies.filter(|reply| is(&reply.answer)).count()
    }

    /// How many have given the lock.
    fn votes(&self) -> usize {
        let replies = self.replies.iter().flatten();
        replies.filter(|reply| reply.counts()).count()
    }

    /// The holds of those.
    fn given(&self) -> Vec<&Held> {
        let replies = self.replies.iter().flatten();
        let given = replies.filter(|reply| reply.counts());
        given.filter_map(|reply| reply.held.as_ref()).collect()
    }

    /// How many say who has the lock.
    fn voters(&self) -> usize {
        self.count(|answer| matches!(answer, Answer::Given | Answer::Busy))
    }

    /// Whether the rest can change neither who has the lock nor why it was not given.
    fn is_decided(&self) -> bool {
        let (size, votes) = (self.replies.len(), self.votes());
        let answered = self.replies.iter().flatten().count();
        let against = answered - votes;
        match tally(size, votes, against) {
            Tally::Won => true,
            Tally::Open => false,
            Tally::Lost => tally(size, self.voters(), answered - self.voters()) != Tally::Open,
        }
    }

    /// Where it is busy; the error if that is not why it was not given. One that was busy before
    /// may still be so when the time is over before most have answered.
    fn refusal(&self, was_busy: bool) -> Result<Vec<usize>> {
        let busy = self.replies.iter().flatten();
        let busy = busy.filter(|reply| matches!(reply.answer, Answer::Busy));
        let busy: Vec<_> = busy.map(|reply| reply.number).collect();
        if !busy.is_empty() && self.voters() >= majority(self.replies.len()) {
            return Ok(busy);
        }
        let is_closed = |reply: &Reply| match &reply.answer {
            Answer::Failed(closed @ Error::Closed(_)) => Some(closed.clone()),
            _ => None,
        };
        if let Some(closed) = self.replies.iter().flatten().find_map(is_closed) {
            return Err(closed);
        }
        let known = self.voters() == self.replies.iter().flatten().count();
        if was_busy && known {
            return Ok(busy);
        }
        let answer = |reply: &Option<Reply>| match reply {
            Some(reply) => reply.answer.clone(),
            None => Answer::Silent,
        };
        Err(Error::NoQuorum(self.replies.iter().map(answer).collect()))
    }

    fn taken(self, won: Won) -> Taken {
        Taken {
            replies: self.replies.into_iter().flatten().collect(),
            asked: self.asked,
            token: won.token,
        }
    }

    /// All holds that were given, also by who does not count.
    fn held(&mut self) -> Vec<Held> {
        let replies = self.replies.iter_mut().flatten();
        replies.filter_map(|reply| reply.held.take()).collect()
    }
}

impl Taking {
    pub(super) fn new(
        nodes: Arc<[Arc<Node>]>,
        clock: Clock,
        (answer, outage): (Duration, Duration),
        wait: Option<Duration>,
    ) -> Self {
        let limit = match wait {
            Some(wait) if !wait.is_zero() => clock.now().after(wait),
            _ => Timestamp::NEVER,
        };
        let (failing, tries, avoided) = (None, 0, None);
        Self {
            nodes,
            clock,
            answer,
            outage,
            wait,
            limit,
            failing,
            tries,
            avoided,
        }
    }

    /// The lock, or none if it was busy. What is held when this is dropped is given back.
    pub(super) async fn run(mut self, distinct: &DistinctServers) -> Result<Option<Taken>> {
        let (mut first, mut was_busy) = (None, false);
        loop {
            let waited = first.is_some();
            let round = self.round(first.take()).await;
            let deadline = self.clock.now().after(self.answer).min(self.limit);
            let voted = |number: usize| {
                round.replies[number]
                    .as_ref()
                    .is_some_and(|reply| !matches!(reply.answer, Answer::Failed(_)))
            };
            let checked = distinct.check_after_round(&self.nodes, self.clock, voted, deadline);
            if let Err(error) = checked.await {
                self.give_back(round).await;
                return Err(error);
            }
            let refusal = match self.won(round.votes(), round.given()).await {
                Ok(Some(won)) => return Ok(Some(round.taken(won))),
                Ok(None) => round.refusal(was_busy && !self.clock.is_before(self.limit)),
                Err(error) => Err(error),
            };
            was_busy = refusal.is_ok();
            self.give_back(round).await;
            if self.is_over() {
                return refusal.map(|_| None);
            }
            match refusal {
                Ok(busy) => {
                    self.failing = None;
                    if waited {
                        self.pause(&PAUSE).await;
                    }
                    first = self.stand_in_line(&busy).await;
                    if first.is_none() && self.is_over() {
                        return Ok(None);
                    }
                }
                Err(error) => {
                    self.bear(&error)?;
                    self.pause(&AWAY).await;
                    if self.is_over() {
                        return Err(error);
                    }
                }
            }
            self.tries = self.tries.saturating_add(1);
        }
    }

    fn is_over(&self) -> bool {
        self.wait.is_some_and(|wait| wait.is_zero()) || !self.clock.is_before(self.limit)
    }

    async fn pause(&self, backoff: &Backoff) {
        let pause = backoff.pause(self.tries, random());
        let end = self.clock.now().after(pause).min(self.limit);
        self.clock.sleep_until(end).await;
    }

    /// Goes on for as long as an outage is borne. A server that may have forgotten is not away.
    fn bear(&mut self, error: &Error) -> Result<()> {
        if !error.is_retryable() {
            return Err(error.clone());
        }
        if let Error::NoQuorum(answers) = error {
            let here = |answer: &&Answer| !matches!(answer, Answer::Failed(_) | Answer::Silent);
            if answers.iter().filter(here).count() >= majority(answers.len()) {
                self.failing = None;
                return Ok(());
            }
        }
        let now = self.clock.now();
        let since = *self.failing.get_or_insert(now);
        match now.since(since) >= self.outage && self.wait.is_none() {
            true => Err(error.clone()),
            false => Ok(()),
        }
    }

    /// Asks all at once, but for who has given the lock already, until it is decided.
    async fn round(&self, first: Option<Reply>) -> Round {
        let given = first.as_ref().map(|reply| reply.number);
        let mut asked = Questions::new(self.nodes.len());
        let others = self.nodes.iter().filter(|node| Some(node.number) != given);
        others.for_each(|node| asked.ask(node));
        let mut round = Round {
            asked,
            replies: self.nodes.iter().map(|_| None).collect(),
        };
        if let Some(first) = first {
            round.take(first);
        }
        let answered = usize::from(given.is_some());
        round.asked.expect(fewest(self.nodes.len()) - answered);
        let end = self.clock.now().after(self.answer).min(self.limit);
        while !round.is_decided() {
            match self.clock.timeout_at(end, round.asked.next()).await {
                Some(Some(reply)) => round.take(reply),
                Some(None) => break,
                None => {
                    round.asked.expect(0);
                    while let Some(reply) = round.asked.ready(Waker::noop()) {
                        round.take(reply);
                    }
                    let silent = round.asked.numbers();
                    silent.for_each(|number| self.nodes[number].stayed_silent());
                    break;
                }
            }
        }
        // From now on each may join by itself.
        round.asked.expect(0);
        round
    }

    /// Whether so many votes, and the holds that came with them, are enough at this moment.
    async fn won(&self, votes: usize, given: Vec<&Held>) -> Result<Option<Won>> {
        let need = majority(self.nodes.len());
        if votes < need {
            return Ok(None);
        }
        let token = match given.iter().any(|held| held.hold().token.is_some()) {
            true => Some(self.spread_token(&given).await?),
            false => None,
        };
        // Who has voted without a hold is planted.
        let lasting = given.iter().filter(|held| held.hold().over().is_none());
        let lasting = lasting.count();
        if lasting < need && !planted(Fault::ErrorIsVote) {
            return Err(Error::unavailable(
                "the lease expired before a quorum of servers replied; use a longer TTL",
            ));
        }
        Ok(Some(Won { token }))
    }

    /// The highest token of all, once so many know it that no later holder gets a lower one. The
    /// others are told of it, too.
    async fn spread_token(&self, given: &[&Held]) -> Result<Token> {
        let highest = given.iter().filter_map(|held| held.hold().token).max();
        let highest = highest.ok_or_else(|| {
            Error::protocol("the servers granted a fenced lock without a fencing token")
        })?;
        if planted(Fault::TokenIsNotSpread) {
            return Ok(highest);
        }
        let until = self.clock.now().after(self.answer);
        let (mut raised, mut know) = (FuturesUnordered::new(), 0);
        for held in given {
            match held.hold().token == Some(highest) {
                true => know += 1,
                false => raised.push(raise(held, highest, until)),
            }
        }
        while know < majority(self.nodes.len()) {
            match self.clock.timeout_at(until, raised.next()).await {
                Some(Some(true)) => know += 1,
                Some(Some(false)) => {}
                Some(None) | None => {
                    return Err(Error::unavailable(format!(
                        "only {know} of {} servers stored the fencing token; a quorum is required",
                        self.nodes.len()
                    )));
                }
            }
        }
        background(raised);
        Ok(highest)
    }

    /// Waits at one server where the lock is busy, with nothing in hand: whoever gets it there
    /// finds the others free, since all wait at the same one.
    async fn stand_in_line(&mut self, busy: &[usize]) -> Option<Reply> {
        let other = busy.iter().find(|number| Some(**number) != self.avoided);
        let front = *other.or_else(|| busy.first())?;
        let patience = Patience::Outage(self.answer);
        let wait = LINE.pause(self.tries, random());
        let end = self.clock.now().after(wait).min(self.limit);
        let reply = self.clock.timeout_at(end, self.nodes[front].ask(patience));
        let reply = reply.await?;
        self.avoided = reply.held.is_none().then_some(front);
        reply.held.is_some().then_some(reply)
    }

    /// Gives back what was taken. What is not answered in time is finished in the background.
    async fn give_back(&self, mut round: Round) {
        let end = self.clock.now().after(self.answer).min(self.limit);
        let held = round.held();
        let all = held.len();
        let mut returns = Returns::of(held, all);
        drop(round);
        let all = async { while returns.next().await.is_some() {} };
        let _ = self.clock.timeout_at(end, all).await;
        returns.go_on();
    }
}

/// Sees to it that the next token of a server is above `token`. Whether it is.
pub(super) fn raise(
    held: &Held,
    token: Token,
    until: Timestamp,
) -> impl Future<Output = bool> + Send + use<> {
    let (core, name) = (Arc::clone(held.core()), held.hold().claim.name.of_tokens());
    let number = token.get().to_string();
    async move {
        let op = Replace {
            name,
            least: "0".to_owned(),
            greatest: number.clone(),
            number: Some(number),
            float: false,
        };
        let raised = core
            .shared
            .store
            .run(&op, &InFlight::default(), until)
            .await;
        matches!(raised, Outcome::Done(_))
    }
}
