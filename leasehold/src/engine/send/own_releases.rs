//! Keeps a call from reporting a lock as busy because it has overtaken its own client's release.
//!
//! A release that begins later does not count: its hold has really existed during the call.

use crate::engine::context::delayed::ReleaseNumber;
use crate::engine::context::shared::Shared;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::op::reply::Acquired;

/// The releases of a call's locks that were pending at its first request.
#[derive(Clone, Copy)]
pub(crate) enum OwnReleases {
    Unchecked,
    /// Those up to this number may not have executed yet.
    Pending(ReleaseNumber),
    Finished,
}

impl OwnReleases {
    pub(crate) fn new(limit: WaitLimit) -> Self {
        match limit {
            // It never reports a busy lock, and a release that it has overtaken wakes it.
            WaitLimit::Unbounded { .. } => Self::Finished,
            WaitLimit::NoWait { .. } | WaitLimit::Timeout(_) => Self::Unchecked,
        }
    }

    /// Must precede each request. After its reply, an overtaken release may no longer be listed.
    pub(crate) fn before_request(&mut self, shared: &Shared, request: &AcquireRequest) {
        if let Self::Unchecked = self {
            let last = shared.reaper.delayed.last_if_any(request.names());
            *self = last.map_or(Self::Finished, Self::Pending);
        }
    }

    /// Returns `true` if the caller must ignore `reply`, and [wait](Self::wait) before it retries.
    pub(crate) fn may_explain(self, reply: Acquired) -> bool {
        matches!(
            (self, reply),
            (Self::Pending(_), Acquired::Busy(_) | Acquired::OtherBusy(_))
        )
    }

    pub(crate) async fn wait(&mut self, shared: &Shared, request: &AcquireRequest) {
        if let Self::Pending(last) = *self {
            shared.reaper.delayed.finished(request.names(), last).await;
            *self = Self::Finished;
        }
    }
}
