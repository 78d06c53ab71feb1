//! What the loop of a job or an election keeps between its runs or terms, and how it ends.
//!
//! A rejected password or permission may pass, as when a server restarts without its users. It may
//! also mean that the process needs new secrets, which only a restart gives it. A loop that has had a
//! reply therefore retries for the default outage limit, and then returns the error. An error reply that
//! the client does not know counts as such a *rejection* too, because hosted services report outages so.
//!
//! Only the result of a whole step counts as a *reply*: nothing is due, the lock is busy, or the work
//! may start. Otherwise a loop whose reads succeed would retry a denied write for good.

use std::sync::Arc;

use super::context::stop::Stop;
use super::spec::reply_flag::ReplyFlag;
use super::spec::request::{AcquireRequest, DEFAULT_OUTAGE};
use super::state::Engine;
use crate::error::{Error, Refusal, Result};
use crate::model::job_status::RunOutcome;
use crate::model::{Name, Timestamp};
use crate::sync::Mutex;
use crate::telemetry::{LoopFailure, log};

pub(crate) struct WorkLoop {
    engine: Arc<Engine>,
    /// `None` if it is invalid, which ends the loop at once.
    name: Option<Name>,
    pub(crate) stop: Stop,
    /// Set if the store has replied since the latest rejection.
    replies: ReplyFlag,
    /// The time of the first rejection after the last reply.
    rejected_since: Mutex<Option<Timestamp>>,
}

impl WorkLoop {
    pub(crate) fn new(engine: &Arc<Engine>, name: &str, stop: Stop) -> Self {
        let name = engine.name(name).ok();
        engine.shared.telemetry.loop_started(name.as_ref());
        Self {
            engine: Arc::clone(engine),
            name,
            stop,
            replies: ReplyFlag::default(),
            rejected_since: Mutex::default(),
        }
    }

    /// Makes the replies during the wait for `request` count for this loop.
    pub(crate) fn watch(&self, mut request: AcquireRequest) -> AcquireRequest {
        request.replies = Some(self.replies.clone());
        request
    }

    pub(super) fn on_reply(&self) {
        self.replies.set();
    }

    /// Returns `true` if the loop must retry after `error`, and `false` if it must end.
    pub(super) fn outlasts(&self, error: &Error) -> bool {
        let shared = &self.engine.shared;
        if shared.store.may_recover_from(error) {
            return true;
        }
        let (now, mut since) = (shared.clock.now(), self.rejected_since.lock());
        if self.replies.take() {
            *since = Some(now);
        }
        let (Some(since), Some(name)) = (*since, &self.name) else {
            return false;
        };
        now < shared.stopped_time.deadline(since, DEFAULT_OUTAGE)
            && prepare_retry(&self.engine, name, error)
    }

    /// Logs a failure of the work, which the loop outlasts.
    pub(crate) fn on_outcome(&self, outcome: &RunOutcome) {
        if let (RunOutcome::Failed { message, .. }, Some(name)) = (outcome, &self.name) {
            log!(
                warn,
                work_failed,
                "the work failed; continuing",
                lock = name.as_str(),
                error = message
            );
        }
    }

    /// Reports an error with which the loop ends. Its caller is often a task that nobody joins.
    pub(crate) fn report<T>(&self, result: Result<T>) -> Result<T> {
        match &result {
            Ok(_) | Err(Error::Closed(_)) => {}
            Err(error) => self.on_failure(LoopFailure::Error, &error.to_string()),
        }
        result
    }

    fn on_failure(&self, failure: LoopFailure, error: &str) {
        let telemetry = &self.engine.shared.telemetry;
        telemetry.loop_failed(self.name.as_ref(), failure, error);
    }
}

/// Returns `true` if `error` is a rejection, which a loop on `name` retries for a limited time once it has
/// worked. This also replaces a connection on which that retry could not succeed.
pub(crate) fn prepare_retry(engine: &Engine, name: &Name, error: &Error) -> bool {
    if let Some(connections) = engine.shared.store.connections() {
        connections.replace_if_misjudged(name);
    }
    matches!(
        error,
        Error::Refused(Refusal::Auth(_) | Refusal::Permission(_))
    ) || engine.shared.may_be_unknown_reply(name, error)
}

impl Drop for WorkLoop {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.on_failure(LoopFailure::Panic, "panicked");
        }
    }
}
