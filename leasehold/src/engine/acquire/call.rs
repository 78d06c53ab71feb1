//! The time limits of one acquire call, for a busy lock and for a failing store.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::engine::context::delayed::ReleaseNumber;
use crate::engine::context::retry::Retry;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::{AcquireRequest, MIN_REQUEST_TIME, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::Timestamp;

/// What does not change during a call.
pub(super) struct Call<'a> {
    pub(super) engine: &'a Arc<Engine>,
    pub(super) request: &'a AcquireRequest,
    pub(super) limit: WaitLimit,
    pub(super) started: Timestamp,
}

/// A series of failed requests.
pub(super) struct Outage {
    pub(super) since: Timestamp,
    retry: Retry,
}

impl<'a> Call<'a> {
    pub(super) fn shared(&self) -> &'a Shared {
        &self.engine.shared
    }

    pub(super) fn deadline(&self) -> Timestamp {
        match self.limit {
            WaitLimit::NoWait { retry } => {
                self.started.after(retry.min(self.shared().call_timeout))
            }
            WaitLimit::Timeout(wait) => self.started.after(wait),
            WaitLimit::Unbounded { .. } => Timestamp::NEVER,
        }
    }

    /// Returns `true` if a request with `deadline` must not wait for a store that is down. The time
    /// beyond the caller's wait is only for a connection attempt and a reply.
    pub(super) fn fails_fast(&self, deadline: Timestamp) -> bool {
        deadline > self.deadline()
    }

    /// Returns how long to wait for the reply to a request that is sent `now`.
    pub(super) fn request_deadline(&self, now: Timestamp, outage: Option<&Outage>) -> Timestamp {
        let shared = self.shared();
        let failing_since = outage.map_or(now, |outage| outage.since);
        // A wait that is shorter than a round trip must still acquire a free lock.
        let minimum = outage.map_or_else(
            || now.after(shared.min_request_time),
            |outage| outage.min_deadline(shared),
        );
        let deadline = self.deadline().max(minimum);
        let outage_end = failing_since.after(self.limit.outage());
        // Time out like any other call, so that the queued waiters learn of an unresponsive store.
        deadline.min(outage_end).min(now.after(shared.call_timeout))
    }

    /// Returns the last of this client's releases that a request sent now can overtake. The lock
    /// must not be reported as busy because of them.
    pub(super) fn overtaken_release(&self) -> Option<ReleaseNumber> {
        if matches!(self.limit, WaitLimit::Unbounded { .. }) {
            return None;
        }
        self.shared()
            .reaper
            .delayed
            .last_if_any(self.request.names())
    }

    /// Waits for this client's releases up to `last`, within the time of one request.
    pub(super) async fn await_releases(
        &self,
        last: ReleaseNumber,
        sent_at: Timestamp,
        deadline: Timestamp,
    ) -> Result<()> {
        let shared = self.shared();
        let released = shared.reaper.delayed.finished(self.request.names(), last);
        let released = shared.clock.timeout_at(deadline, released).await;
        released.ok_or_else(|| Error::Timeout(deadline.since(sent_at)))
    }
}

impl Outage {
    pub(super) fn new(since: Timestamp) -> Self {
        let retry = Retry::default();
        Self { since, retry }
    }

    /// Returns until when a retry may run although the caller's wait is over.
    fn min_deadline(&self, shared: &Shared) -> Timestamp {
        self.since
            .after(shared.min_request_time.min(MIN_REQUEST_TIME))
    }

    /// Returns the sleep after a transient failure, or `error` if there is no time for a retry.
    pub(super) fn back_off(
        &mut self,
        call: &Call<'_>,
        error: Error,
    ) -> Result<BoxFuture<'static, ()>> {
        // A lost reply, as after a connection reset, does not show that the store is down.
        let end = if error.outcome_is_unknown() {
            call.deadline().max(self.min_deadline(call.shared()))
        } else {
            call.deadline()
        };
        let deadline = self.since.after(call.limit.outage()).min(end);
        self.retry.back_off(call.shared().clock, deadline, error)
    }
}
