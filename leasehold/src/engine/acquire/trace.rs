//! The telemetry of one acquisition. Each part reports its duration and outcome when it is dropped.

use std::time::Duration;

use tracing::Span;

use super::attempt::Grant;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::AcquireRequest;
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::telemetry::{AcquireOutcome, MetricLabel, Telemetry};

fn outcome_of<T, E>(result: &Result<Option<T>, E>) -> AcquireOutcome {
    match result {
        Ok(Some(_)) => AcquireOutcome::Held,
        Ok(None) => AcquireOutcome::Busy,
        Err(_) => AcquireOutcome::Failed,
    }
}

/// The span and the events. A call that starts over after a preemption gets a new one.
pub(crate) struct AcquireTrace<'a> {
    shared: &'a Shared,
    pub(crate) span: Span,
    started: Timestamp,
    outcome: AcquireOutcome,
}

impl<'a> AcquireTrace<'a> {
    pub(crate) fn start(shared: &'a Shared, name: &Name, started: Timestamp) -> Self {
        Self {
            shared,
            span: shared.telemetry.acquire_span(name),
            started,
            outcome: AcquireOutcome::Cancelled,
        }
    }

    pub(crate) fn finish<E>(mut self, result: &Result<Option<Grant>, E>) {
        self.outcome = outcome_of(result);
        if let Ok(Some(grant)) = result {
            let holds = std::iter::once(&grant.hold).chain(&grant.extra);
            let holds = holds.map(|owned| (owned.hold().name(), owned.hold().id()));
            self.shared
                .telemetry
                .acquired(&self.span, holds, || self.waited());
        }
    }

    fn waited(&self) -> Duration {
        self.shared.clock.now().since(self.started)
    }
}

impl Drop for AcquireTrace<'_> {
    fn drop(&mut self) {
        Telemetry::close_acquire_span(&self.span, self.outcome, || self.waited());
    }
}

/// The sample of the wait metric, of which each call has one.
pub(crate) struct AcquireTimer<'a> {
    shared: &'a Shared,
    label: MetricLabel,
    started: Timestamp,
    outcome: AcquireOutcome,
}

impl<'a> AcquireTimer<'a> {
    pub(crate) fn start(shared: &'a Shared, request: &AcquireRequest, started: Timestamp) -> Self {
        Self {
            shared,
            label: request.settings.metric_label,
            started,
            outcome: AcquireOutcome::Cancelled,
        }
    }

    /// Returns `None` if the client is closed.
    pub(in crate::engine) fn start_if_open(
        shared: &'a Shared,
        request: &AcquireRequest,
        started: Timestamp,
    ) -> Option<Self> {
        let is_open = shared.shutdown.check().is_ok();
        is_open.then(|| Self::start(shared, request, started))
    }

    pub(crate) fn finish<T, E>(mut self, result: &Result<Option<T>, E>) {
        self.outcome = outcome_of(result);
    }
}

impl Drop for AcquireTimer<'_> {
    fn drop(&mut self) {
        let waited = || self.shared.clock.now().since(self.started);
        self.shared
            .telemetry
            .acquire_finished(self.label, self.outcome, waited);
    }
}
