//! Checks the server state that the observer recorded.

use std::collections::BTreeMap;

use super::{Event, EventKind, History};

/// Finds holds that had no expiry, existed after their release, or were renewed after their process
/// was killed. Requests of the same owner that were in flight may extend a hold briefly.
#[must_use]
pub fn zombies(history: &History) -> Vec<String> {
    let (_, slack) = history.bounds();
    // When each hold's last release was acknowledged, or `None` if one was not.
    let mut released: BTreeMap<String, Option<u64>> = BTreeMap::new();
    let mut processes = BTreeMap::new();
    for entry in history.entries() {
        let last = released.entry(entry.hold.clone()).or_insert(Some(0));
        *last = last.zip(entry.released).map(|(a, b)| a.max(b));
        processes.insert(entry.hold, entry.by);
    }
    let killed = history.killed();
    let killed = |hold| killed.get(processes.get(hold)?.as_str()).copied();
    let mut ends: BTreeMap<&str, u64> = BTreeMap::new();
    let mut violations = vec![];
    for event in &history.events {
        let EventKind::Observed {
            requested_at,
            hold,
            ttl,
        } = &event.what
        else {
            continue;
        };
        let after = |time: Option<u64>| time.is_some_and(|at| at + slack < *requested_at);
        let reason = match u64::try_from(*ttl) {
            Err(_) => "has no expiry",
            Ok(_) if after(released.get(hold).copied().flatten()) => "was released",
            Ok(millis) if after(killed(hold)) => {
                // The server read the TTL at some point between the request and the reply.
                let [earliest, latest] =
                    [*requested_at, event.at].map(|at| at + millis * 1_000_000);
                if earliest <= *ends.entry(hold).or_insert(latest) + slack {
                    continue;
                }
                "was renewed after its process was killed"
            }
            Ok(_) => continue,
        };
        violations.push(format!(
            "{} {hold}, seen at {requested_at}, {reason}",
            event.lock
        ));
    }
    violations
}

/// Finds what remained in the store and in the clients after the run.
#[must_use]
pub fn leaks(history: &History) -> Vec<String> {
    let left = |event: &Event| match &event.what {
        EventKind::Leftovers { left } => left.clone(),
        EventKind::Exited { left: 1.., .. } => vec![format!("{} in a client", event.by)],
        _ => vec![],
    };
    history.events.iter().flat_map(left).collect()
}

#[cfg(test)]
mod tests {
    use super::super::EventKind;
    use super::super::sample::{Line, history, killed, ms, valid_run};
    use super::{leaks, zombies};

    fn seen(at: u64, hold: &str, ttl: i64) -> Line {
        let requested_at = ms(at - 1);
        let hold = hold.to_owned();
        (
            at,
            "observer",
            0,
            EventKind::Observed {
                requested_at,
                hold,
                ttl,
            },
        )
    }

    fn found(lines: &[Line]) -> usize {
        zombies(&history(valid_run().into_iter().chain(lines.to_vec()))).len()
    }

    #[test]
    fn detects_a_hold_that_outlives_its_release() {
        assert_eq!(found(&[seen(8, "a:1", 900), seen(16, "b:1", 900)]), 0);
        assert_eq!(found(&[seen(150, "a:1", 800)]), 1);
    }

    #[test]
    fn detects_a_hold_without_expiry() {
        assert_eq!(found(&[seen(8, "a:1", -1)]), 1);
    }

    #[test]
    fn detects_a_renewal_after_the_process_was_killed() {
        let mut lines = valid_run();
        // The process was killed before its release was acknowledged.
        lines.retain(|(at, ..)| *at != 16);
        lines.push((17, "nemesis", 0, killed("b")));
        let expiring = [seen(200, "b:1", 800), seen(500, "b:1", 500)];
        assert_eq!(
            zombies(&history(lines.iter().cloned().chain(expiring))).len(),
            0
        );
        let renewed = [seen(200, "b:1", 800), seen(500, "b:1", 900)];
        assert_eq!(zombies(&history(lines.into_iter().chain(renewed))).len(), 1);
    }

    #[test]
    fn detects_leaked_keys() {
        assert!(leaks(&history(valid_run())).is_empty());
        let left = vec!["x".to_owned()];
        assert_eq!(
            leaks(&history([(
                99,
                "nemesis",
                0,
                EventKind::Leftovers { left }
            )])),
            ["x"]
        );
    }
}
