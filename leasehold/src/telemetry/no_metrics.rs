//! Replaces `metrics.rs` when the `metrics` feature is disabled.

use std::time::Duration;

use super::labels::{AcquireOutcome, LossLabel, WakeCause};
use crate::error::Answer;

#[derive(Debug)]
pub(super) struct Metrics;

impl Metrics {
    pub(super) fn new(_: &'static str) -> Self {
        Self
    }

    pub(super) fn acquire_finished(&self, _: AcquireOutcome, _: Duration) {}

    pub(super) fn add_waiters(&self, _: f64) {}

    pub(super) fn add_holds(&self, _: f64) {}

    pub(super) fn held_for(&self, _: Duration) {}

    pub(super) fn renewed(&self, _: Duration) {}

    pub(super) fn lost(&self, _: LossLabel) {}

    pub(super) fn recovered(&self) {}

    pub(super) fn woken(&self, _: WakeCause) {}
}

pub(super) fn count_reconnect(_: &'static str) {}

#[derive(Debug)]
pub(crate) struct VoteCounters;

impl VoteCounters {
    pub(super) fn new(_: &'static str, _: usize) -> Self {
        Self
    }

    pub(crate) fn count(&self, _: &Answer) {}
}

pub(super) fn count_job_runs(_: &'static str, _: &str, _: &'static str, _: u64) {}

pub(super) fn set_job_times(_: &'static str, _: &str, _: [Option<u64>; 3]) {}

pub(crate) struct Presence;

impl Presence {
    pub(crate) fn connected(_: String) -> Self {
        Self
    }

    pub(crate) fn in_grace(_: String) -> Self {
        Self
    }

    pub(super) fn leader(_: &'static str, _: &str) -> Self {
        Self
    }

    pub(crate) fn set(&mut self, _: bool) {}
}
