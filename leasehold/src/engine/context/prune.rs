//! Bounds a map of entries that become stale, without a timer.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

/// Removes the stale entries if the next insertion would make `map` grow.
pub(in crate::engine) fn prune_if_full<K: Eq + Hash, V>(
    map: &mut HashMap<K, V, impl BuildHasher>,
    is_needed: impl Fn(&V) -> bool,
) {
    if map.len() == map.capacity() {
        map.retain(|_, entry| is_needed(entry));
        // Leave room for as many new entries as this scan kept, which amortizes the next one.
        map.reserve(map.len() + 1);
    }
}
