//! What is at the server, as somebody sees it who does not use our library.

use std::collections::BTreeMap;

use super::{Event, History, What};

/// Holds that were seen without an end, after their release, or renewed after the death of their
/// process. What others of the same owner had under way may last a little longer.
#[must_use]
pub fn zombies(history: &History) -> Vec<String> {
    let (_, slack) = history.bounds();
    // When the last who had entered a hold was told that it is released; none if not all were.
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
    let mut wrong = vec![];
    for event in &history.events {
        let What::Seen { asked, hold, ttl } = &event.what else {
            continue;
        };
        let after = |moment: Option<u64>| moment.is_some_and(|at| at + slack < *asked);
        let why = match u64::try_from(*ttl) {
            Err(_) => "has no end",
            Ok(_) if after(released.get(hold).copied().flatten()) => "was released",
            Ok(millis) if after(killed(hold)) => {
                // The server read the TTL at some point between the request and the reply.
                let [earliest, latest] = [*asked, event.at].map(|at| at + millis * 1_000_000);
                if earliest <= *ends.entry(hold).or_insert(latest) + slack {
                    continue;
                }
                "is renewed, and its process is dead"
            }
            Ok(_) => continue,
        };
        wrong.push(format!("{} {hold}, seen at {asked}, {why}", event.lock));
    }
    wrong
}

/// What was left when all was over, at the store and in the clients.
#[must_use]
pub fn leaks(history: &History) -> Vec<String> {
    let left = |event: &Event| match &event.what {
        What::Rest { left } => left.clone(),
        What::Ended { left: 1.., .. } => vec![format!("{} in a client", event.by)],
        _ => vec![],
    };
    history.events.iter().flat_map(left).collect()
}

#[cfg(test)]
mod tests {
    use super::super::What;
    use super::super::sample::{Line, history, killed, ms, sound};
    use super::{leaks, zombies};

    fn seen(at: u64, hold: &str, ttl: i64) -> Line {
        let asked = ms(at - 1);
        let hold = hold.to_owned();
        (at, "observer", 0, What::Seen { asked, hold, ttl })
    }

    fn found(lines: &[Line]) -> usize {
        zombies(&history(sound().into_iter().chain(lines.to_vec()))).len()
    }

    #[test]
    fn a_hold_that_is_there_after_its_release_is_found() {
        assert_eq!(found(&[seen(8, "a:1", 900), seen(16, "b:1", 900)]), 0);
        assert_eq!(found(&[seen(150, "a:1", 800)]), 1);
    }

    #[test]
    fn a_hold_without_an_end_is_found() {
        assert_eq!(found(&[seen(8, "a:1", -1)]), 1);
    }

    #[test]
    fn a_hold_that_is_renewed_after_the_death_of_its_process_is_found() {
        let mut lines = sound();
        // Died without an answer to its release.
        lines.retain(|(at, ..)| *at != 16);
        lines.push((17, "nemesis", 0, killed("b")));
        let dies = [seen(200, "b:1", 800), seen(500, "b:1", 500)];
        assert_eq!(
            zombies(&history(lines.iter().cloned().chain(dies))).len(),
            0
        );
        let lives = [seen(200, "b:1", 800), seen(500, "b:1", 900)];
        assert_eq!(zombies(&history(lines.into_iter().chain(lives))).len(), 1);
    }

    #[test]
    fn what_is_left_is_found() {
        assert!(leaks(&history(sound())).is_empty());
        let left = vec!["x".to_owned()];
        assert_eq!(
            leaks(&history([(99, "nemesis", 0, What::Rest { left })])),
            ["x"]
        );
    }
}
