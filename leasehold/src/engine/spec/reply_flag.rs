//! Tells a loop that the store has replied to a call that has not returned, or has failed since.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that its clones share.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplyFlag(Arc<AtomicBool>);

impl ReplyFlag {
    pub(in crate::engine) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Clears the flag, and returns `true` if it was set.
    pub(in crate::engine) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl PartialEq for ReplyFlag {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ReplyFlag {}
