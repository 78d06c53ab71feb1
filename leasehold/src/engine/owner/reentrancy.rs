//! Hold counts for reentrant locks.
//!
//! All acquisitions by one owner share a hold. The count in the store follows the number of local
//! entries, one request at a time. After a request with an unknown outcome, the next one reads the
//! count first. No increment or decrement creates a hold, and the final release deletes it whatever
//! its count, so a delayed request is harmless.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::request_queue::Interrupted;
use super::state::OwnerState;
use crate::engine::context::retry::Retry;
use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::recovery;
use crate::engine::send::budget::RequestTime;
use crate::engine::send::dispatch::{self, AcquireArgs};
use crate::engine::send::replaced::is_replaced;
use crate::engine::stall::{Pace, Patience};
use crate::error::{Error, Result};
use crate::model::lease::LossReason;
use crate::model::{LeaseTerm, Timestamp};
use crate::op::reply::{Acquired, Released};
use crate::store::{Outcome, RequestOptions};

/// The maximum number of requests that may find an unexpected count before the call fails.
const MAX_CONFLICTS: u32 = 8;

/// Whether the count from the last reply still applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Count {
    Trusted,
    /// A delayed request on an older connection may have changed it.
    Doubted,
}

/// A hold of an owner, and the `OwnerState` that counts its entries.
#[derive(Clone)]
pub(in crate::engine) struct ReentrantHold {
    pub(in crate::engine) hold: Arc<Hold>,
    pub(in crate::engine) state: Arc<OwnerState>,
}

impl ReentrantHold {
    pub(in crate::engine) fn entries(&self) -> u64 {
        self.state
            .ids
            .lock()
            .state_of(&self.hold)
            .map_or(0, |held| held.entries)
    }

    fn is_held(&self) -> bool {
        self.entries() > 0 && self.hold.is_active()
    }

    fn replace_count(&self, count: Option<u64>) -> Option<u64> {
        if let Some(count) = count {
            self.hold.set_stored_count(count);
        }
        let mut ids = self.state.ids.lock();
        std::mem::replace(&mut ids.state_of(&self.hold)?.stored_count, count)
    }

    /// Returns the count in the store, reading it if it is unknown. 0 means that the hold is lost.
    /// The count is unknown afterwards, in case the next request is canceled.
    async fn count(&self, shared: &Shared, options: RequestOptions) -> Outcome<u64> {
        if let Some(count) = self.replace_count(None) {
            return Outcome::Done(count);
        }
        let spec = &self.hold.spec;
        let read = || dispatch::inspect_hold(&shared.store, spec, options.clone());
        let mut stored = read().await;
        if matches!(&stored, Outcome::Done(it) if it.count == 0) {
            // Unlike a read, a check that finds the hold missing waits for its restore.
            match dispatch::renew(&shared.store, spec, None, options.clone()).await {
                Outcome::Done(true) => stored = read().await,
                Outcome::Done(false) => {}
                failed => return failed.map(|_| 0),
            }
        }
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

    /// Raises the stored count for a new entry. Returns `false` if the hold is lost. Needs the permit.
    pub(in crate::engine) async fn increment(
        &self,
        shared: &Shared,
        term: LeaseTerm,
        time: RequestTime,
    ) -> Outcome<bool> {
        let store = &shared.store;
        let spec = &self.hold.spec;
        let ttl = term.ttl();
        let options = RequestOptions {
            admission_deadline: time.admission_deadline,
            fail_fast: time.fail_fast,
            may_be_read_late: true,
            ..spec.options(time.deadline)
        };
        for _ in 0..MAX_CONFLICTS {
            let count = match self.count(shared, options.clone()).await {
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
                    self.replace_count(Some(target));
                    self.hold.confirm_reentry(sent_at, term);
                    return Outcome::Done(self.hold.is_active());
                }
                // The store has another count, or no hold.
                Outcome::Done(false) => {}
                Outcome::NotExecuted(_) => {
                    self.replace_count(self.count_after_rejection(count));
                    return outcome;
                }
                Outcome::Unknown(_) => return outcome,
            }
        }
        Outcome::NotExecuted(count_conflict())
    }

