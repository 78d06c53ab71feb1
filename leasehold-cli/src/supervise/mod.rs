//! Terminates the command before its lease expires, even if `run` hangs or is killed.
//!
//! `run` starts this binary again as a supervisor in a new process group, and the supervisor starts
//! the command in another. The supervisor never contacts the store: `run` sends it each new lease
//! deadline. If both are killed, the kernel kills the command ([`launcher`]) and the [`monitor`]
//! kills its descendants.

mod clock;
mod drain;
mod handle;
mod ipc;
mod kill_schedule;
mod launcher;
mod monitor;
mod processes;
mod protocol;
mod role;
mod supervisor;
pub(crate) mod terminal;

pub(crate) use handle::{Job, SupervisorHandle};
pub(crate) use monitor::HOLD_VARIABLE;
pub(crate) use processes::reap_orphans;
pub(crate) use protocol::{Instruction, Report};
pub(crate) use role::Role;

use crate::exit::Exit;
use crate::output::print_stderr;

/// Runs this process in `role`.
pub(crate) fn run_as(role: Role) -> Exit {
    // Otherwise the kernel names the process "exe".
    let _ = rustix::thread::set_name(role.name());
    let result = match role {
        Role::Supervisor => supervisor::main(),
        Role::Launcher => launcher::main(),
        Role::Monitor => monitor::main(),
    };
    if let Err(error) = result {
        let name = role.name().to_string_lossy();
        print_stderr(&format!(
            "{name}, an internal process of `run`, failed: {error}"
        ));
        return Exit::Internal;
    }
    Exit::Success
}
