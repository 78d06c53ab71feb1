//! Releases a hold, either for a caller that awaits the result or in the background.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::FutureExt;
use tracing::{Instrument, Span};

use super::hand_off::HandOff;
use super::job_run::OutcomeWrite;
use crate::engine::base::delayed_releases::DelayedRelease;
use crate::engine::base::dispatch;
use crate::engine::base::exit::{EXIT_TIMEOUT, warn_unreleased_lock};
use crate::engine::base::kind::Kind;
use crate::engine::base::reaper::PendingRelease;
use crate::engine::base::retry::retry;
use crate::engine::base::shared::Shared;
use crate::engine::base::shutdown::ShutdownReason;
use crate::engine::base::spec::HoldSpec;
use crate::engine::hold::Hold;
use crate::engine::hold::reentrancy::ReentrantHold;
use crate::engine::hold::watchdog::Watchdog;
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::{Backoff, Timestamp, Ttl};
use crate::op::reply::Released;
use crate::store::{Outcome, Purpose, Response};
use crate::telemetry::{ReleaseOutcome, ReleasedBy, log};

/// Marks `hold` as released and stops renewing it. This must precede the release request, or a
/// renewal that follows the request would report a loss.
pub(crate) fn stop_renewal(engine: &Engine, hold: &Hold) {
    hold.mark_released();
    engine.watchdog.unwatch(hold);
}

/// Releases `hold`, retrying until the call timeout. Fails with [`Error::Lost`] if it was lost.
///
/// Returns the result, and whether the store certainly has nothing left of the hold. If not, the
/// caller must release it [in the background](release_in_background).
pub(super) async fn release(engine: &Engine, hold: &Hold) -> (Result<()>, bool) {
    let (shared, spec) = (&*engine.shared, &hold.spec);
    stop_renewal(engine, hold);
    if let Err(lost) = hold.check_not_lost() {
        return (Err(lost), false);
    }
    let span = shared.telemetry.release_span(&spec.name, &spec.id);
    let requests = pin!(send_release(engine, hold).instrument(span.clone()));
    let result = shared.shutdown.while_open(requests).await;
    let outcome = match &result {
        Ok(()) => ReleaseOutcome::Freed,
        Err(Error::Lost(_)) => ReleaseOutcome::Lost,
        Err(_) => ReleaseOutcome::Unconfirmed,
    };
    let telemetry = &shared.telemetry;
    telemetry.released(&span, &spec.name, &spec.id, ReleasedBy::Caller, outcome);
    let is_complete = outcome != ReleaseOutcome::Unconfirmed && !spec.in_flight.is_pending();
    if is_complete {
        spec.unregister();
    }
    (result, is_complete)
}

/// Submits the release of a granted hold, for which the store may use native commands.
///
/// Retries use them too. A connection can end between the delete and the publish, and unlike the
/// script, the native commands publish even if the hold is already gone. A new connection releases
/// a plain lock with the script, but its waiters also poll.
fn submit_granted(
    shared: &Shared,
    spec: &HoldSpec,
    hand_off: Option<&HandOff>,
    deadline: Timestamp,
) -> Response<Released> {
    let mut options = spec.options(deadline);
    options.optimistic = true;
    options.purpose = Purpose::Release;
    let response = dispatch::release(&shared.store, spec, options);
    if let Some(hand_off) = hand_off {
        hand_off.on_submitted();
    }
    response
}

