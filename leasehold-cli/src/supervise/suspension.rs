//! Warns that a suspended job does not renew its lease.
//!
//! The supervisor does this, so that `run` needs no handler and stops exactly when its group does.

use std::io::{ErrorKind, Write};

use nix::unistd::{getpgrp, getsid};

use super::helper::Context;
use crate::output::{escaped, format_duration, shortened};
use crate::platform::{open_terminal, sys};
use crate::signals::SUSPENDING;

/// Returns `true` if this signal to the caller's group stops `run`. The group of a session leader
/// is orphaned, so the terminal cannot stop it.
pub(super) fn stops_run(number: i32) -> bool {
    SUSPENDING.contains(&number) && !sys::ignored_at_start(number) && getsid(None) != Ok(getpgrp())
}

/// Writes to the terminal, because stderr could block. Returns `false` if the terminal is busy.
pub(super) fn try_warn(context: &Context<'_>) -> bool {
    let remaining = context.state.deadline().remaining();
    let line = format!(
        "leasehold: suspended; the lease on {} expires in {} unless the job is resumed\n",
        escaped(&shortened(context.names)),
        format_duration(remaining),
    );
    let written = open_terminal().and_then(|mut terminal| terminal.write(line.as_bytes()));
    !written.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}
