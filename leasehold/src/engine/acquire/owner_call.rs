//! Sends the requests of a reentrant call through its owner's [state](crate::engine::owner::state).
//!
//! Only this file can tell such a call that the lock is busy. It does so after a busy reply to the
//! owner's ID, for a request that was sent during the call. No other ID of the owner can be the cause:
//!
//! | The other ID is | What rules it out |
//! |---|---|
//! | `Acquiring` for another kind of request, and the store may have it | It is given up before the request. |
//! | `Held`, in the same mode | The call re-enters it, or releases it if it is lost. |
//! | `Held` for writing | A read names it as its parent. |
//! | `Releasing` | After a busy reply, the call releases it itself and asks again. |
//!
//! The call keeps the permit throughout, so no further ID can appear.
//! By design, a forgotten hold and any other held mode, such as a read for a writer, do exclude it.

use std::pin::pin;
use std::sync::Arc;

use super::attempt::{Grant, prepare, register};
use super::exchange::{Reply, SendOptions};
use crate::engine::hold::pending::{PendingHold, Stored};
use crate::engine::owner::request_queue::{Interrupted, RequestPermit};
use crate::engine::owner::state::{
    Acquiring, Ids, LatestRequest, OwnerState, Releasing, RequestNumber,
};
use crate::engine::recovery;
use crate::engine::release::background::{release_after, roll_back};
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::budget::{MIN_ROLLBACK_TIME, RequestTime};
use crate::engine::send::own_releases::OwnReleases;
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::stall::call::Caller;
use crate::engine::stall::{Pace, Patience};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::{HoldId, Name, Owner, Timestamp, Token};
use crate::op::reply::Acquired;
use crate::store::Response;
use crate::store::join::try_join_all;

const SENDER_KEEPS_ID: &str = "nobody else gives up the ID of the caller that has the permit";

pub(super) struct OwnerCall<'a> {
    engine: &'a Arc<Engine>,
    request: &'a AcquireRequest,
    limit: WaitLimit,
    state: Arc<OwnerState>,
    role: Role,
    caller: &'a Caller,
    patience: Patience,
    /// Another call of the owner was pending when this one began.
    has_sibling: bool,
    /// The write hold that the last read request named.
    parent: Option<HoldId>,
}

/// What a call has in its owner's state.
enum Role {
    New,
    /// It counts as a caller of this ID, for which it has last sent this request, if any.
    Caller(HoldId, Option<RequestNumber>),
    /// An entry that the store has not confirmed yet.
    Entry(OwnedHold),
    Left,
}

impl<'a> OwnerCall<'a> {
    pub(super) fn new(
        engine: &'a Arc<Engine>,
        request: &'a AcquireRequest,
        owner: &Owner,
        caller: &'a Caller,
        limit: WaitLimit,
    ) -> Self {
        let state = engine.owners.state(owner, &request.name);
        let mut ids = state.ids.lock();
        ids.calls += 1;
        let has_sibling = ids.calls > 1;
        state.watch(&mut ids, &engine.stalls);
        drop(ids);
        Self {
            engine,
            request,
            limit,
            state,
            role: Role::New,
            caller,
            patience: caller.patience(),
            has_sibling,
            parent: None,
        }
    }

    pub(super) fn has_entry(&self) -> bool {
        matches!(self.role, Role::Entry(_))
    }

    pub(super) fn with_pending<T>(&self, read: impl FnOnce(&PendingHold) -> T) -> Option<T> {
        Some(read(&self.joined(&mut self.state.ids.lock())?.pending))
    }

