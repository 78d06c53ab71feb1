//! The steps of a release, whether a caller awaits it, a task sends it, or it commits a value.
//!
//! 1. [`Release::begin`] stops the renewal, opens the span and prepares the hand-off.
//! 2. The caller sends its request, with its own retry policy.
//! 3. [`Release::on_reply`] completes the hand-off, and decides whether the hold was lost.
//! 4. [`Release::finish`] reports the outcome, and removes what else the hold has.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::{BoxFuture, FutureExt, OptionFuture};
use tracing::Span;

use super::hand_off::HandOff;
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::quorum_loss::{QuorumLoss, report_loss};
use crate::engine::owner::state::Releasing;
use crate::engine::send::{custody, dispatch};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::state::Engine;
use crate::engine::wait::turns::Turns;
use crate::model::Timestamp;
use crate::model::lease::LossReason;
use crate::model::roster::Restore;
use crate::op::reply::Released;
use crate::store::{Outcome, Purpose, RequestOptions, Response};
use crate::telemetry::{ReleaseOutcome, ReleasedBy, log};

/// Marks `hold` as released and stops renewing it. This must precede the release request, or a
/// renewal that follows the request would report a loss. Returns an earlier loss.
pub(crate) fn stop_renewal(engine: &Engine, hold: &Hold) -> Option<LossReason> {
    let loss = hold.mark_released();
    engine.watchdog.unwatch(hold);
    loss
}

/// One release, from before its first request until its report.
pub(in crate::engine) struct Release {
    pub(in crate::engine) span: Span,
    by: ReleasedBy,
    target: Target,
    hand_off: Option<HandOff>,
    quorum: Option<Arc<QuorumLoss>>,
    /// An earlier request may have freed the hold while its lease was valid.
    may_have_freed: AtomicBool,
    outcome: ReleaseOutcome,
}

/// What a release removes, which decides what it means if the store has nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    /// A hold that is valid until this time.
    Hold(Timestamp),
    /// A hold whose loss has been reported.
    LostHold,
    /// Whatever an acquire request may have stored.
    Request,
}

impl Release {
    /// Begins the release of `hold`, unless it is lost.
    pub(in crate::engine) fn begin(
        engine: &Engine,
        hold: &Hold,
        by: ReleasedBy,
        now: Timestamp,
    ) -> Result<Self, LossReason> {
        if let Some(loss) = stop_renewal(engine, hold) {
            return Err(loss);
        }
        hold.spec.in_flight.reset_stayed_exclusive();
        Ok(Self {
            hand_off: HandOff::begin(engine, hold, now),
            quorum: hold.quorum(),
            may_have_freed: hold.release_has_begun.swap(true, Ordering::Relaxed).into(),
            ..Self::new(engine, &hold.spec, by, Target::Hold(hold.deadline()))
        })
    }

    /// Begins to remove what the store may still have of a lost hold.
    pub(super) fn after_loss(engine: &Engine, hold: &Hold, now: Timestamp) -> Self {
        Self {
            hand_off: HandOff::begin(engine, hold, now),
            ..Self::new(engine, &hold.spec, ReleasedBy::Reaper, Target::LostHold)
        }
    }

    /// Begins to undo an acquire request.
    pub(super) fn rollback(engine: &Engine, spec: &HoldSpec) -> Self {
        Self::new(engine, spec, ReleasedBy::Reaper, Target::Request)
    }

    fn new(engine: &Engine, spec: &HoldSpec, by: ReleasedBy, target: Target) -> Self {
        Self {
            span: engine.shared.telemetry.release_span(&spec.name, &spec.id),
            by,
            target,
            hand_off: None,
            quorum: None,
            may_have_freed: AtomicBool::new(false),
            outcome: ReleaseOutcome::Unconfirmed,
        }
    }

    /// Returns the end of the lease, if that is still valid `now`.
    pub(super) fn lease_end(&self, now: Timestamp) -> Option<Timestamp> {
        match self.target {
            Target::Hold(end) => (now < end).then_some(end),
            Target::LostHold | Target::Request => None,
        }
    }

    /// Submits the request that only releases.
    ///
    /// For a valid hold, the store may use native commands, also in a retry. A connection can end
    /// between the delete and the publish, and unlike the script, the native commands publish even if
    /// the hold is already gone. A new connection releases a plain lock with the script, but its
    /// waiters also poll.
    pub(super) fn submit(
        &self,
        shared: &Shared,
        spec: &HoldSpec,
        mut options: RequestOptions,
        hands_off: bool,
    ) -> Response<Released> {
        let is_held = matches!(self.target, Target::Hold(_));
        let hand_off = self.hand_off.as_ref().filter(|_| is_held && hands_off);
        options.purpose = Purpose::Release;
        options.optimistic |= is_held;
        options.is_recovery = !is_held;
        options.is_hand_off = hand_off.is_some_and(HandOff::may_be_silent);
        let response = dispatch::release(&shared.store, spec, options);
        if hand_off.is_some() {
            self.on_submitted();
        }
        response
    }

