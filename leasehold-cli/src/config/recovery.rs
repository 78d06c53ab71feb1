//! Decides whether the locks of a killed process are released before their TTL.

use std::time::Duration;

use crate::cli::{Command, RecoveryArgs};
use crate::error::UsageError;
use crate::output::{format_duration, print_stderr};

const DEFAULT_DELAY: Duration = Duration::from_millis(500);
/// The library's limit on the delay.
const MAX_DELAY: Duration = Duration::from_secs(3600);

/// Returns the delay before that release, or `None` if the command leaves its locks to their TTL.
pub(super) fn delay(command: &Command, is_local: bool) -> Result<Option<Duration>, UsageError> {
    let args = match command {
        Command::Run(run) if run.min_hold.is_some_and(|time| !time.is_zero()) => return Ok(None),
        Command::Run(run) => &run.recovery,
        Command::Elect(elect) => &elect.recovery,
        _ => return Ok(Some(DEFAULT_DELAY)),
    };
    let (flag, delay) = match *args {
        RecoveryArgs {
            no_recovery: true, ..
        } => ("--no-recovery", None),
        RecoveryArgs {
            recovery_delay: None,
            ..
        } => return Ok(Some(DEFAULT_DELAY)),
        RecoveryArgs { recovery_delay, .. } => ("--recovery-delay", recovery_delay),
    };
    if let Some(delay) = delay.filter(|&delay| delay > MAX_DELAY) {
        return Err(format!(
            "{flag} must be at most 1h, got {}",
            format_duration(delay)
        ));
    }
    if is_local {
        print_stderr(&format!(
            "warning: ignoring {flag}: the local store frees the locks of a dead process at once"
        ));
    }
    Ok(delay)
}
