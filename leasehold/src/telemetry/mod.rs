//! Spans, events and metrics. Their names and labels are a public interface: the manual's
//! `observing` page lists them, and a test compares the two.

mod connections;
mod labels;
mod locks;
#[cfg_attr(not(feature = "metrics"), path = "no_metrics.rs")]
mod metrics;

pub(crate) use connections::{ConnectionKind, config_warning, sentinel_lost, unresponsive};
pub(crate) use labels::{AcquireOutcome, ReleaseOutcome, ReleasedBy, WakeCause};
pub(crate) use locks::Telemetry;
pub(crate) use metrics::VoteCounters;
