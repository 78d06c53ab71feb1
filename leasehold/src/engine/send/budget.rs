//! The time that one call has, for a busy lock and for a failing store.
//!
//! Invariants:
//!
//! - The end of the wait is fixed when the call starts.
//! - An outage counts from its first request, but not from before the call, until a reply ends it.
//! - The time in which the [process was stopped](StoppedTime) does not count toward its limit.
//! - A failover grace is no outage. A call waits for its end as it would for a busy lock.
//! - Nor is the pause of a roster. Any call waits for that for at least [`USUAL_PAUSE`].
//! - Outside an outage, a request gets time for its reply even if the wait is over.
//! - An outage is *stale* if the caller has stalled since its latest failure. The next request then gets
//!   that time too, because the store may have recovered.
//!
//! The deadline of a request is derived from these times:
//!
//! | Time | Meaning |
//! |---|---|
//! | `wait_end` | The end of the caller's timeout, if it has one |
//! | `retry_end` | Until when the caller wants retries: `wait_end`, or a short time for a call that does not wait |
//! | `min_retry_end` | Until when the first retries of an outage may run, even after `retry_end` |
//! | `outage_end` | When the current outage reaches the caller's limit |
//! | `give_up_at` | The later of the two ends of the retries, but at most `outage_end` |
//! | `admission_deadline` | Until when a grant may wait for the roster, even after its deadline: [`USUAL_PAUSE`] after `wait_end` or the request's minimum time, within the call timeout |

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::engine::context::retry::Retry;
use crate::engine::context::shared::Shared;
use crate::engine::context::suspension::StoppedTime;
use crate::engine::spec::request::{MIN_REQUEST_TIME, WaitLimit};
use crate::engine::stall::STALL_TIME;
use crate::error::{Error, Result};
use crate::model::roster::USUAL_PAUSE;
use crate::model::{Backoff, Timestamp};

/// How long a call whose wait is over still waits for the store to undo its requests.
pub(crate) const MIN_ROLLBACK_TIME: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) limit: WaitLimit,
    pub(crate) started: Timestamp,
    outage: Option<Outage>,
    /// Until when the call waits for the current pause of a roster, even after `wait_end`.
    pause_end: Option<Timestamp>,
}

/// A series of requests without a reply.
#[derive(Debug)]
struct Outage {
    since: Timestamp,
    retry: Retry,
    /// A caller that is polled has retried by this time.
    stale_at: Timestamp,
}

impl Budget {
    pub(crate) fn new(limit: WaitLimit, started: Timestamp) -> Self {
        Self {
            limit,
            started,
            outage: None,
            pause_end: None,
        }
    }

    /// Returns the end of the caller's timeout, if it has set one.
    pub(crate) fn wait_end(&self) -> Timestamp {
        match self.limit {
            WaitLimit::Timeout(wait) => self.started.after(wait),
            WaitLimit::NoWait { .. } | WaitLimit::Unbounded { .. } => Timestamp::NEVER,
        }
    }

    /// Returns `false` if a busy lock ends the call.
    pub(crate) fn may_wait(&self, now: Timestamp) -> bool {
        self.limit.may_wait() && now < self.wait_end()
    }

    pub(crate) fn remaining(&self, now: Timestamp) -> Duration {
        self.wait_end().since(now)
    }

    /// Returns the limit of a nested call that starts `now`.
    pub(crate) fn remaining_limit(&self, now: Timestamp) -> WaitLimit {
        match self.limit {
            WaitLimit::Timeout(_) => WaitLimit::Timeout(self.remaining(now)),
            limit => limit,
        }
    }

    /// Returns the end of a `delay` that starts `now`, or that of the wait if it is earlier.
    pub(crate) fn within_wait(&self, now: Timestamp, delay: Duration) -> Timestamp {
        now.after(delay).min(self.wait_end())
    }

    /// Returns until when a failed round waits for its releases.
    pub(crate) fn rollback_deadline(&self, now: Timestamp) -> Timestamp {
        now.after(MIN_ROLLBACK_TIME).max(self.wait_end())
    }

    /// Lets the call outlast the usual pause of a roster, which it has met `now`.
    pub(crate) fn allow_pause(&mut self, now: Timestamp) {
        self.pause_end.get_or_insert_with(|| now.after(USUAL_PAUSE));
    }

    pub(crate) fn end_pause(&mut self) {
        self.pause_end = None;
    }

    pub(crate) fn is_in_pause(&self) -> bool {
        self.pause_end.is_some() && self.outage.is_none()
    }

    /// Returns `false` if a pause ends the call.
    pub(crate) fn may_outlast_pause(&self, now: Timestamp) -> bool {
        self.may_wait(now) || self.pause_end.is_some_and(|end| now < end)
    }

    pub(crate) fn failing_since(&self) -> Option<Timestamp> {
        Some(self.outage.as_ref()?.since)
    }

    /// Starts an outage unless there is one, and returns its start.
    pub(crate) fn begin_outage(&mut self, since: Timestamp) -> Timestamp {
        self.outage_from(since).since
    }

    fn outage_from(&mut self, since: Timestamp) -> &mut Outage {
        self.outage.get_or_insert_with(|| Outage {
            since: since.max(self.started),
            retry: Retry::default(),
            stale_at: Timestamp::NEVER,
        })
    }

    /// Returns `true` if the call is waiting for the end of an outage, or has waited for that of a pause.
    pub(crate) fn has_been_delayed(&self) -> bool {
        self.outage.is_some() || self.pause_end.is_some()
    }

    pub(crate) fn end_outage(&mut self) {
        self.outage = None;
    }

