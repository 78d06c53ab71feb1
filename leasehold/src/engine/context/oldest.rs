//! Finds the oldest hold or wait of each metric label, without visiting the others.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use crate::model::Timestamp;
use crate::telemetry::MetricLabel;

/// The label, start time and unique number of each hold or wait.
pub(in crate::engine) type ByLabel = BTreeSet<(MetricLabel, (Timestamp, u64))>;

pub(in crate::engine) fn oldest_by_label(all: &ByLabel) -> Vec<(MetricLabel, Timestamp)> {
    let first_after = |label| {
        let last = (label, (Timestamp::NEVER, u64::MAX));
        all.range((Excluded(last), Unbounded)).next()
    };
    let oldest = std::iter::successors(all.first(), |(label, _)| first_after(*label));
    oldest
        .map(|&(label, (started, _))| (label, started))
        .collect()
}