async fn send_release(engine: &Engine, hold: &Hold) -> Result<()> {
    let shared = &*engine.shared;
    let (spec, call_deadline) = (&hold.spec, shared.call_deadline());
    // If a request loses its reply, the retry finds the lock gone. That is not a loss, provided
    // that the first request was sent while the lease was valid.
    let may_have_freed = AtomicBool::new(false);
    let hand_off = HandOff::begin(engine, spec.kind, &spec.name);
    let attempt = || async {
        let lease_deadline = Some(hold.deadline()).filter(|&end| shared.clock.is_before(end));
        let deadline = lease_deadline.map_or(call_deadline, |end| end.min(call_deadline));
        let outcome = submit_granted(shared, spec, hand_off.as_ref(), deadline).await;
        if lease_deadline.is_some() && matches!(outcome, Outcome::Unknown(_)) {
            may_have_freed.store(true, Ordering::Relaxed);
        }
        outcome
    };
    let reply = retry(shared.clock, call_deadline, attempt).await?;
    if let Some(hand_off) = hand_off {
        hand_off.on_reply(shared, &spec.name, reply);
    }
    match reply {
        Released::Freed {
            subscribers: Some(_),
        } => Ok(()),
        Released::Freed { subscribers: None } => {
            log!(
                warn,
                "cannot publish the release notification, so waiters may be delayed; check the \
                 user's ACL permissions for pub/sub",
                lock = spec.name.as_str()
            );
            Ok(())
        }
        Released::Gone if may_have_freed.load(Ordering::Relaxed) => Ok(()),
        Released::Gone | Released::StillHeld => {
            let reason = LossReason::NotInStore;
            shared.telemetry.lost(&spec.name, &spec.id, reason);
            Err(reason.into())
        }
    }
}

/// Submits the release of `hold`, and leaves the reply and any retries to the reaper.
pub(crate) fn release_in_background(engine: &Engine, hold: &Hold) {
    release_after(engine, hold, None);
}

/// Like [`release_in_background`], but first waits for the write of a job's `outcome`.
pub(super) fn release_after(engine: &Engine, hold: &Hold, outcome: Option<OutcomeWrite>) {
    // Count the release before the hold ends: a closed client disconnects when its last hold has
    // ended and no release is pending.
    let mut release = BackgroundRelease::new(engine, hold.spec.clone(), hold.max_ttl());
    stop_renewal(engine, hold);
    release.is_held = hold.loss().is_none();
    release.hand_off = HandOff::begin(engine, hold.spec.kind, hold.name());
    release.after = outcome;
    release.start(engine);
}

/// Undoes an acquire request whose reply the caller will not use.
///
/// The request's response must have been dropped, so that it sends nothing after this release.
pub(crate) fn roll_back(engine: &Engine, spec: HoldSpec) {
    let ttl = spec.initial_ttl();
    BackgroundRelease::new(engine, spec, ttl).start(engine);
}

struct BackgroundRelease {
    shared: Arc<Shared>,
    spec: HoldSpec,
    started_at: Timestamp,
    /// How long the store keeps the hold, unless another hold extends its key.
    ttl: Duration,
    watchdog: Arc<Watchdog>,
    /// `false` for a rollback or a lost hold, which must not publish unless it frees the lock.
    is_held: bool,
    hand_off: Option<HandOff>,
    after: Option<OutcomeWrite>,
    /// `None` once the release has finished.
    pending: Option<PendingRelease>,
}

struct FirstRequest {
    /// `None` if it must follow a job's outcome.
    response: Option<Response<Released>>,
    /// Exists if a later request can overtake this one.
    delayed: Option<DelayedRelease>,
}

impl BackgroundRelease {
    fn new(engine: &Engine, spec: HoldSpec, ttl: Ttl) -> Self {
        Self {
            shared: Arc::clone(&engine.shared),
            spec,
            started_at: engine.shared.clock.now(),
            ttl: ttl.as_duration(),
            watchdog: Arc::clone(&engine.watchdog),
            is_held: false,
            hand_off: None,
            after: None,
            pending: Some(engine.reaper.pending_release()),
        }
    }

    /// Submits the first request or counts it as delayed, so that it precedes the next acquire.
    fn start(self, engine: &Engine) {
        let (spec, deadline) = (&self.spec, self.started_at.after(self.ttl));
        let span = self.shared.telemetry.release_span(&spec.name, &spec.id);
        let is_delayed = self.after.is_some() || !self.shared.store.queues_at_once(&spec.name);
        let delayed = is_delayed.then(|| self.shared.delayed_releases.add(&spec.name));
        let submit = || self.submit(self.hand_off.as_ref(), deadline);
        let response = self.after.is_none().then(submit);
        let run = self.run(FirstRequest { response, delayed }, deadline, span.clone());
        engine.reaper.spawn(run.instrument(span));
    }

