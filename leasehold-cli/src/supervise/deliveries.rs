//! Tracks which processes have been asked to exit.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use libc::{SIGINT, SIGQUIT, SIGTERM};
use rustix::process::{Pid, RawPid};

use super::clock::Timestamp;
use crate::platform::{Process, platform};
use crate::signals::is_terminating;

/// A process that is younger than this may have started after the signal, or lost it in an exec.
pub(super) const MIN_AGE: Duration = Duration::from_millis(50);

/// When each process first received each terminating signal.
#[derive(Debug, Default)]
pub(super) struct Deliveries(BTreeMap<Key, BTreeMap<i32, Timestamp>>);

/// The start time distinguishes the processes that have had the same pid. [`Pid`] has no order.
type Key = (Timestamp, RawPid);

fn key(process: &Process) -> Key {
    (Timestamp::start_of(process), process.pid.as_raw_pid())
}

impl Deliveries {
    pub(super) fn record(&mut self, process: &Process, number: i32, at: Timestamp) {
        let started = Timestamp::start_of(process);
        if is_terminating(number) && started <= at {
            let signals = self.0.entry(key(process)).or_default();
            let first = signals.entry(number).or_insert(at);
            if *first < started + MIN_AGE {
                *first = at;
            }
        }
    }

    pub(super) fn forget(&mut self, number: i32, since: Timestamp) {
        for signals in self.0.values_mut() {
            signals.retain(|&other, at| other != number || *at < since);
        }
    }

    /// Forgets all other processes.
    pub(super) fn retain(&mut self, processes: &[Process]) {
        let keys: HashSet<_> = processes.iter().map(key).collect();
        self.0.retain(|key, _| keys.contains(key));
    }

    /// Returns `true` if no signal has asked the process to exit.
    pub(super) fn missed(&self, process: &Process) -> bool {
        let started = Timestamp::start_of(process);
        // A shell starts the background jobs of a script with these two ignored.
        let in_background = process.ignores(SIGINT) && process.ignores(SIGQUIT);
        self.0
            .get(&key(process))
            .into_iter()
            .flatten()
            .all(|(&number, &at)| {
                let is_immune = in_background && number != SIGTERM && process.ignores(number);
                is_immune || (at < started + MIN_AGE && !process.survives(number))
            })
    }

    /// Returns the processes that certainly still exist, oldest first. Checks each one lazily.
    pub(super) fn into_existing(self) -> impl Iterator<Item = Pid> {
        self.0.into_keys().filter_map(|(started, pid)| {
            let process = platform().process(Pid::from_raw(pid)?)?;
            (Timestamp::start_of(&process) == started).then_some(process.pid)
        })
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_reused_pid_is_another_process() {
        let this = platform().process(rustix::process::getpid()).unwrap();
        for (offset, is_same) in [(0, true), (10, false)] {
            let (mut deliveries, mut recorded) = (Deliveries::default(), this);
            recorded.started -= offset;
            deliveries.record(&recorded, SIGTERM, Timestamp::NEVER);
            assert_eq!(deliveries.missed(&this), !is_same);
            assert_eq!(deliveries.into_existing().count(), usize::from(is_same));
        }
    }
}
