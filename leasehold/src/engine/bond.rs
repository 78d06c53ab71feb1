//! What is of use only together: when a part of it is lost, the rest is given back.

use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;

use crate::planted::{Fault, planted};
use crate::sync::{Mutex, task};

/// Keeps guards until they are taken out, or one of them is lost. Then it drops them.
pub(crate) struct Bond<T> {
    kept: Arc<Kept<T>>,
    /// Dropped with the bond, and then nobody need watch any more.
    _watched: oneshot::Sender<()>,
}

impl<T: Send + 'static> Bond<T> {
    /// Starts a task that drops `guards` when `lost` returns.
    pub(crate) fn new(guards: T, lost: impl Future<Output = ()> + Send + 'static) -> Self {
        let kept = Arc::new(Kept::new(guards));
        let (watched, over) = oneshot::channel();
        let rest = Arc::clone(&kept);
        task::spawn(async move {
            tokio::select! {
                _ = over => {}
                () = lost => {
                    if !planted(Fault::RestStays) {
                        drop(rest.with(Option::take));
                    }
                }
            }
        });
        let _watched = watched;
        Self { kept, _watched }
    }
}

impl<T> Bond<T> {
    /// Looks at what is kept; none once a part of it was lost.
    pub(crate) fn look<U>(&self, read: impl FnOnce(&T) -> U) -> Option<U> {
        self.kept.with(|kept| kept.as_ref().map(read))
    }

    /// What is kept; none once a part of it was lost.
    pub(crate) fn take(&self) -> Option<T> {
        self.kept.with(Option::take)
    }
}

/// What a guard shares with a task that looks after it; none once it was given back.
pub(crate) struct Kept<T>(Mutex<Option<T>>);

impl<T> Kept<T> {
    pub(crate) fn new(kept: T) -> Self {
        Self(Mutex::new(Some(kept)))
    }

    /// What `change` takes out is dropped outside the mutex.
    pub(crate) fn with<U>(&self, change: impl FnOnce(&mut Option<T>) -> U) -> U {
        change(&mut self.0.lock())
    }
}

impl<T> Drop for Bond<T> {
    fn drop(&mut self) {
        drop(self.take());
    }
}

impl<T> fmt::Debug for Bond<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bond").finish_non_exhaustive()
    }
}
