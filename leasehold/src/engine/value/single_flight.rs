//! Waits until a mutex has a usable value, or until the caller holds it and must compute one.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, stream};
use tokio::sync::watch;

use super::ValueTables;
use super::hold::ValueHold;
use super::read::read;
use super::waiter::ValueWaiter;
use crate::engine::acquire::attempt::is_transient;
use crate::engine::acquire::mistakes::check_self_deadlock;
use crate::engine::incident::waits::Wait;
use crate::engine::send::budget::Budget;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::op::value::{Origin, ReadMode, Stored};
use crate::sync::Mutex;

/// What the wait for a value has found.
pub(crate) enum Flight {
    /// The wait continues only if the caller has no use for this value.
    Offer(Arc<Vec<u8>>, Written),
    /// The caller must replace this value, or store the first one.
    Locked(ValueHold, Option<Vec<u8>>),
}

/// When a value was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Written {
    /// Also if that is not known.
    BeforeCall,
    DuringCall(Origin),
}

/// The settings of one call.
pub(crate) struct ValueCall<'a> {
    pub(crate) engine: &'a Arc<Engine>,
    pub(crate) tables: &'a Arc<ValueTables>,
    pub(crate) request: AcquireRequest,
    /// The call fails if the store is unavailable for this long.
    pub(crate) outage: Duration,
    pub(crate) shares_failures: bool,
}

/// What a call remembers across errors.
struct CallState<'a> {
    offer: Arc<Mutex<Option<Flight>>>,
    reconnects: watch::Receiver<()>,
    /// Its first reply since the last reconnect.
    first: Option<Stored>,
    /// Any time in which the call does not wait for a holder counts as an outage.
    budget: Budget,
    /// `None` until the call has to wait, and while the caller examines a value.
    wait: Option<Wait<'a>>,
}

impl CallState<'_> {
    /// Suspends the wait until the stream has returned the value, and is polled again.
    async fn offer(&self, stored: &Stored, written: Written) {
        if let Some(value) = &stored.value {
            *self.offer.lock() = Some(Flight::Offer(Arc::clone(value), written));
            poll_fn(|_| match *self.offer.lock() {
                Some(_) => Poll::Pending,
                None => Poll::Ready(()),
            })
            .await;
        }
    }

    fn has_reconnected(&self) -> bool {
        self.reconnects.borrow().has_changed()
    }
}

impl<'a> ValueCall<'a> {
    /// Waits for values, until the caller drops the stream, or gets the lock or an error.
    ///
    /// A callback would be simpler, but one that is not `Send` could not be part of a `BoxFuture`.
    pub(crate) fn offers(self) -> impl Stream<Item = Result<Flight>> + Send + Unpin {
        let offer = Arc::default();
        let mut locked = self.acquire(Arc::clone(&offer));
        stream::poll_fn(
            move |context| match (locked.poll_unpin(context), offer.lock().take()) {
                (Poll::Pending, Some(offer)) => Poll::Ready(Some(Ok(offer))),
                (result, _) => result.map(Some),
            },
        )
    }

    fn acquire(self, offer: Arc<Mutex<Option<Flight>>>) -> BoxFuture<'a, Result<Flight>> {
        Box::pin(async move {
            let shared = &self.engine.shared;
            let wait = pin!(async {
                let mut call = CallState {
                    offer,
                    reconnects: self.engine.subscriptions.reconnects(),
                    first: None,
                    wait: None,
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
            shared.call(wait).await
        })
    }

    /// Returns `None` if the caller must start again with a read of its own.
    async fn wait(&self, call: &mut CallState<'a>) -> Result<Option<Flight>> {
        let shared = &self.engine.shared;
        let now = shared.clock.now();
        let since = call.budget.begin_outage(now);
        let outage_end = call.budget.outage_end(since, &shared.stopped_time);
        let deadline = outage_end.min(shared.call_deadline());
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
        self.examine(call, &known).await?;
        let mut waiter = ValueWaiter::join(
            self.engine,
            self.tables,
            &self.request,
            self.outage,
            known,
            now,
        );
        let mut free_in = Some(0);
        loop {
            if let Some(number) = free_in
                && let Some((hold, found)) = waiter.try_acquire(number).await?
            {
                self.engine
                    .waits
                    .on_success(&self.request, call.wait.take());
                self.examine(call, &found.stored).await?;
                return Ok(Some(Flight::Locked(hold, found.stored.into_value())));
            }
            let reading = if call.has_reconnected() {
                None
            } else {
                let (request, started) = (&self.request, call.budget.started);
                check_self_deadlock(self.engine, request, &request.name, call.budget.limit)?;
                call.wait.get_or_insert_with(|| {
                    self.engine.waits.begin(request, &request.name, started)
                });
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
            self.examine(call, &current.stored).await?;
            free_in = current.busy_for.is_none().then_some(reading.number);
        }
    }

    /// Offers the value unless the caller has seen it, and fails if a computation has failed since.
    async fn examine(&self, call: &mut CallState<'a>, stored: &Stored) -> Result<()> {
        let Some(first) = call.first.as_ref().filter(|_| !call.has_reconnected()) else {
            call.offer(stored, Written::BeforeCall).await;
            // After a reconnect, the next attempt discards this.
            call.first = Some(stored.clone());
            return Ok(());
        };
        if stored.write != first.write || stored.value != first.value {
            self.engine
                .waits
                .on_success(&self.request, call.wait.take());
            call.offer(stored, Written::DuringCall(stored.origin()))
                .await;
        }
        if self.shares_failures && stored.failure.is_some() && stored.failure != first.failure {
            return Err(Error::ComputationFailed);
        }
        Ok(())
    }
}
