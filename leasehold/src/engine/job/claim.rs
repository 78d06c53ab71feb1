//! Keeps a canceled claim from using up its period.

use std::sync::Arc;

use super::recorder::Recorder;
use super::report::Reporter;
use crate::engine::release::owned_hold::OwnedHold;
use crate::model::job_status::RunOutcome;

/// The mutex of a run whose claim is in flight.
///
/// The work has not started, so dropping this records the run as interrupted, and another caller
/// can resume it. That write does nothing if the store has not executed the claim.
pub(super) struct PendingClaim<'a> {
    hold: OwnedHold,
    reporter: Reporter<'a>,
    /// `None` once the claim has a result.
    on_cancel: Option<Recorder>,
}

impl<'a> PendingClaim<'a> {
    pub(super) fn new(hold: OwnedHold, reporter: Reporter<'a>, recorder: Recorder) -> Self {
        Self {
            hold,
            reporter,
            on_cancel: Some(recorder),
        }
    }

    pub(super) fn finish(mut self) -> OwnedHold {
        self.on_cancel = None;
        self.hold.take()
    }
}

impl Drop for PendingClaim<'_> {
    fn drop(&mut self) {
        if let Some(recorder) = self.on_cancel.take() {
            self.reporter.canceled_claim();
            recorder.set_outcome(RunOutcome::Interrupted);
            self.hold.before_release = Some(Arc::new(recorder));
        }
    }
}
