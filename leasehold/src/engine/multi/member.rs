//! The locks of a MultiLock, and which of them can share a request.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::batches::MAX_LOCKS;
use crate::engine::acquire::acquisition::AcquireError;
use crate::engine::acquire::call::acquire_member;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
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
    fn name(&self) -> &str {
        self.engine.strip_prefix(&self.request.name)
    }

    pub(super) fn is_same_lock(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.engine, &other.engine) && self.request.name == other.request.name
    }

    /// Compares everything but the metric label, which must not affect locking.
    fn has_settings_of(&self, other: &Self) -> bool {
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
    fn group_key(&self) -> Option<GroupKey> {
        let request = &self.request;
        let is_simple =
            request.kind == Kind::Mutex && !request.settings.fenced && request.owner.is_none();
        is_simple.then(|| GroupKey {
            client: address_of(&self.engine),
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
        let grant = acquire_member(&self.engine, &self.request, limit, failing_for).await?;
        Ok(grant.map(|grant| std::iter::once(grant.hold).chain(grant.extra).collect()))
    }
}

/// Identifies a client within this process.
pub(super) type EngineAddress = usize;

pub(super) fn address_of(engine: &Arc<Engine>) -> EngineAddress {
    Arc::as_ptr(engine).addr()
}

/// The mutexes that one request can acquire have equal keys.
#[derive(PartialEq, Eq, Hash)]
struct GroupKey {
    client: EngineAddress,
    slot: u64,
    term: LeaseTerm,
    polling: Option<Backoff>,
}

/// Returns each lock once, in name order. Fails if one is listed with different settings.
pub(super) fn distinct(mut listed: Vec<Member>) -> Result<Vec<Member>> {
    listed.sort_by(|a, b| a.request.name.cmp(&b.request.name));
    let mut members = Vec::<Member>::new();
    for member in listed {
        let has_same_name = |other: &&Member| other.request.name == member.request.name;
        let mut same_name = members.iter().rev().take_while(has_same_name);
        match same_name.find(|other| other.is_same_lock(&member)) {
            Some(duplicate) if duplicate.has_settings_of(&member) => {}
            Some(_) => {
                return Err(Error::config(format!(
                    "lock {:?} is listed twice with different settings; list each lock once",
                    member.name()
                )));
            }
            None => members.push(member),
        }
    }
    Ok(members)
}

/// Combines the mutexes that one request can acquire. Each group takes the place of its first lock.
pub(super) fn group(members: &[Member]) -> Vec<Member> {
    let mut steps = Vec::<Member>::new();
    let mut groups = HashMap::new();
    for member in members {
        let Some(group) = member.group_key() else {
            steps.push(member.clone());
            continue;
        };
        let index = groups.entry(group).or_insert(steps.len());
        match steps.get_mut(*index) {
            Some(step) if step.lock_count() < MAX_LOCKS => {
                step.request.extra_locks.push(member.request.name.clone());
            }
            _ => {
                *index = steps.len();
                steps.push(member.clone());
            }
        }
    }
    steps
}
