//! Decides which signals have already reached the command.
//!
//! A process cannot tell whether a signal was sent to it or to its group. But the supervisor is in
//! the group of `run` and the monitor is not, so a signal that only the first two received was sent
//! to the group.

use std::collections::BTreeMap;
use std::time::Duration;

use super::clock::Timestamp;

/// How long to wait for the other processes to receive a signal. timeout(1), for example, signals
/// its child and then the group.
const DELAY: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct Relay {
    /// How often the supervisor has received each signal, and when last.
    own: BTreeMap<i32, (u32, Timestamp)>,
    pending: Vec<Pending>,
    /// Since when only the supervisor is known to have received each signal.
    unshared: BTreeMap<i32, Timestamp>,
}

#[derive(Default)]
struct Pending {
    number: i32,
    due: Timestamp,
    by_run: bool,
    by_monitor: bool,
    reached_all: bool,
}

/// A signal for the command.
pub(super) struct Relayed {
    pub(super) number: i32,
    /// Whether every process of the job already has it.
    pub(super) reached_all: bool,
    /// Whether the members of the caller's group already have it.
    pub(super) reached_group: bool,
}

impl Relay {
    pub(super) fn supervisor_received(&mut self, number: i32, now: Timestamp) {
        let (count, last) = self.own.entry(number).or_default();
        (*count, *last) = (count.saturating_add(1), now);
        if self.pending.iter().all(|p| p.number != number) {
            self.unshared.entry(number).or_insert(now);
        }
    }

    pub(super) fn run_received(&mut self, number: i32, since: Timestamp, now: Timestamp) {
        if !self.pending.iter().any(|p| p.number == number && p.by_run) {
            // An older signal was for the supervisor alone.
            self.own
                .retain(|&own, (_, at)| own != number || *at >= since);
        }
        self.pending(number, now, |p| !p.by_run).by_run = true;
    }

    pub(super) fn monitor_received(&mut self, number: i32, reached_all: bool, now: Timestamp) {
        let pending = self.pending(number, now, |p| !p.by_monitor);
        (pending.by_monitor, pending.reached_all) = (true, reached_all);
    }

    /// Returns the oldest signal that `lacks_copy`, or adds one.
    fn pending(
        &mut self,
        number: i32,
        now: Timestamp,
        lacks_copy: fn(&Pending) -> bool,
    ) -> &mut Pending {
        self.unshared.remove(&number);
        let index = self
            .pending
            .iter()
            .position(|p| p.number == number && lacks_copy(p));
        let index = index.unwrap_or_else(|| {
            let due = now + DELAY;
            self.pending.push(Pending {
                number,
                due,
                ..Pending::default()
            });
            self.pending.len() - 1
        });
        &mut self.pending[index]
    }

    /// Returns a signal that was for the supervisor alone, and its time. `run` has reported the
    /// signals that it received until `reported_until`.
    pub(super) fn pop_unshared(&mut self, reported_until: Timestamp) -> Option<(i32, Timestamp)> {
        let (&number, _) = self
            .unshared
            .iter()
            .find(|&(_, &at)| at + DELAY < reported_until)?;
        self.unshared.remove_entry(&number)
    }

    pub(super) fn next_due(&self) -> Option<Timestamp> {
        self.pending.first().map(|pending| pending.due)
    }

    pub(super) fn pop_due(&mut self, now: Timestamp) -> Option<Relayed> {
        let pending = (self.next_due()? <= now).then(|| self.pending.remove(0))?;
        let number = pending.number;
        let (own, _) = self.own.entry(number).or_default();
        let reached_group = *own > 0 && !pending.by_monitor;
        // An enclosing `run` signals every process, and the monitor's copy can become due before
        // that of `run` arrives. If this consumed the supervisor's copy, the late one would look
        // like a signal to `run` alone, and the command would receive it twice.
        *own = own.saturating_sub((pending.by_run || !pending.reached_all).into());
        if reached_group && *own == 0 {
            // The sender has signalled both `run` and its group.
            self.pending.retain(|p| p.number != number || p.by_monitor);
        }
        Some(Relayed {
            number,
            reached_all: pending.reached_all,
            reached_group,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn each_signal_has_its_own_due_time_unless_the_group_received_one() {
        for (to_group, expected) in [(false, Some(at(1070))), (true, None)] {
            let mut relay = Relay::default();
            relay.run_received(2, at(800), at(1000));
            relay.run_received(2, at(800), at(1020));
            if to_group {
                relay.supervisor_received(2, at(1020));
            }
            assert_eq!(relay.pop_due(at(1050)).unwrap().reached_group, to_group);
            assert_eq!(relay.next_due(), expected);
        }
    }

    #[test]
    fn only_a_recent_signal_to_run_and_the_supervisor_has_reached_the_group() {
        for (supervisor_at, monitor, expected) in
            [(at(900), 0, true), (at(100), 0, false), (at(900), 1, false)]
        {
            let mut relay = Relay::default();
            relay.supervisor_received(15, supervisor_at);
            relay.run_received(15, at(800), at(1000));
            (0..monitor).for_each(|_| relay.monitor_received(15, false, at(1000)));
            assert!(relay.pop_due(at(1000)).is_none());
            let relayed = relay.pop_due(at(1050)).unwrap();
            assert_eq!((relayed.reached_group, relay.next_due()), (expected, None));
            relay.run_received(15, at(800), at(1050));
            assert!(!relay.pop_due(at(1100)).unwrap().reached_group);
        }
    }
}
