//! Checks that a holder stops working when its hold ends.

use super::{History, Span};

/// Finds guards that were returned after their lease expired, and critical sections that watched
/// their lease but continued after it ended. Both are allowed the slack, plus any time in which
/// their process was paused.
///
/// So if two critical sections overlap, either their holds overlap too or the overlap is brief.
#[must_use]
pub fn overruns(history: &History) -> Vec<String> {
    let (_, slack) = history.bounds();
    let faults = history.faults();
    let mut violations = vec![];
    for entry in history.entries() {
        let running_time = |from: u64, to: u64| {
            let stops = faults.iter().filter(|fault| fault.pauses(&entry.by));
            let paused = stops.map(|fault| intersection(fault.span, (from, to)));
            to.saturating_sub(from).saturating_sub(paused.sum())
        };
        let (lock, hold, by) = (&entry.lock, &entry.hold, &entry.by);
        if running_time(entry.until, entry.since) > slack {
            violations.push(format!(
                "{lock} {hold} of {by} was returned after it expired"
            ));
        }
        let end = entry.valid_span().1;
        let watched = entry.works.iter().filter(|(watches, _)| *watches);
        for (_, (_, exit)) in watched.filter(|(_, work)| work.1 < u64::MAX) {
            if running_time(end, *exit) > slack {
                violations.push(format!(
                    "{lock} {hold} of {by} ended at {end} and worked until {exit}"
                ));
            }
        }
    }
    violations
}

/// Returns the length of the intersection of two spans.
fn intersection(one: Span, two: Span) -> u64 {
    one.1.min(two.1).saturating_sub(one.0.max(two.0))
}

#[cfg(test)]
mod tests {
    use super::super::EventKind;
    use super::super::sample::{fault, held, history, left, valid_run};
    use super::overruns;

    #[test]
    fn detects_work_after_lease_expiry() {
        assert!(overruns(&history(valid_run())).is_empty());
        let run = |watches| {
            vec![
                (1, "a", 1, held("a:1", 1, 100)),
                (2, "a", 1, EventKind::Enter { watches }),
                (300, "a", 1, EventKind::Exit),
                (301, "a", 1, left(100)),
            ]
        };
        assert_eq!(overruns(&history(run(true))).len(), 1);
        assert!(overruns(&history(run(false))).is_empty());
        let stops = [(50, true), (250, false)].map(|(at, begins)| {
            let stop = fault("stop", "a", begins);
            (at, "nemesis", 0, stop)
        });
        assert!(overruns(&history(run(true).into_iter().chain(stops))).is_empty());
    }

    #[test]
    fn detects_a_guard_returned_after_expiry() {
        let late = |at| history([(at, "a", 1, held("a:1", 1, 100))]);
        assert_eq!(overruns(&late(300)).len(), 1);
        assert!(overruns(&late(150)).is_empty());
    }
}
