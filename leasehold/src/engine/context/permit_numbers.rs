//! Random numbers for permits, which differ from those that the client still uses.
//!
//! A permit ID has too few random bits to rule out a collision, and the store takes a known ID for a retry.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Weak};

use super::prune::prune_if_full;
use crate::model::ClientId;
use crate::model::hold::{MAX_PERMITS, SERIAL_BITS};
use crate::store::InFlight;
use crate::sync::Mutex;

/// Each hold starts in the first half of a block of its own. Permits with consecutive numbers would be read as one hold.
const BLOCK: u64 = 2 * (MAX_PERMITS as u64 + 1).next_power_of_two();

#[derive(Default)]
pub(in crate::engine) struct PermitNumbers {
    blocks: Mutex<HashMap<u64, Weak<InFlight>>>,
}

impl PermitNumbers {
    /// Returns the first number for a hold, which keeps its numbers for as long as its `requests` exist.
    pub(in crate::engine) fn draw(&self, requests: &Arc<InFlight>) -> u64 {
        loop {
            let number = (ClientId::random_serial() % (1 << SERIAL_BITS)) & !(BLOCK / 2);
            let mut blocks = self.blocks.lock();
            prune_if_full(&mut blocks, |it| it.strong_count() > 0);
            if let Entry::Vacant(block) = blocks.entry(number / BLOCK) {
                block.insert(Arc::downgrade(requests));
                return number;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_permits_of_different_holds_never_overlap_or_touch() {
        let (source, requests) = (PermitNumbers::default(), Arc::default());
        let mut firsts: Vec<_> = (0..100_000).map(|_| source.draw(&requests)).collect();
        firsts.push(1 << SERIAL_BITS);
        firsts.sort_unstable();
        let are_apart = |pair: &[u64]| pair[0] + u64::from(MAX_PERMITS) < pair[1];
        assert!(firsts.windows(2).all(are_apart));
    }
}
