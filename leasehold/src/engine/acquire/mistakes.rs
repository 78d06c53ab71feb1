//! Warns of mistakes that compile, and that would otherwise show only as a hang or a wrong limit.

use std::sync::Arc;

use crate::engine::base::kind::Kind;
use crate::engine::base::request::AcquireRequest;
use crate::engine::base::shared::Shared;
use crate::engine::hold::scope::enclosing_holds;
use crate::engine::state::Engine;
use crate::model::Name;
use crate::op::permit::{Inspect, Keys};
use crate::store::{Outcome, RequestOptions};

fn warn(shared: &Shared, event: &str, name: &Name, message: &str) {
    if shared.repeats.is_first((event, name)) {
        shared.telemetry.mistake(event, name, message);
    }
}

pub(super) fn warn_of_missing_semaphore(shared: &Shared, request: &AcquireRequest) {
    let fix = match request.kind {
        Kind::Permits(_) => "set `size` on the handle, or call `try_set_permits`",
        _ => "call `try_set_permits` first",
    };
    let message = format!("waiting for a semaphore that does not exist; {fix}");
    warn(shared, "semaphore_missing", &request.name, &message);
}

/// Warns if a caller that is about to wait for `name` keeps it busy itself.
pub(in crate::engine) fn check_self_deadlock(
    shared: &Shared,
    request: &AcquireRequest,
    name: &Name,
) {
    let held = enclosing_holds(shared, name);
    let permits = |kind: &Kind| match kind {
        Kind::Permits(count) => u64::from(*count),
        _ => 0,
    };
    let needed: u64 = held.iter().chain([&request.kind]).map(permits).sum();
    let message = match request.kind {
        _ if held.is_empty() => return,
        Kind::Permits(_) if request.size.is_none_or(|size| needed <= size.get()) => return,
        Kind::Permits(_) => {
            "waiting for permits that an enclosing call holds, which cannot succeed; remove the \
             inner call, or raise the total with `set_permits`"
        }
        Kind::Write if held.contains(&Kind::Read) => {
            "waiting to write while an enclosing call reads, which cannot succeed; remove the \
             inner call, or use the read guard's `try_upgrade`"
        }
        _ => {
            "waiting for a lock that an enclosing call holds, which cannot succeed; remove the \
             inner call, or give both handles the same `owner` if the lock can be reentrant"
        }
    };
    warn(shared, "self_deadlock", name, message);
}

/// Compares the request's size with the stored total, in the background, unless it is in use.
pub(crate) fn check_size(engine: &Engine, request: &AcquireRequest) {
    let is_new = |size: &_| engine.shared.repeats.is_first((&request.name, *size));
    let Some(size) = request.size.filter(is_new) else {
        return;
    };
    let (shared, name) = (Arc::clone(&engine.shared), request.name.clone());
    let keys = Keys::sized(name.clone(), Some(size));
    let options = RequestOptions::new(shared.call_deadline());
    let response = shared.store.submit(Inspect { keys, hold: None }, options);
    engine.shared.reaper.spawn(async move {
        let stored = match response.await {
            Outcome::Done(stored) => stored,
            Outcome::NotExecuted(error) if !error.is_retryable() => return,
            Outcome::NotExecuted(_) | Outcome::Unknown(_) => {
                return shared.repeats.forget((&name, size));
            }
        };
        if u64::try_from(stored.all) != Ok(size.get()) {
            let message = format!(
                "ignoring `size({size})`, because the semaphore has a total of {}; to resize it, \
                 call `set_permits({size})`",
                stored.all
            );
            shared.telemetry.mistake("size_mismatch", &name, &message);
        }
    });
}
