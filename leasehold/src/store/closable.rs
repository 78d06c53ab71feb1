//! A shared value that can be dropped before its owner.

use std::sync::{Arc, PoisonError, RwLock};

use crate::error::{Error, Result};

/// Holds a store until the client disconnects. Dropping the store stops all of its tasks.
#[derive(Debug)]
pub(crate) struct Closable<T>(RwLock<Option<Arc<T>>>);

impl<T> Closable<T> {
    pub(crate) fn new(store: T) -> Self {
        Self(RwLock::new(Some(Arc::new(store))))
    }

    /// Returns the store, or [`Error::Closed`].
    pub(super) fn get(&self) -> Result<Arc<T>> {
        self.with(Arc::clone)
    }

    /// Lends the store to `call`, which must neither block nor use `self`.
    pub(super) fn with<R>(&self, call: impl FnOnce(&Arc<T>) -> R) -> Result<R> {
        match &*self.0.read().unwrap_or_else(PoisonError::into_inner) {
            Some(store) => Ok(call(store)),
            None => Err(Error::Closed("`close` was called")),
        }
    }

    /// Drops the store as soon as the requests that are using it have finished.
    pub(super) fn close(&self) {
        let mut slot = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let store = slot.take();
        // Unlock first, so that no destructor runs under the lock.
        drop(slot);
        drop(store);
    }
}
