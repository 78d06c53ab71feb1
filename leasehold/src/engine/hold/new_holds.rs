//! The holds that the schedule has not sorted yet. Most are released before it does.

use std::sync::Arc;

use super::granted::Hold;

/// Each hold has one possible entry, which the lowest byte of its number selects.
pub(super) struct NewHolds {
    entries: Box<[Option<Arc<Hold>>; 256]>,
    len: usize,
}

impl NewHolds {
    pub(super) fn new() -> Self {
        Self {
            entries: Box::new([const { None }; _]),
            len: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds `hold`, and returns the one that it displaces.
    #[must_use]
    pub(super) fn insert(&mut self, hold: &Arc<Hold>) -> Option<Arc<Hold>> {
        let displaced = self.entry(hold).replace(Arc::clone(hold));
        self.len += usize::from(displaced.is_none());
        displaced
    }

    /// Returns `false` if `hold` is not among the new holds.
    pub(super) fn remove(&mut self, hold: &Hold) -> bool {
        let removed = self.entry(hold).take_if(|new| new.number == hold.number);
        self.len -= usize::from(removed.is_some());
        removed.is_some()
    }

    pub(super) fn take_all(&mut self) -> Vec<Arc<Hold>> {
        let holds = self.entries.iter_mut().filter_map(Option::take);
        holds.take(std::mem::take(&mut self.len)).collect()
    }

    fn entry(&mut self, hold: &Hold) -> &mut Option<Arc<Hold>> {
        let [lowest, ..] = hold.number.to_le_bytes();
        &mut self.entries[usize::from(lowest)]
    }
}
