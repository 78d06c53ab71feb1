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
mod launcher;
mod monitor;
mod processes;
mod protocol;
mod role;
mod supervisor;
pub(crate) mod terminal;

pub(crate) use handle::{Attendant, Job};
pub(crate) use processes::bury_orphans;
pub(crate) use protocol::{Order, Report};
pub(crate) use role::Role;

/// The environment variable that gives the command its hold id.
pub(crate) const HOLD_VARIABLE: &str = "LEASEHOLD_HOLD";

/// How long before the end of the lease everything is killed, in milliseconds; half the grace if
/// that is less.
const LEAD: u64 = 500;
/// How long is tried to kill before those that cannot be killed, such as root's, are left alone:
/// milliseconds.
const STUBBORN: u64 = 2_000;

/// When to send `SIGKILL`: at `requested`, or shortly before the lease's `deadline` if sooner.
fn kill_time(requested: u64, deadline: u64, grace: u64) -> u64 {
    requested.min(deadline.saturating_sub(LEAD.min(grace / 2)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigkill_is_scheduled_before_the_lease_expires() {
        assert_eq!(kill_time(6_000, 30_000, 5_000), 6_000);
        assert_eq!(kill_time(30_000, 30_000, 5_000), 29_500);
        assert_eq!(kill_time(u64::MAX, 30_000, 100), 29_950);
    }
}
