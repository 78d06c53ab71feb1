//! Waits until a mutex has a usable value, or until the caller holds it and must compute one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::ValueTables;
use super::hold::ValueHold;
use super::read::read;
use super::waiter::ValueWaiter;
use crate::engine::acquire::attempt::is_transient;
use crate::engine::acquire::mistakes::watch_nested_wait;
use crate::engine::send::budget::Budget;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::op::value::{ReadMode, Stored};

/// How the wait for a value ended.
pub(crate) enum Flight<T> {
    Accepted(T),
    /// The caller must replace this value, or store the first one.
    Locked(ValueHold, Option<Vec<u8>>),
}

/// When a value was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Written {
    /// Also if that is not known.
    BeforeCall,
    DuringCall,
}

/// The settings of one call.
pub(crate) struct Caller<'a, F> {
    pub(crate) engine: &'a Arc<Engine>,
    pub(crate) tables: &'a Arc<ValueTables>,
    pub(crate) request: AcquireRequest,
    /// The call fails if the store is unavailable for this long.
    pub(crate) outage: Duration,
    pub(crate) shares_failures: bool,
    /// Returns the result of the call, or `None` if a value is of no use.
    pub(crate) accept: F,
}

/// What a call remembers across errors.
struct CallState {
    reconnects: watch::Receiver<()>,
    /// Its first reply since the last reconnect.
    first: Option<Stored>,
    /// Any time in which the call does not wait for a holder counts as an outage.
    budget: Budget,
}

impl CallState {
    fn has_reconnected(&self) -> bool {
        self.reconnects.borrow().has_changed()
    }
}

impl<T, F: Fn(&[u8], Written) -> Result<Option<T>>> Caller<'_, F> {
    pub(crate) async fn get_or_acquire(self) -> Result<Flight<T>> {
        let shared = &self.engine.shared;
        let wait = Box::pin(async {
            let mut call = CallState {
                reconnects: self.engine.subscriptions.reconnects(),
                first: None,
                budget: Budget::new(
                    WaitLimit::Unbounded {
                        outage: self.outage,
                    },
                    shared.clock.now(),
                ),
            };
            loop {
                let error = match self.wait(&mut call).await {
                    Err(error) if is_transient(&error) => error,
                    Err(error) => return Err(error),
                    Ok(Some(flight)) => return Ok(flight),
                    Ok(None) => continue,
                };
                call.budget
                    .back_off(shared, shared.clock.now(), error)?
                    .await;
            }
        });
        shared
            .call(pin!(watch_nested_wait(shared, &self.request, wait)))
            .await
    }

    /// Returns `None` if the caller must start again with a read of its own.
    async fn wait(&self, call: &mut CallState) -> Result<Option<Flight<T>>> {
        let shared = &self.engine.shared;
        let deadline = call
            .budget
            .begin_outage(shared.clock.now())
            .min(shared.call_deadline());
        // A failover or a restart can bring back an older value or failure.
        if call.reconnects.borrow_and_update().has_changed() {
            call.first = None;
        }
        let known = read(
            shared,
            self.tables,
            &self.request.name,
            ReadMode::Value,
            deadline,
        )
        .await?
        .stored;
        if let Some(value) = self.result_of(call, &known)? {
            return Ok(Some(Flight::Accepted(value)));
        }
        let mut waiter =
            ValueWaiter::join(self.engine, self.tables, &self.request, self.outage, known);
        let mut free_in = Some(0);
        loop {
            if let Some(number) = free_in
                && let Some((hold, found)) = waiter.try_acquire(number).await?
            {
                return Ok(Some(match self.result_of(call, &found.stored)? {
                    Some(value) => Flight::Accepted(value),
                    None => Flight::Locked(hold, found.stored.into_value()),
                }));
            }
            let reading = if call.has_reconnected() {
                None
            } else {
                waiter.next().await
            };
            let Some(reading) = reading else {
                // The caller's last request has succeeded, so only its next one can show an outage.
                call.budget.end_outage();
                return Ok(None);
            };
            // The time in which the lock had a holder was no outage.
            if let Some(held_until) = reading.held_until
                && reading.held_until > call.budget.failing_since()
            {
                call.budget.end_outage();
                call.budget.begin_outage(held_until);
            }
            let current = reading.result?;
            if let Some(value) = self.result_of(call, &current.stored)? {
                return Ok(Some(Flight::Accepted(value)));
            }
            free_in = current.busy_for.is_none().then_some(reading.number);
        }
    }

    /// Returns the result of the call if `stored` has one.
    fn result_of(&self, call: &mut CallState, stored: &Stored) -> Result<Option<T>> {
        let accept = |written| match &stored.value {
            Some(value) => (self.accept)(value, written),
            None => Ok(None),
        };
        if call.has_reconnected() {
            return accept(Written::BeforeCall);
        }
        let Some(first) = &call.first else {
            call.first = Some(stored.clone());
            return accept(Written::BeforeCall);
        };
        if (stored.write != first.write || stored.value != first.value)
            && let Some(value) = accept(Written::DuringCall)?
        {
            return Ok(Some(value));
        }
        if self.shares_failures && stored.failure.is_some() && stored.failure != first.failure {
            return Err(Error::ComputationFailed);
        }
        Ok(None)
    }
}
