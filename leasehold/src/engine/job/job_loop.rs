//! Remembers that the current period has succeeded, in case the store loses that.
//!
//! A reset deletes the claim too. The loop takes a missing claim for lost data only if the client has
//! reconnected since the store last showed it, and possibly to another process. A run whose start is
//! stored without its end was not reset either. Only Redis has connections, so the loop restores
//! nothing on another store.

use std::pin::pin;

use futures_util::FutureExt;

use super::recorder::Recorder;
use crate::engine::context::shared::Shared;
use crate::engine::state::Engine;
use crate::engine::work_loop::WorkLoop;
use crate::error::Error;
use crate::model::job_plan::Planner;
use crate::model::job_status::JobRun;
use crate::model::{Name, Timestamp};
use crate::sync::Mutex;

/// The state of a job's loop.
pub(crate) struct JobLoop {
    pub(crate) work_loop: WorkLoop,
    /// The process that has replied to the latest reading, if that is known.
    server: Mutex<Option<u64>>,
    success: Mutex<Option<Success>>,
}

/// The successful run of the current period, by any replica.
struct Success {
    run: JobRun,
    /// When the latest request was sent that has shown or stored its claim, or renewed its mutex.
    seen_at: Timestamp,
    /// The process that had replied to the latest reading then.
    server: Option<u64>,
    /// The latest reading lacks it, and no reset explains that.
    is_lost: bool,
}

impl JobLoop {
    pub(crate) fn new(work_loop: WorkLoop) -> Self {
        Self {
            work_loop,
            server: Mutex::default(),
            success: Mutex::default(),
        }
    }

    /// Takes the outcome of a run of this loop, which the store may never confirm.
    pub(crate) fn on_own_run(&self, recorder: &Recorder, engine: &Engine) {
        let Some(outcome) = recorder.pending_outcome() else {
            return;
        };
        self.work_loop.on_outcome(&outcome);
        if outcome.is_success() {
            let run = recorder.ended_run(Some(outcome), engine.shared.clock.now());
            self.remember(run, recorder.confirmed_at());
        }
    }

    /// Compares the remembered success with a reading of the job `name` that was sent at `sent_at`.
    pub(super) async fn on_reading(
        &self,
        shared: &Shared,
        name: &Name,
        planner: &Planner<'_>,
        sent_at: Timestamp,
    ) {
        let store = &shared.store;
        let query = pin!(store.epoch(name, shared.call_deadline()).map(Ok));
        let Ok::<_, Error>(epoch) = shared.shutdown.watch().while_open(query).await else {
            return;
        };
        let is_same_connection = store.has_reconnected_since(name, sent_at) == Some(false);
        let server = epoch
            .server_id
            .filter(|_| is_same_connection && !epoch.hides_restarts);
        *self.server.lock() = server;
        let mut success = self.success.lock();
        let known = success.take();
        *success = match known.filter(|known| planner.progress.now < known.run.period.end) {
            Some(mut known) if planner.lacks_success_of(&known.run) => {
                let is_unrecorded = planner.lacks_only_outcome_of(&known.run);
                let may_be_another = server.is_none() || server != known.server;
                known.is_lost = (store.has_reconnected_since(name, known.seen_at)).is_some_and(
                    |has_reconnected| (has_reconnected && may_be_another) || is_unrecorded,
                );
                known.is_lost.then_some(known)
            }
            known => {
                let run = planner.successful_run().cloned();
                let run = run.or_else(|| known.map(|known| known.run));
                run.map(|run| Success::new(run, sent_at, server))
            }
        };
    }

    pub(super) fn knows_success(&self) -> bool {
        self.success.lock().is_some()
    }

    /// Returns the run that the store must get back.
    pub(super) fn lost_success(&self) -> Option<JobRun> {
        let success = self.success.lock();
        let lost = success.as_ref().filter(|success| success.is_lost);
        lost.map(|success| success.run.clone())
    }

    pub(super) fn remember(&self, run: JobRun, seen_at: Timestamp) {
        let server = *self.server.lock();
        *self.success.lock() = Some(Success::new(run, seen_at, server));
    }
}

impl Success {
    fn new(run: JobRun, seen_at: Timestamp, server: Option<u64>) -> Self {
        Self {
            run,
            seen_at,
            server,
            is_lost: false,
        }
    }
}
