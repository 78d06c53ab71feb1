//! Checks that fencing tokens increase in acquisition order.

use std::collections::BTreeMap;

use super::History;

/// The tokens seen so far for one lock.
#[derive(Default)]
struct Tokens {
    /// The running maximum of the tokens, by acquisition time.
    highest: Vec<(u64, u64)>,
    /// The hold that received each token.
    owners: BTreeMap<u64, String>,
}

/// Finds holds whose token is a duplicate, or is lower than that of a hold that was acquired before
/// their acquire started.
#[must_use]
pub fn disorder(history: &History) -> Vec<String> {
    let mut locks: BTreeMap<String, Tokens> = BTreeMap::new();
    let mut violations = vec![];
    for entry in history.entries() {
        let Some(token) = entry.token else { continue };
        let tokens = locks.entry(entry.lock.clone()).or_default();
        let before = tokens
            .highest
            .partition_point(|(since, _)| *since < entry.requested_at);
        let previous = before.checked_sub(1).map(|last| tokens.highest[last].1);
        let owner = tokens
            .owners
            .entry(token)
            .or_insert_with(|| entry.hold.clone());
        if *owner != entry.hold || previous.is_some_and(|previous| previous > token) {
            violations.push(format!(
                "{} {} of {} has token {token}; issued to {owner}, earlier maximum {previous:?}",
                entry.lock, entry.hold, entry.by
            ));
        }
        let highest = tokens
            .highest
            .last()
            .map_or(token, |last| last.1.max(token));
        tokens.highest.push((entry.since, highest));
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::super::sample::{acquiring, held, history, valid_run};
    use super::disorder;

    #[test]
    fn detects_tokens_out_of_order() {
        assert!(disorder(&history(valid_run())).is_empty());
        for token in [7, 8] {
            let next = [
                (20, "c", 1, acquiring()),
                (21, "c", 1, held("c:1", token, 99)),
            ];
            let found = disorder(&history(valid_run().into_iter().chain(next)));
            assert_eq!(found.len(), 1, "{token}: {found:?}");
        }
    }

    #[test]
    fn concurrent_acquires_may_get_tokens_in_either_order() {
        let lines = [
            (1, "a", 1, acquiring()),
            (2, "b", 1, acquiring()),
            (3, "a", 1, held("a:1", 2, 90)),
            (4, "b", 1, held("b:1", 1, 90)),
        ];
        assert!(disorder(&history(lines)).is_empty());
    }
}
