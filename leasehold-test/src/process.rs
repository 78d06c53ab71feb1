//! Sends signals to child processes.

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

/// Sends a signal to a child that has not been reaped.
pub(crate) fn signal(id: u32, signal: Signal) {
    let id = Pid::from_raw(i32::try_from(id).expect("process ID out of range"));
    signal::kill(id, signal).expect("failed to signal the child");
}

/// Waits until a child's main thread has stopped or exited. `kill` returns before that, so a server
/// could otherwise reply to one more request.
pub(crate) fn wait_until_stopped(id: u32) {
    let started = tokio::time::Instant::now();
    while let Ok(stat) = std::fs::read_to_string(format!("/proc/{id}/stat")) {
        let state = stat.rsplit(") ").next().unwrap_or_default();
        if state.starts_with(['T', 'Z']) {
            return;
        }
        assert!(started.elapsed() < crate::HANG, "the child did not stop");
        std::thread::yield_now();
    }
}
