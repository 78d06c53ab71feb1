//! The releases that no caller awaits: of dropped guards, canceled acquires and failed releases.
//!
//! Every dropped guard allocates a task, so the steps that most releases skip are boxed.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::FutureExt;
use tracing::Instrument;

use super::before_release::OutcomeWrite;
use super::sequence::{Release, return_evicted_permits};
use crate::engine::context::exit::warn_unreleased_lock;
use crate::engine::context::reaper::{Cleanup, Work};
use crate::engine::context::retry::{retry, retry_write};
use crate::engine::context::shared::Shared;
use crate::engine::context::shutdown::{CloseWatch, ShutdownReason};
use crate::engine::hold::Hold;
use crate::engine::hold::watchdog::Watchdog;
use crate::engine::owner::reentrancy::{Count, ReentrantHold};
use crate::engine::owner::state::Releasing;
use crate::engine::send::dispatch;
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::engine::state::Engine;
use crate::engine::wait::turns::Turns;
use crate::error::{Error, Result};
use crate::model::{Backoff, Timestamp, Ttl};
use crate::op::reply::Released;
use crate::store::{Outcome, Response};
use crate::telemetry::{ReleasedBy, log};

/// The longest scheduled delay between the first and the second repeat of a release.
const MAX_SECOND_REPEAT_DELAY: Duration = Duration::from_secs(1);

/// Submits the release of `hold`, and leaves the reply and any retries to the reaper.
pub(crate) fn release_in_background(engine: &Engine, hold: &Arc<Hold>) {
    release_after(engine, hold, None, None);
}

/// Like [`release_in_background`], but first waits for the write of a job's `outcome`.
pub(in crate::engine) fn release_after(
    engine: &Engine,
    hold: &Arc<Hold>,
    outcome: Option<OutcomeWrite>,
    releasing: Option<Arc<Releasing>>,
) {
    // Count the release before the hold ends: a closed client disconnects when its last hold has
    // ended and no release is pending.
    let spec = Spec::Granted(Arc::clone(hold));
    let mut task = BackgroundRelease::new(engine, spec, hold.max_ttl(), releasing);
    task.after = outcome;
    let now = engine.shared.clock.now();
    let release = Release::begin(engine, hold, ReleasedBy::Reaper, now);
    task.start(
        engine,
        release.unwrap_or_else(|_| Release::after_loss(engine, hold, now)),
    );
}

/// Undoes an acquire request whose reply the caller will not use.
///
/// The request's response must have been dropped, so that it sends nothing after this release.
pub(in crate::engine) fn roll_back(
    engine: &Engine,
    spec: HoldSpec,
    releasing: Option<Arc<Releasing>>,
) {
    let ttl = spec.initial_ttl();
    let release = Release::rollback(engine, &spec);
    let spec = Spec::Requested(Box::new(spec));
    BackgroundRelease::new(engine, spec, ttl, releasing).start(engine, release);
}

/// What to release. The task of a dropped guard needs no copy of it.
enum Spec {
    Granted(Arc<Hold>),
    Requested(Box<HoldSpec>),
}

impl Deref for Spec {
    type Target = HoldSpec;

    fn deref(&self) -> &HoldSpec {
        match self {
            Self::Granted(hold) => &hold.spec,
            Self::Requested(spec) => spec,
        }
    }
}

struct BackgroundRelease {
    shared: Arc<Shared>,
    spec: Spec,
    /// How long the store keeps the hold, unless another hold extends its key.
    ttl: Duration,
    watchdog: Arc<Watchdog>,
    turns: Arc<Turns>,
    after: Option<OutcomeWrite>,
    /// Exists if the hold has an owner.
    releasing: Option<Arc<Releasing>>,
    /// `None` once the release has finished.
    cleanup: Option<Cleanup>,
}

