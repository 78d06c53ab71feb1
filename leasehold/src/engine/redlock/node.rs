//! The servers of a RedLock, and the requests for their votes.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::FutureExt;
use tracing::Instrument;

use super::machine::{Found, Link};
use super::vote::{PendingVote, Vote, VoteState};
use crate::engine::acquire::attempt::{Attempt, Grant, is_transient, lease_expired};
use crate::engine::acquire::exchange::SendOptions;
use crate::engine::acquire::trace::{AcquireTimer, AcquireTrace};
use crate::engine::context::retry::{Retry, retry};
use crate::engine::context::suspension::StoppedTime;
use crate::engine::send::dispatch;
use crate::engine::send::own_releases::OwnReleases;
use crate::engine::spec::request::AcquireRequest;
use crate::engine::state::Engine;
use crate::engine::wait::quorum_lock::QuorumLock;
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
    pub(super) lock: Arc<QuorumLock>,
    /// The clock of one node, which times the rounds.
    pub(super) clock: Clock,
    /// The stops by that clock.
    pub(super) stopped_time: Arc<StoppedTime>,
    /// Set once every server is known to differ from the others.
    pub(super) verified_distinct: AtomicBool,
}

impl Nodes {
    /// Combines at least one node. All must have the same lease term.
    pub(crate) fn new(all: Vec<Arc<Node>>) -> Self {
        debug_assert!(all.iter().enumerate().all(|(at, node)| node.index == at));
        let mut sorted: Vec<_> = all.iter().collect();
        sorted.sort_by_key(|node| node.engine.id());
        let ids = sorted.iter().map(|node| node.engine.id()).collect();
        let Node {
            engine, request, ..
        } = &**sorted[0];
        let clock = engine.shared.clock;
        Self {
            lock: engine.quorum_locks.get(
                (request.name.clone(), request.kind, ids),
                clock,
                &engine.stalls,
            ),
            clock,
            stopped_time: Arc::clone(&engine.shared.stopped_time),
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
        mut request: AcquireRequest,
        max_ttl: Duration,
    ) -> Arc<Self> {
        request.settings.is_vote = true;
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

    pub(super) fn link(&self) -> Link {
        let store = &self.engine.shared.store;
        if store.is_down(&self.request.name) {
            Link::Down
        } else if store.is_connected() {
            Link::Connected
        } else {
            Link::Connecting
        }
    }

    /// Requests the lock without waiting for it, once the future is polled.
    pub(super) fn vote(self: &Arc<Self>) -> PendingVote {
        Box::pin(Arc::clone(self).vote_or_retry())
    }

    pub(super) fn vote_after(self: &Arc<Self>, delay: Duration) -> PendingVote {
        let vote = self.vote();
        if delay.is_zero() {
            return vote;
        }
        Box::pin(self.engine.shared.clock.sleep(delay).then(|()| vote))
    }

    /// Retries a busy reply if the request may have overtaken a release of this client.
    async fn vote_or_retry(self: Arc<Self>) -> VoteState {
        let shared = &self.engine.shared;
        let mut own_releases = OwnReleases::Unchecked;
        own_releases.before_request(shared, &self.request);
        let sent_at = shared.clock.now();
        let vote = self.request_vote(sent_at).await;
        // Most rounds roll back a canceled vote, so always retrying would slow `try_lock` in a loop.
        if matches!(
            (&vote.answer, own_releases),
            (Answer::Busy, OwnReleases::Pending(_))
        ) && shared
            .store
            .connections()
            .is_none_or(|it| it.may_have_reordered_since(sent_at.before(MAX_RESEND_DELAY)))
        {
            return VoteState::Pending(Box::pin(self.vote_after_release(own_releases)));
        }
        VoteState::Voted(vote)
    }

    async fn vote_after_release(self: Arc<Self>, mut own_releases: OwnReleases) -> VoteState {
        let shared = &self.engine.shared;
        own_releases.wait(shared, &self.request).await;
        VoteState::Voted(self.request_vote(shared.clock.now()).await)
    }

    async fn request_vote(&self, sent_at: Timestamp) -> Vote {
        let shared = &self.engine.shared;
        let trace = AcquireTrace::start(shared, &self.request.name, sent_at);
        let timer = AcquireTimer::start(shared, &self.request, sent_at);
        let acquire = pin!(self.try_acquire(sent_at).instrument(trace.span.clone()));
        let result = self.with_epoch(acquire).await;
        trace.finish(&result);
        timer.finish(&result);
        self.classify(result).await
    }

    /// Waits for a pending vote, or for the reason why the server is unreachable.
    pub(super) async fn fail_fast(self: Arc<Self>, vote: PendingVote) -> VoteState {
        let reply = self.await_reply(Timestamp::NEVER, vote).await;
        reply.unwrap_or_else(|answer| {
            self.counters.count(&answer);
            VoteState::Voted(Vote { answer, hold: None })
        })
    }

    /// Reads the lock. With `track`, the server reports the next change of a plain lock's key.
    pub(super) async fn read(&self, timeout: Duration, track: bool) -> Found {
        let shared = &self.engine.shared;
        let request = &self.request;
        if shared.shutdown.check().is_err() {
            return Found::Failed;
        }
        let deadline = shared.clock.now().after(timeout);
        let options = RequestOptions {
            fail_fast: true,
            track: track
                && !request.kind.publishes_release()
                && shared.key_tracking
                && shared.store.has_foreign_clients(),
            ..RequestOptions::new(deadline)
        };
        match dispatch::peek(&shared.store, request, &request.name, options)
            .await
            .into_result()
        {
            Ok(None) => Found::Free,
            Ok(Some(Acquired::Busy(ttl))) => Found::Busy(ttl),
            Ok(Some(_)) | Err(_) => Found::Failed,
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
            let options = SendOptions::vote(deadline);
            let reply = attempt.submit(None, options).await.into_result();
            let error = match reply.map(|reply| attempt.on_reply(reply)) {
                Ok(Acquired::Held(token)) => {
                    let grant = attempt.accept(sent_at, token)?;
                    return grant.ok_or_else(lease_expired).map(Some);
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
            && let cause @ Error::Unavailable { .. } = self
                .engine
                .shared
                .diagnose(self.engine.shared.timeout(timeout))
                .await
        {
            return Answer::Failed(cause);
        }
        answer.clone()
    }

    async fn classify(&self, result: Result<Option<Grant>>) -> Vote {
        let (answer, hold) = match result {
            Ok(Some(grant)) => (self.classify_grant().await, Some(grant.hold)),
            Ok(None) => (Answer::Busy, None),
            Err(error) => (Answer::Failed(error), None),
        };
        self.counters.count(&answer);
        Vote { answer, hold }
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
        match store.connections().and_then(|it| it.cached_epoch()) {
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
            return Answer::Failed(Error::invalid(
                &["url"],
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

    /// Raises the server's fencing counter to at least `token`. The first request is sent at once.
    pub(super) fn store_token(
        &self,
        token: Token,
        deadline: Timestamp,
    ) -> impl Future<Output = Result<Token>> + Send + use<> {
        let counter = TokenKey::new(&self.request.name, self.request.settings.expiry);
        let op = Raise { counter, token };
        let shared = Arc::clone(&self.engine.shared);
        let clock = shared.clock;
        let submit = move || {
            shared
                .store
                .submit(op.clone(), RequestOptions::new(deadline))
        };
        let mut first = Some(submit());
        let attempt = move || first.take().unwrap_or_else(&submit);
        retry(clock, deadline, attempt).map(move |raised| raised.map(|_| token))
    }
}