    /// Lowers the stored count to the number of entries, retrying for `timeout`.
    pub(in crate::engine) async fn reconcile(
        &self,
        shared: &Arc<Shared>,
        timeout: Duration,
        count: Count,
    ) -> Result<()> {
        let mut deadline = shared.clock.now().after(timeout);
        let mut retry = Retry::default();
        let mut pace = Pace::new(shared.clock, Patience::INITIAL);
        loop {
            let decrement = self.decrement_in_order(shared, deadline, pace.patience, count);
            let result = pace.observe(pin!(decrement)).await;
            match result {
                Ok(()) => return Ok(()),
                Err(Interrupted::Preempted) => {
                    pace.on_preempted();
                    deadline = shared.clock.now().after(timeout);
                }
                Err(Interrupted::Failed(error)) if error.is_retryable() => {
                    retry.back_off(shared.clock, deadline, error)?.await;
                }
                Err(Interrupted::Failed(error)) => return self.check_replaced(shared, error).await,
            }
        }
    }

    /// Returns `error`, unless it means that the hold is lost.
    pub(in crate::engine) async fn check_replaced(
        &self,
        shared: &Shared,
        error: Error,
    ) -> Result<()> {
        if !is_replaced(shared, &self.hold.spec, &error).await {
            return Err(error);
        }
        self.hold.mark_lost(LossReason::NotInStore);
        Ok(())
    }

    async fn decrement_in_order(
        &self,
        shared: &Arc<Shared>,
        deadline: Timestamp,
        patience: Patience,
        count: Count,
    ) -> Result<(), Interrupted> {
        if !self.is_held() {
            return Ok(());
        }
        let mut time = RequestTime::until(deadline);
        let mut permit = self
            .state
            .requests
            .permit(shared, self.hold.name(), &mut time, patience)
            .await?;
        if count == Count::Doubted {
            self.replace_count(None);
        }
        let this = self.clone();
        let shared = Arc::clone(shared);
        let requests = Box::pin(async move { this.decrement(&shared, time.deadline).await });
        permit.run(requests).await?.into_result()?;
        permit.finish();
        Ok(())
    }

    /// Decrements the stored count until it matches the entries, but never to 0.
    async fn decrement(&self, shared: &Shared, deadline: Timestamp) -> Outcome<()> {
        let store = &shared.store;
        let spec = &self.hold.spec;
        let mut conflicts = 0;
        while self.is_held() {
            let count = match self.count(shared, spec.options(deadline)).await {
                Outcome::Done(count @ 1..) => count,
                lost_or_failed => return lost_or_failed.map(drop),
            };
            if count <= self.entries().max(1) {
                self.replace_count(Some(count));
                break;
            }
            let sent_at = shared.clock.now();
            let ttl = self.hold.remaining_ttl();
            match dispatch::release_to(store, spec, count - 1, ttl, spec.options(deadline)).await {
                Outcome::Done(Released::StillHeld) => {
                    self.replace_count(Some(count - 1));
                    self.hold.confirm(sent_at, None);
                }
                Outcome::Done(Released::Gone | Released::Freed { .. } | Released::HandedOff) => {
                    conflicts += 1;
                    if conflicts == MAX_CONFLICTS {
                        return Outcome::NotExecuted(count_conflict());
                    }
                }
                Outcome::NotExecuted(error) => {
                    self.replace_count(self.count_after_rejection(count));
                    return Outcome::NotExecuted(error);
                }
                Outcome::Unknown(error) => return Outcome::Unknown(error),
            }
        }
        Outcome::Done(())
    }
}

fn count_conflict() -> Error {
    Error::protocol("another client is changing the hold count of this lock")
}
