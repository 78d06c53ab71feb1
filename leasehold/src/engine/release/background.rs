//! The releases that no caller awaits: of dropped guards, canceled acquires and failed releases.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::FutureExt;
use tracing::{Instrument, Span};

use super::before_release::OutcomeWrite;
use super::hand_off::HandOff;
use super::send::{stop_renewal, submit_granted};
use crate::engine::context::exit::warn_unreleased_lock;
use crate::engine::context::reaper::{Cleanup, Work};
use crate::engine::context::retry::{retry, retry_write};
use crate::engine::context::shared::Shared;
use crate::engine::context::shutdown::ShutdownReason;
use crate::engine::hold::Hold;
use crate::engine::hold::reentrancy::{Count, ReentrantHold};
use crate::engine::hold::slot::Releasing;
use crate::engine::hold::watchdog::Watchdog;
use crate::engine::send::replaced::is_replaced;
use crate::engine::send::{custody, dispatch};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::state::Engine;
use crate::engine::wait::turns::Turns;
use crate::error::{Error, Result};
use crate::model::{Backoff, Timestamp, Ttl};
use crate::op::reply::Released;
use crate::store::{Outcome, Purpose, Response};
use crate::telemetry::{ReleaseOutcome, ReleasedBy, log};

/// The longest scheduled delay between the first and the second repeat of a release.
const MAX_SECOND_REPEAT_DELAY: Duration = Duration::from_secs(1);

/// Submits the release of `hold`, and leaves the reply and any retries to the reaper.
pub(crate) fn release_in_background(engine: &Engine, hold: &Hold) {
    release_after(engine, hold, None, None);
}

/// Like [`release_in_background`], but first waits for the write of a job's `outcome`.
pub(in crate::engine) fn release_after(
    engine: &Engine,
    hold: &Hold,
    outcome: Option<OutcomeWrite>,
    in_slot: Option<Arc<Releasing>>,
) {
    // Count the release before the hold ends: a closed client disconnects when its last hold has
    // ended and no release is pending.
    let mut release = BackgroundRelease::new(engine, hold.spec.clone(), hold.max_ttl(), in_slot);
    release.is_held = stop_renewal(engine, hold).is_none();
    release.hand_off = HandOff::begin(engine, hold, engine.shared.clock.now());
    release.after = outcome;
    release.start(engine);
}

/// Undoes an acquire request whose reply the caller will not use.
///
/// The request's response must have been dropped, so that it sends nothing after this release.
pub(in crate::engine) fn roll_back(
    engine: &Engine,
    spec: HoldSpec,
    in_slot: Option<Arc<Releasing>>,
) {
    let ttl = spec.initial_ttl();
    BackgroundRelease::new(engine, spec, ttl, in_slot).start(engine);
}

struct BackgroundRelease {
    shared: Arc<Shared>,
    spec: HoldSpec,
    /// How long the store keeps the hold, unless another hold extends its key.
    ttl: Duration,
    watchdog: Arc<Watchdog>,
    turns: Arc<Turns>,
    /// `false` for a rollback or a lost hold, which must not publish unless it frees the lock.
    is_held: bool,
    hand_off: Option<HandOff>,
    after: Option<OutcomeWrite>,
    /// Exists if the hold has an owner.
    in_slot: Option<Arc<Releasing>>,
    /// `None` once the release has finished.
    cleanup: Option<Cleanup>,
}

impl BackgroundRelease {
    fn new(engine: &Engine, spec: HoldSpec, ttl: Ttl, in_slot: Option<Arc<Releasing>>) -> Self {
        let shared = Arc::clone(&engine.shared);
        let cleanup = shared
            .reaper
            .begin(Work::Release, &spec.name, shared.clock.now());
        Self {
            shared,
            spec,
            ttl: ttl.as_duration(),
            watchdog: Arc::clone(&engine.watchdog),
            turns: Arc::clone(&engine.turns),
            is_held: false,
            hand_off: None,
            after: None,
            in_slot,
            cleanup: Some(cleanup),
        }
    }

    /// Submits the first request. Until its reply, an acquire that finds the lock busy retries.
    fn start(mut self, engine: &Engine) {
        let shared = &engine.shared;
        let deadline = shared.clock.now().after(self.ttl);
        let span = shared
            .telemetry
            .release_span(&self.spec.name, &self.spec.id);
        self.set_delayed(self.after.is_some() || !shared.store.executes_at_once());
        let submit = || self.submit(self.hand_off.as_ref(), deadline);
        let first = self.after.is_none().then(submit);
        let run = self.run(first, deadline, span.clone());
        shared.reaper.spawn(run.instrument(span));
    }

