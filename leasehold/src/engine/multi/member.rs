//! The locks of a MultiLock, and which of them can share a request.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::acquire::acquisition::AcquireError;
use crate::engine::acquire::call::acquire_in_outage;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::Result;
use crate::model::{Backoff, LeaseTerm};

/// One lock of a MultiLock, or several mutexes that one request can acquire.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) engine: Arc<Engine>,
    pub(crate) request: AcquireRequest,
    /// The caller's limit. Members can differ in their outage timeout.
    pub(crate) limit: WaitLimit,
}

impl Member {
    pub(super) fn name(&self) -> &str {
        self.engine.strip_prefix(&self.request.name)
    }

    pub(super) fn is_same_lock(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.engine, &other.engine) && self.request.name == other.request.name
    }

    /// Compares everything but the metric label, which must not affect locking.
    pub(super) fn has_settings_of(&self, other: &Self) -> bool {
        let mut request = other.request.clone();
        request.settings.metric_label = self.request.settings.metric_label;
        self.request == request
    }

    pub(super) fn lock_count(&self) -> usize {
        1 + self.request.extra_locks.len()
    }

    pub(super) fn must_yield(&self) -> bool {
        let turns = &self.engine.turns;
        self.request.names().any(|name| turns.is_yielding(name))
    }

    /// Returns `None` if this lock needs a request of its own.
    pub(super) fn group_key(&self) -> Option<GroupKey> {
        let request = &self.request;
        let is_simple =
            request.kind == Kind::Mutex && !request.settings.fenced && request.owner.is_none();
        is_simple.then(|| GroupKey {
            client: id_of(&self.engine),
            slot: self.engine.shared.store.slot(&request.name),
            term: request.term,
            polling: request.polling.clone(),
        })
    }

    pub(super) async fn acquire(
        &self,
        limit: WaitLimit,
        failing_for: Option<Duration>,
    ) -> Result<Option<Vec<OwnedHold>>, AcquireError> {
        let grant = acquire_in_outage(&self.engine, &self.request, limit, failing_for).await?;
        Ok(grant.map(|grant| std::iter::once(grant.hold).chain(grant.extra).collect()))
    }
}

/// The address of a client's engine.
pub(super) type ClientId = usize;

pub(super) fn id_of(engine: &Arc<Engine>) -> ClientId {
    Arc::as_ptr(engine).addr()
}

/// The mutexes that one request can acquire have equal keys.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct GroupKey {
    client: ClientId,
    slot: u64,
    term: LeaseTerm,
    polling: Option<Backoff>,
}
