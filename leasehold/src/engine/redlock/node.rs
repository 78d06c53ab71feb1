//! The servers of a RedLock, and the requests for their votes.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tracing::Instrument;

use super::vote::{PendingVote, Previous, RoundSlot, Vote};
use crate::engine::acquire::acquisition::acquire;
use crate::engine::acquire::attempt::{Attempt, Grant, is_transient};
use crate::engine::acquire::trace::AcquireTrace;
use crate::engine::context::retry::Retry;
use crate::engine::send::own_releases::OwnReleases;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Answer, Error, Result};
use crate::model::{Backoff, LeaseTerm, ServerEpoch, Timestamp, Token, Ttl, majority};
use crate::op::fence::{Raise, TokenKey};
use crate::op::reply::Acquired;
use crate::store::{Clock, RequestOptions};
use crate::sync::Runtime;
use crate::telemetry::VoteCounters;

/// How soon after an error or a reconnect a release is sent again, with a margin for scheduling.
const MAX_RESEND_DELAY: Duration = Backoff::MAX_RETRY_DELAY.saturating_mul(2);

/// All servers of a RedLock handle.
pub(crate) struct Nodes {
    pub(super) all: Vec<Arc<Node>>,
    /// The clock of the first node, which times the rounds.
    pub(super) clock: Clock,
    /// Set once every server is known to differ from the others.
    pub(super) verified_distinct: AtomicBool,
}

impl Nodes {
    /// Combines at least one node. All must have the same lease term.
    pub(crate) fn new(all: Vec<Arc<Node>>) -> Self {
        debug_assert!(all.iter().enumerate().all(|(at, node)| node.index == at));
        Self {
            clock: all[0].engine.shared.clock,
            all,
            verified_distinct: AtomicBool::new(false),
        }
    }

    pub(crate) fn term(&self) -> LeaseTerm {
        self.all[0].request.term
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn quorum(&self) -> usize {
        majority(self.len())
    }
}

/// The lock on one server.
#[derive(Clone)]
pub(crate) struct Node {
    pub(super) index: usize,
    pub(super) engine: Arc<Engine>,
    pub(super) request: AcquireRequest,
    /// The longest lease of any client. After losing its data, a server is quarantined this long:
    /// it may have forgotten a hold that is still valid, so its grants do not count.
    max_ttl: Duration,
    pub(super) counters: Arc<VoteCounters>,
}

impl Node {
    pub(crate) fn new(
        index: usize,
        engine: &Arc<Engine>,
        request: AcquireRequest,
        max_ttl: Duration,
    ) -> Arc<Self> {
        Arc::new(Self {
            index,
            engine: Arc::clone(engine),
            request,
            max_ttl,
            counters: Arc::new(engine.shared.telemetry.vote_counters(index)),
        })
    }

    pub(super) fn runtime(&self) -> &Runtime {
        self.engine.shared.reaper.runtime()
    }

    /// Returns `true` if other clients were recently waiting for the lock on this server.
    pub(super) fn is_contended(&self) -> bool {
        let shared = &self.engine.shared;
        self.engine
            .turns
            .is_contended(&self.request.name, || shared.clock.now())
    }

    pub(super) fn is_connected(&self) -> bool {
        self.engine.shared.store.is_connected()
    }

    /// Returns `true` if the latest attempt to connect to this server has failed.
    pub(super) fn is_down(&self) -> bool {
        self.engine.shared.store.is_down(&self.request.name)
    }

    /// Requests the lock without waiting for it, once the future is polled.
    pub(super) fn vote(self: &Arc<Self>) -> PendingVote {
        PendingVote {
            request: Box::pin(Arc::clone(self).vote_or_retry()),
            previous: Previous::None,
            round_trip: Duration::ZERO,
        }
    }

