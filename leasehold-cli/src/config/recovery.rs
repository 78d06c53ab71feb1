//! Decides whether the locks of a killed process are released before their TTL.

use std::time::Duration;

use super::store::StoreConfig;
use crate::cli::Command;
use crate::error::UsageError;
use crate::output::{format_duration, print_stderr};
use crate::platform::platform;

const DEFAULT_DELAY: Duration = Duration::from_millis(500);
/// The library's limit on the delay.
const MAX_DELAY: Duration = Duration::from_secs(3600);

/// Sets the delay if `command` takes part in crash recovery, and warns of options without effect.
pub(super) fn configure(command: &Command, store: &mut StoreConfig) -> Result<(), UsageError> {
    let args = match command {
        Command::Run(run) if run.lease.is_none() && run.min_hold.is_none() => &run.recovery,
        Command::Elect(elect) => &elect.recovery,
        Command::Recover(_) => {
            store.recovery_delay = Some(DEFAULT_DELAY);
            return Ok(());
        }
        _ => return Ok(()),
    };
    let delay = args.recovery_delay.unwrap_or(DEFAULT_DELAY);
    if delay > MAX_DELAY {
        let delay = format_duration(delay);
        return Err(format!("--recovery-delay must be at most 1h, got {delay}"));
    }
    store.recovery_delay = (!args.no_recovery).then_some(delay);
    store.delay_after_kill = args.recovery_delay.filter(|_| !store.is_local());

    let ignore = |flag: &str, reason| print_stderr(&format!("warning: ignoring {flag}: {reason}"));
    // An enclosing `run` kills this process and its helpers together. None of them could then
    // erase the file if a process of the job survives.
    if std::env::var_os("LEASEHOLD_HOLD").is_some() && store.recovery_dir.take().is_some() {
        let reason = "a nested run cannot use it safely (LEASEHOLD_HOLD is set)";
        ignore(&store.sources.of("recovery-dir"), reason);
    }
    let local = "the local store frees the locks of a dead process at once";
    let has_proof = platform().adopts_orphans() || store.recovery_dir.is_some();
    match args.recovery_delay {
        None if args.no_recovery && store.is_local() => ignore("--no-recovery", local),
        Some(_) if store.is_local() => ignore("--recovery-delay", local),
        Some(_) if !has_proof => {
            return Err("--recovery-delay requires --recovery-dir on this system".into());
        }
        _ => {}
    }
    Ok(())
}
