//! Releases a hold for a caller that awaits the result.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;

use super::hand_off::HandOff;
use crate::engine::context::retry::retry;
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::slot::Releasing;
use crate::engine::send::replaced::is_replaced;
use crate::engine::send::{custody, dispatch};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::op::reply::Released;
use crate::store::{Purpose, RequestOptions, Response};
use crate::telemetry::{ReleaseOutcome, ReleasedBy, in_span, log};

/// Marks `hold` as released and stops renewing it. This must precede the release request, or a
/// renewal that follows the request would report a loss. Returns an earlier loss.
pub(crate) fn stop_renewal(engine: &Engine, hold: &Hold) -> Option<LossReason> {
    let loss = hold.mark_released();
    engine.watchdog.unwatch(hold);
    loss
}

/// Releases `hold`, retrying until the call timeout. Fails with [`Error::Lost`] if it was lost.
///
/// Returns the result, and whether the store certainly has nothing left of the hold. If not, the
/// caller must release it [in the background](super::background).
pub(super) async fn release(
    engine: &Engine,
    hold: &Hold,
    in_slot: Option<&Releasing>,
) -> (Result<()>, bool) {
    let shared = &*engine.shared;
    let spec = &hold.spec;
    if let Some(loss) = stop_renewal(engine, hold) {
        return (Err(loss.into()), false);
    }
    let span = shared.telemetry.release_span(&spec.name, &spec.id);
    let requests = pin!(send_release(engine, hold, in_slot));
    let requests = pin!(in_span(&span, requests));
    let result = shared.call(requests).await;
    let outcome = report_release(shared, &span, spec, result.as_ref().err());
    let is_complete = outcome != ReleaseOutcome::Unconfirmed && !spec.in_flight.is_pending();
    if is_complete {
        spec.unregister();
        custody::on_release(shared, spec);
    }
    (result, is_complete)
}

/// Records the result of a release that a caller has awaited.
pub(in crate::engine) fn report_release(
    shared: &Shared,
    span: &tracing::Span,
    spec: &HoldSpec,
    error: Option<&Error>,
) -> ReleaseOutcome {
    let outcome = match error {
        None => ReleaseOutcome::Freed,
        Some(Error::Lost(_)) => ReleaseOutcome::Lost,
        Some(_) => ReleaseOutcome::Unconfirmed,
    };
    let telemetry = &shared.telemetry;
    telemetry.released(span, &spec.name, &spec.id, ReleasedBy::Caller, outcome);
    outcome
}

/// Submits the release of a granted hold, for which the store may use native commands.
///
/// Retries use them too. A connection can end between the delete and the publish, and unlike the
/// script, the native commands publish even if the hold is already gone. A new connection releases
/// a plain lock with the script, but its waiters also poll.
pub(super) fn submit_granted(
    shared: &Shared,
    spec: &HoldSpec,
    hand_off: Option<&HandOff>,
    mut options: RequestOptions,
) -> Response<Released> {
    options.optimistic = true;
    options.is_hand_off = hand_off.is_some_and(HandOff::may_be_silent);
    options.purpose = Purpose::Release;
    let response = dispatch::release(&shared.store, spec, options);
    if let Some(hand_off) = hand_off {
        hand_off.on_submitted();
    }
    response
}

async fn send_release(engine: &Engine, hold: &Hold, in_slot: Option<&Releasing>) -> Result<()> {
    let shared = &*engine.shared;
    let spec = &hold.spec;
    let now = shared.clock.now();
    let call_deadline = now.after(shared.call_timeout);
    // If a request loses its reply, the retry finds the lock gone. That is not a loss, provided
    // that the first request was sent while the lease was valid.
    let may_have_freed = AtomicBool::new(false);
    let hand_off = HandOff::begin(engine, hold, now);
    let mut started_at = Some(now);
    let attempt = || {
        let now = started_at.take().unwrap_or_else(|| shared.clock.now());
        let lease_deadline = Some(hold.deadline()).filter(|&end| now < end);
        let deadline = lease_deadline.map_or(call_deadline, |end| end.min(call_deadline));
        let mut options = spec.options(deadline);
        options.is_awaited = true;
        let response = submit_granted(shared, spec, hand_off.as_ref(), options);
        let may_have_freed = &may_have_freed;
        response.inspect(move |outcome| {
            if lease_deadline.is_some() && outcome.is_in_doubt() {
                may_have_freed.store(true, Ordering::Relaxed);
            }
        })
    };
    let reply = match retry(shared.clock, call_deadline, attempt).await {
        Err(error) if is_replaced(shared, spec, &error).await => Released::Gone,
        reply => reply?,
    };
    on_release_reply(engine, spec, hand_off, reply);
    match reply {
        Released::Freed { .. } | Released::HandedOff => Ok(()),
        Released::Gone if may_have_freed.load(Ordering::Relaxed) => Ok(()),
        Released::Gone if in_slot.is_some_and(|id| id.was_found.load(Ordering::SeqCst)) => Ok(()),
        Released::Gone | Released::StillHeld => {
            let reason = LossReason::NotInStore;
            shared.telemetry.lost(&spec.name, &spec.id, reason);
            Err(reason.into())
        }
    }
}

/// Tells the hand-off who was notified, and warns if nobody could be.
pub(in crate::engine) fn on_release_reply(
    engine: &Engine,
    spec: &HoldSpec,
    hand_off: Option<HandOff>,
    reply: Released,
) {
    let shared = &engine.shared;
    if let Some(hand_off) = hand_off {
        hand_off.on_reply(&engine.turns, shared.clock, &spec.name, reply);
    }
    if matches!(reply, Released::Freed { subscribers: None })
        && shared.repeats.is_first("publish_denied")
    {
        log!(
            warn,
            publish_denied,
            "cannot publish the release notification, so waiters may be delayed; check the user's \
             ACL permissions for pub/sub",
            lock = spec.name.as_str()
        );
    }
}
