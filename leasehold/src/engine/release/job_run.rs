//! Records how a job's run ended, before its mutex is released.
//!
//! A run without an outcome and without the mutex counts as abandoned, and may be repeated.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::engine::base::reaper::{Cleanup, Work};
use crate::engine::base::retry::Retry;
use crate::engine::base::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::job_status::{JobRun, RunOutcome};
use crate::model::{Backoff, Timestamp, millis};
use crate::op::job_record::Update;
use crate::store::{Purpose, RequestOptions, Response};
use crate::sync::Mutex;
use crate::telemetry::log;

/// A run that has claimed its period.
pub(crate) struct Recorder {
    hold: Arc<Hold>,
    run: JobRun,
    /// The start of the run on the client's clock.
    started_at: Timestamp,
    /// Another caller repeats the run unless it learns of its success.
    pub(super) may_be_repeated: bool,
    /// The store has accepted the record of the start. Otherwise only the metrics get the outcome.
    is_stored: bool,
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
    pub(in crate::engine) fn new(
        hold: &Arc<Hold>,
        run: JobRun,
        started_at: Timestamp,
        attempts: u32,
        is_stored: bool,
    ) -> Self {
        Self {
            hold: Arc::clone(hold),
            may_be_repeated: is_stored && run.attempt < attempts,
            is_stored,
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

    pub(in crate::engine) fn has_ended(&self) -> bool {
        !matches!(*self.state.lock(), State::Running(_))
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
        let options = before_release(shared.clock.now().after(wait));
        self.write(shared, options).await
    }

    /// Ends the run, and writes its outcome in the background for up to one TTL.
    pub(super) fn record_in_background(self: &Arc<Self>, engine: &Engine) -> OutcomeWrite {
        let (shared, now) = (&engine.shared, engine.shared.clock.now());
        let wait = shared.call_timeout.max(self.hold.max_ttl().as_duration());
        let (sender, ended) = watch::channel(());
        let task = BackgroundWrite {
            recorder: Arc::clone(self),
            shared: Arc::clone(shared),
            pending: Some((
                shared.reaper.begin(Work::JobOutcome, self.hold.name(), now),
                sender,
            )),
        };
        let options = before_release(now.after(wait));
        let write = self.write(shared, options.clone());
        if self.may_be_repeated {
            self.repeat_on_renewal_thread(shared, options.deadline);
        }
        engine.shared.reaper.spawn(task.run(write));
        OutcomeWrite(ended)
    }

    pub(super) fn warn(&self, error: &Error) {
        let lock = self.hold.name().as_str();
        log!(
            warn,
            outcome_unrecorded,
            "cannot record how the job's run ended",
            lock,
            error
        );
    }

    /// Writes the outcome again unless it is settled soon. The mutex is no longer renewed, so the
    /// outcome must not wait for a blocked runtime or a stalled main connection.
    fn repeat_on_renewal_thread(self: &Arc<Self>, shared: &Arc<Shared>, deadline: Timestamp) {
        let (this, client) = (Arc::downgrade(self), Arc::downgrade(shared));
        let (clock, delay) = (shared.clock, self.hold.remaining() / 8);
        shared.spawn_renewal(async move {
            clock.sleep(delay).await;
            while clock.is_before(deadline)
                && let Some((this, client)) = this.upgrade().zip(client.upgrade())
            {
                // As for a renewal, a timeout makes the client replace a stalled connection.
                let timeout = this.hold.max_ttl().period() / 2;
                let mut options = client.renewal_options(clock.now().after(timeout));
                options.track = false;
                // The first write reports a failure.
                if let Ok(()) | Err(Error::Closed(_)) = this.write(&client, options).await {
                    return;
                }
                clock.sleep(Backoff::RETRY.delay(0)).await;
            }
        });
    }

    /// Submits the outcome before returning. The future retries it until the deadline.
    fn write(self: &Arc<Self>, shared: &Arc<Shared>, options: RequestOptions) -> Write {
        let (this, shared) = (Arc::clone(self), Arc::clone(shared));
        // A retry needs no order, so it can use the renewal connection if the main one has failed.
        let unordered = RequestOptions {
            purpose: Purpose::Renewal,
            ..options.clone()
        };
        let is_connected = shared.store.queues_at_once(self.hold.name());
        let first = if is_connected { &options } else { &unordered };
        let mut response = this.submit(&shared, first.clone());
        Box::pin(async move {
            let (store, mut retry) = (&shared.store, Retry::default());
            let result = loop {
                let Err(error) = response.await.into_result() else {
                    break Ok(());
                };
                let is_down = options.fail_fast && !store.queues_at_once(this.hold.name());
                if is_down || matches!(error, Error::Closed(_)) {
                    return Err(error);
                }
                // The store accepted the start of the run, so a refusal may be brief.
                let is_worth_waiting = this.may_be_repeated && matches!(error, Error::Refused(_));
                if !error.is_retryable()
                    && !is_worth_waiting
                    && !store.may_accept_login_again(&error)
                {
                    break Err(error);
                }
                retry.back_off(shared.clock, options.deadline, error)?.await;
                response = this.submit(&shared, unordered.clone());
            };
            *this.state.lock() = State::Settled;
            result
        })
    }

    /// Submits the outcome once, unless it is settled. The first call ends the run.
    fn submit(&self, shared: &Shared, options: RequestOptions) -> Response<()> {
        let (is_lost, now) = (self.hold.loss().is_some(), shared.clock.now());
        let mut state = self.state.lock();
        let (update, ended) = match &*state {
            State::Running(pending) => {
                let outcome = final_outcome(pending, is_lost);
                (self.update(outcome.clone(), now), Some(outcome))
            }
            State::Ended(update) => (update.clone(), None),
            State::Settled => return Response::ready(()),
        };
        *state = State::Ended(update.clone());
        drop(state);
        if let Some(outcome) = ended {
            shared.telemetry.job_ended(self.hold.name(), &outcome);
        }
        if self.is_stored {
            shared.store.submit(update, options)
        } else {
            Response::ready(())
        }
    }

    fn update(&self, outcome: RunOutcome, now: Timestamp) -> Update {
        let run = JobRun {
            outcome: Some(outcome),
            ended: Some(self.run.started + millis(now.since(self.started_at))),
            ..self.run.clone()
        };
        Update::end_of(self.hold.name(), self.hold.id(), &run)
    }
}

fn final_outcome(pending: &RunOutcome, is_lost: bool) -> RunOutcome {
    match pending {
        RunOutcome::Failed { exit_code, message } => RunOutcome::failed(*exit_code, message),
        _ if is_lost => RunOutcome::Lost,
        _ if std::thread::panicking() => RunOutcome::failed(None, "panicked"),
        outcome => outcome.clone(),
    }
}

/// Returns the options of a write that the release of the mutex does not pass.
fn before_release(deadline: Timestamp) -> RequestOptions {
    RequestOptions {
        purpose: Purpose::Release,
        ..RequestOptions::new(deadline)
    }
}

type Write = BoxFuture<'static, Result<()>>;

/// Observes the background write of an outcome.
pub(super) struct OutcomeWrite(watch::Receiver<()>);

impl OutcomeWrite {
    /// Waits until the write has succeeded or has been given up.
    pub(super) async fn ended(&self) {
        let _ = self.0.clone().changed().await;
    }
}

struct BackgroundWrite {
    recorder: Arc<Recorder>,
    shared: Arc<Shared>,
    /// Makes `close` and the [`OutcomeWrite`] wait. `None` once the write has ended.
    pending: Option<(Cleanup, watch::Sender<()>)>,
}

impl BackgroundWrite {
    async fn run(mut self, write: Write) {
        match write.await {
            Ok(()) => {}
            // The runtime may be shutting down.
            Err(Error::Closed(_)) => return,
            Err(error) => self.recorder.warn(&error),
        }
        self.pending.take();
    }
}

/// Moves the write to the renewal thread if the client's runtime has dropped it unfinished.
impl Drop for BackgroundWrite {
    fn drop(&mut self) {
        let Some((cleanup, ended)) = self.pending.take() else {
            return;
        };
        let (recorder, shared) = (Arc::clone(&self.recorder), Arc::clone(&self.shared));
        let write = async move {
            if let Err(error) = recorder.write(&shared, shared.exit_options()).await {
                recorder.warn(&error);
            }
            drop(ended);
            Ok(())
        };
        if let Err(error) = self.shared.finish_at_exit(cleanup, write) {
            self.recorder.warn(&error);
        }
    }
}
