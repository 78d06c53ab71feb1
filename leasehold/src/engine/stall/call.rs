//! A call that another task can cancel while its caller does not poll it.
//!
//! Invariants:
//!
//! - One mutex covers each poll of the call's future, and its drop. A call is thus never preempted
//!   while it runs, and it starts over or is canceled only after its rollback has been submitted.
//! - The poll that returns a result also drops the future, so no result is ever revoked.
//! - Other tasks only try to lock that mutex, so they may hold a lock that the future needs.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::{Pace, Patience, Suspended};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::sync::Mutex;

/// A call that starts over after each preemption, with the patience that its caller has earned.
pub(in crate::engine) struct Restartable<T> {
    pace: Pace,
    /// Set if the first run continues an outage.
    first: Option<Restart>,
    run: Option<Preemptible<T>>,
}

/// What a call remembers when it starts over.
#[derive(Clone, Copy)]
pub(in crate::engine) struct Restart {
    /// The start of the outage in which it was preempted.
    pub(in crate::engine) failing_since: Option<Timestamp>,
}

impl<T: 'static> Restartable<T> {
    pub(in crate::engine) fn new(clock: Clock) -> Self {
        Self {
            pace: Pace::new(clock, Patience::INITIAL),
            first: None,
            run: None,
        }
    }

    /// Lets the first run start as if it had been preempted in an outage, if there is one.
    pub(in crate::engine) fn in_outage(mut self, failing_since: Option<Timestamp>) -> Self {
        self.first = failing_since.map(|_| Restart { failing_since });
        self
    }

    /// Polls the future from `start`, which it calls at the first poll and after each preemption.
    pub(in crate::engine) fn poll<F: Future<Output = T> + Send + 'static>(
        &mut self,
        context: &mut Context<'_>,
        start: impl Fn(Caller, Option<Restart>) -> F,
    ) -> Poll<T> {
        let begin = |patience, restart: Option<Restart>| {
            let run = Preemptible::new(patience, |caller| start(caller, restart));
            if let Some(restart) = restart {
                *run.0.failing_since.lock() = restart.failing_since;
            }
            run
        };
        let run = self
            .run
            .get_or_insert_with(|| begin(Patience::INITIAL, self.first));
        loop {
            if let Some(output) = ready!(self.pace.on_poll(run.poll_unpin(context))) {
                return Poll::Ready(output);
            }
            self.pace.on_preempted();
            let failing_since = *run.0.failing_since.lock();
            *run = begin(self.pace.patience, Some(Restart { failing_since }));
        }
    }
}

/// A future that returns `None` if it was preempted.
pub(in crate::engine) struct Preemptible<T>(Arc<SharedCall<T>>);

struct SharedCall<T> {
    call: Mutex<Call<T>>,
    /// The future sets this while it is dropped, and thus while `call` is locked.
    failing_since: Mutex<Option<Timestamp>>,
}

struct Call<T> {
    future: Option<BoxFuture<'static, T>>,
    suspended: Option<Suspended>,
    /// When the latest probe was sent that a poll has followed.
    answered_probe: Option<Timestamp>,
}

impl<T: 'static> Preemptible<T> {
    pub(in crate::engine) fn new<F>(patience: Patience, start: impl FnOnce(Caller) -> F) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        Self(Arc::new_cyclic(|call: &Weak<SharedCall<T>>| {
            let call = Weak::clone(call);
            SharedCall {
                call: Mutex::new(Call {
                    future: Some(Box::pin(start(Caller { call, patience }))),
                    suspended: None,
                    answered_probe: None,
                }),
                failing_since: Mutex::default(),
            }
        }))
    }
}

impl<T> Future for Preemptible<T> {
    type Output = Option<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let call = &mut *self.0.call.lock();
        let Some(future) = &mut call.future else {
            return Poll::Ready(None);
        };
        let output = future.as_mut().poll(context);
        if output.is_pending() {
            let previous = call.suspended.replace(Suspended::new(context, None));
            let probe = previous.and_then(|previous| previous.woken_at);
            call.answered_probe = probe.or(call.answered_probe);
        } else {
            call.future = None;
        }
        output.map(Some)
    }
}

