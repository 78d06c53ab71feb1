//! Who ends the command when `run` cannot.
//!
//! `run` starts this program once more, as a supervisor in a process group of its own, and the
//! supervisor starts the command in another. It needs no store: `run` tells it until when the
//! lease lasts, and it ends the command before that, whatever becomes of `run`. If both are
//! killed, the kernel kills the command ([`launcher`]) and the [`monitor`] kills its descendants.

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

pub(crate) use handle::{Attendant, Job};
pub(crate) use monitor::HOLD_VARIABLE;
pub(crate) use processes::bury_orphans;
pub(crate) use protocol::{Order, Report};
pub(crate) use role::Role;

use crate::exit::Exit;
use crate::output::complain;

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
        complain(&format!(
            "{name}, an internal process of `run`, failed: {error}"
        ));
        return Exit::Internal;
    }
    Exit::Success
}
