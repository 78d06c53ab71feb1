//! Acquire requests that are rolled back unless the caller accepts their grant.

use std::iter::once;
use std::sync::Arc;

use futures_util::FutureExt;

use crate::engine::context::reaper::InFlightGuard;
use crate::engine::hold::Hold;
use crate::engine::release::background::roll_back;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::dispatch::{self, AcquireArgs};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::request::{AcquireRequest, MIN_ROLLBACK_TIME};
use crate::engine::spec::value::ValueState;
use crate::engine::state::Engine;
use crate::engine::wait::heartbeat::QueueEntry;
use crate::error::{Error, Refusal, Result};
use crate::model::lease::Tracker;
use crate::model::{HoldId, Name, Timestamp, Token, WaiterTtl};
use crate::op::fair::NOT_FIRST_WAIT;
use crate::op::reply::Acquired;
use crate::store::{Outcome, RequestOptions, Response};

/// The holds that one request acquired.
pub(crate) struct Grant {
    pub(crate) hold: OwnedHold,
    /// The holds of [`AcquireRequest::extra_locks`].
    pub(crate) extra: Vec<OwnedHold>,
}

/// An attempt to acquire a lock under one hold ID. Retries reuse the ID, which makes them
/// idempotent.
///
/// The attempt exists before its first request is sent. Dropping it releases whatever the store may
/// have granted or enqueued, which makes every acquisition cancel safe.
pub(crate) struct Attempt<'a> {
    engine: &'a Arc<Engine>,
    spec: HoldSpec,
    /// The other locks of an atomic multi-lock request. `spec` tracks that request for all.
    extra: Vec<HoldSpec>,
    /// The TTL with which a busy lock enqueues this attempt, or records its intent.
    enqueue: Option<WaiterTtl>,
    queue_entry: Option<Box<QueueEntry>>,
    /// Exists while the store may have this writer's intent, so that `close` awaits its removal.
    intent: Option<InFlightGuard>,
    upgrades: Option<HoldId>,
    has_sent: bool,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Only a pending request, a queue entry or an intent needs a rollback.
    Open,
    /// The store has at least part of the hold.
    NeedsRollback,
    /// `OwnedHold`s have taken over.
    Accepted,
}

impl<'a> Attempt<'a> {
    /// Prepares an attempt whose requests name the lock `first` before the others in `request`.
    pub(crate) fn new(
        engine: &'a Arc<Engine>,
        request: &AcquireRequest,
        first: &Name,
        enqueue: Option<WaiterTtl>,
    ) -> Self {
        let register = |name| {
            let id = engine.new_hold_id(request.kind, name);
            let mut spec = HoldSpec::new(request.kind, name, id, request.term);
            spec.settings = request.settings;
            spec.value = request.value.map(ValueState::new).map(Arc::new);
            spec.records_intent = enqueue.is_some() && request.intent_ttl().is_some();
            // With a hold file, the local store would free the lock as soon as this process exits.
            if request.kind.has_lease() && request.settings.min_hold.is_none() {
                spec.file = engine.shared.store.register_hold(&spec.id, request.term);
            }
            if let Some(recovery) = &engine.recovery {
                spec.entry = recovery.list(&spec);
            }
            spec
        };
        Self {
            engine,
            spec: register(first),
            extra: request.names_except(first).map(register).collect(),
            enqueue,
            queue_entry: None,
            intent: None,
            upgrades: request.upgrades.clone(),
            has_sent: false,
            state: State::Open,
        }
    }

    pub(crate) fn id(&self) -> &HoldId {
        &self.spec.id
    }

    pub(super) fn queue_entry(&self) -> Option<&QueueEntry> {
        self.queue_entry.as_deref()
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.spec.in_flight.is_pending()
    }

    fn specs(&self) -> impl Iterator<Item = &HoldSpec> {
        once(&self.spec).chain(&self.extra)
    }

    pub(crate) fn options(&self, deadline: Timestamp) -> RequestOptions {
        self.spec.options(deadline)
    }

    /// Submits one acquire request before it returns. `options` must come from [`Self::options`].
    /// The attempt itself decides whether the request is `optimistic`.
    pub(crate) fn send(
        &mut self,
        parent_write_hold: Option<&HoldId>,
        options: RequestOptions,
    ) -> impl Future<Output = Outcome<Acquired>> {
        let response = self.submit(parent_write_hold, options);
        response.map(|outcome| self.on_outcome(outcome))
    }

    fn on_outcome(&mut self, outcome: Outcome<Acquired>) -> Outcome<Acquired> {
        match outcome {
            Outcome::Done(Acquired::Held(_) | Acquired::Gone) => {
                self.state = State::NeedsRollback;
                self.queue_entry = None;
            }
            Outcome::Done(Acquired::Busy(_)) if self.spec.records_intent => {
                self.intent = Some(self.engine.shared.reaper.in_flight());
            }
            Outcome::Done(Acquired::Busy(_)) => self.start_heartbeats(None),
            Outcome::Done(Acquired::Behind(predecessor)) => {
                self.start_heartbeats(Some(predecessor));
                return Outcome::Done(Acquired::Busy(Some(NOT_FIRST_WAIT)));
            }
            _ => {}
        }
        outcome
    }

