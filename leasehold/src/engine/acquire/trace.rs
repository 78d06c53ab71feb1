//! The telemetry of one acquisition.

use std::time::Duration;

use tracing::Span;

use super::attempt::Grant;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::AcquireRequest;
use crate::error::Result;
use crate::model::Timestamp;
use crate::telemetry::{AcquireOutcome, MetricLabel};

/// Reports an acquisition's duration and outcome when it is dropped.
pub(crate) struct AcquireTrace<'a> {
    shared: &'a Shared,
    pub(crate) span: Span,
    started: Timestamp,
    label: MetricLabel,
    outcome: AcquireOutcome,
}

impl<'a> AcquireTrace<'a> {
    pub(crate) fn start(shared: &'a Shared, request: &AcquireRequest, started: Timestamp) -> Self {
        Self {
            shared,
            span: shared.telemetry.acquire_span(&request.name),
            label: request.settings.metric_label,
            started,
            outcome: AcquireOutcome::Cancelled,
        }
    }

    pub(crate) fn finish<E>(mut self, result: &Result<Option<Grant>, E>) {
        self.outcome = match result {
            Ok(Some(grant)) => {
                let holds = std::iter::once(&grant.hold).chain(&grant.extra);
                let holds = holds.map(|owned| (owned.hold().name(), owned.hold().id()));
                self.shared
                    .telemetry
                    .acquired(&self.span, holds, || self.waited());
                AcquireOutcome::Held
            }
            Ok(None) => AcquireOutcome::Busy,
            Err(_) => AcquireOutcome::Failed,
        };
    }

    fn waited(&self) -> Duration {
        self.shared.clock.now().since(self.started)
    }
}

impl Drop for AcquireTrace<'_> {
    fn drop(&mut self) {
        let telemetry = &self.shared.telemetry;
        telemetry.acquire_finished(&self.span, self.label, self.outcome, || self.waited());
    }
}
