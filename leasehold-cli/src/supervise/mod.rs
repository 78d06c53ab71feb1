//! Terminates the command before its lease expires, even if `run` hangs or is killed.
//!
//! `run` starts this binary again as a supervisor in a new process group, and the supervisor forks
//! the command in another. The supervisor never contacts the store: `run` sends it each new lease
//! deadline. If both are killed, the kernel kills the command ([`launcher`]) and the [`monitor`]
//! kills its descendants.

mod assignment;
mod clock;
mod drain;
mod fork;
mod handle;
mod ipc;
mod kill_schedule;
mod launcher;
mod monitor;
mod processes;
mod protocol;
mod standby;
mod startup;
mod supervisor;
pub(crate) mod terminal;

pub(crate) use handle::{Job, SupervisorHandle};
pub(crate) use launcher::describe_failure;
pub(crate) use monitor::HOLD_VARIABLE;
pub(crate) use processes::reap_orphans;
pub(crate) use protocol::{Instruction, Report};
pub(crate) use standby::Standby;

use crate::exit::Exit;
use crate::output::print_stderr;
use crate::platform::platform;

/// Runs the supervisor if `run` started this process as one. Call it before starting any thread.
pub(crate) fn run_if_supervisor() -> Option<Exit> {
    if std::env::args_os().nth(1)? != standby::ARGUMENT {
        return None;
    }
    // Otherwise the kernel names the process "exe".
    platform().set_process_name(standby::NAME);
    let Err(error) = supervisor::main() else {
        return Some(Exit::Success);
    };
    print_stderr(&format!(
        "hold-supervisor, an internal process of `run`, failed: {error}"
    ));
    Some(Exit::Internal)
}
