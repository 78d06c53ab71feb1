//! Keeps a claim that is canceled or gets no reply from using up its period.

use std::sync::Arc;

use super::recorder::Recorder;
use super::report::Reporter;
use crate::engine::release::owned_hold::OwnedHold;
use crate::model::job_status::RunOutcome;

/// Makes the release of `hold` record its run as interrupted, so that another caller can resume it.
/// That write does nothing if the store has not executed the claim.
pub(super) fn interrupt_on_release(hold: &mut OwnedHold, recorder: Recorder) {
    recorder.set_outcome(RunOutcome::Interrupted);
    hold.before_release = Some(Arc::new(recorder));
}

/// Reports a claim as canceled if it is dropped before it has a result.
pub(super) struct PendingClaim<'a>(Option<Reporter<'a>>);

impl<'a> PendingClaim<'a> {
    pub(super) fn new(reporter: Reporter<'a>) -> Self {
        Self(Some(reporter))
    }

    pub(super) fn finish(mut self) {
        self.0 = None;
    }
}

impl Drop for PendingClaim<'_> {
    fn drop(&mut self) {
        if let Some(reporter) = &self.0 {
            reporter.canceled_claim();
        }
    }
}
