//! The locks that the store has reported as changed, and that the watchdog has yet to check.

use std::collections::BTreeSet;

use tokio::sync::Notify;

use crate::model::Name;
use crate::sync::Mutex;

#[derive(Debug, Default)]
pub(super) struct Invalidations {
    pending: Mutex<Option<Invalidated>>,
    added: Notify,
}

#[derive(Debug)]
pub(super) enum Invalidated {
    Names(BTreeSet<Name>),
    All,
}

impl Invalidations {
    pub(super) fn add(&self, name: Name) {
        let mut pending = self.pending.lock();
        let none = || Invalidated::Names(BTreeSet::new());
        if let Invalidated::Names(names) = pending.get_or_insert_with(none) {
            names.insert(name);
        }
        self.added.notify_one();
    }

    pub(super) fn add_all(&self) {
        *self.pending.lock() = Some(Invalidated::All);
        self.added.notify_one();
    }

    /// Waits for invalidations and takes them. Cancel safe.
    pub(super) async fn next(&self) -> Invalidated {
        loop {
            let pending = self.pending.lock().take();
            match pending {
                Some(invalidated) => return invalidated,
                None => self.added.notified().await,
            }
        }
    }
}
