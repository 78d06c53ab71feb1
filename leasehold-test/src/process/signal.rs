//! Sends signals to child processes.

use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

/// Sends a signal to a child that has not been reaped. After SIGSTOP, waits until it has stopped.
pub(crate) fn signal(id: u32, signal: Signal) {
    let pid = Pid::from_raw(i32::try_from(id).expect("process ID out of range"));
    signal::kill(pid, signal).expect("failed to signal the child");
    if signal == Signal::SIGSTOP {
        wait_until_stopped(id);
    }
}

/// Waits until every thread of a child has stopped or exited. `kill` returns before that, so the
/// child could otherwise send one more request or reply.
fn wait_until_stopped(id: u32) {
    let started = tokio::time::Instant::now();
    while has_running_thread(id) {
        assert!(started.elapsed() < crate::HANG, "the child did not stop");
        std::thread::yield_now();
    }
}

fn has_running_thread(id: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{id}/task"));
    let mut threads = threads.into_iter().flatten().flatten();
    threads.any(|thread| {
        std::fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| {
            let state = stat.rsplit(") ").next().unwrap_or_default();
            !state.starts_with(['T', 'Z', 'X'])
        })
    })
}