impl<T> Drop for Preemptible<T> {
    fn drop(&mut self) {
        // A probe may share the call at this moment, and the rollback must not wait for it.
        self.0.call.lock().future = None;
    }
}

/// Erases the type of a call's result.
trait AnyCall: Send + Sync {
    fn overdue_by(&self, now: Timestamp) -> Option<Duration>;
    fn answered_probe(&self) -> Option<Timestamp>;
    fn probe(&self, patience: Patience, now: Timestamp);
    fn failing_since(&self) -> &Mutex<Option<Timestamp>>;
}

impl<T> AnyCall for SharedCall<T> {
    fn overdue_by(&self, now: Timestamp) -> Option<Duration> {
        Some(self.call.try_lock()?.suspended.as_ref()?.overdue_by(now))
    }

    fn answered_probe(&self) -> Option<Timestamp> {
        self.call.try_lock()?.answered_probe
    }

    fn probe(&self, patience: Patience, now: Timestamp) {
        if let Some(mut call) = self.call.try_lock()
            && let Some(suspended) = &mut call.suspended
            && suspended.probe(patience, now)
        {
            call.future = None;
        }
    }

    fn failing_since(&self) -> &Mutex<Option<Timestamp>> {
        &self.failing_since
    }
}

/// Lets others find out whether a [`Preemptible`] call is polled, and preempt it.
#[derive(Clone)]
pub(crate) struct Caller {
    call: Weak<dyn AnyCall>,
    patience: Patience,
}

impl Caller {
    /// Returns the caller of a call that cannot be preempted.
    pub(in crate::engine) fn none() -> Self {
        Self {
            call: Weak::<SharedCall<()>>::new(),
            patience: Patience::INITIAL,
        }
    }

    pub(in crate::engine) fn patience(&self) -> Patience {
        self.patience
    }

    pub(in crate::engine) fn with_patience(&self, patience: Patience) -> Self {
        Self {
            call: Weak::clone(&self.call),
            patience,
        }
    }

    pub(in crate::engine) fn with_limited_patience(&self) -> Self {
        self.with_patience(self.patience.limited())
    }

    /// Returns this caller in a form that a probe wakes, but never preempts.
    pub(in crate::engine) fn with_endless_patience(&self) -> Self {
        self.with_patience(Patience(Duration::MAX))
    }

    /// Returns when the latest probe was sent after which the caller has been polled.
    pub(in crate::engine) fn answered_probe(&self) -> Option<Timestamp> {
        self.call.upgrade()?.answered_probe()
    }

    /// Returns for how long the caller has ignored a probe.
    pub(in crate::engine) fn overdue_by(&self, now: Timestamp) -> Duration {
        let overdue_by = || self.call.upgrade()?.overdue_by(now);
        overdue_by().unwrap_or_default()
    }

    /// Returns `true` if this caller has been ignoring a probe since `time` or earlier.
    ///
    /// At `time`, another caller has begun its call, or was sent a probe that it has answered by now.
    /// That caller is then polled more often than this one.
    pub(in crate::engine) fn is_slower(&self, time: Option<Timestamp>, now: Timestamp) -> bool {
        let ignored_since = now.before(self.overdue_by(now));
        time.is_some_and(|time| time >= ignored_since)
    }

    /// Updates the start of the outage with which the call starts over if it has been preempted.
    pub(in crate::engine) fn keep_outage(
        &self,
        update: impl FnOnce(Option<Timestamp>) -> Option<Timestamp>,
    ) {
        if let Some(call) = self.call.upgrade() {
            let mut since = call.failing_since().lock();
            *since = update(*since);
        }
    }

    /// Probes the caller without preempting it.
    pub(in crate::engine) fn wake(&self, now: Timestamp) {
        self.with_endless_patience().probe(now);
    }

    /// Probes the caller, and preempts it if it has stalled. That needs any lock that its future does.
    pub(super) fn probe(&self, now: Timestamp) {
        if let Some(call) = self.call.upgrade() {
            call.probe(self.patience, now);
        }
    }
}
