//! Checks the writes to the resources that the locks protect.

use std::collections::BTreeMap;

use super::{Effect, Event, EventKind, History};

/// Returns the fenced or the unfenced writes, in the order in which the resource applied them.
fn effects(history: &History, fenced: bool) -> Vec<(&Event, &Effect)> {
    let mut effects = vec![];
    for event in &history.events {
        if let EventKind::Effect(effect) = &event.what {
            effects.push((event, effect));
        }
    }
    effects.retain(|(_, effect)| effect.token.is_some() == fenced);
    effects.sort_by_key(|(_, effect)| effect.order);
    effects
}

/// Finds accepted fenced writes that followed a higher token or overwrote another update.
#[must_use]
pub fn stale_effects(history: &History) -> Vec<String> {
    let mut highest: BTreeMap<&str, Option<u64>> = BTreeMap::new();
    let mut violations = vec![];
    for (event, effect) in effects(history, true) {
        let last = highest.entry(&event.lock).or_default();
        if effect.accepted && (effect.token < *last || effect.found != effect.base) {
            violations.push(format!(
                "{} by {} after {last:?}: {effect:?}",
                event.lock, event.by
            ));
        }
        if effect.accepted {
            *last = (*last).max(effect.token);
        }
    }
    violations
}

/// Counts the writes that the resource rejected for a stale token.
#[must_use]
pub fn refused(history: &History) -> usize {
    let effects = effects(history, true).into_iter();
    effects.filter(|(_, effect)| !effect.accepted).count()
}

/// Finds unfenced writes that overwrote another update.
#[must_use]
pub fn lost_updates(history: &History) -> Vec<String> {
    let overwrite = |(event, effect): (&Event, &Effect)| {
        let lost = effect.found != effect.base;
        lost.then(|| format!("{} by {}: {effect:?}", event.lock, event.by))
    };
    let effects = effects(history, false).into_iter();
    effects.filter_map(overwrite).collect()
}

#[cfg(test)]
mod tests {
    use super::super::sample::{effect, history, valid_run};
    use super::{lost_updates, stale_effects};

    #[test]
    fn detects_an_accepted_stale_write() {
        assert!(stale_effects(&history(valid_run())).is_empty());
        // The resource's order counts, not the order of the events.
        let late = (4, "a", 1, effect(Some(7), 2, 2, 3));
        let found = stale_effects(&history(valid_run().into_iter().chain([late])));
        assert_eq!(found.len(), 1, "{found:?}");
        let overwrite = (14, "b", 1, effect(Some(8), 1, 2, 3));
        let found = stale_effects(&history(valid_run().into_iter().chain([overwrite])));
        assert_eq!(found.len(), 1, "{found:?}");
    }

    #[test]
    fn detects_a_lost_update() {
        assert!(lost_updates(&history(valid_run())).is_empty());
        let overwrite = (14, "a", 1, effect(None, 1, 2, 2));
        let found = lost_updates(&history(valid_run().into_iter().chain([overwrite])));
        assert_eq!(found.len(), 1, "{found:?}");
    }
}
