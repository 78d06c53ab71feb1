//! Checks that a lock never has more valid holds than it allows.

use std::collections::BTreeSet;

use super::{Entry, History};

/// Finds holds that began while the lock already had its maximum number of valid holds.
#[must_use]
pub fn overlaps(history: &History) -> Vec<String> {
    let mut violations = vec![];
    let mut valid: Vec<Entry> = vec![];
    for entry in history.entries() {
        valid.retain(|other| other.valid_span().1 > entry.since);
        let others = || {
            let same = |other: &&Entry| other.lock == entry.lock && other.hold != entry.hold;
            valid.iter().filter(same)
        };
        let holds: BTreeSet<_> = others().map(|other| &other.hold).collect();
        let strictest = others().min_by_key(|other| other.max_holders);
        // Ignore a hold that had already expired when its guard was returned.
        if let Some(other) = strictest.filter(|_| entry.valid_span().1 > entry.since)
            && holds.len() as u64 >= other.max_holders.min(entry.max_holders)
        {
            violations.push(format!(
                "{} {} of {} began at {} while {} {} of {} was valid until {}, one of {}",
                entry.lock,
                entry.hold,
                entry.by,
                entry.since,
                other.lock,
                other.hold,
                other.by,
                other.valid_span().1,
                holds.len()
            ));
        }
        valid.push(entry);
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::event::ANY;
    use super::super::sample::{held, history, killed, left, lost, shared, valid_run};
    use super::overlaps;

    #[test]
    fn detects_two_concurrent_holds() {
        let early = (8, "c", 1, held("c:1", 9, 2_000));
        let found = overlaps(&history(valid_run().into_iter().chain([early])));
        assert_eq!(found.len(), 1, "{found:?}");
        let one = [
            (1, "a", 1, held("a:1", 1, 90)),
            (50, "b", 1, held("b:1", 2, 99)),
        ];
        assert_eq!(overlaps(&history(one)).len(), 1);
    }

    #[test]
    fn a_hold_ends_on_expiry_loss_release_or_kill() {
        let (first, next) = (held("a:1", 1, 90), (50, "b", 1, held("b:1", 2, 99)));
        for (at, end) in [
            (40, lost()),
            (40, left(90)),
            (60, left(45)),
            (40, killed("a")),
        ] {
            let lines = [
                (1, "a", 1, first.clone()),
                (at, "a", 1, end.clone()),
                next.clone(),
            ];
            assert!(overlaps(&history(lines)).is_empty(), "{end:?}");
        }
        // A renewal is only recorded when the guard is released.
        let lines = [
            (1, "a", 1, held("a:1", 1, 40)),
            (60, "a", 1, left(70)),
            next,
        ];
        assert_eq!(overlaps(&history(lines)).len(), 1);
    }

    #[test]
    fn a_reentrant_acquire_is_not_an_overlap() {
        let lines = [
            (1, "a", 1, held("a:1", 1, 90)),
            (2, "a", 2, held("a:1", 1, 90)),
        ];
        assert!(overlaps(&history(lines)).is_empty());
    }

    #[test]
    fn shared_holds_may_overlap_up_to_their_limit() {
        let third = (3, "c", 1, shared("c:1", 2, 90));
        let two = [
            (1, "a", 1, shared("a:1", 2, 90)),
            (2, "b", 1, shared("b:1", 2, 90)),
        ];
        assert!(overlaps(&history(two.clone())).is_empty());
        assert_eq!(overlaps(&history(two.into_iter().chain([third]))).len(), 1);
        let readers = || (1..9).map(|n| (n, "a", n, shared(&format!("a:{n}"), ANY, 90)));
        assert!(overlaps(&history(readers())).is_empty());
        for at in [0, 10] {
            let writer = (at, "b", 1, held("b:1", 1, 90));
            let found = overlaps(&history(readers().chain([writer])));
            assert!(!found.is_empty(), "a writer at {at}");
        }
    }
}
