//! When the command is sent `SIGKILL`, and for how long.

/// How long before the end of the lease everything is killed, in milliseconds; half the grace if
/// that is less.
const LEAD: u64 = 500;
/// How long is tried to kill before those that cannot be killed, such as root's, are left alone:
/// milliseconds.
pub(super) const STUBBORN: u64 = 2_000;

/// When to send `SIGKILL`: at `requested`, or shortly before the lease's `deadline` if sooner.
pub(super) fn kill_time(requested: u64, deadline: u64, grace: u64) -> u64 {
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
