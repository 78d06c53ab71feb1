//! One server of a `RedLock`: sends its acquire requests and classifies its replies.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use crate::engine::ballot::Ballot;
use crate::engine::bid::{Bid, Said, Word};
use crate::engine::later::Later;
use crate::engine::observe::Vote;
use crate::engine::{Grant, Held, Patience, Request, Votes};
use crate::error::{Answer, Result};
use crate::lock::Mutex;
use crate::model::{LeaseTerm, ServerEpoch, Timestamp, Ttl};
use crate::planted::{Fault, planted};
use crate::store::{Boxed, Clock};

/// The lock on one server, as one call asks for it.
pub(super) struct Node {
    mutex: Mutex,
    request: Request,
    /// How long anybody may hold the lock without asking again.
    longest: Duration,
    /// Which server of the lock it is.
    pub(super) number: usize,
    votes: Arc<Votes>,
}

/// What a server has answered.
pub(super) struct Reply {
    /// Which server.
    pub(super) number: usize,
    pub(super) answer: Answer,
    /// The hold, if it gave one.
    pub(super) held: Option<Held>,
}

impl Reply {
    /// Whether it is a vote for who has asked.
    pub(super) fn counts(&self) -> bool {
        match self.answer {
            Answer::Given => true,
            Answer::Failed(_) => planted(Fault::ErrorIsVote),
            Answer::Free | Answer::Busy | Answer::Forgetful(_) | Answer::Silent => false,
        }
    }
}

/// What is heard from a server that has an errand.
pub(super) enum Heard {
    Reply(Reply),
    /// It has to be asked further.
    Asked(Asked),
}

/// A question that is out. Dropping it leaves nothing at the server.
pub(super) struct Asked {
    pub(super) number: usize,
    reply: Boxed<'static, Reply>,
}

impl Asked {
    fn new(number: usize, reply: impl Future<Output = Reply> + Send + 'static) -> Self {
        let reply = Box::pin(reply);
        Self { number, reply }
    }
}

impl Future for Asked {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Reply> {
        self.reply.as_mut().poll(context)
    }
}

impl Node {
    /// Checks every setting.
    pub(super) fn new(mutex: &Mutex, longest: Duration, number: usize) -> Result<Arc<Self>> {
        let mutex = mutex.clone();
        let request = mutex.request()?;
        let votes = mutex.handle.core.shared.observer.votes(number);
        Ok(Arc::new(Self {
            mutex,
            request,
            longest,
            number,
            votes: Arc::new(votes),
        }))
    }

    pub(super) fn term(&self) -> LeaseTerm {
        self.request.term
    }

    /// The same for who has had the lock for so long, and has so much left of a fixed lease. None
    /// if it is to be held no longer.
    pub(super) fn again(self: &Arc<Self>, spent: Duration, left: Duration) -> Option<Arc<Self>> {
        let term = match self.request.term {
            LeaseTerm::Renewed { max_hold: None, .. } => return Some(Arc::clone(self)),
            LeaseTerm::Fixed(_) => LeaseTerm::Fixed(Ttl::fixed(left).ok()?),
            LeaseTerm::Renewed { ttl, max_hold } => {
                let left = max_hold?.checked_sub(spent);
                let max_hold = Some(left.filter(|left| !left.is_zero())?);
                LeaseTerm::Renewed { ttl, max_hold }
            }
        };
        let mut request = self.request.clone();
        request.term = term;
        Some(Arc::new(Self {
            mutex: self.mutex.clone(),
            request,
            longest: self.longest,
            number: self.number,
            votes: Arc::clone(&self.votes),
        }))
    }

    /// Starts tasks on the runtime of this member's client.
    pub(super) fn later(&self) -> &Later {
        &self.mutex.handle.core.later
    }

    pub(super) fn is_connected(&self) -> bool {
        self.mutex.handle.core.shared.store.is_there()
    }

    /// Identifies the server. Without a `deadline`, it returns only a cached identity.
    pub(super) async fn server_id(&self, clock: Clock, deadline: Option<Timestamp>) -> Option<u64> {
        let store = &self.mutex.handle.core.shared.store;
        let Some(deadline) = deadline else {
            return store.known_epoch()?.store;
        };
        let origin = store.origin(&self.request.name, deadline);
        clock.timeout_at(deadline, origin).await?.store
    }

    /// Asks for the lock.
    pub(super) fn ask(self: &Arc<Self>, patience: Patience) -> Asked {
        let node = Arc::clone(self);
        Asked::new(self.number, async move {
            let asked = node.mutex.handle.acquire(&node.request, patience);
            node.read(asked.await).await
        })
    }

    /// Asks for the lock by an errand, if that can be done.
    pub(super) fn bid(&self, ballot: &Arc<Ballot<Word>>) -> Option<Bid> {
        let core = &self.mutex.handle.core;
        core.bid(&self.request, self.number, ballot)
    }

    /// Reads what came of an errand.
    pub(super) fn hear(self: &Arc<Self>, bid: Bid, word: Word) -> Heard {
        let held = match bid.hear(word) {
            Said::Given(held) => held,
            Said::Busy => return Heard::Reply(self.reply(Answer::Busy, None)),
            Said::Nothing(bid) => {
                let node = Arc::clone(self);
                return Heard::Asked(Asked::new(self.number, async move {
                    node.read(bid.insist(&node.request).await).await
                }));
            }
        };
        let store = &self.mutex.handle.core.shared.store;
        if let Some(origin) = store.known_epoch() {
            return Heard::Reply(self.judge(held, origin));
        }
        let node = Arc::clone(self);
        let reply = async move { node.vouch(held).await };
        Heard::Asked(Asked::new(self.number, reply))
    }

    /// It has not answered in time.
    pub(super) fn stayed_silent(&self) {
        self.votes.count(Vote::Silent);
    }

    async fn read(&self, asked: Result<Option<Grant>>) -> Reply {
        match asked {
            Ok(Some(grant)) => {
                let held = Held::new(&self.mutex.handle.core, grant.hold);
                self.vouch(held).await
            }
            Ok(None) => self.reply(Answer::Busy, None),
            Err(error) => self.reply(Answer::Failed(error), None),
        }
    }

    /// Asks whether a hold that was given counts. After the grant, so that the answer speaks of the
    /// server that gave it.
    async fn vouch(&self, held: Held) -> Reply {
        let core = &self.mutex.handle.core;
        let (name, until) = (&self.request.name, core.call_limit());
        let origin = core.shared.store.origin(name, until).await;
        self.judge(held, origin)
    }

    fn judge(&self, held: Held, origin: ServerEpoch) -> Reply {
        let now = self.mutex.handle.core.shared.clock.now();
        let doubtful = origin.doubtful(now, self.longest);
        let answer = match doubtful.is_zero() {
            true => Answer::Given,
            false => Answer::Forgetful(doubtful),
        };
        self.reply(answer, Some(held))
    }

    fn reply(&self, answer: Answer, held: Option<Held>) -> Reply {
        self.votes.count((&answer).into());
        Reply {
            number: self.number,
            answer,
            held,
        }
    }
}
