//! The mutex, tasks and timers that the library uses.
//!
//! `leasehold-shuttle` compiles the same sources with its own version of this module, so that a
//! deterministic scheduler controls every interleaving.

use std::sync::PoisonError;

pub(crate) use std::sync::MutexGuard;
pub(crate) use tokio::{task, time};

/// A mutex that ignores poisoning, so that guards can still release their locks during a panic.
#[derive(Debug, Default)]
pub(crate) struct Mutex<T>(std::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(std::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
