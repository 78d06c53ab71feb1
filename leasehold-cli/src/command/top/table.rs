//! The rows of the table: their filter, their order and the selection.

use std::mem::take;
use std::rc::Rc;

use super::column::Column;
use super::lock::Lock;
use super::snapshot::Snapshot;

#[derive(Default)]
pub(super) struct Table {
    pub(super) rows: Vec<Rc<Lock>>,
    pub(super) filter: String,
    pub(super) sort: Column,
    pub(super) reversed: bool,
    /// The index of the selected row.
    pub(super) selected: usize,
    /// The index of the first visible row.
    pub(super) offset: usize,
    /// Whether the selection follows its lock. Until the first scan ends or the user moves it, it
    /// stays in the first row.
    follows: bool,
    /// Whether the filter or the order has changed since the rows were built.
    changed: bool,
}

impl Table {
    pub(super) fn selected_lock(&self) -> Option<&Rc<Lock>> {
        self.rows.get(self.selected)
    }

    pub(super) fn move_selection(&mut self, rows: isize) {
        let last = self.rows.len().saturating_sub(1);
        self.selected = self.selected.saturating_add_signed(rows).min(last);
        self.follows = true;
    }

    pub(super) fn edit_filter(&mut self, edit: impl FnOnce(&mut String)) {
        edit(&mut self.filter);
        self.changed = true;
    }

    /// Changes the order, and selects the first row.
    pub(super) fn sort_by(&mut self, column: Column, reversed: bool) {
        (self.sort, self.reversed) = (column, reversed);
        self.follows = false;
        self.changed = true;
    }

    /// Rebuilds the rows if necessary. If the selected lock is gone, the selection keeps its row.
    pub(super) fn update(&mut self, snapshot: &mut Snapshot) {
        let changed = take(&mut self.changed);
        if !take(&mut snapshot.changed) && !changed {
            return;
        }
        let followed = self.selected_lock().filter(|_| self.follows).cloned();
        let filter = self.filter.to_lowercase();
        let matching = snapshot.locks().filter(|lock| lock.matches(&filter));
        self.rows = matching.cloned().collect();
        self.sort.sort(&mut self.rows);
        if self.reversed {
            self.rows.reverse();
        }
        let line = self.selected.saturating_sub(self.offset);
        let position = followed.and_then(|followed| {
            let mut names = self.rows.iter().map(|lock| &lock.status.name);
            names.position(|name| *name == followed.status.name)
        });
        self.selected = match position {
            Some(position) => position,
            None if changed || !self.follows => 0,
            None => self.selected.min(self.rows.len().saturating_sub(1)),
        };
        // Keep the selection on the same line of the screen.
        self.offset = self.selected.saturating_sub(line);
        self.follows |= snapshot.as_of.is_some();
    }
}