    async fn run(mut self, first: Option<Response<Released>>, deadline: Timestamp, span: Span) {
        let shared = Arc::clone(&self.shared);
        let has_lease = self.spec.kind.has_lease();
        let is_confirmed = tokio::select! {
            biased;
            is_confirmed = self.finish(first, deadline) => is_confirmed,
            // Permits without a lease never expire, so their rollback keeps all of its retries.
            () = close_timeout(&shared), if has_lease => {
                warn_unreleased_lock(&self.spec.name, &Error::Timeout(shared.call_timeout));
                false
            }
        };
        let outcome = if is_confirmed {
            ReleaseOutcome::Freed
        } else {
            ReleaseOutcome::Unconfirmed
        };
        let spec = &self.spec;
        let telemetry = &shared.telemetry;
        telemetry.released(&span, &spec.name, &spec.id, ReleasedBy::Reaper, outcome);
        if let Some(cleanup) = self.cleanup.take()
            && is_confirmed
        {
            custody::on_release(&shared, spec);
            cleanup.confirm();
        } else if shared.shutdown.check().is_err() {
            spec.leave_to_recovery();
        }
    }

    /// Returns `true` if the store has confirmed the release.
    async fn finish(&mut self, first: Option<Response<Released>>, deadline: Timestamp) -> bool {
        if let Some(outcome) = &self.after {
            outcome.ended().await;
        }
        let hand_off = self.hand_off.take();
        let first = first.unwrap_or_else(|| self.submit(hand_off.as_ref(), deadline));
        let reply = match first.await {
            Outcome::Done(reply) => Some(reply),
            failed => Box::pin(self.retry(failed, deadline)).await,
        };
        self.set_delayed(false);
        if let Some((hand_off, reply)) = hand_off.zip(reply) {
            hand_off.on_reply(&self.turns, self.shared.clock, &self.spec.name, reply);
        }
        let repeated = self.spec.in_flight.is_pending() && self.repeat_for_delayed_acquire().await;
        reply.is_some() || repeated
    }

    fn set_delayed(&mut self, is_delayed: bool) {
        if let Some(cleanup) = &mut self.cleanup {
            cleanup.set_delayed(is_delayed);
        }
    }

    fn submit(&self, hand_off: Option<&HandOff>, deadline: Timestamp) -> Response<Released> {
        let mut options = self.spec.options(deadline);
        options.purpose = Purpose::Release;
        // On a slow link, the reply may take longer than the TTL, and so would that of a retry.
        options.late_reply_until = Some(Timestamp::NEVER);
        if self.is_held {
            submit_granted(&self.shared, &self.spec, hand_off, options)
        } else {
            dispatch::release(&self.shared.store, &self.spec, options)
        }
    }

    /// Retries until the store has replied to a release.
    async fn retry(&self, failed: Outcome<Released>, mut deadline: Timestamp) -> Option<Released> {
        let clock = self.shared.clock;
        let mut failed = Some(std::future::ready(failed).left_future());
        let mut has_warned = false;
        let result = loop {
            let resubmit = || self.submit(None, deadline).right_future();
            let attempt = || failed.take().unwrap_or_else(resubmit);
            let result = retry_write(&self.shared.store, deadline, attempt).await;
            let error = match &result {
                Ok(_) | Err(Error::Closed(_)) => break result,
                Err(error) => error,
            };
            if !error.is_retryable() && !has_warned {
                has_warned = true;
                log!(
                    warn,
                    release_failed,
                    "release rejected; the lock may stay held until its lease expires",
                    lock = self.spec.name.as_str(),
                    error
                );
            }
            if !self.may_outlast_ttl(error) || is_replaced(&self.shared, &self.spec, error).await {
                break result;
            }
            let next_attempt = clock.now().after(Backoff::RETRY.delay(u32::MAX));
            clock.sleep_until(next_attempt).await;
            // The TTL may be too short to send another attempt.
            deadline = next_attempt.after(self.ttl.max(self.shared.call_timeout));
        };
        if matches!(result, Err(Error::Closed(_))) && !self.shared.store.is_disconnected() {
            // The runtime is shutting down, and is about to drop this task.
            std::future::pending::<()>().await;
        }
        result.ok()
    }

