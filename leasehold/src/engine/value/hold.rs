//! A hold that can write the value, and whose release tells the next holder how it ended.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tracing::Instrument;

use super::read::GRACE;
use super::write;
use crate::engine::acquire::call::acquire;
use crate::engine::context::reaper::InFlightGuard;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::release::sequence::Release;
use crate::engine::send::budget::Budget;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::spec::value::Ending;
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::model::lease::LossReason;
use crate::op::reply::Released;
use crate::op::value::{Found, Origin, Update, Write};
use crate::store::Purpose;
use crate::telemetry::{ReleasedBy, in_span, log};

/// Dropping it releases the lock.
pub(crate) struct ValueHold {
    pub(crate) owned: OwnedHold,
    /// What the release reports, unless it follows a panic or a loss.
    pub(crate) ending: Ending,
    was_panicking: bool,
}

impl ValueHold {
    /// Acquires the lock of a request that has a `value`.
    pub(crate) fn acquire<'a>(
        engine: &'a Arc<Engine>,
        request: &'a AcquireRequest,
        mut limit: WaitLimit,
    ) -> BoxFuture<'a, Result<Option<(Self, Found)>>> {
        Box::pin(async move {
            let budget = Budget::new(limit, engine.shared.clock.now());
            let grant = loop {
                let Some(grant) = acquire(engine, request, limit).await? else {
                    return Ok(None);
                };
                if !grant.hold.hold().spec.in_flight.is_pending() {
                    break grant;
                }
                // A late copy of the request could revive this hold ID, and so admit a late write.
                limit = budget.remaining_limit(engine.shared.clock.now());
            };
            let hold = Self {
                owned: grant.hold,
                ending: Ending::Unchanged,
                was_panicking: std::thread::panicking(),
            };
            // This applies if the client releases the lock while the caller still works.
            hold.report(Ending::Abandoned);
            let state = hold.owned.hold().spec.value.as_ref();
            let found = state.map(|state| std::mem::take(&mut *state.found.lock()));
            Ok(Some((hold, found.unwrap_or_default())))
        })
    }

    fn report(&self, ending: Ending) {
        if let Some(state) = &self.owned.hold().spec.value {
            *state.ending.lock() = ending;
        }
    }

    fn finish(&self) {
        let has_panicked = std::thread::panicking() && !self.was_panicking;
        if !has_panicked && self.owned.hold().loss().is_none() {
            self.report(self.ending);
        }
    }

    pub(crate) fn store(&self, update: Update) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let engine = &self.owned.engine;
            let hold = self.owned.hold();
            hold.check_not_lost()?;
            let op = write::new(engine, hold.name(), hold.id(), update, Origin::Manual);
            let options = hold.spec.options(engine.shared.call_deadline());
            let on_lost = || hold.mark_lost(LossReason::NotInStore);
            write::store(engine, &op, Some(&hold.spec), options, on_lost).await?;
            if let Some(state) = &hold.spec.value {
                state
                    .has_value
                    .store(op.update.value.is_some(), Ordering::Relaxed);
            }
            // The write may have been repeated after a restore that has found the old value gone.
            hold.check_not_lost()
        })
    }

    /// Stores the value and releases the lock in one request. Unless that succeeds, or if there is
    /// no valid `update`, the lock is released as abandoned.
    pub(crate) fn commit(self, update: Result<Update>) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let mut commit = Commit::new(self, update, Origin::Manual, Duration::ZERO)?;
            commit.hold.owned.hold().check_not_lost()?;
            commit.hold.owned.engine.shared.shutdown.check()?;
            commit.send().await
        })
    }

    /// Commits a result that may be impossible to compute again. The retries continue for `outage`
    /// within the lease, even if the caller is canceled or the client is closed.
    pub(crate) fn commit_computed(
        self,
        update: Result<Update>,
        outage: Duration,
    ) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let shared = Arc::clone(&self.owned.engine.shared);
            let name = self.owned.hold().name().clone();
            let mut commit = Commit::new(self, update, Origin::Computation, outage)?;
            let deadline = commit.deadline.after(GRACE);
            let timeout = commit.deadline.since(shared.clock.now());
            let (sender, result) = oneshot::channel();
            let lock = name.clone();
            let task = async move {
                let result = commit.send().await;
                // The release after a failure must precede the caller's next acquire.
                drop(commit.hold);
                if let Err(Err(error)) = sender.send(result) {
                    let lock = lock.as_str();
                    log!(
                        warn,
                        commit_failed,
                        "the store has not confirmed the computed value",
                        lock,
                        error
                    );
                }
            };
            shared.reaper.spawn(task.in_current_span());
            // The task does not run if the client's runtime is blocked or has shut down. The outcome is
            // then unknown.
            match shared.await_request(Some(&name), deadline, result).await {
                Some(Ok(result)) => result,
                Some(Err(_)) | None => Err(shared.diagnose(shared.timeout(timeout)).await),
            }
        })
    }

    /// Tells the waiters that the computation has failed. Waits up to `outage` for that, so that a
    /// later call does not share the failure, and then leaves it to the background.
    pub(crate) fn share_failure(self, outage: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let clock = self.owned.engine.shared.clock;
            clock
                .timeout_at(clock.now().after(outage), self.release(Ending::Failed))
                .await;
        })
    }

    pub(crate) fn release(mut self, ending: Ending) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            self.ending = ending;
            self.finish();
            self.owned.take().release().await
        })
    }
}

impl Drop for ValueHold {
    fn drop(&mut self) {
        self.finish();
    }
}

struct Commit {
    hold: ValueHold,
    op: Write,
    deadline: Timestamp,
    /// A closed client must not disconnect before the drop of `hold` has started the release.
    _in_flight: InFlightGuard,
}

impl Commit {
    fn new(
        mut hold: ValueHold,
        update: Result<Update>,
        origin: Origin,
        outage: Duration,
    ) -> Result<Self> {
        hold.ending = Ending::Abandoned;
        let engine = &hold.owned.engine;
        let granted = hold.owned.hold();
        let mut op = write::new(engine, granted.name(), granted.id(), update?, origin);
        op.releases = true;
        let timeout = outage
            .min(granted.remaining())
            .max(engine.shared.call_timeout);
        Ok(Self {
            op,
            deadline: engine.shared.clock.now().after(timeout),
            _in_flight: engine.shared.reaper.in_flight(),
            hold,
        })
    }

    async fn send(&mut self) -> Result<()> {
        let engine = &*self.hold.owned.engine;
        let hold = self.hold.owned.hold();
        let shared = &*engine.shared;
        let spec = &hold.spec;
        let mut options = spec.options(self.deadline);
        options.purpose = Purpose::Release;
        let mut release = Release::begin(engine, hold, ReleasedBy::Caller, shared.clock.now())?;
        let result = {
            let wake_waiters = || release.on_submitted();
            let requests = write::send(engine, &self.op, Some(spec), options, wake_waiters, || ());
            in_span(&release.span, pin!(requests)).await
        };
        let reply = match &result {
            Ok(reply) => Some(*reply),
            Err(error) => matches!(error, Error::Lost(_)).then_some(Released::Gone),
        };
        if let Some(reply) = reply {
            // The error of the write also says what has become of the value.
            let _ = release.on_reply((shared, &engine.turns), spec, None, reply);
        }
        if release.finish(shared, spec, result.is_ok()) {
            self.hold.owned.disarm();
        }
        result.map(drop)
    }
}
