//! The responsibility for releasing a hold.

use std::fs::File;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::awaited::release;
use super::background::{reconcile_in_background, release_after};
use super::before_release::BeforeRelease;
use super::sequence::stop_renewal;
use crate::engine::hold::Hold;
use crate::engine::owner::reentrancy::{Count, ReentrantHold};
use crate::engine::owner::state::{OwnerState, Releasing};
use crate::engine::state::Engine;
use crate::error::Result;
use crate::model::Owner;

/// A hold, or one entry of a reentrant hold, that is released when this is dropped.
pub(crate) struct OwnedHold {
    pub(in crate::engine) engine: Arc<Engine>,
    hold: Arc<Hold>,
    on_drop: OnDrop,
    pub(in crate::engine) before_release: Option<Arc<dyn BeforeRelease>>,
}

enum OnDrop {
    Nothing,
    /// The ID of an owner stays in its state meanwhile.
    Release(Option<Arc<Releasing>>),
    /// Remove one entry, and then release or reconcile.
    Leave(Arc<OwnerState>),
    /// The entry is removed, but the count in the store may still include it.
    Reconcile(Arc<OwnerState>),
}

impl OwnedHold {
    pub(in crate::engine) fn new(engine: &Arc<Engine>, hold: Arc<Hold>) -> Self {
        Self {
            engine: Arc::clone(engine),
            hold,
            on_drop: OnDrop::Release(None),
            before_release: None,
        }
    }

    /// Makes this responsible for only one entry, which `state` has already counted.
    pub(in crate::engine) fn into_entry(mut self, state: &Arc<OwnerState>) -> Self {
        self.on_drop = OnDrop::Leave(Arc::clone(state));
        self
    }

    pub(crate) fn hold(&self) -> &Arc<Hold> {
        &self.hold
    }

    /// Returns the lock's name without the client's prefix.
    pub(crate) fn name(&self) -> &str {
        self.engine.strip_prefix(self.hold.name())
    }

    fn state(&self) -> Option<&Arc<OwnerState>> {
        match &self.on_drop {
            OnDrop::Leave(state) => Some(state),
            OnDrop::Nothing | OnDrop::Release(_) | OnDrop::Reconcile(_) => None,
        }
    }

    pub(in crate::engine) fn reentrant(&self, state: &Arc<OwnerState>) -> ReentrantHold {
        ReentrantHold {
            hold: Arc::clone(&self.hold),
            state: Arc::clone(state),
        }
    }

    /// Returns how many entries share the hold.
    pub(in crate::engine) fn entries(&self) -> u64 {
        self.state()
            .map_or(1, |state| self.reentrant(state).entries())
    }

    pub(in crate::engine) fn owner(&self) -> Option<&Owner> {
        Some(self.state()?.owner())
    }

    /// Moves the responsibility to the result.
    pub(in crate::engine) fn take(&mut self) -> Self {
        Self {
            engine: Arc::clone(&self.engine),
            hold: Arc::clone(&self.hold),
            on_drop: std::mem::replace(&mut self.on_drop, OnDrop::Nothing),
            before_release: self.before_release.take(),
        }
    }

    /// Makes dropping this a no-op.
    pub(in crate::engine) fn disarm(&mut self) {
        self.on_drop = OnDrop::Nothing;
    }

    /// Removes the entry of a reentrant hold, and works out what the store must be told.
    fn leave(&mut self) {
        let Some(state) = &self.state().cloned() else {
            return;
        };
        let mut ids = state.ids.lock();
        self.on_drop = match ids.state_of(&self.hold) {
            // The hold has ended, and a later call has replaced it.
            None => OnDrop::Nothing,
            Some(held) if held.entries > 1 => {
                held.entries -= 1;
                OnDrop::Reconcile(Arc::clone(state))
            }
            Some(_) if self.hold.is_detached() => {
                ids.remove(self.hold.spec.kind);
                OnDrop::Nothing
            }
            Some(_) => {
                let releasing = Releasing::new(state, &self.hold.spec);
                ids.release(&releasing);
                OnDrop::Release(Some(releasing))
            }
        };
    }