    fn submit(
        &mut self,
        parent_write_hold: Option<&HoldId>,
        mut options: RequestOptions,
    ) -> Response<Acquired> {
        debug_assert!(
            self.state == State::Open,
            "a granted ID is never sent again"
        );
        let store = &self.engine.shared.store;
        let ttl = self.spec.initial_ttl();
        // Later requests follow a busy lock or a lost reply.
        options.optimistic = !std::mem::replace(&mut self.has_sent, true);
        if self.extra.is_empty() {
            let args = AcquireArgs {
                count: 1,
                ttl,
                enqueue: self.enqueue,
                parent_write_hold,
                upgrades: self.upgrades.as_ref(),
            };
            dispatch::acquire(store, &self.spec, &args, options)
        } else {
            dispatch::acquire_all(store, self.specs(), ttl, options)
        }
    }

    fn start_heartbeats(&mut self, predecessor: Option<u64>) {
        if let (Some(ttl), None) = (self.enqueue, &self.queue_entry) {
            let heartbeats = &self.engine.heartbeats;
            let in_flight = self.engine.shared.reaper.in_flight();
            let entry = heartbeats.register(&self.spec, ttl, predecessor, in_flight);
            self.queue_entry = Some(Box::new(entry));
        }
    }

    /// Turns the grant of a request sent at `sent_at` into holds that the watchdog renews.
    ///
    /// Rolls back and fails if the client is closed, or with [`Error::Unavailable`] if the lease
    /// expired before the reply was read.
    pub(crate) fn accept(mut self, sent_at: Timestamp, token: Option<Token>) -> Result<Grant> {
        debug_assert!(self.state == State::NeedsRollback, "there is no grant");
        let engine = self.engine;
        let now = engine.shared.clock.now();
        let mut lease = Tracker::granted(self.spec.term, sent_at);
        if lease.end(now).is_some() {
            let message = "the lease expired before the reply arrived; use a longer lease";
            return Err(Error::unavailable(message));
        }
        self.share_in_flight();
        self.state = State::Accepted;
        // The grant has removed the intent.
        self.spec.records_intent = false;
        let own = |spec: &HoldSpec| {
            let hold = Hold::new(&engine.shared, spec.clone(), lease.clone(), token, now);
            if spec.kind.has_lease() {
                engine.watchdog.watch(&hold, now);
            }
            OwnedHold::new(engine, hold)
        };
        let mut grant = Grant {
            hold: own(&self.spec),
            extra: self.extra.iter().map(own).collect(),
        };
        // Check after watching. Then `close` either finds the holds in the watchdog, or this call
        // sees the shutdown and releases them.
        engine.shared.shutdown.check()?;
        grant.hold.hold().spec.start_min_hold(now);
        if !self.spec.kind.has_lease() {
            // Permits without a lease belong to the caller, who releases them explicitly.
            grant.hold.disarm();
        }
        Ok(grant)
    }

    /// Removes the queue entry or intent before the caller returns, so that its next call does not
    /// wait behind it. If that takes too long, `Drop` continues in the background.
    pub(super) async fn dequeue(&mut self) {
        if !self.is_recorded() {
            return;
        }
        let shared = &self.engine.shared;
        let options = self
            .spec
            .options(shared.clock.now().after(MIN_ROLLBACK_TIME));
        if let Outcome::Done(_) = dispatch::release(&shared.store, &self.spec, options).await {
            self.queue_entry = None;
            self.intent = None;
        }
    }

    /// Returns `true` if the store may list this attempt as a waiter.
    fn is_recorded(&self) -> bool {
        self.queue_entry.is_some() || self.intent.is_some()
    }

    /// Marks a pending multi-lock request as in flight for each of its locks.
    fn share_in_flight(&self) {
        if let Some(connection) = self.spec.in_flight.oldest() {
            for spec in &self.extra {
                spec.in_flight.sent(connection);
            }
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let may_exist = self.is_in_flight() || self.is_recorded();
        let needs_rollback = match self.state {
            State::Open => may_exist,
            State::NeedsRollback => true,
            State::Accepted => return,
        };
        self.share_in_flight();
        for spec in self.specs() {
            if needs_rollback {
                roll_back(self.engine, spec.clone());
            } else {
                spec.unregister();
            }
        }
    }
}

/// Returns `true` if an acquisition should retry after the store rejected a request with `error`.
pub(crate) fn is_transient(error: &Error) -> bool {
    error.is_retryable() && !matches!(error, Error::Refused(Refusal::OutOfMemory(_)))
}