    /// Returns the ID of which this call is a caller, unless that has left `Acquiring`.
    fn joined<'i>(&self, ids: &'i mut Ids) -> Option<&'i mut Acquiring> {
        let Role::Caller(id, _) = &self.role else {
            return None;
        };
        ids.acquiring(self.request.kind)
            .filter(|acquiring| acquiring.pending.spec.id == *id)
    }

    /// Returns `true` if the owner's state has changed so that waiting for a release would be wrong.
    pub(super) fn is_request_due(&self) -> bool {
        let ids = &mut *self.state.ids.lock();
        let needs_sender = |acquiring: &mut Acquiring| acquiring.latest == LatestRequest::Needed;
        ids.holds(self.request.kind)
            || self
                .parent_in(ids)
                .is_some_and(|parent| Some(parent) != self.parent)
            || (matches!(self.role, Role::Caller(..)) && self.joined(ids).is_none_or(needs_sender))
    }

    pub(super) fn can_reenter(&self) -> bool {
        self.state.ids.lock().holds(self.request.kind)
    }

    pub(super) async fn until_request_is_due(&self) {
        loop {
            let changed = self.state.changed.notified();
            if self.is_request_due() {
                return;
            }
            changed.await;
        }
    }

    fn parent_in(&self, ids: &mut Ids) -> Option<HoldId> {
        let own_writer = || (self.request.kind == Kind::Read).then(|| ids.hold_id(Kind::Write))?;
        self.request.downgrades.clone().or_else(own_writer)
    }

    /// Re-enters the owner's hold, or sends an acquire request for the owner's ID. The wait for the
    /// owner's earlier requests can extend the deadline in `options`.
    pub(super) async fn send(&mut self, options: &mut SendOptions) -> Result<Reply> {
        let mut pace = Pace::new(self.engine.shared.clock, self.patience);
        let result = pace.observe(pin!(self.send_in_order(options))).await;
        match result {
            Ok(reply) => Ok(reply),
            Err(Interrupted::Preempted) => {
                pace.on_preempted();
                self.patience = pace.patience;
                Ok(Reply::Retry)
            }
            Err(Interrupted::Failed(error)) => Err(error),
        }
    }

    async fn send_in_order(&mut self, options: &mut SendOptions) -> Result<Reply, Interrupted> {
        let shared = &self.engine.shared;
        let state = Arc::clone(&self.state);
        let last_before_permit = state.ids.lock().last_request;
        let mut permit = state
            .requests
            .permit(shared, &self.request.name, &mut options.time, self.patience)
            .await?;
        let options = *options;
        if let Some(entry) = self.enter()? {
            return self.increment(permit, entry, options.time).await;
        }
        if let Some(busy) = self.join_after_busy(last_before_permit, options) {
            return Ok(Reply::Refused(busy));
        }
        let mut releasing = self.become_sender(options);
        loop {
            let sent_at = shared.clock.now();
            let is_covered = self.is_covered_by_parent();
            let response = self.submit(SendOptions {
                is_covered,
                ..options
            });
            let reply = permit.run(response).await?.into_result()?;
            if is_covered && !self.is_covered_by_parent() {
                // The script also grants a free lock, so this may be a new hold within a grace.
                self.give_up_reply(reply);
                permit.finish();
                return Ok(Reply::Retry);
            }
            match self.on_reply(reply, sent_at, releasing.is_empty())? {
                Reply::Refused(Acquired::Busy(_)) if !releasing.is_empty() => {}
                reply => {
                    permit.finish();
                    return Ok(reply);
                }
            }
            let releases = releasing
                .drain(..)
                .map(|id| id.finish(Arc::clone(shared), options.time));
            let finished = Box::pin(try_join_all(releases.collect()));
            permit.run(finished).await??;
        }
    }

    /// Returns an entry in the owner's hold, if it has a valid one.
    fn enter(&mut self) -> Result<Option<OwnedHold>> {
        let kind = self.request.kind;
        match std::mem::replace(&mut self.role, Role::Left) {
            Role::Entry(entry) if entry.hold().is_active() => return Ok(Some(entry)),
            caller @ Role::Caller(..) => self.role = caller,
            // A read that was pending when this call began may have been granted by now.
            Role::New
                if kind == Kind::Write
                    && self.has_sibling
                    && matches!(self.limit, WaitLimit::Unbounded { .. }) =>
            {
                check_upgrade_in(self.engine, &self.state, &self.request.name)?;
            }
            Role::New | Role::Entry(_) | Role::Left => {}
        }
        let mut ids = self.state.ids.lock();
        let Some(held) = ids.held(kind).filter(|held| held.hold.is_active()) else {
            return Ok(None);
        };
        held.entries += 1;
        self.role = Role::Left;
        Ok(Some(
            OwnedHold::new(self.engine, Arc::clone(&held.hold)).into_entry(&self.state),
        ))
    }

    /// Raises the count in the store for `entry`.
    async fn increment(
        &mut self,
        mut permit: RequestPermit<'_>,
        entry: OwnedHold,
        time: RequestTime,
    ) -> Result<Reply, Interrupted> {
        let term = self.request.term;
        let reentrant = entry.reentrant(&self.state);
        // The request owns the entry, so that a preempted call does not keep the lock held.
        let requests = Box::pin(async move {
            let shared = &entry.engine.shared;
            let is_held = match reentrant.increment(shared, term, time).await.into_result() {
                Err(error) => reentrant
                    .check_replaced(shared, error)
                    .await
                    .map(|()| false),
                is_held => is_held,
            };
            (entry, is_held)
        });
        match permit.run(requests).await? {
            (entry, Ok(true)) => {
                permit.finish();
                recovery::on_reentry(&entry.hold().spec, term);
                // A shorter lease leaves the next renewal due, and that may be in flight already.
                if term.ttl() >= entry.hold().term().ttl() {
                    self.engine.watchdog.reschedule(entry.hold());
                }
                Ok(Reply::Reentered(entry))
            }
            (_, Ok(false)) => Ok(Reply::Retry),
            (entry, Err(error)) => {
                self.role = Role::Entry(entry);
                Err(error.into())
            }
        }
    }

    /// Returns the busy reply to a sibling's request after number `known`, if this call would have
    /// sent the same one. Many waiters then need at most two round trips.
    fn join_after_busy(&mut self, known: RequestNumber, options: SendOptions) -> Option<Acquired> {
        let mut ids = self.state.ids.lock();
        let acquiring = ids.acquiring(self.request.kind)?;
        let LatestRequest::Busy(number, reply) = acquiring.latest else {
            return None;
        };
        let pending = &acquiring.pending;
        let is_same = pending.upgrades == self.request.upgrades
            && (options.enqueue.is_none() || pending.is_recorded());
        (number > known && is_same).then(|| {
            self.role.join(acquiring, None);
            reply
        })
    }

    /// Gives up the IDs that would make the request fail, and makes this call the sender of the owner's
    /// ID. Returns the `Releasing` IDs.
    fn become_sender(&mut self, options: SendOptions) -> Vec<Arc<Releasing>> {
        let ids = &mut *self.state.ids.lock();
        if let Some(ended) = ids.held(self.request.kind) {
            debug_assert!(!ended.hold.is_active());
            let hold = Arc::clone(&ended.hold);
            if hold.is_detached() {
                ids.remove(hold.spec.kind);
            } else {
                let releasing = Releasing::new(&self.state, &hold.spec);
                ids.release(&releasing);
                release_after(self.engine, &hold, None, Some(releasing));
            }
        }
        let obstacles = ids
            .pending()
            .filter(|pending| self.is_obstacle(pending, options));
        for mode in Vec::from_iter(obstacles.map(|pending| pending.spec.kind)) {
            self.give_up(ids, mode);
        }
        let request = self.request;
        if ids.acquiring(request.kind).is_none() {
            ids.begin(prepare(
                self.engine,
                request,
                &request.name,
                options.enqueue,
            ));
        }
        ids.last_request += 1;
        let number = ids.last_request;
        let acquiring = ids.acquiring(request.kind).expect(SENDER_KEEPS_ID);
        self.role.join(acquiring, Some(number));
        acquiring.latest = LatestRequest::Sent(number);
        // A sibling that needs the permit should preempt this call first, because that keeps the ID.
        acquiring.sender = self.caller.with_patience(self.patience.doubled());
        self.state.watch(ids, &self.engine.stalls);
        self.parent = self.parent_in(ids);
        ids.releasing()
    }

    fn is_obstacle(&self, pending: &PendingHold, options: SendOptions) -> bool {
        if pending.spec.kind != self.request.kind {
            return pending.is_unresolved() || matches!(pending.stored, Stored::Intent { .. });
        }
        // Writers share an ID and its intent. An upgrade has no intent, so it must not withdraw one.
        pending.upgrades != self.request.upgrades
            // A preferred writer has recorded an intent under this ID, and has then left. If a writer
            // that records none acquired with that ID, the intent would stay and keep readers out.
            || (pending.spec.records_intent && pending.enqueue.or(options.enqueue).is_none())
            // A fenced retry of an unfenced grant would return the previous holder's token.
            || (pending.is_unresolved() && !self.has_settings_of(&pending.spec))
    }

    fn has_settings_of(&self, spec: &HoldSpec) -> bool {
        spec.term == self.request.term && spec.settings == self.request.settings
    }

    /// Ends the `Acquiring` state of `mode`. Its other callers start again with a fresh ID.
    fn give_up(&self, ids: &mut Ids, mode: Kind) {
        let Some(Acquiring { pending, .. }) = ids.acquiring(mode) else {
            return;
        };
        if pending.needs_rollback() {
            let releasing = Releasing::new(&self.state, &pending.spec);
            roll_back(
                self.engine,
                pending.spec.clone(),
                Some(Arc::clone(&releasing)),
            );
            ids.release(&releasing);
        } else {
            // A grant that has met a shutdown has its own release.
            if !matches!(pending.stored, Stored::Accepted) {
                pending.spec.unregister();
            }
            ids.remove(mode);
        }
        self.state.changed.notify_waiters();
    }

    /// Gives up the owner's ID if the store may have granted this call's request. A sibling that has
    /// sent a request since decides for itself.
    pub(super) fn give_up_if_unresolved(&self) -> bool {
        let ids = &mut *self.state.ids.lock();
        let may_be_granted = self.joined(ids).is_some_and(|acquiring| {
            self.role.is_sender(acquiring) && acquiring.pending.is_unresolved()
        });
        if may_be_granted {
            self.give_up(ids, self.request.kind);
        }
        may_be_granted
    }

    /// Returns `true` if the last read request has named a write hold whose lease is still valid.
    fn has_valid_parent(&self, ids: &mut Ids) -> bool {
        self.parent.is_some() && ids.holds(Kind::Write) && ids.hold_id(Kind::Write) == self.parent
    }

    /// Returns `true` if a write hold covers this read, and the client has a failover grace.
    fn is_covered_by_parent(&self) -> bool {
        self.engine.shared.longest_lease.is_some()
            && self.has_valid_parent(&mut self.state.ids.lock())
    }

    /// Submits a request for the owner's ID, with this call's settings.
    fn submit(&self, options: SendOptions) -> Response<Acquired> {
        let request = self.request;
        let mut ids = self.state.ids.lock();
        let pending = &mut self.joined(&mut ids).expect(SENDER_KEEPS_ID).pending;
        let spec = &mut pending.spec;
        let adds_intent =
            options.enqueue.is_some() && request.kind == Kind::Write && !spec.records_intent;
        if adds_intent || !self.has_settings_of(spec) {
            spec.unregister();
            spec.file = None;
            spec.records_intent |= adds_intent;
            register(self.engine, request, spec);
        }
        // A call that does not wait keeps the place of those that do.
        pending.enqueue = pending.enqueue.or(options.enqueue);
        let options = options.for_hold(pending);
        pending.submit(&self.engine.shared.store, self.parent.as_ref(), options)
    }

    fn on_reply(&self, reply: Acquired, sent_at: Timestamp, was_only_id: bool) -> Result<Reply> {
        let engine = self.engine;
        let ids = &mut *self.state.ids.lock();
        let number = ids.last_request;
        let acquiring = self.joined(ids).expect(SENDER_KEEPS_ID);
        let refusal = match acquiring
            .pending
            .on_reply(&engine.shared, &engine.heartbeats, reply)
        {
            busy @ Acquired::Busy(_) => {
                if was_only_id {
                    acquiring.latest = LatestRequest::Busy(number, busy);
                }
                return Ok(Reply::Refused(busy));
            }
            Acquired::Held(token) => match self.accept(&mut acquiring.pending, sent_at, token) {
                Ok(Some(mut grant)) => {
                    ids.grant(grant.hold.hold());
                    grant.hold = grant.hold.into_entry(&self.state);
                    self.state.changed.notify_waiters();
                    return Ok(Reply::Granted(grant, sent_at));
                }
                Ok(None) => Ok(Reply::Expired),
                Err(error) => Err(error),
            },
            other => Ok(Reply::Refused(other)),
        };
        self.give_up(ids, self.request.kind);
        refusal
    }

    /// Turns a grant into a hold, unless its lease has expired. The owner's state keeps its copy of the ID.
    fn accept(
        &self,
        pending: &mut PendingHold,
        sent_at: Timestamp,
        token: Option<Token>,
    ) -> Result<Option<Grant>> {
        let now = self.engine.shared.clock.now();
        let Some(lease) = pending.accept(sent_at, now) else {
            return Ok(None);
        };
        let (spec, extra) = (pending.spec.clone(), pending.extra.clone());
        Grant::new(self.engine, spec, extra, &lease, token, now).map(Some)
    }

    /// Rolls back whatever `reply` has granted.
    fn give_up_reply(&self, reply: Acquired) {
        let engine = self.engine;
        let ids = &mut *self.state.ids.lock();
        let pending = &mut self.joined(ids).expect(SENDER_KEEPS_ID).pending;
        pending.on_reply(&engine.shared, &engine.heartbeats, reply);
        self.give_up(ids, self.request.kind);
    }

    /// Stops being a caller of the owner's ID.
    fn leave(&self, ids: &mut Ids) {
        let Some(acquiring) = self.joined(ids) else {
            return;
        };
        acquiring.callers -= 1;
        let is_sender = self.role.is_sender(acquiring);
        let may_be_granted = is_sender && acquiring.pending.is_unresolved();
        // The other callers must not refresh this writer's intent. They record their own, if any.
        let has_intent = self.request.intent_ttl().is_some() && self.limit.may_wait();
        acquiring.pending.enqueue.take_if(|_| has_intent);
        if acquiring.callers == 0
            || (may_be_granted && acquiring.pending.queue().is_none())
            || (has_intent && matches!(acquiring.latest, LatestRequest::Busy(..)))
        {
            self.give_up(ids, self.request.kind);
        } else if is_sender {
            // In a fair lock, a rollback would cost the other callers their place.
            acquiring.latest = LatestRequest::Needed;
            self.state.changed.notify_waiters();
        }
    }

    /// Leaves, and waits briefly until the store has removed the owner's queue entry or intent.
    pub(super) async fn dequeue(&mut self) {
        let was_recorded = self.with_pending(PendingHold::is_recorded) == Some(true);
        self.leave(&mut self.state.ids.lock());
        self.role = Role::Left;
        if was_recorded {
            let shared = &self.engine.shared;
            let mut rollback = OwnReleases::Unchecked;
            rollback.before_request(shared, self.request);
            let deadline = shared.clock.now().after(MIN_ROLLBACK_TIME);
            shared
                .clock
                .timeout_at(deadline, rollback.wait(shared, self.request))
                .await;
        }
    }
}