    /// Retries a busy reply if the request may have overtaken a release of this client.
    async fn vote_or_retry(self: Arc<Self>) -> RoundSlot {
        let shared = &self.engine.shared;
        let mut own_releases = OwnReleases::Unchecked;
        own_releases.before_request(shared, &self.request);
        let vote = self.request_vote().await;
        if !matches!(vote.answer, Answer::Busy) || !own_releases.may_explain(Acquired::Busy(None)) {
            return RoundSlot::Voted(vote);
        }
        // Most rounds roll back a canceled vote, so always retrying would slow `try_lock` in a loop.
        let since = shared
            .clock
            .now()
            .before(vote.round_trip + MAX_RESEND_DELAY);
        if !shared.store.may_have_reordered_since(since) {
            return RoundSlot::Voted(vote);
        }
        RoundSlot::Pending(PendingVote {
            request: Box::pin(self.vote_after_release(own_releases)),
            previous: Previous::BusyDuringRelease,
            round_trip: vote.round_trip,
        })
    }

    async fn vote_after_release(self: Arc<Self>, mut own_releases: OwnReleases) -> RoundSlot {
        own_releases.wait(&self.engine.shared, &self.request).await;
        RoundSlot::Voted(self.request_vote().await)
    }

    async fn request_vote(&self) -> Vote {
        let shared = &self.engine.shared;
        let sent_at = shared.clock.now();
        let trace = AcquireTrace::start(shared, &self.request.name);
        let acquire = pin!(self.try_acquire(sent_at).instrument(trace.span.clone()));
        let result = self.with_epoch(acquire).await;
        trace.finish(&result);
        self.classify(result, sent_at).await
    }

    /// Waits until `deadline` for a pending vote, or for the reason why the server is unreachable.
    pub(super) async fn finish_vote(&self, slot: &mut RoundSlot, deadline: Timestamp) {
        let RoundSlot::Pending(vote) = slot else {
            return;
        };
        match self.await_reply(deadline, vote).await {
            Ok(vote) => *slot = RoundSlot::Voted(vote),
            Err(Answer::Silent) => {}
            Err(answer) => {
                self.counters.count(&answer);
                *slot = RoundSlot::Voted(Vote {
                    answer,
                    hold: None,
                    round_trip: Duration::ZERO,
                });
            }
        }
    }

    /// Waits for `reply` until `deadline`, or until an attempt to connect has failed. A request
    /// alone would wait for a connection, and so hide the cause behind a timeout.
    pub(super) async fn await_reply<T>(
        &self,
        deadline: Timestamp,
        reply: impl Future<Output = T>,
    ) -> Result<T, Answer> {
        let shared = &self.engine.shared;
        let result = async {
            tokio::select! {
                biased;
                reply = reply => Ok(reply),
                error = shared.connect_error(&self.request.name) => Err(Answer::Failed(error)),
            }
        };
        let result = shared.clock.timeout_at(deadline, result).await;
        result.unwrap_or(Err(Answer::Silent))
    }

    /// Waits for the lock on this server, like a mutex.
    pub(super) async fn wait_for_grant(&self, outage: Duration) -> Vote {
        let result = acquire(&self.engine, &self.request, WaitLimit::Unbounded { outage }).await;
        let sent_at = match &result {
            Ok(Some(grant)) => grant.hold.hold().confirmed_at(),
            Ok(None) | Err(_) => self.engine.shared.clock.now(),
        };
        self.classify(result.map_err(Error::from), sent_at).await
    }

    /// Runs one attempt. A round does not wait for a busy lock, so it bypasses the acquire loop,
    /// whose queue, subscription and owner it does not need.
    async fn try_acquire(&self, mut sent_at: Timestamp) -> Result<Option<Grant>> {
        let engine = &self.engine;
        let shared = &engine.shared;
        let _in_flight = engine.shared.reaper.in_flight();
        shared.shutdown.check()?;
        let mut attempt = Attempt::new(engine, &self.request, &self.request.name, None);
        let mut retry = Retry::default();
        let deadline = sent_at.after(shared.call_timeout);
        loop {
            let error = match attempt
                .send(None, attempt.options(deadline))
                .await
                .into_result()
            {
                Ok(Acquired::Held(token)) => {
                    return attempt.accept(sent_at, token).map(Some);
                }
                Ok(_) => return Ok(None),
                Err(error) if !is_transient(&error) => return Err(error),
                Err(error) => error,
            };
            retry.back_off(shared.clock, deadline, error)?.await;
            shared.shutdown.check()?;
            sent_at = shared.clock.now();
        }
    }

