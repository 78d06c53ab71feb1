//! The warning that jobs and elections share.

use crate::model::job_status::RunOutcome;
use crate::telemetry::log;

/// Logs a failure that a loop outlasts.
pub(crate) fn report_failure(lock: &str, outcome: &RunOutcome) {
    if let RunOutcome::Failed { message, .. } = outcome {
        log!(
            warn,
            work_failed,
            "the work failed; continuing",
            lock,
            error = message
        );
    }
}