    async fn run(mut self, first: FirstRequest, deadline: Timestamp, span: Span) {
        let hand_off = self.hand_off.take();
        let (shared, spec) = (&self.shared, &self.spec);
        let requests = async {
            if let Some(outcome) = &self.after {
                outcome.ended().await;
            }
            let submit = || self.submit(hand_off.as_ref(), deadline);
            let response = first.response.unwrap_or_else(submit);
            let reply = self.retry(response, first.delayed, deadline).await;
            if let Some((hand_off, reply)) = hand_off.zip(reply) {
                hand_off.on_reply(shared, &spec.name, reply);
            }
            let repeated = spec.in_flight.is_pending() && self.repeat_for_delayed_acquire().await;
            reply.is_some() || repeated
        };
        let confirmed = tokio::select! {
            biased;
            confirmed = requests => confirmed,
            // Permits without a lease never expire, so their rollback keeps all of its retries.
            () = close_timeout(shared), if spec.kind.has_lease() => {
                warn_unreleased_lock(&spec.name, &Error::Timeout(shared.call_timeout));
                false
            }
        };
        let mut pending = self.pending.take();
        let outcome = if confirmed {
            pending.iter_mut().for_each(PendingRelease::confirm);
            ReleaseOutcome::Freed
        } else {
            ReleaseOutcome::Unconfirmed
        };
        let telemetry = &shared.telemetry;
        telemetry.released(&span, &spec.name, &spec.id, ReleasedBy::Reaper, outcome);
    }

    fn submit(&self, hand_off: Option<&HandOff>, deadline: Timestamp) -> Response<Released> {
        if self.is_held {
            submit_granted(&self.shared, &self.spec, hand_off, deadline)
        } else {
            dispatch::release(&self.shared.store, &self.spec, self.spec.options(deadline))
        }
    }

    /// Retries until the store has replied to a release.
    async fn retry(
        &self,
        first: Response<Released>,
        delayed: Option<DelayedRelease>,
        mut deadline: Timestamp,
    ) -> Option<Released> {
        let outcome = first.await;
        if let Outcome::Done(reply) = outcome {
            return Some(reply);
        }
        let _delayed = self.shared.delayed_releases.add(&self.spec.name);
        drop(delayed);
        let (clock, mut failed) = (
            self.shared.clock,
            Some(std::future::ready(outcome).left_future()),
        );
        let mut has_warned = false;
        let result = loop {
            let resubmit = || self.submit(None, deadline).right_future();
            let attempt = || failed.take().unwrap_or_else(resubmit);
            let result = retry(clock, deadline, attempt).await;
            match &result {
                Ok(_) | Err(Error::Closed(_)) => break result,
                Err(error) if !error.is_retryable() && !has_warned => {
                    has_warned = true;
                    log!(
                        warn,
                        "release rejected; the lock may stay held until its lease expires",
                        lock = self.spec.name.as_str(),
                        error
                    );
                }
                Err(_) => {}
            }
            if !self.is_kept_alive() {
                break result;
            }
            let next_attempt = clock.now().after(Backoff::RETRY.delay(u32::MAX));
            clock.sleep_until(next_attempt).await;
            deadline = next_attempt.after(self.ttl);
        };
        if matches!(result, Err(Error::Closed(_))) && !self.shared.store.is_disconnected() {
            // The runtime is shutting down, and is about to drop this task.
            std::future::pending::<()>().await;
        }
        result.ok()
    }

    /// Returns `true` if the hold would outlast its TTL. A write hold has no expiry of its own, so
    /// it lasts for as long as this client renews a read hold in the same key.
    fn is_kept_alive(&self) -> bool {
        self.spec.kind == Kind::Write && self.watchdog.has_hold_of(&self.spec.name)
    }

