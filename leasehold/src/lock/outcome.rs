//! The outcome of work that ran under a lock.

use crate::error::{Error, Loss, Result};
use crate::model::lease::End;

/// What happened to work that ran under a lock. Returned by [`run`](crate::guard::Guard::run).
///
/// Unlike [`Error::Lost`], this tells whether the work finished, and keeps its output.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "the lock may have been lost, and the work may not have finished"]
#[expect(clippy::exhaustive_enums, reason = "callers must handle every case")]
pub enum WorkOutcome<T> {
    /// The work finished while the lease was valid, and the release did not find the lock missing.
    ///
    /// If the store did not confirm the release, the client finishes it in the background.
    Completed(T),
    /// The work finished, but the lock was lost before the release.
    ///
    /// Another client may have held the lock during part of the work.
    CompletedButLost(T, Loss),
    /// The lock was lost before the work finished, so the work was canceled or never started.
    ///
    /// Whatever it did until then is not undone.
    Canceled(Loss),
}

impl<T> WorkOutcome<T> {
    /// Returns the output of work that completed under the lock, as [`with`](crate::Mutex::with)
    /// does.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Lost`], and drops any output, if the lock was lost.
    pub fn into_result(self) -> Result<T> {
        match self {
            Self::Completed(output) => Ok(output),
            Self::CompletedButLost(_, loss) | Self::Canceled(loss) => Err(loss.into()),
        }
    }
}

/// The result of a scoped call, in the forms that `run` and `with` return.
pub(crate) struct Scoped<T> {
    pub(crate) outcome: WorkOutcome<T>,
    /// Describes a loss in more detail than the outcome does.
    error: Option<Error>,
}

impl<T> Scoped<T> {
    /// Combines the work's output, if it finished, with the end of the lease, if it has ended.
    pub(crate) fn new(output: Option<T>, end: Option<End>) -> Self {
        let loss = end.map(|end| end.loss().map_or(Loss::Removed, Loss::of));
        let outcome = match (output, loss) {
            (Some(output), None) => WorkOutcome::Completed(output),
            (Some(output), Some(loss)) => WorkOutcome::CompletedButLost(output, loss),
            (None, loss) => WorkOutcome::Canceled(loss.unwrap_or(Loss::Expired)),
        };
        let error = end.map(Error::from);
        Self { outcome, error }
    }

    pub(super) fn is_completed(&self) -> bool {
        matches!(self.outcome, WorkOutcome::Completed(_))
    }

    /// Adds the result of the release. `loss` is what the lease reports afterward, which is nothing
    /// if it was the release that found the lock missing.
    ///
    /// Only a lost lock matters: if the store merely did not confirm the release, the work still
    /// ran under the lock.
    pub(crate) fn after_release(self, release: Result<()>, loss: Option<Loss>) -> Self {
        match (self.outcome, release) {
            (WorkOutcome::Completed(output), Err(error @ Error::Lost(_))) => Self {
                outcome: WorkOutcome::CompletedButLost(output, loss.unwrap_or(Loss::Removed)),
                error: Some(error),
            },
            (outcome, _) => Self { outcome, ..self },
        }
    }

    pub(crate) fn into_result(self) -> Result<T> {
        match self.error {
            Some(error) => Err(error),
            None => self.outcome.into_result(),
        }
    }
}
