//! The monitor: resumes the supervisor if it is stopped, and ends the job if it is killed.
//!
//! It is the only process that `SIGSTOP` or `SIGKILL` for the caller's group does not reach.

use std::io;

use rustix::process::{Pid, WaitOptions, setpgid, setsid, waitpid};

use super::helper::{Context, Helper};
use super::launcher::Gate;
use super::processes::{Descendants, resume_if_stopped};
use super::protocol::{Instruction, Report};
use super::supervisor;
use super::termination::{POLL_INTERVAL_MS, Termination};
use crate::platform::sys::{self, Action};
use crate::signals::is_forwarded;

/// Fails only before the command starts.
pub(super) fn main(context: &Context<'_>) -> io::Result<()> {
    let mut helper = Helper::start(c"hold-monitor")?;
    // `run` has set the action of the others.
    for number in sys::signal_numbers().filter(|&number| !is_forwarded(number)) {
        sys::set_action(number, Action::Report);
    }
    if context.state.own_group {
        setpgid(None, None)?;
    }
    let mut gate = Gate::new()?;
    let supervisor = sys::fork(|| {
        supervisor::main(context, &mut gate).unwrap_or_else(|error| context.report_failure(&error));
    })?;
    if !context.state.own_group {
        // A parent in another group of the same session would keep the caller's group from being
        // orphaned, which changes its job control. The call fails only for a group leader.
        let _ = setsid();
    }
    // These were sent to the caller's group, so `run` has them too.
    drop(helper.take_signals());
    gate.open();

    let mut descendants = Descendants::new(context.state);
    loop {
        match exited_normally(supervisor) {
            Some(true) => return Ok(()),
            Some(false) => break,
            None => resume_if_stopped(supervisor),
        }
        descendants.refresh();
        helper.wait(context, None, u64::MAX);
        for number in helper.take_signals().filter(|&number| is_forwarded(number)) {
            Instruction::MonitorSignalled(number).send(context.instruction_writer);
        }
    }

    context.report(Report::SupervisorKilled);
    descendants.add_job(context.state);
    let mut termination = Termination::start(&mut descendants, context.state);
    loop {
        if helper.run_has_died {
            termination.kill_within(0);
        }
        if let Some(survivors) = termination.poll(&mut descendants) {
            context.report(Report::Finished(survivors));
            return Ok(());
        }
        helper.wait(context, None, POLL_INTERVAL_MS);
        drop(helper.take_signals());
    }
}

/// Returns `None` while the child is running.
fn exited_normally(child: Pid) -> Option<bool> {
    let (_, status) = waitpid(Some(child), WaitOptions::NOHANG).ok()??;
    Some(status.exit_status() == Some(0))
}
