//! The holds that the schedule has not sorted yet. Most are released before it does.

use std::sync::Arc;

use super::granted::Hold;

/// Each hold has one possible slot, which the lowest byte of its number selects.
pub(super) struct NewHolds {
    slots: Box<[Option<Arc<Hold>>; 256]>,
    len: usize,
}

impl NewHolds {
    pub(super) fn new() -> Self {
        Self {
            slots: Box::new([const { None }; _]),
            len: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds `hold`, and returns the one that it displaces.
    #[must_use]
    pub(super) fn insert(&mut self, hold: &Arc<Hold>) -> Option<Arc<Hold>> {
        let displaced = self.slot(hold).replace(Arc::clone(hold));
        self.len += usize::from(displaced.is_none());
        displaced
    }

    /// Returns `false` if `hold` is not among the new holds.
    pub(super) fn remove(&mut self, hold: &Hold) -> bool {
        let removed = self.slot(hold).take_if(|new| new.number == hold.number);
        self.len -= usize::from(removed.is_some());
        removed.is_some()
    }

    pub(super) fn take_all(&mut self) -> Vec<Arc<Hold>> {
        let holds = self.slots.iter_mut().filter_map(Option::take);
        holds.take(std::mem::take(&mut self.len)).collect()
    }

    fn slot(&mut self, hold: &Hold) -> &mut Option<Arc<Hold>> {
        let [lowest, ..] = hold.number.to_le_bytes();
        &mut self.slots[usize::from(lowest)]
    }
}
