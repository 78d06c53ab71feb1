//! Spans, events and metrics. Their names and labels are a public interface: the manual's
//! `observing` page lists them, and a test compares the two.
//!
//! The rest of the library reports only through this module, which keeps the application's
//! subscriber and recorder off the renewal thread.

mod ages;
mod connections;
mod labels;
mod locks;
mod metrics;
mod pauses;
mod recorder;
mod relay;

pub(crate) use ages::{AgeGauges, Ages};
pub(crate) use connections::{
    ConnectionKind, config_warning, failover_grace, job_abandoned, long_default_ttl, sentinel_lost,
    unresponsive,
};
pub(crate) use labels::{
    AcquireOutcome, Age, LoopFailure, MetricLabel, ReleaseOutcome, ReleasedBy, WakeCause,
};
pub(crate) use locks::{HolderInfo, RenewSpan, Telemetry, in_span};
pub(crate) use metrics::{Presence, VoteCounters};
pub(crate) use pauses::{evicting, limited_protection, pause_ended, pause_started};
pub(crate) use recorder::HAS_METRICS;
pub(crate) use relay::{emit, log, relay};