    /// Returns `true` if the hold may exist although its TTL has passed.
    fn may_outlast_ttl(&self, error: &Error) -> bool {
        // A write hold has no expiry of its own, and a read hold renews the same key.
        let is_renewed =
            self.spec.kind == Kind::Write && self.watchdog.has_hold_of(&self.spec.name);
        // An acquire may arrive only when the outage ends, and would exclude its own owner.
        let may_arrive = self.in_slot.is_some() && self.spec.in_flight.is_pending();
        is_renewed || (may_arrive && error.is_retryable() && self.shared.shutdown.check().is_ok())
    }

    /// Repeats the release a few times, and returns `true` if the last one got a reply.
    ///
    /// An acquire that is delayed on an older connection can execute after the first release. The
    /// store kills that connection, but the acquire may run just before, or the server may refuse
    /// `CLIENT KILL`.
    async fn repeat_for_delayed_acquire(&self) -> bool {
        let clock = self.shared.clock;
        let started = clock.now();
        let second_delay = MAX_SECOND_REPEAT_DELAY.min(self.ttl / 3);
        let last_delay = (second_delay * 3).min(self.ttl / 2);
        let mut confirmed = false;
        for delay in [Duration::ZERO, second_delay, last_delay] {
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
        let shared = &self.shared;
        let spec = &self.spec;
        if let Some(cleanup) = self.cleanup.take() {
            let release = release_at_exit(Arc::clone(shared), spec.clone(), self.after.take());
            match shared.finish_at_exit(cleanup, release) {
                Ok(()) => return,
                Err(Error::Closed(_)) => {}
                Err(error) => warn_unreleased_lock(&spec.name, &error),
            }
            spec.leave_to_recovery();
        }
        // If the store still has the hold, the TTL ends it, on the local store too.
        spec.unregister();
    }
}

/// Releases a hold whose client's runtime has shut down.
async fn release_at_exit(
    shared: Arc<Shared>,
    spec: HoldSpec,
    after: Option<OutcomeWrite>,
) -> Result<()> {
    if let Some(outcome) = after {
        outcome.ended().await;
    }
    let mut options = shared.exit_options();
    options.in_flight = Arc::clone(&spec.in_flight);
    let attempt = || async {
        match dispatch::release(&shared.store, &spec, options.clone()).await {
            Outcome::NotExecuted(error) => Outcome::Done(Err(error)),
            outcome => outcome.map(Ok),
        }
    };
    let result = retry(shared.clock, options.deadline, attempt).await;
    if !matches!(result, Ok(Ok(_))) {
        spec.leave_to_recovery();
    }
    spec.unregister();
    result?.map(drop)
}

/// Lowers the stored count of a hold that still has other entries.
pub(super) fn reconcile_in_background(engine: &Engine, reentrant: ReentrantHold) {
    let shared = Arc::clone(&engine.shared);
    let name = reentrant.hold.name();
    // A failure keeps no lock held, because the final release ignores the count.
    let cleanup = shared
        .reaper
        .begin(Work::OtherWrite, name, shared.clock.now());
    engine.shared.reaper.spawn(async move {
        let _cleanup = cleanup;
        let hold = &reentrant.hold;
        let timeout = hold.max_ttl().as_duration();
        let requests = async {
            reentrant
                .reconcile(&shared, timeout, Count::Trusted)
                .await?;
            if !hold.spec.in_flight.is_pending() {
                return Ok(());
            }
            reentrant.reconcile(&shared, timeout, Count::Doubted).await
        };
        let result = tokio::select! {
            biased;
            result = requests => result,
            () = close_timeout(&shared) => return,
        };
        if let Err(error) = result {
            log!(
                warn,
                decrement_failed,
                "cannot decrement the hold count; the final release will clear it",
                lock = hold.name().as_str(),
                error
            );
        }
    });
}

/// Waits until `close` has been called, and then for as long as it waits.
///
/// Never returns for a client that was only dropped: its last handle is often a guard, whose
/// release must survive an outage like any other.
async fn close_timeout(shared: &Shared) {
    if shared.shutdown.triggered().await != ShutdownReason::CloseCalled {
        return std::future::pending().await;
    }
    shared.clock.sleep_until(shared.close_deadline()).await;
}
