//! Remembers that the current period has succeeded, in case the store loses that.
//!
//! A reset deletes the claim too. The loop takes a missing claim for lost data only if the client has
//! reconnected since the store last showed it. A run whose start is stored without its end was not
//! reset either. Only Redis has connections, so the loop restores nothing on another store.

use super::recorder::Recorder;
use crate::engine::state::Engine;
use crate::engine::work_loop::WorkLoop;
use crate::model::job_plan::Planner;
use crate::model::job_status::JobRun;
use crate::model::{Name, Timestamp};
use crate::store::Store;
use crate::sync::Mutex;

/// The state of a job's loop.
pub(crate) struct JobLoop {
    pub(crate) work_loop: WorkLoop,
    success: Mutex<Option<Success>>,
}

/// The successful run of the current period, by any replica.
struct Success {
    run: JobRun,
    /// When the latest request was sent that has shown or stored its claim, or renewed its mutex.
    seen_at: Timestamp,
    /// The latest reading lacks it, and no reset explains that.
    is_lost: bool,
}

impl JobLoop {
    pub(crate) fn new(work_loop: WorkLoop) -> Self {
        Self {
            work_loop,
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
    pub(super) fn on_reading(
        &self,
        store: &Store,
        name: &Name,
        planner: &Planner<'_>,
        sent_at: Timestamp,
    ) {
        let mut success = self.success.lock();
        let known = success.take();
        *success = match known.filter(|known| planner.progress.now < known.run.period.end) {
            Some(mut known) if planner.lacks_success_of(&known.run) => {
                let is_unrecorded = planner.lacks_only_outcome_of(&known.run);
                known.is_lost = (store.has_reconnected_since(name, known.seen_at))
                    .is_some_and(|has_reconnected| has_reconnected || is_unrecorded);
                known.is_lost.then_some(known)
            }
            known => {
                let run = planner.successful_run().cloned();
                let run = run.or(known.map(|known| known.run));
                run.map(|run| Success::new(run, sent_at))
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
        *self.success.lock() = Some(Success::new(run, seen_at));
    }
}

impl Success {
    fn new(run: JobRun, seen_at: Timestamp) -> Self {
        Self {
            run,
            seen_at,
            is_lost: false,
        }
    }
}
