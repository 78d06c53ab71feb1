//! A map that is empty without contention, and can then be searched without a lock.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering;

use crate::sync::{AtomicBool, Mutex, MutexGuard};

type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;

#[derive(Debug)]
pub(super) struct SparseMap<K, V> {
    map: Mutex<HashMap<K, V>>,
    /// The state of `map` when it was last unlocked.
    is_empty: AtomicBool,
}

impl<K, V> Default for SparseMap<K, V> {
    fn default() -> Self {
        Self {
            map: Mutex::default(),
            is_empty: AtomicBool::new(true),
        }
    }
}

impl<K, V> SparseMap<K, V> {
    pub(super) fn lock(&self) -> SparseMapGuard<'_, K, V> {
        SparseMapGuard {
            map: self.map.lock(),
            is_empty: &self.is_empty,
        }
    }

    /// Returns `None` if the map is empty. An insertion counts once its guard is dropped.
    pub(super) fn lock_if_used(&self) -> Option<SparseMapGuard<'_, K, V>> {
        (!self.is_empty.load(Ordering::Acquire)).then(|| self.lock())
    }
}

pub(super) struct SparseMapGuard<'a, K, V> {
    map: MutexGuard<'a, HashMap<K, V>>,
    is_empty: &'a AtomicBool,
}

impl<K, V> Deref for SparseMapGuard<'_, K, V> {
    type Target = HashMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl<K, V> DerefMut for SparseMapGuard<'_, K, V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.map
    }
}

impl<K, V> Drop for SparseMapGuard<'_, K, V> {
    fn drop(&mut self) {
        self.is_empty.store(self.map.is_empty(), Ordering::Release);
    }
}