impl Role {
    /// Returns `true` if the latest request for the ID is this call's, and has no reply.
    fn is_sender(&self, acquiring: &Acquiring) -> bool {
        matches!(*self, Self::Caller(_, Some(number)) if acquiring.latest == LatestRequest::Sent(number))
    }

    fn join(&mut self, acquiring: &mut Acquiring, request: Option<RequestNumber>) {
        let id = &acquiring.pending.spec.id;
        if !matches!(self, Self::Caller(joined, _) if joined == id) {
            acquiring.callers += 1;
        }
        *self = Self::Caller(id.clone(), request);
    }
}

impl Drop for OwnerCall<'_> {
    fn drop(&mut self) {
        let mut ids = self.state.ids.lock();
        ids.calls -= 1;
        self.leave(&mut ids);
    }
}

/// Rejects an unbounded wait for the write lock while `owner` holds only the read lock.
pub(crate) fn check_upgrade(engine: &Engine, owner: &Owner, name: &Name) -> Result<()> {
    check_upgrade_in(engine, &engine.owners.state(owner, name), name)
}

fn check_upgrade_in(engine: &Engine, state: &OwnerState, name: &Name) -> Result<()> {
    let mut ids = state.ids.lock();
    if ids.holds(Kind::Read) && !ids.holds(Kind::Write) {
        return Err(Error::config(format!(
            "the owner holds a read lock on {:?}, so waiting for the write lock would deadlock; \
             release the read lock first, or use `try_upgrade`",
            engine.strip_prefix(name)
        )));
    }
    Ok(())
}
