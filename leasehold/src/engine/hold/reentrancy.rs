//! Hold counts for reentrant locks.
//!
//! All acquisitions by one owner share a hold. The count in the store follows the number of local
//! entries, one request at a time. After a request with an unknown outcome, the next one reads the
//! count first. No increment or decrement creates a hold, and the final release deletes it whatever
//! its count, so a delayed request is harmless.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::watch;

use super::granted::Hold;
use crate::engine::context::retry::retry;
use crate::engine::context::shared::Shared;
use crate::engine::recovery;
use crate::engine::send::dispatch::{self, AcquireArgs};
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::kind::Kind;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::{HoldId, LeaseTerm, Name, Owner, Timestamp};
use crate::op::reply::{Acquired, Released};
use crate::store::{Outcome, RequestOptions};
use crate::sync::Mutex;

/// The maximum number of requests that may find an unexpected count before the call fails.
const MAX_CONFLICTS: u32 = 8;

type Key = (Owner, Kind, Name);

/// The owners of a client that hold or are acquiring a lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnerTable(Arc<Mutex<HashMap<Key, Weak<OwnerSlot>>>>);

impl OwnerTable {
    pub(crate) fn slot(&self, owner: &Owner, kind: Kind, name: &Name) -> Arc<OwnerSlot> {
        let key = (owner.clone(), kind, name.clone());
        let mut slots = self.0.lock();
        if let Some(slot) = slots.get(&key).and_then(Weak::upgrade) {
            return slot;
        }
        let slot = Arc::new(OwnerSlot {
            key: key.clone(),
            table: self.clone(),
            first_acquire: tokio::sync::Mutex::default(),
            current: watch::Sender::default(),
            has_been_held: AtomicBool::new(false),
        });
        slots.insert(key, Arc::downgrade(&slot));
        slot
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }
}

/// Where the concurrent calls of one owner for one lock find each other.
#[derive(Debug)]
pub(crate) struct OwnerSlot {
    key: Key,
    table: OwnerTable,
    first_acquire: tokio::sync::Mutex<()>,
    current: watch::Sender<Weak<ReentrantHold>>,
    has_been_held: AtomicBool,
}

impl Drop for OwnerSlot {
    fn drop(&mut self) {
        let mut slots = self.table.0.lock();
        // Another call may already have replaced the entry.
        let is_stale = |slot: &Weak<Self>| slot.strong_count() == 0;
        if slots.get(&self.key).is_some_and(is_stale) {
            slots.remove(&self.key);
        }
    }
}

impl OwnerSlot {
    /// Waits for the right to send a first acquire. If two calls of the owner sent one each, the
    /// second would find the lock busy instead of re-entering it.
    pub(crate) async fn lock_first_acquire(
        &self,
        shared: &Shared,
        deadline: Timestamp,
        fail_fast: bool,
    ) -> Result<tokio::sync::MutexGuard<'_, ()>> {
        let (_, _, name) = &self.key;
        wait_for_earlier_request(shared, name, &self.first_acquire, deadline, fail_fast).await
    }

    fn current(&self) -> Option<Arc<ReentrantHold>> {
        self.current.borrow().upgrade()
    }

    /// Returns the ID of the owner's latest hold, which may have been lost.
    pub(crate) fn hold_id(&self) -> Option<HoldId> {
        Some(self.current()?.hold.id().clone())
    }

    pub(crate) fn is_held(&self) -> bool {
        self.current().is_some_and(|current| current.is_held())
    }

    /// Returns `true` if the owner has acquired the lock since this slot was created.
    pub(crate) fn has_been_held(&self) -> bool {
        self.has_been_held.load(Ordering::Acquire)
    }

    /// Waits until the owner has a hold other than `known`.
    pub(crate) async fn acquired(&self, known: Option<&HoldId>) {
        let is_new = |current: &Weak<ReentrantHold>| {
            let current = current.upgrade().filter(|current| current.is_held());
            current.is_some_and(|current| Some(current.hold.id()) != known)
        };
        let _ = self.current.subscribe().wait_for(is_new).await;
    }

    /// Records the owner's first acquisition, with one entry.
    pub(crate) fn set(self: &Arc<Self>, hold: &Arc<Hold>) -> Arc<ReentrantHold> {
        let reentrant = Arc::new(ReentrantHold {
            hold: Arc::clone(hold),
            entries: Mutex::new(1),
            stored_count: tokio::sync::Mutex::new(Some(1)),
            slot: Arc::clone(self),
        });
        self.has_been_held.store(true, Ordering::Release);
        self.current.send_replace(Arc::downgrade(&reentrant));
        reentrant
    }

    /// Adds a local entry to the owner's hold, if it has one. The caller must
    /// [`leave`](ReentrantHold::leave) it again.
    pub(crate) fn enter(&self) -> Option<Arc<ReentrantHold>> {
        let current = self.current()?;
        let mut entries = current.entries.lock();
        if *entries == 0 || !current.hold.is_active() {
            return None;
        }
        *entries += 1;
        drop(entries);
        Some(current)
    }

    /// Clears a hold that can no longer be entered, and returns it.
    pub(crate) fn take_ended(&self) -> Option<Arc<Hold>> {
        let current = self.current().filter(|current| !current.is_held())?;
        self.current.send_replace(Weak::new());
        Some(Arc::clone(&current.hold))
    }
}

