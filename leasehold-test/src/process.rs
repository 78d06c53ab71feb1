//! Sends signals to child processes.

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

/// Sends a signal to a child that has not been reaped.
pub(crate) fn signal(id: u32, signal: Signal) {
    let id = Pid::from_raw(i32::try_from(id).expect("process ID out of range"));
    signal::kill(id, signal).expect("failed to signal the child");
}
