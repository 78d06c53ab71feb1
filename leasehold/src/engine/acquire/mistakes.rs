//! Reports mistakes that compile, and that would otherwise show only as a hang or a wrong limit.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::engine::context::shared::Shared;
use crate::engine::hold::Hold;
use crate::engine::hold::scope::enclosing_holds_of;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::state::Engine;
use crate::error::{Error, Result};
use crate::model::{LeaseTerm, Name};
use crate::op::permit::{Inspect, Keys};
use crate::store::RequestOptions;
use crate::telemetry::config_warning;

fn warn(shared: &Shared, event: &'static str, name: &Name, message: &str) {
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

pub(super) fn warn_of_denied_intent(shared: &Shared) {
    if shared.repeats.is_first("intent_denied") {
        config_warning(
            "the ACL does not let a writer announce that it waits, so readers can starve it; grant the \
             permissions for writer preference, or set `prefer_readers`",
        );
    }
}

pub(in crate::engine) fn warn_of_expiring_number(shared: &Shared, name: &Name) {
    let message = "reporting a number with a TTL as free; if it is a `SET NX` lock, build the \
                   client with `Wire::Plain`";
    warn(shared, "number_with_ttl", name, message);
}

/// Returns the holds of `name` in the enclosing calls that can keep `request` from succeeding.
pub(in crate::engine) fn enclosing_rivals(
    engine: &Engine,
    request: &AcquireRequest,
    name: &Name,
) -> Vec<Arc<Hold>> {
    let mut held = enclosing_holds_of(&engine.shared, name);
    // A RedLock can do without the one server on which the caller has an ordinary lock.
    held.retain(|hold| hold.spec.settings.is_vote || !request.settings.is_vote);
    held
}

/// Fails if a caller that is about to wait for `name` keeps it busy itself, and would do so forever. Warns if only
/// `limit`, the end of a lease or a higher total can end the wait.
pub(in crate::engine) fn check_self_deadlock(
    engine: &Engine,
    request: &AcquireRequest,
    name: &Name,
    limit: WaitLimit,
) -> Result<()> {
    let held = enclosing_rivals(engine, request, name);
    let message = match (request.kind, held.last().map(|hold| hold.spec.kind)) {
        (_, None) | (Kind::Read, Some(Kind::Read)) => return Ok(()),
        (Kind::Permits(_), _) => return check_nested_permits(engine, request, &held, limit),
        (Kind::Write, Some(Kind::Read)) => {
            "waiting to write while an enclosing call reads, which cannot succeed; remove the \
             inner call, or use the read guard's `try_upgrade`"
        }
        _ => {
            "waiting for a lock that an enclosing call holds, which cannot succeed; remove the \
             inner call, or give both handles the same `owner` if the lock can be reentrant"
        }
    };
    if is_endless(&held, limit) {
        return Err(deadlock(engine, name, message));
    }
    warn(&engine.shared, "self_deadlock", name, message);
    Ok(())
}

/// Returns `true` if neither the wait nor the enclosing holds end by themselves.
fn is_endless(held: &[Arc<Hold>], limit: WaitLimit) -> bool {
    let is_renewed = |hold: &Arc<Hold>| {
        hold.is_active() && matches!(hold.term(), LeaseTerm::Renewed { max_hold: None, .. })
    };
    matches!(limit, WaitLimit::Unbounded { .. }) && held.iter().all(is_renewed)
}

fn deadlock(engine: &Engine, name: &Name, message: &str) -> Error {
    let name = engine.strip_prefix(name);
    Error::config(format!("deadlock on {name:?}: {message}"))
}

fn check_nested_permits(
    engine: &Engine,
    request: &AcquireRequest,
    held: &[Arc<Hold>],
    limit: WaitLimit,
) -> Result<()> {
    fn describe(needed: u64, total: u64) -> Option<String> {
        (needed > total).then(|| {
            format!(
                "this call and the enclosing ones need {needed} of {total} permits, which cannot \
                 succeed; remove the inner call, or allow more permits"
            )
        })
    }
    let permits = |kind| match kind {
        Kind::Permits(count) => u64::from(count),
        _ => 0,
    };
    let kinds = held.iter().map(|hold| hold.spec.kind);
    let needed = kinds.chain([request.kind]).map(permits).sum();
    // Another client can raise the total, but not the size.
    if let Some(size) = request.settings.size.filter(|_| is_endless(held, limit))
        && let Some(message) = describe(needed, size.get())
    {
        return Err(deadlock(engine, &request.name, &message));
    }
    compare_total(engine, request, "self_deadlock", needed, describe);
    Ok(())
}

/// Warns if the request's size differs from the stored total.
pub(crate) fn check_size(engine: &Engine, request: &AcquireRequest) {
    let Some(size) = request.settings.size.map(u64::from) else {
        return;
    };
    compare_total(engine, request, "size_mismatch", size, |size, total| {
        let effect = match size.cmp(&total) {
            Ordering::Equal => return None,
            Ordering::Less => format!(
                "`size({size})` keeps this handle from using all of the semaphore's {total} permits"
            ),
            Ordering::Greater => {
                format!("ignoring `size({size})`, because the semaphore has a total of {total}")
            }
        };
        Some(format!(
            "{effect}; either use `size({total})`, or resize it with `set_permits({size})`"
        ))
    });
}

/// Reads a semaphore's total in the background, and logs the warning that `compare` returns. A
/// series of equal calls sends one request.
fn compare_total(
    engine: &Engine,
    request: &AcquireRequest,
    event: &'static str,
    permits: u64,
    compare: fn(u64, u64) -> Option<String>,
) {
    if !engine
        .shared
        .repeats
        .is_first((event, &request.name, permits))
    {
        return;
    }
    let shared = Arc::clone(&engine.shared);
    let name = request.name.clone();
    let keys = Keys::sized(name.clone(), request.settings.size);
    let options = RequestOptions::new(shared.call_deadline());
    let response = shared.store.submit(Inspect { keys, hold: None }, options);
    engine.shared.reaper.spawn(async move {
        match response.await.into_result() {
            Ok(stored) => {
                if let Some(message) = compare(permits, stored.all.try_into().unwrap_or(0)) {
                    shared.telemetry.mistake(event, &name, &message);
                }
            }
            Err(error) if !error.is_retryable() => {}
            Err(_) => {
                shared.repeats.forget((event, &name, permits));
            }
        }
    });
}