    /// Replaces a timeout with its cause if that is the client's runtime.
    pub(super) async fn diagnose(&self, answer: &Answer, timeout: Duration) -> Answer {
        if let Answer::Silent = answer
            && let cause @ Error::Unavailable { .. } =
                self.engine.shared.diagnose(Error::Timeout(timeout)).await
        {
            return Answer::Failed(cause);
        }
        answer.clone()
    }

    async fn classify(&self, result: Result<Option<Grant>>, sent_at: Timestamp) -> Vote {
        let (answer, hold) = match result {
            Ok(Some(grant)) => (self.classify_grant().await, Some(grant.hold)),
            Ok(None) => (Answer::Busy, None),
            Err(error) => (Answer::Failed(error), None),
        };
        self.counters.count(&answer);
        Vote {
            answer,
            hold,
            round_trip: self.engine.shared.clock.now().since(sent_at),
        }
    }

    /// Makes a new connection cache its epoch during `request`, so that the request and
    /// [`Self::classify_grant`] take one round trip of the per-node timeout instead of two.
    pub(super) async fn with_epoch<T>(&self, mut request: impl Future<Output = T> + Unpin) -> T {
        tokio::select! {
            biased;
            _ = self.epoch() => request.await,
            reply = &mut request => reply,
        }
    }

    async fn epoch(&self) -> ServerEpoch {
        let shared = &self.engine.shared;
        let store = &shared.store;
        let name = &self.request.name;
        match store.cached_epoch() {
            Some(epoch) => epoch,
            // Boxed, because most votes do not need this large future.
            None => Box::pin(store.epoch(name, shared.call_deadline())).await,
        }
    }

    /// Checks whether the server is quarantined. This follows the grant, so that a restart just
    /// before the grant is not missed.
    pub(super) async fn classify_grant(&self) -> Answer {
        let shared = &self.engine.shared;
        let epoch = self.epoch().await;
        if epoch.hides_restarts {
            return Answer::Failed(Error::config(
                "the server may be behind a proxy, which could hide a restart from a RedLock; \
                 connect to the server directly, and allow `HELLO` or `INFO` there",
            ));
        }
        let quarantine = epoch.quarantine_remaining(shared.clock.now(), self.max_ttl);
        if quarantine.is_zero() {
            Answer::Given
        } else {
            Answer::Forgetful(quarantine)
        }
    }

    /// Returns this node with the lease of a server that joins `elapsed` after the acquisition,
    /// when `remaining` is left. Returns `None` if the lock is about to end anyway.
    pub(super) fn for_late_join(
        &self,
        elapsed: Duration,
        remaining: Duration,
    ) -> Option<Arc<Self>> {
        let mut node = self.clone();
        match &mut node.request.term {
            LeaseTerm::Fixed(ttl) => *ttl = Ttl::fixed(remaining).ok()?,
            LeaseTerm::Renewed { max_hold, .. } => {
                if let Some(limit) = max_hold {
                    *limit = limit.checked_sub(elapsed).filter(|left| !left.is_zero())?;
                }
            }
        }
        Some(Arc::new(node))
    }

    /// Raises the server's fencing counter to at least `token`.
    pub(super) fn store_token(
        &self,
        token: Token,
        deadline: Timestamp,
    ) -> impl Future<Output = Result<()>> + Send + use<> {
        let counter = TokenKey::new(&self.request.name, self.request.settings.token_ttl);
        let op = Raise { counter, token };
        let store = &self.engine.shared.store;
        let response = store.submit(op, RequestOptions::new(deadline));
        async { response.await.into_result().map(drop) }
    }
}
