//! The warnings that jobs and elections share.

use crate::model::Name;
use crate::model::job_status::RunOutcome;
use crate::telemetry::{config_warning, log};

/// Warns if another name has the same `record`: a job claim or a leader record.
pub(crate) fn warn_of_alias(name: &Name, record: &str) {
    if let Some(alias) = name.alias() {
        config_warning(&format!(
            "the names {:?} and {alias:?} are different locks, but share their {record}; use only \
             one of them",
            name.as_str()
        ));
    }
}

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