    /// Wakes the local waiters after a request that frees the lock has been submitted.
    pub(in crate::engine) fn on_submitted(&self) {
        if let Some(hand_off) = &self.hand_off {
            hand_off.on_submitted();
        }
    }

    /// Records the `outcome` of a request from `sent_at`. If that has freed the lock and lost its reply,
    /// the retry finds the lock gone. That is no loss, provided that the lease was valid at `sent_at`.
    pub(super) fn on_outcome(&self, outcome: &Outcome<Released>, sent_at: Timestamp) {
        if outcome.is_in_doubt() && self.lease_end(sent_at).is_some() {
            self.may_have_freed.store(true, Ordering::Relaxed);
        }
    }

    /// Applies the store's `reply`. Fails if that shows that the hold was lost.
    pub(in crate::engine) fn on_reply(
        &mut self,
        (shared, turns): (&Shared, &Turns),
        spec: &HoldSpec,
        releasing: Option<&Releasing>,
        reply: Released,
    ) -> Result<(), LossReason> {
        if let Some(hand_off) = self.hand_off.take() {
            hand_off.on_reply(turns, shared.clock, &spec.name, reply);
        }
        if reply == (Released::Freed { subscribers: None }) {
            warn_of_denied_publish(shared, spec);
        }
        let is_freed = match reply {
            Released::Freed { .. } | Released::HandedOff => true,
            Released::Gone | Released::StillHeld => {
                self.target == Target::Request
                    || self.may_have_freed.load(Ordering::Relaxed)
                    || spec.in_flight.has_stayed_exclusive(&spec.name, &spec.id)
                    || releasing.is_some_and(|id| id.was_found.load(Ordering::SeqCst))
            }
        };
        if is_freed {
            self.outcome = ReleaseOutcome::Freed;
            return Ok(());
        }
        self.outcome = ReleaseOutcome::Lost;
        let reason = match self.quorum {
            Some(_) => LossReason::NoMajority,
            None => LossReason::NotInStore,
        };
        // A guard is dropped, an outage delays its release, and the key expires. The lease has then
        // lasted for all of the work, and no caller gets an error.
        if self.by == ReleasedBy::Caller || self.lease_end(shared.clock.now()).is_some() {
            report_loss(&shared.telemetry, spec, self.quorum.as_deref(), reason);
        }
        Err(reason)
    }

    /// Returns `true` if the store has replied.
    pub(super) fn is_confirmed(&self) -> bool {
        self.outcome != ReleaseOutcome::Unconfirmed
    }

    /// Reports the outcome. Returns `true` if nothing is left of the hold, which needs a reply, and that
    /// no other release follows this one.
    pub(in crate::engine) fn finish(
        &self,
        shared: &Shared,
        spec: &HoldSpec,
        is_last: bool,
    ) -> bool {
        let (name, id) = (&spec.name, &spec.id);
        shared
            .telemetry
            .released(&self.span, name, id, self.by, self.outcome);
        let is_complete = is_last && self.is_confirmed();
        if is_complete {
            spec.unregister();
            custody::on_release(shared, spec);
            shared.recent_releases.record(spec, shared.clock);
        }
        is_complete
    }
}

/// Adds the permits of `spec` to the count if `reply` shows that the store may have evicted their set.
pub(super) fn return_evicted_permits<'a>(
    shared: &'a Shared,
    spec: &'a HoldSpec,
    reply: Option<Released>,
) -> OptionFuture<BoxFuture<'a, ()>> {
    let is_needed = reply == Some(Released::Gone)
        && spec.settings.size.is_some()
        && spec.in_flight.has_stayed_exclusive(&spec.name, &spec.id);
    let requests = || async move {
        let options = || RequestOptions {
            is_recovery: true,
            ..spec.options(shared.call_deadline())
        };
        let lease = (1, spec.initial_ttl());
        dispatch::restore(&shared.store, spec, lease, None, Restore::Once, options()).await;
        dispatch::release(&shared.store, spec, options()).await;
    };
    is_needed.then(|| requests().boxed()).into()
}

fn warn_of_denied_publish(shared: &Shared, spec: &HoldSpec) {
    if shared.repeats.is_first("publish_denied") {
        log!(
            warn,
            publish_denied,
            "cannot publish the release notification, so waiters may be delayed; check the user's \
             ACL permissions for pub/sub",
            lock = spec.name.as_str()
        );
    }
}
