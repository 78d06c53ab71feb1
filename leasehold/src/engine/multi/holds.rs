//! The holds of an acquired MultiLock.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::batches::{in_batches, release_all};
use crate::engine::acquire::existing_hold::extend;
use crate::engine::hold::Until;
use crate::engine::hold::lease_set::LeaseSet;
use crate::engine::release::owned_hold::OwnedHold;
use crate::error::{Error, Result};
use crate::sync::{Mutex, task};

/// The holds of a MultiLock, in name order. If one is lost, a task releases the others.
pub(crate) struct MultiHolds {
    holds: Arc<Mutex<Vec<OwnedHold>>>,
    leases: Arc<LeaseSet>,
    /// Stops the task when it is dropped.
    _task: oneshot::Sender<()>,
}

impl MultiHolds {
    pub(crate) fn new(holds: Vec<OwnedHold>) -> Self {
        let leases = holds.iter().map(|held| Arc::clone(held.hold())).collect();
        let (stop, stopped) = oneshot::channel();
        let this = Self {
            leases: LeaseSet::new(holds.len(), leases),
            holds: Arc::new(Mutex::new(holds)),
            _task: stop,
        };
        let holds = Arc::clone(&this.holds);
        let leases = Arc::clone(&this.leases);
        let future = async move {
            tokio::select! {
                _ = stopped => {}
                () = leases.wait(Until::Lost) => drop(take(&holds)),
            }
        };
        task::spawn(future.boxed());
        this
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

    async fn release_except(self, keep: fn(&OwnedHold) -> bool) -> Result<bool> {
        let (kept, others): (Vec<_>, Vec<_>) = take(&self.holds).into_iter().partition(keep);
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
            let extensions =
                Vec::from_iter(self.holds.lock().iter().map(|held| extend(held, lease)));
            let result = in_batches(extensions).await.into_iter().collect();
            self.leases
                .loss()
                .map_or(result, |reason| Err(reason.into()))
        })
    }

    pub(crate) fn forget(self) {
        take(&self.holds).iter().for_each(OwnedHold::forget);
    }

    pub(crate) fn hold_files(&self) -> Result<Vec<File>> {
        let holds = self.holds.lock();
        let files = holds.iter().map(OwnedHold::hold_file);
        files.filter_map(Result::transpose).collect()
    }
}

impl Drop for MultiHolds {
    fn drop(&mut self) {
        drop(take(&self.holds));
    }
}

/// Takes the holds out, so that they are released after the mutex is unlocked. They are in reverse
/// name order, so that a waiter for the first lock finds the others free.
fn take(holds: &Mutex<Vec<OwnedHold>>) -> Vec<OwnedHold> {
    holds.lock().drain(..).rev().collect()
}
