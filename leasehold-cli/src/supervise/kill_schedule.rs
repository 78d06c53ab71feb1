//! When the command is sent `SIGKILL`, and for how long.

/// How long before the lease expires `SIGKILL` is sent, unless half the grace period is shorter.
const KILL_MARGIN_MS: u64 = 500;
/// How long to keep sending `SIGKILL` before giving up on a process, such as one that root owns.
pub(super) const KILL_TIMEOUT_MS: u64 = 2_000;

/// Returns when to send `SIGKILL`: at `requested`, or shortly before the lease's `deadline` if that
/// is sooner.
pub(super) fn kill_time(requested: u64, deadline: u64, grace: u64) -> u64 {
    requested.min(deadline.saturating_sub(KILL_MARGIN_MS.min(grace / 2)))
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