    /// Returns when an outage that has begun at `since` ends the call.
    pub(crate) fn outage_end(&self, since: Timestamp, stopped: &StoppedTime) -> Timestamp {
        stopped.deadline(since.max(self.started), self.limit.outage())
    }

    /// Gives the next request its time, even if the outage has reached its limit.
    pub(crate) fn mark_stale(&mut self) {
        if let Some(outage) = &mut self.outage {
            outage.stale_at = outage.since;
        }
    }

    pub(crate) fn is_stale(&self, now: Timestamp) -> bool {
        self.outage.as_ref().is_some_and(|it| it.stale_at <= now)
    }

    /// Continues the outage, if any, during which the call was preempted.
    pub(crate) fn resume_outage(&mut self, since: Option<Timestamp>) {
        if let Some(since) = since {
            self.begin_outage(since);
            self.mark_stale();
        }
    }

    /// Returns until when the caller wants failed requests to be retried.
    fn retry_end(&self, shared: &Shared) -> Timestamp {
        match self.limit {
            WaitLimit::NoWait { retry } => self.started.after(retry.min(shared.call_timeout)),
            WaitLimit::Timeout(_) | WaitLimit::Unbounded { .. } => self.wait_end(),
        }
    }

    /// Returns the time after which the call retries no request that has failed in the current outage.
    pub(crate) fn give_up_at(&self, shared: &Shared) -> Timestamp {
        self.failing_since().map_or(Timestamp::NEVER, |since| {
            let end = self.retry_end(shared).max(min_retry_end(shared, since));
            end.min(self.outage_end(since, &shared.stopped_time))
        })
    }

    /// Returns the limits of a request that is sent `now`.
    pub(crate) fn for_request(&self, shared: &Shared, now: Timestamp) -> RequestTime {
        let retry_end = self.retry_end(shared);
        let minimum = now.after(shared.min_request_time);
        let is_stale = self.is_stale(now) || now.since(self.give_up_at(shared)) >= STALL_TIME;
        let end = match self.outage {
            None => retry_end.max(minimum).min(now.after(self.limit.outage())),
            Some(_) if is_stale => self.give_up_at(shared).max(minimum),
            Some(_) => self.give_up_at(shared),
        };
        // Time out like any other call, so that the queued waiters learn of an unresponsive store.
        let limit = now.after(shared.call_timeout);
        let deadline = end.min(limit);
        RequestTime {
            deadline,
            admission_deadline: Some(self.admission_deadline(shared, now)),
            // The time beyond the caller's wait is only for a connection attempt and a reply. After a
            // stall, the latest attempt may be as old as the latest request.
            fail_fast: deadline > retry_end && !is_stale,
        }
    }

    /// Returns until when the grant of a request that is sent `now` may wait for the roster, even after its deadline.
    fn admission_deadline(&self, shared: &Shared, now: Timestamp) -> Timestamp {
        // The retries of an outage share this time.
        let since = self.failing_since().unwrap_or(now);
        let reply_end = since.after(shared.min_request_time);
        let (end, call_start) = match self.limit {
            WaitLimit::Timeout(_) => (reply_end.max(self.wait_end()), now),
            WaitLimit::NoWait { .. } if self.pause_end.is_none() => (reply_end, self.started),
            WaitLimit::NoWait { .. } | WaitLimit::Unbounded { .. } => (reply_end, now),
        };
        let limit = call_start.after(shared.call_timeout);
        end.after(USUAL_PAUSE).min(limit)
    }

    /// Returns the sleep after the transient failure of a request from `sent_at`, or `error` if there
    /// is no time for a retry.
    pub(crate) fn back_off(
        &mut self,
        shared: &Shared,
        sent_at: Timestamp,
        error: Error,
    ) -> Result<BoxFuture<'static, ()>> {
        if let Some(remaining) = error.grace_remaining() {
            self.end_outage();
            let now = shared.clock.now();
            if !self.may_outlast_pause(now) {
                return Err(error);
            }
            let wait_end = self.limit.may_wait().then(|| self.wait_end());
            let end = now
                .after(remaining)
                .min(wait_end.max(self.pause_end).unwrap_or(now));
            let sleep = shared.clock.timeout_at(end, error.grace_ends_early());
            return Ok(Box::pin(sleep.map(drop)));
        }
        let since = self.begin_outage(sent_at);
        let outage_end = self.outage_end(since, &shared.stopped_time);
        let mut end = self.retry_end(shared);
        let outage = self.outage_from(sent_at);
        // A lost reply, as after a connection reset, does not show that the store is down.
        if error.outcome_is_unknown() {
            end = end.max(min_retry_end(shared, outage.since));
        }
        outage.stale_at = shared
            .clock
            .now()
            .after(Backoff::MAX_RETRY_DELAY + STALL_TIME);
        outage
            .retry
            .back_off(shared.clock, end.min(outage_end), error)
    }
}

/// The limits of one request, as in [`RequestOptions`](crate::store::RequestOptions).
#[derive(Clone, Copy)]
pub(crate) struct RequestTime {
    pub(crate) deadline: Timestamp,
    pub(crate) admission_deadline: Option<Timestamp>,
    pub(crate) fail_fast: bool,
}

impl RequestTime {
    pub(crate) fn until(deadline: Timestamp) -> Self {
        Self {
            deadline,
            admission_deadline: None,
            fail_fast: false,
        }
    }
}

/// Returns until when a retry may run although the caller's wait is over.
fn min_retry_end(shared: &Shared, failing_since: Timestamp) -> Timestamp {
    failing_since.after(shared.min_request_time.min(MIN_REQUEST_TIME))
}
