//! The background releases that a later acquire of the same client can overtake.
//!
//! A store normally executes requests in order. That does not hold for a release that waits for a
//! connection or a file lock, or that must be retried.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt};
use tokio::sync::watch;

use crate::model::Name;
use crate::sync::Mutex;

/// The number of delayed releases of each lock.
#[derive(Debug, Default)]
pub(crate) struct DelayedReleases(Mutex<HashMap<Name, watch::Sender<usize>>>);

/// Counts a release as delayed until it is dropped.
#[derive(Debug)]
pub(crate) struct DelayedRelease(Arc<DelayedReleases>, Name);

impl DelayedReleases {
    pub(crate) fn add(self: &Arc<Self>, name: &Name) -> DelayedRelease {
        let mut counts = self.0.lock();
        let count = counts.entry(name.clone()).or_default();
        count.send_modify(|count| *count += 1);
        DelayedRelease(Arc::clone(self), name.clone())
    }

    /// Returns a future that waits for the delayed releases of `names`, if there are any now.
    pub(crate) fn finished<'a>(
        &self,
        names: impl Iterator<Item = &'a Name>,
    ) -> Option<BoxFuture<'static, ()>> {
        let counts = self.0.lock();
        let delayed = names.filter_map(|name| Some(counts.get(name)?.subscribe()));
        let delayed: Vec<_> = delayed.collect();
        (!delayed.is_empty()).then(|| {
            async move {
                for mut count in delayed {
                    let _ = count.wait_for(|count| *count == 0).await;
                }
            }
            .boxed()
        })
    }
}

impl Drop for DelayedRelease {
    fn drop(&mut self) {
        let mut counts = self.0.0.lock();
        if let Some(count) = counts.get(&self.1) {
            count.send_modify(|count| *count -= 1);
            if *count.borrow() == 0 {
                counts.remove(&self.1);
            }
        }
    }
}