    /// Repeats the release a few times, and returns `true` if the last one got a reply.
    ///
    /// An acquire that is delayed on an older connection can execute after the first release. The
    /// store kills that connection, but the acquire may run just before, or the server may refuse
    /// `CLIENT KILL`.
    async fn repeat_for_delayed_acquire(&self) -> bool {
        let (clock, started) = (self.shared.clock, self.shared.clock.now());
        let step = Duration::from_secs(1).min(self.ttl / 3);
        let mut confirmed = false;
        for delay in [Duration::ZERO, step, (step * 3).min(self.ttl / 2)] {
            clock.sleep_until(started.after(delay)).await;
            let outcome = self.submit(None, self.shared.call_deadline()).await;
            confirmed = matches!(outcome, Outcome::Done(_));
        }
        confirmed
    }
}

/// Moves the release to the renewal thread if the client's runtime has dropped it unfinished.
impl Drop for BackgroundRelease {
    fn drop(&mut self) {
        let (shared, spec) = (&self.shared, &self.spec);
        let unfinished = self.pending.take();
        let unfinished = unfinished.filter(|_| !shared.store.is_disconnected());
        if unfinished.is_some() && shared.exit.was_flushed(self.started_at) {
            warn_unreleased_lock(&spec.name, &Error::Timeout(shared.call_timeout));
        } else if let Some(pending) = unfinished
            && let Some(runtime) = shared.store.renewal_runtime()
        {
            let after = self.after.take();
            let release = release_after_shutdown(Arc::clone(shared), spec.clone(), after, pending);
            return shared.exit.wait_for(&spec.name, |result| {
                runtime.spawn(async move { result.send(release.await) });
            });
        }
        // If the store still has the hold, the TTL ends it, on the local store too.
        spec.unregister();
    }
}

/// Releases a hold whose client's runtime has shut down. The process is probably about to exit, so
/// this does not wait for a store that is down.
async fn release_after_shutdown(
    shared: Arc<Shared>,
    spec: HoldSpec,
    after: Option<OutcomeWrite>,
    mut pending: PendingRelease,
) -> Result<()> {
    if let Some(outcome) = after {
        outcome.ended().await;
    }
    let mut options = spec.options(shared.clock.now().after(EXIT_TIMEOUT));
    options.fail_fast = true;
    let attempt = || async {
        match dispatch::release(&shared.store, &spec, options.clone()).await {
            Outcome::NotExecuted(error) => Outcome::Done(Err(error)),
            outcome => outcome.map(Ok),
        }
    };
    let result = retry(shared.clock, options.deadline, attempt).await;
    spec.unregister();
    result??;
    pending.confirm();
    Ok(())
}

/// Lowers the stored count of a hold that still has other entries.
pub(super) fn reconcile_in_background(engine: &Engine, reentrant: Arc<ReentrantHold>) {
    let (shared, mut pending) = (Arc::clone(&engine.shared), engine.reaper.pending_release());
    engine.reaper.spawn(async move {
        let hold = &reentrant.hold;
        let deadline = shared.clock.now().after(hold.max_ttl().as_duration());
        let requests = async {
            reentrant.reconcile(&shared, deadline).await?;
            reentrant.recheck_stale_requests(&shared, deadline).await
        };
        tokio::select! {
            biased;
            result = requests => match result {
                Ok(()) => pending.confirm(),
                Err(error) => log!(
                    warn,
                    "cannot decrement the hold count; the final release will clear it",
                    lock = hold.name().as_str(),
                    error
                ),
            },
            () = close_timeout(&shared) => {}
        }
    });
}

/// Waits until `close` has been called, and then for one call timeout.
///
/// Never returns for a client that was only dropped: its last handle is often a guard, whose
/// release must survive an outage like any other.
async fn close_timeout(shared: &Shared) {
    if shared.shutdown.triggered().await != ShutdownReason::CloseCalled {
        return std::future::pending().await;
    }
    shared.clock.sleep_until(shared.call_deadline()).await;
}
