//! Records how a job's run ended, before its mutex is released.
//!
//! A run without an outcome and without the mutex counts as abandoned, and may be repeated.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::hold::Hold;
use super::retry::retry;
use super::shared::Shared;
use super::state::Engine;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::model::job_status::{JobRun, RunOutcome};
use crate::model::schedule::millis;
use crate::op::job_record::Update;
use crate::store::{RequestOptions, Response};
use crate::sync::Mutex;
use crate::telemetry::log;

/// A run whose start is in the store.
#[derive(Debug)]
pub(crate) struct Recorder {
    hold: Arc<Hold>,
    run: JobRun,
    /// The start of the run on the client's clock.
    started_at: Timestamp,
    /// Another caller repeats the run unless it learns of its success.
    pub(super) may_be_repeated: bool,
    state: Mutex<State>,
}

#[derive(Debug)]
enum State {
    /// What to record if the mutex is released now.
    Running(RunOutcome),
    /// The store has yet to confirm this outcome.
    Ended(Update),
    /// The store has confirmed the outcome, or rejected it for good.
    Settled,
}

impl Recorder {
    pub(super) fn new(hold: &Arc<Hold>, run: JobRun, started_at: Timestamp, attempts: u32) -> Self {
        Self {
            hold: Arc::clone(hold),
            may_be_repeated: run.attempt < attempts,
            run,
            started_at,
            state: Mutex::new(State::Running(RunOutcome::Abandoned)),
        }
    }

    pub(crate) fn set_outcome(&self, outcome: RunOutcome) {
        if let State::Running(pending) = &mut *self.state.lock() {
            *pending = outcome;
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        matches!(*self.state.lock(), State::Settled)
    }

    /// Records the outcome. Tries for up to the call timeout, or for longer if the mutex prevents a
    /// needless retry meanwhile.
    pub(crate) async fn record(self: &Arc<Self>, engine: &Engine) -> Result<()> {
        // The wait must end before the lease does, or the release would report a loss.
        let (shared, within_lease) = (&engine.shared, self.hold.remaining() / 4 * 3);
        let wait = match self.may_be_repeated {
            _ if within_lease.is_zero() => shared.call_timeout,
            true => within_lease,
            false => within_lease.min(shared.call_timeout),
        };
        self.write(shared, shared.clock.now().after(wait)).await
    }

    /// Submits the outcome before returning. The future retries it for one TTL, and logs a failure.
    pub(super) fn record_in_background(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
    ) -> BoxFuture<'static, ()> {
        let wait = shared.call_timeout.max(self.hold.max_ttl().as_duration());
        let (this, write) = (
            Arc::clone(self),
            self.write(shared, shared.clock.now().after(wait)),
        );
        Box::pin(async move {
            if let Err(error) = write.await {
                this.warn(&error);
            }
        })
    }

    pub(super) fn warn(&self, error: &Error) {
        let lock = self.hold.name().as_str();
        log!(warn, "cannot record how the job's run ended", lock, error);
    }

    fn write(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        deadline: Timestamp,
    ) -> BoxFuture<'static, Result<()>> {
        let (this, shared) = (Arc::clone(self), Arc::clone(shared));
        let options = RequestOptions::new(deadline);
        let mut first = Some(this.submit(&shared, options.clone()));
        Box::pin(async move {
            let resubmit = || this.submit(&shared, options.clone());
            let attempt = || first.take().unwrap_or_else(resubmit);
            let result = retry(shared.clock, deadline, attempt).await;
            match &result {
                Err(error) if error.is_retryable() || matches!(error, Error::Closed(_)) => {}
                _ => *this.state.lock() = State::Settled,
            }
            result
        })
    }

    /// Submits the outcome once, unless it is settled. The first call ends the run.
    pub(super) fn submit(&self, shared: &Shared, options: RequestOptions) -> Response<()> {
        let (is_lost, now) = (self.hold.loss().is_some(), shared.clock.now());
        let mut state = self.state.lock();
        let update = match &*state {
            State::Running(outcome) => self.end(outcome, is_lost, now),
            State::Ended(update) => update.clone(),
            State::Settled => return Response::ready(()),
        };
        *state = State::Ended(update.clone());
        drop(state);
        shared.store.submit(update, options)
    }

    fn end(&self, outcome: &RunOutcome, is_lost: bool, now: Timestamp) -> Update {
        let outcome = match outcome {
            RunOutcome::Failed { exit_code, message } => RunOutcome::failed(*exit_code, message),
            _ if is_lost => RunOutcome::Lost,
            _ if std::thread::panicking() => RunOutcome::failed(None, "panicked"),
            outcome => outcome.clone(),
        };
        let run = JobRun {
            outcome: Some(outcome),
            ended: Some(self.run.started + millis(now.since(self.started_at))),
            ..self.run.clone()
        };
        Update::end_of(self.hold.name(), self.hold.id(), &run)
    }
}
