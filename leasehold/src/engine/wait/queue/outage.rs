//! The outage that the waiters of one queue share.
//!
//! The head's first failed request begins it, and only a reply ends it. A queued waiter fails with
//! the head's error once the outage has reached its own limit.
//!
//! That error is *stale* if the head has stalled since it sent the request, because the store may have
//! recovered unnoticed. One waiter then *rechecks*: it sends a request beside the head, and the others
//! wait for the result.

use std::time::Duration;

use tokio::sync::watch;

use crate::error::Error;
use crate::model::Timestamp;

pub(super) struct Outage {
    /// When its first request was sent.
    pub(super) since: Timestamp,
    pub(super) error: Error,
    /// The send time of the latest request that has failed.
    pub(super) failed_at: Timestamp,
    /// The send time of the latest retry or recheck. If it is after `failed_at`, that request is
    /// still pending, and its reply may end the outage.
    retried_at: Timestamp,
    /// Notified after each failure, and closed when the outage ends.
    failed: watch::Sender<()>,
}

/// What a waiter does when the outage has reached its limit.
pub(super) enum Verdict {
    Fail,
    Recheck,
    /// Another call's request from this time is pending.
    Await(watch::Receiver<()>, Timestamp),
}

impl Outage {
    pub(super) fn new(error: Error, sent_at: Timestamp) -> Self {
        Self {
            since: sent_at,
            error,
            failed_at: sent_at,
            retried_at: sent_at,
            failed: watch::Sender::new(()),
        }
    }

    pub(super) fn on_request(&mut self, now: Timestamp) {
        self.retried_at = now;
    }

    pub(super) fn has_pending_request(&self) -> bool {
        self.retried_at > self.failed_at
    }

    pub(super) fn on_failure(&mut self, error: Error, sent_at: Timestamp) {
        self.error = error;
        self.failed_at = self.failed_at.max(sent_at);
        self.failed.send_replace(());
    }

    /// Decides for a waiter whose limit has passed. The head has last stalled at `stalled_at`, but a
    /// request that was sent at or after `fresh_from` is recent enough in any case.
    pub(super) fn judge(
        &mut self,
        fresh_from: Timestamp,
        stalled_at: Option<Timestamp>,
        request_time: Duration,
        now: Timestamp,
    ) -> Verdict {
        let is_stale = stalled_at.is_some_and(|at| at >= self.failed_at);
        if self.failed_at >= fresh_from || !is_stale {
            return Verdict::Fail;
        }
        // The other call may stall too, so it has only a limited time.
        if self.has_pending_request() && now.since(self.retried_at) < request_time {
            return Verdict::Await(self.failed.subscribe(), self.retried_at);
        }
        self.on_request(now);
        Verdict::Recheck
    }
}
