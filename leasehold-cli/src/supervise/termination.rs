//! Ends the command's processes: `SIGTERM`, and `SIGKILL` after the grace period.

use libc::{SIGCONT, SIGTERM};

use super::clock;
use super::processes::Descendants;
use super::protocol::State;

/// How often to call [`Termination::poll`].
pub(super) const POLL_INTERVAL_MS: u64 = 10;
/// The least time between two scans during the grace period.
const SCAN_INTERVAL_MS: u64 = 100;
/// How long before the lease expires `SIGKILL` is sent, unless half the grace period is shorter.
const KILL_MARGIN_MS: u64 = 500;
/// How long to keep sending `SIGKILL` before giving up on a process, such as one that root owns.
const KILL_TIMEOUT_MS: u64 = 2_000;

pub(super) struct Termination {
    kill_at: u64,
    /// When to look for orphans that `SIGTERM` has missed.
    scan_at: u64,
    scan_interval: u64,
}

impl Termination {
    pub(super) fn start(descendants: &mut Descendants, state: &State) -> Self {
        let (now, grace) = (clock::now(), state.grace);
        // A stopped process cannot handle the signal.
        descendants.signal(&[SIGTERM, SIGCONT], |_| true);
        let kill_at = kill_time(now.saturating_add(grace), state.deadline(), grace).max(now);
        let scan_interval = SCAN_INTERVAL_MS.max((clock::now() - now) * 4);
        Self {
            kill_at,
            scan_at: now + POLL_INTERVAL_MS,
            scan_interval,
        }
    }

    /// Shortens the rest of the grace period to at most `millis`.
    pub(super) fn kill_within(&mut self, millis: u64) {
        self.kill_at = self.kill_at.min(clock::now() + millis);
    }

    /// Sends `SIGKILL` if it is due. At the end, returns how many processes could not be killed.
    pub(super) fn poll(&mut self, descendants: &mut Descendants) -> Option<u64> {
        let overdue = clock::now().checked_sub(self.kill_at);
        descendants.refresh();
        if overdue.is_some() {
            descendants.kill();
        } else if (self.scan_at..self.kill_at.saturating_sub(self.scan_interval))
            .contains(&clock::now())
        {
            // A later scan could delay `SIGKILL`.
            descendants.terminate_missed(|_| false);
            self.scan_at = clock::now() + self.scan_interval;
        }
        descendants.reap(overdue.is_some());
        if descendants.all_reaped() {
            return Some(0);
        }
        // A scan can miss the processes that remain.
        (overdue? >= KILL_TIMEOUT_MS).then(|| descendants.scan().len().max(1) as u64)
    }
}

/// Returns when to send `SIGKILL`: at `requested`, or shortly before the lease's `deadline` if that
/// is sooner.
fn kill_time(requested: u64, deadline: u64, grace: u64) -> u64 {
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
