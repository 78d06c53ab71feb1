//! The holds of an acquired MultiLock.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::batches::{in_batches, release_all};
use crate::engine::acquire::existing_hold::extend;
use crate::engine::hold::lease_set::LeaseSet;
use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Error, Result};

/// The holds of a MultiLock, in name order. If one is lost, the others stay held, because the work may still use them.
pub(crate) struct MultiHolds {
    holds: Vec<OwnedHold>,
    leases: Arc<LeaseSet>,
}

impl MultiHolds {
    pub(crate) fn new(holds: Vec<OwnedHold>) -> Self {
        let leases = holds.iter().map(|held| Arc::clone(held.hold())).collect();
        Self {
            leases: LeaseSet::new(holds.len(), leases),
            holds,
        }
    }

    pub(crate) fn leases(&self) -> &Arc<LeaseSet> {
        &self.leases
    }

    /// Releases every hold. Returns the first error in name order, preferring a loss.
    pub(crate) fn release(self) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move { self.release_except(|_| false).await.map(drop) })
    }

    /// Releases every hold that no other process has inherited. Returns `true` if any remains.
    pub(crate) fn transfer(self) -> BoxFuture<'static, Result<bool>> {
        Box::pin(async move { self.release_except(OwnedHold::transfer).await })
    }

    async fn release_except(mut self, keep: fn(&OwnedHold) -> bool) -> Result<bool> {
        let (kept, others): (Vec<_>, Vec<_>) = self.take().partition(keep);
        let results = release_all(others).await;
        if let Some(reason) = self.leases.loss() {
            return Err(reason.into());
        }
        let errors = results.into_iter().rev().filter_map(Result::err);
        let first_error = errors.min_by_key(|error| !matches!(error, Error::Lost(_)));
        first_error.map_or(Ok(!kept.is_empty()), Err)
    }

    pub(crate) fn extend(&self, lease: Duration) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let extensions = Vec::from_iter(self.holds.iter().map(|held| extend(held, lease)));
            let result = in_batches(extensions).await.into_iter().collect();
            self.leases
                .loss()
                .map_or(result, |reason| Err(reason.into()))
        })
    }

    pub(crate) fn forget(self) {
        self.holds.iter().for_each(OwnedHold::forget);
    }

    pub(crate) fn hold_files(&self) -> Result<Vec<File>> {
        let files = self.holds.iter().map(OwnedHold::hold_file);
        files.filter_map(Result::transpose).collect()
    }

    /// Takes the holds in reverse name order, so that a waiter for the first lock finds the others free.
    fn take(&mut self) -> impl Iterator<Item = OwnedHold> {
        self.holds.drain(..).rev()
    }
}

impl Drop for MultiHolds {
    fn drop(&mut self) {
        self.take().for_each(drop);
    }
}
