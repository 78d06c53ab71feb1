//! Decides which signals have already reached the command.
//!
//! A process cannot tell whether a signal was sent to it or to its group. But the supervisor is in
//! the group of `run` and the monitor is not, so a signal that only the first two received was sent
//! to the group.

use std::collections::BTreeMap;

/// How long to wait for the other processes to receive a signal. timeout(1), for example, signals
/// its child and then the group.
const DELAY_MS: u64 = 50;

#[derive(Default)]
pub(super) struct Relay {
    /// How often the supervisor has received each signal, and when last.
    own: BTreeMap<i32, (u32, u64)>,
    pending: Vec<Pending>,
}

#[derive(Default)]
struct Pending {
    number: i32,
    due: u64,
    by_run: u32,
    by_monitor: u32,
}

/// A signal for the command.
pub(super) struct Relayed {
    pub(super) number: i32,
    pub(super) count: u32,
    /// Whether the members of the caller's group already have it.
    pub(super) reached_group: bool,
}

impl Relay {
    pub(super) fn supervisor_received(&mut self, number: i32, now: u64) {
        let (count, last) = self.own.entry(number).or_default();
        (*count, *last) = (count.saturating_add(1), now);
    }

    pub(super) fn run_received(&mut self, number: i32, since: u64, now: u64) {
        let pending = self.pending(number, now);
        pending.by_run += 1;
        if pending.by_run == 1 {
            // An older signal was for the supervisor alone.
            self.own
                .retain(|&own, (_, at)| own != number || *at >= since);
        }
    }

    pub(super) fn monitor_received(&mut self, number: i32, now: u64) {
        self.pending(number, now).by_monitor += 1;
    }

    fn pending(&mut self, number: i32, now: u64) -> &mut Pending {
        let index = self.pending.iter().position(|p| p.number == number);
        let index = index.unwrap_or_else(|| {
            let due = now + DELAY_MS;
            self.pending.push(Pending {
                number,
                due,
                ..Pending::default()
            });
            self.pending.len() - 1
        });
        &mut self.pending[index]
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        self.pending.first().map(|pending| pending.due)
    }

    pub(super) fn pop_due(&mut self, now: u64) -> Option<Relayed> {
        let pending = (self.next_due()? <= now).then(|| self.pending.remove(0))?;
        let (number, count) = (pending.number, pending.by_run.max(pending.by_monitor));
        let (own, _) = self.own.entry(number).or_default();
        let matched = count.min(*own);
        *own -= matched;
        let reached_group = matched > 0 && pending.by_monitor == 0;
        let count = if reached_group { matched } else { count };
        Some(Relayed {
            number,
            count,
            reached_group,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_signal_to_run_and_the_supervisor_has_reached_the_group() {
        for (supervisor_at, monitor, expected) in [(900, 0, true), (100, 0, false), (900, 1, false)]
        {
            let mut relay = Relay::default();
            relay.supervisor_received(15, supervisor_at);
            relay.run_received(15, 800, 1000);
            (0..monitor).for_each(|_| relay.monitor_received(15, 1000));
            assert!(relay.pop_due(1000).is_none());
            let relayed = relay.pop_due(1050).unwrap();
            assert_eq!((relayed.count, relayed.reached_group), (1, expected));
            relay.run_received(15, 800, 1050);
            assert!(!relay.pop_due(1100).unwrap().reached_group);
        }
    }
}