/// A hold together with its local and stored counts.
pub(crate) struct ReentrantHold {
    pub(crate) hold: Arc<Hold>,
    /// The number of guards, plus calls that are re-entering. It never rises again from 0.
    entries: Mutex<u64>,
    /// The count in the store, or `None` if that is unknown. Locked for the duration of a request.
    stored_count: tokio::sync::Mutex<Option<u64>>,
    slot: Arc<OwnerSlot>,
}

impl ReentrantHold {
    pub(crate) fn owner(&self) -> &Owner {
        &self.slot.key.0
    }

    pub(crate) fn entries(&self) -> u64 {
        *self.entries.lock()
    }

    fn is_held(&self) -> bool {
        self.entries() > 0 && self.hold.is_active()
    }

    /// Removes a local entry. Returns `true` if it was the last, so the caller must release the
    /// hold.
    pub(crate) fn leave(&self) -> bool {
        let mut entries = self.entries.lock();
        debug_assert!(*entries > 0, "each entry leaves once");
        *entries -= 1;
        *entries == 0
    }

    async fn lock_count(
        &self,
        shared: &Shared,
        deadline: Timestamp,
        fail_fast: bool,
    ) -> Result<tokio::sync::MutexGuard<'_, Option<u64>>> {
        let name = self.hold.name();
        wait_for_earlier_request(shared, name, &self.stored_count, deadline, fail_fast).await
    }

    /// Returns the count in the store, reading it if it is unknown. 0 means that the hold is lost.
    async fn count(
        &self,
        shared: &Shared,
        known: Option<u64>,
        options: RequestOptions,
    ) -> Outcome<u64> {
        if let Some(count) = known {
            return Outcome::Done(count);
        }
        let spec = &self.hold.spec;
        let stored = dispatch::inspect_hold(&shared.store, spec, options).await;
        stored.map(|stored| {
            if stored.count == 0 {
                self.hold.mark_lost(LossReason::NotInStore);
            }
            stored.count
        })
    }

    /// Returns the count that remains after the store rejected a request.
    fn count_after_rejection(&self, before: u64) -> Option<u64> {
        // An earlier request without a reply may still change it.
        (!self.hold.spec.in_flight.is_pending()).then_some(before)
    }

    /// Raises the stored count for a new entry. Returns `false` if the hold is lost.
    pub(crate) async fn increment(
        &self,
        shared: &Shared,
        term: LeaseTerm,
        deadline: Timestamp,
        fail_fast: bool,
    ) -> Outcome<bool> {
        let mut stored = match self.lock_count(shared, deadline, fail_fast).await {
            Ok(stored) => stored,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let store = &shared.store;
        let spec = &self.hold.spec;
        let ttl = term.ttl();
        let options = RequestOptions {
            fail_fast,
            ..spec.options(deadline)
        };
        for _ in 0..MAX_CONFLICTS {
            let count = match self.count(shared, stored.take(), options.clone()).await {
                Outcome::Done(count @ 1..) => count,
                lost_or_failed => return lost_or_failed.map(|_| false),
            };
            let sent_at = shared.clock.now();
            let options = options.clone();
            if ttl > self.hold.max_ttl() {
                recovery::raise_ttl(spec, ttl);
            }
            self.hold.raise_max_ttl(ttl);
            // An entry that has left may not be subtracted yet. Then this entry takes its place,
            // and only renews the hold. Acquiring with a count of 1 could create a lost hold again.
            let target = if count >= self.entries() {
                count
            } else {
                count + 1
            };
            let outcome = if target == count {
                dispatch::renew(store, spec, Some(ttl), options).await
            } else {
                let args = AcquireArgs::new(target, ttl);
                let acquired = dispatch::acquire(store, spec, &args, options).await;
                acquired.map(|reply| matches!(reply, Acquired::Held(_)))
            };
            match outcome {
                Outcome::Done(true) => {
                    *stored = Some(target);
                    self.hold.confirm_reentry(sent_at, term);
                    return Outcome::Done(self.hold.is_active());
                }
                // The store has another count, or no hold.
                Outcome::Done(false) => {}
                Outcome::NotExecuted(_) => {
                    *stored = self.count_after_rejection(count);
                    return outcome;
                }
                Outcome::Unknown(_) => return outcome,
            }
        }
        Outcome::NotExecuted(count_conflict())
    }

    /// Lowers the stored count to the number of entries, retrying until `deadline`.
    pub(crate) async fn reconcile(&self, shared: &Shared, deadline: Timestamp) -> Result<()> {
        match retry(shared.clock, deadline, || self.decrement(shared, deadline)).await {
            Err(error) if is_replaced(shared, &self.hold.spec, &error).await => {
                self.hold.mark_lost(LossReason::NotInStore);
                Ok(())
            }
            result => result,
        }
    }

    /// Reconciles again if a delayed request on an older connection may have changed the count.
    pub(crate) async fn recheck_stale_requests(
        &self,
        shared: &Shared,
        deadline: Timestamp,
    ) -> Result<()> {
        if !self.hold.spec.in_flight.is_pending() {
            return Ok(());
        }
        if let Some(mut stored) = shared
            .clock
            .timeout_at(deadline, self.stored_count.lock())
            .await
        {
            *stored = None;
        }
        self.reconcile(shared, deadline).await
    }

    /// Decrements the stored count until it matches the entries, but never to 0.
    async fn decrement(&self, shared: &Shared, deadline: Timestamp) -> Outcome<()> {
        let mut stored = match self.lock_count(shared, deadline, false).await {
            Ok(stored) => stored,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let store = &shared.store;
        let spec = &self.hold.spec;
        let mut conflicts = 0;
        while self.is_held() {
            let count = match self
                .count(shared, stored.take(), spec.options(deadline))
                .await
            {
                Outcome::Done(count @ 1..) => count,
                lost_or_failed => return lost_or_failed.map(drop),
            };
            if count <= self.entries().max(1) {
                *stored = Some(count);
                break;
            }
            let sent_at = shared.clock.now();
            let ttl = self.hold.remaining_ttl();
            match dispatch::release_to(store, spec, count - 1, ttl, spec.options(deadline)).await {
                Outcome::Done(Released::StillHeld) => {
                    *stored = Some(count - 1);
                    self.hold.confirm(sent_at, None);
                }
                Outcome::Done(Released::Gone | Released::Freed { .. } | Released::HandedOff) => {
                    conflicts += 1;
                    if conflicts == MAX_CONFLICTS {
                        return Outcome::NotExecuted(count_conflict());
                    }
                }
                Outcome::NotExecuted(error) => {
                    *stored = self.count_after_rejection(count);
                    return Outcome::NotExecuted(error);
                }
                Outcome::Unknown(error) => return Outcome::Unknown(error),
            }
        }
        Outcome::Done(())
    }
}

/// Waits for the owner's earlier request, which keeps `state` locked even while it waits for a
/// connection. The limits are those of [`RequestOptions`].
async fn wait_for_earlier_request<'a, T>(
    shared: &Shared,
    name: &Name,
    state: &'a tokio::sync::Mutex<T>,
    deadline: Timestamp,
    fail_fast: bool,
) -> Result<tokio::sync::MutexGuard<'a, T>> {
    tokio::select! {
        biased;
        guard = state.lock() => Ok(guard),
        error = async { Box::pin(shared.connect_error(name)).await }, if fail_fast => Err(error),
        () = shared.clock.sleep_until(deadline) => Err(Error::unavailable(
            "an earlier request by this owner is still waiting for a reply",
        )),
    }
}

fn count_conflict() -> Error {
    Error::protocol("another client is changing the hold count of this lock")
}
