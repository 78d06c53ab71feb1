//! Ends the command's processes: `SIGTERM`, and `SIGKILL` after the grace period.
//!
//! A process that survives both may still be working, so the termination lasts until that process
//! has exited, unless waiting no longer keeps the lock.

use std::time::Duration;

use libc::{SIGCONT, SIGTERM};

use super::clock::{self, Timestamp};
use super::processes::Descendants;
use super::protocol::{Report, State};

/// How often to look for an event that is expected soon.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often to scan while survivors run, which can take hours.
const SURVIVOR_INTERVAL: Duration = Duration::from_millis(500);
/// The least time between two scans during the grace period.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// How long before the lease expires `SIGKILL` is sent, unless half the grace period is shorter.
const KILL_MARGIN: Duration = Duration::from_millis(500);
/// How long after `SIGKILL` is due a process, such as one that root owns, counts as a survivor.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Termination {
    kill_at: Timestamp,
    /// When to look for orphans that `SIGTERM` has missed.
    scan_at: Timestamp,
    scan_interval: Duration,
    has_survivors: bool,
}

impl Termination {
    pub(super) fn start(descendants: &mut Descendants, state: &State) -> Self {
        let (now, grace) = (clock::now(), state.grace);
        // A stopped process cannot handle the signal.
        descendants.signal(&[SIGTERM, SIGCONT], |_| true);
        let kill_at = kill_time(now + grace, state.deadline(), grace).max(now);
        let scan_interval = SCAN_INTERVAL.max(now.elapsed() * 4);
        Self {
            kill_at,
            scan_at: now + POLL_INTERVAL,
            scan_interval,
            has_survivors: false,
        }
    }

    /// Returns the time until the next call of [`Self::poll`].
    pub(super) fn sleep_time(&self) -> Duration {
        if self.has_survivors {
            SURVIVOR_INTERVAL
        } else {
            POLL_INTERVAL
        }
    }

    /// Shortens the rest of the grace period to at most `limit`.
    pub(super) fn kill_within(&mut self, limit: Duration) {
        self.kill_at = self.kill_at.min(clock::now() + limit);
    }

    /// Sends `SIGKILL` if it is due. At the end, returns how many processes could not be killed,
    /// which is 0 if `keeps_lock` is true.
    pub(super) fn poll(
        &mut self,
        descendants: &mut Descendants,
        keeps_lock: bool,
        report: impl FnOnce(Report),
    ) -> Option<usize> {
        let overdue = self.kill_at.checked_elapsed();
        descendants.refresh();
        if overdue.is_some() {
            descendants.kill();
        } else if (self.scan_at..self.kill_at - self.scan_interval).contains(&clock::now()) {
            // This scan does not start in the last interval of the grace period. It could still be
            // running when `SIGKILL` is due, and the signal would then be late.
            descendants.terminate_missed(|_| false);
            self.scan_at = clock::now() + self.scan_interval;
        }
        descendants.reap(overdue.is_some());
        if descendants.all_reaped() {
            return Some(0);
        }
        if overdue? < KILL_TIMEOUT {
            return None;
        }
        // A process can fork and exit during the scan, which then finds neither it nor its child. A
        // count of 0 would report that the job has ended, although a child is not reaped.
        if !keeps_lock {
            return Some(descendants.scan().len().max(1));
        }
        if !std::mem::replace(&mut self.has_survivors, true) {
            let pid = descendants.scan().first().map(|process| process.pid);
            report(Report::Survived(pid));
        }
        None
    }
}

/// Returns when to send `SIGKILL`: at `requested`, or shortly before the lease's `deadline` if that
/// is sooner.
fn kill_time(requested: Timestamp, deadline: Timestamp, grace: Duration) -> Timestamp {
    requested.min(deadline - KILL_MARGIN.min(grace / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigkill_is_scheduled_before_the_lease_expires() {
        let (at, millis) = (Timestamp::from_millis, Duration::from_millis);
        assert_eq!(kill_time(at(6_000), at(30_000), millis(5_000)), at(6_000));
        assert_eq!(kill_time(at(30_000), at(30_000), millis(5_000)), at(29_500));
        assert_eq!(
            kill_time(Timestamp::NEVER, at(30_000), millis(100)),
            at(29_950)
        );
    }
}
