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
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{Patience, Suspended};
use crate::model::Timestamp;
use crate::sync::Mutex;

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

    /// Returns the start of the outage in which the call was preempted, if there was one.
    pub(in crate::engine) fn failing_since(&self) -> Option<Timestamp> {
        *self.0.failing_since.lock()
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
    fn keep_outage(&self, since: Option<Timestamp>);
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

    fn keep_outage(&self, since: Option<Timestamp>) {
        *self.failing_since.lock() = since;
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

    /// Returns `true` if another caller is polled more often than this one. That caller has been polled
    /// again since `time`, or has begun its call then.
    pub(in crate::engine) fn is_slower(&self, time: Option<Timestamp>, now: Timestamp) -> bool {
        time >= Some(now.before(self.overdue_by(now)))
    }

    /// Records the outage of the queue that the call is leaving, in case it has been preempted.
    pub(in crate::engine) fn keep_outage(&self, since: Option<Timestamp>) {
        if let Some(call) = self.call.upgrade() {
            call.keep_outage(since);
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
