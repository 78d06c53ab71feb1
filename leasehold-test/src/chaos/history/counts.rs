//! Checks that each final count equals the sum of its updates.

use std::collections::BTreeMap;

use super::{EventKind, History};

/// The possible final values of a count.
#[derive(Clone, Copy, Default)]
struct Range {
    min: i64,
    max: i64,
}

/// Finds final counts that differ from the sum of their updates, which means that a request was
/// applied twice or not at all. Only the updates in flight in a killed process are uncertain.
#[must_use]
pub fn miscounts(history: &History) -> Vec<String> {
    let killed = history.killed();
    let mut counts: BTreeMap<&str, Range> = BTreeMap::new();
    let mut in_flight = BTreeMap::new();
    let mut violations = vec![];
    for event in &history.events {
        let call = (event.by.as_str(), event.op);
        let count = counts.entry(&event.lock).or_default();
        match event.what {
            EventKind::Updating { delta } => {
                in_flight.insert(call, (delta, event.lock.as_str()));
            }
            // A live process completes or undoes its cancelled calls.
            EventKind::Updated {
                delta,
                acknowledged,
            } if acknowledged || !killed.contains_key(call.0) => {
                in_flight.remove(&call);
                count.min += delta;
                count.max += delta;
            }
            EventKind::FinalCount { count: actual } => {
                for (delta, _) in in_flight.values().filter(|(_, lock)| *lock == event.lock) {
                    count.min += delta.min(&0);
                    count.max += delta.max(&0);
                }
                let Range { min, max } = *count;
                if !(min..=max).contains(&actual) {
                    let lock = &event.lock;
                    violations.push(format!("{lock} is {actual}, expected {min} to {max}"));
                }
            }
            _ => {}
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::EventKind;
    use super::super::sample::{Line, history, killed};
    use super::miscounts;

    /// Starts at three, acquires one permit, and releases two in a call that is cancelled.
    fn changes(actual: i64) -> Vec<Line> {
        let changed = |delta, acknowledged| EventKind::Updated {
            delta,
            acknowledged,
        };
        vec![
            (1, "nemesis", 0, changed(3, true)),
            (2, "a", 1, EventKind::Updating { delta: -1 }),
            (3, "a", 1, changed(-1, true)),
            (4, "a", 2, EventKind::Updating { delta: 2 }),
            (5, "a", 2, changed(2, false)),
            (9, "nemesis", 0, EventKind::FinalCount { count: actual }),
        ]
    }

    #[test]
    fn detects_a_count_that_differs_from_its_updates() {
        assert!(miscounts(&history(changes(4))).is_empty());
        for actual in [2, 3, 5, 6] {
            assert_eq!(miscounts(&history(changes(actual))).len(), 1, "{actual}");
        }
    }

    #[test]
    fn in_flight_updates_of_a_killed_process_are_optional() {
        let end = |actual| {
            history(
                changes(actual)
                    .into_iter()
                    .chain([(8, "nemesis", 1, killed("a"))]),
            )
        };
        for actual in 2..=4 {
            assert!(miscounts(&end(actual)).is_empty(), "{actual}");
        }
        for actual in [1, 5] {
            assert_eq!(miscounts(&end(actual)).len(), 1, "{actual}");
        }
    }
}