impl BackgroundRelease {
    fn new(engine: &Engine, spec: Spec, ttl: Ttl, releasing: Option<Arc<Releasing>>) -> Self {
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
            after: None,
            releasing,
            cleanup: Some(cleanup),
        }
    }

    /// Submits the first request. Until its reply, an acquire that finds the lock busy retries.
    fn start(mut self, engine: &Engine, mut release: Release) {
        let shared = &engine.shared;
        let now = shared.clock.now();
        self.set_delayed(self.after.is_some() || !shared.store.executes_at_once());
        let submit = || self.submit(&release, now.after(self.ttl), true);
        let first = self.after.is_none().then(submit);
        let span = release.span.clone();
        // An `async fn` that owned its arguments would store each of them twice.
        let run = async move { self.run(&mut release, first, now).await };
        // Not boxed, because each dropped guard would pay for that.
        shared.reaper.runtime().spawn(run.instrument(span));
    }

    async fn run(
        &mut self,
        release: &mut Release,
        first: Option<Response<Released>>,
        started_at: Timestamp,
    ) {
        let shared = Arc::clone(&self.shared);
        let has_lease = self.spec.kind.has_lease();
        let close = shared.shutdown.watch();
        let is_last = tokio::select! {
            biased;
            is_last = self.send(release, first, started_at, &close) => is_last,
            // Permits without a lease never expire, so their rollback keeps all of its retries.
            () = close_timeout(&shared, &close), if has_lease => {
                warn_unreleased_lock(&self.spec.name, &shared.timeout(shared.call_timeout));
                false
            }
        };
        let is_complete = release.finish(&shared, &self.spec, is_last);
        if let Some(cleanup) = self.cleanup.take()
            && is_complete
        {
            cleanup.confirm();
        } else if shared.shutdown.check().is_err() {
            self.spec.leave_to_recovery();
        }
    }

    /// Returns `false` if the key is damaged or has another format, and so stays although the hold is lost.
    async fn send(
        &mut self,
        release: &mut Release,
        first: Option<Response<Released>>,
        started_at: Timestamp,
        close: &CloseWatch<'_>,
    ) -> bool {
        if let Some(outcome) = &self.after {
            Box::pin(outcome.ended()).await;
        }
        let deadline = started_at.after(self.ttl);
        let first = first.unwrap_or_else(|| self.submit(release, deadline, true));
        let reply = match close.reply(first).await {
            Outcome::Done(reply) => Ok(Some(reply)),
            failed => Box::pin(self.retry(release, failed, started_at)).await,
        };
        let stored = reply.as_ref().ok().copied().flatten();
        return_evicted_permits(&self.shared, &self.spec, stored).await;
        self.set_delayed(false);
        let is_replaced = matches!(reply, Ok(None));
        let reply = reply.map(|reply| reply.unwrap_or(Released::Gone));
        self.on_reply(release, reply.ok());
        if self.spec.in_flight.is_pending() {
            let reply = Box::pin(self.repeat_for_delayed_acquire(release)).await;
            self.on_reply(release, reply);
        }
        !is_replaced
    }

    /// Applies the first reply. No caller is left to learn of a loss.
    fn on_reply(&self, release: &mut Release, reply: Option<Released>) {
        if let Some(reply) = reply.filter(|_| !release.is_confirmed()) {
            let (client, releasing) = ((&*self.shared, &*self.turns), self.releasing.as_deref());
            let _ = release.on_reply(client, &self.spec, releasing, reply);
        }
    }

    fn set_delayed(&mut self, is_delayed: bool) {
        if let Some(cleanup) = &mut self.cleanup {
            cleanup.set_delayed(is_delayed);
        }
    }

    /// Only the first request hands the lock off, because a local waiter may have it by the next.
    fn submit(&self, release: &Release, deadline: Timestamp, is_first: bool) -> Response<Released> {
        let mut options = self.spec.options(deadline);
        // On a slow link, the reply may take longer than the TTL, and so would that of a retry.
        options.late_reply_until = Some(Timestamp::NEVER);
        release.submit(&self.shared, &self.spec, options, is_first)
    }

    /// Retries until the store has replied to a release. Returns `None` if the key is replaced.
    async fn retry(
        &self,
        release: &Release,
        failed: Outcome<Released>,
        started_at: Timestamp,
    ) -> Result<Option<Released>> {
        let clock = self.shared.clock;
        let mut deadline = started_at.after(self.ttl);
        let mut failed = Some(std::future::ready(failed).left_future());
        let mut has_warned = false;
        let result = loop {
            let resubmit = || self.submit(release, deadline, false).right_future();
            let on_outcome = |outcome: &_| release.on_outcome(outcome, started_at);
            let attempt = || failed.take().unwrap_or_else(resubmit).inspect(on_outcome);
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
            if is_replaced(&self.shared, &self.spec, error).await {
                return Ok(None);
            }
            if !self.may_outlast_ttl(error) {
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
        result.map(Some)
    }

    /// Returns `true` if the hold may exist although its TTL has passed.
    fn may_outlast_ttl(&self, error: &Error) -> bool {
        // A write hold expires only with the lock's key. After a downgrade whose release has failed,
        // this client's read hold renews that key, and so keeps the write hold in the store.
        let is_renewed =
            self.spec.kind == Kind::Write && self.watchdog.has_hold_of(&self.spec.name);
        // An acquire may arrive only when the outage ends, and would exclude its own owner.
        let may_arrive = self.releasing.is_some() && self.spec.in_flight.is_pending();
        is_renewed || (may_arrive && error.is_retryable() && self.shared.shutdown.check().is_ok())
    }

    /// Repeats the release a few times, and returns the reply to the last one.
    ///
    /// An acquire that is delayed on an older connection can execute after the first release. The
    /// store kills that connection, but the acquire may run just before, or the server may refuse
    /// `CLIENT KILL`.
    async fn repeat_for_delayed_acquire(&self, release: &Release) -> Option<Released> {
        let clock = self.shared.clock;
        let started = clock.now();
        let second_delay = MAX_SECOND_REPEAT_DELAY.min(self.ttl / 3);
        let last_delay = (second_delay * 3).min(self.ttl / 2);
        let mut reply = None;
        for delay in [Duration::ZERO, second_delay, last_delay] {
            clock.sleep_until(started.after(delay)).await;
            let response = self.submit(release, self.shared.call_deadline(), false);
            reply = response.await.into_result().ok();
        }
        reply
    }
}

/// Moves the release to the renewal thread if the client's runtime has dropped it unfinished.
impl Drop for BackgroundRelease {
    fn drop(&mut self) {
        let shared = &self.shared;
        let spec = &*self.spec;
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
    if matches!(result, Ok(Ok(_))) {
        shared.recent_releases.record(&spec, shared.clock);
    } else {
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
        let close = shared.shutdown.watch();
        let result = tokio::select! {
            biased;
            result = requests => result,
            () = close_timeout(&shared, &close) => return,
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
async fn close_timeout(shared: &Shared, close: &CloseWatch<'_>) {
    if close.triggered().await != ShutdownReason::CloseCalled {
        return std::future::pending().await;
    }
    Box::pin(shared.clock.sleep_until(shared.close_deadline())).await;
}
