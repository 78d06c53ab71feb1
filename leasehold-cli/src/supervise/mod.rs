//! Terminates the command before its lease expires, even if `run` hangs or is killed.
//!
//! `run` forks the [`monitor`], which forks the [`supervisor`], which forks the command. Each of
//! the three adopts orphans, so any one of them can find and end the whole job. Only the monitor
//! leaves the caller's process group, and only `run` contacts the store, unless it needs
//! [`recovery`]. If [`background`] processes outlast the command, another process takes the place of `run`.

mod background;
mod clock;
mod deliveries;
mod drain;
mod foreground;
mod handle;
mod helper;
mod launcher;
mod monitor;
mod processes;
mod protocol;
mod recovery;
mod relay;
mod spawn;
mod supervisor;
mod suspension;
mod termination;

pub(crate) use background::{Background, leave_caller};
pub(crate) use drain::CLEANUP_TIME;
pub(crate) use handle::{Helpers, Job, PassedHandle, SupervisorHandle};
pub(crate) use helper::may_be_supervised;
pub(crate) use launcher::describe_failure;
pub(crate) use processes::reap_orphans;
pub(crate) use protocol::Report;
pub(crate) use recovery::{RELEASER, Recovery, erase_for_survivor};
pub(crate) use spawn::Descriptor;
pub(crate) use spawn::run_if_monitor;