    /// Releases the hold or entry. Fails with `Error::Lost` if the lock was lost before.
    ///
    /// If the future is dropped or the store does not confirm, `Drop` continues in the background.
    pub(crate) fn release(self) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let _in_flight = self.engine.shared.reaper.in_flight();
            // Declared second, so that it is dropped first: `close` must not find the client idle
            // before a background release has started.
            let mut this = self;
            let Some(write) = this.before_release.clone() else {
                return this.release_and_disarm().await;
            };
            let engine = Arc::clone(&this.engine);
            write
                .write_then(&engine, Box::pin(this.release_and_disarm()))
                .await
        })
    }

    /// Like [`release`](Self::release), within the time that a shutdown of the hold's loop allows.
    pub(crate) fn release_in_loop(self) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let shared = Arc::clone(&self.engine.shared);
            let stop = self.hold.stop();
            stop.limit(&shared, self.release()).await
        })
    }

    async fn release_and_disarm(&mut self) -> Result<()> {
        self.leave();
        let shared = &self.engine.shared;
        let (result, is_complete) = match &self.on_drop {
            _ if self.hold.is_detached() => (self.hold.check_not_lost(), true),
            OnDrop::Release(releasing) => {
                release(&self.engine, &self.hold, releasing.as_deref()).await
            }
            OnDrop::Reconcile(state) => {
                let reentrant = self.reentrant(state);
                // Boxed, so that other releases allocate less.
                let mut requests =
                    Box::pin(reentrant.reconcile(shared, shared.call_timeout, Count::Trusted));
                shared.call(requests.as_mut()).await?;
                let is_complete = !self.hold.spec.in_flight.is_pending();
                (self.hold.check_not_lost(), is_complete)
            }
            OnDrop::Nothing | OnDrop::Leave(_) => (self.hold.check_not_lost(), true),
        };
        if is_complete {
            self.disarm();
        }
        result
    }

    /// Stops renewing the hold without releasing it, so that it lasts until its TTL expires.
    pub(crate) fn forget(&self) {
        self.detach();
        self.hold.spec.unregister();
    }

    /// Leaves the hold to another process that has inherited its hold file. Returns `false` if
    /// there is none, or if the hold is lost.
    pub(crate) fn transfer(&self) -> bool {
        let file = self.hold.spec.file.as_ref();
        let inherited = self.hold.loss().is_none() && file.is_some_and(|f| f.transfer());
        if inherited {
            self.detach();
        }
        inherited
    }

    fn detach(&self) {
        self.hold.detach();
        self.engine.record.keep_for(&self.hold);
        stop_renewal(&self.engine, &self.hold);
        // The watchdog also writes the record, which may be due now.
        self.engine.watchdog.reschedule(&self.hold);
    }

    /// Returns a descriptor of the hold file, if the store is local.
    pub(crate) fn hold_file(&self) -> Result<Option<File>> {
        let file = self.hold.spec.file.as_ref();
        file.map_or(Ok(None), |file| file.inheritable_fd())
    }
}

impl Drop for OwnedHold {
    fn drop(&mut self) {
        let write = self.before_release.take();
        let outcome = write.and_then(|write| write.write_on_drop(&self.engine));
        self.leave();
        match std::mem::replace(&mut self.on_drop, OnDrop::Nothing) {
            OnDrop::Nothing | OnDrop::Leave(_) => {}
            _ if self.hold.is_detached() => {}
            OnDrop::Release(releasing) => {
                release_after(&self.engine, &self.hold, outcome, releasing);
            }
            OnDrop::Reconcile(state) => {
                reconcile_in_background(&self.engine, self.reentrant(&state));
            }
        }
    }
}
