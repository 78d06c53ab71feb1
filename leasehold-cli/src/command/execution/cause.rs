//! Explains why a lock is lost or about to expire.

use std::time::Duration;

use leasehold::{Lease, Loss};

use crate::cli::Sources;
use crate::config::LeaseMode;
use crate::output::format_duration;

/// `pause` is for how long this process has recently not run, if that was long enough to matter.
pub(super) fn describe(
    names: &str,
    lease: &Lease,
    mode: LeaseMode,
    pause: Option<Duration>,
    sources: &Sources,
) -> String {
    let cause = match (lease.loss(), mode, pause, lease.renewal_error()) {
        (Some(Loss::Removed), ..) => {
            return format!(
                "the store no longer has this hold on {names}: it was force-unlocked, released or \
                 deleted, or the server lost its data"
            );
        }
        (_, LeaseMode::Fixed(length), ..) => {
            format!("--lease is fixed at {}", format_duration(length))
        }
        (.., Some(pause), None) => {
            format!(
                "leasehold was suspended or blocked for {}",
                format_duration(pause)
            )
        }
        (.., Some(error)) => sources.describe(&error),
        (.., None, None) => "the store is unreachable or has not replied in time".to_owned(),
    };
    format!("cannot renew {names}: {cause}")
}
