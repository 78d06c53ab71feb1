//! Releases one hold of a dead process.

use crate::engine::context::shared::Shared;
use crate::engine::send::replaced::is_replaced;
use crate::engine::send::{custody, dispatch};
use crate::engine::spec::hold::HoldSpec;
use crate::engine::spec::kind::Kind;
use crate::error::Result;
use crate::model::{HoldId, LeaseTerm, LockKind, Name, Ttl};
use crate::op::custody::Custodian;
use crate::op::reply::Released;
use crate::store::{Purpose, RequestOptions};

/// Releases a hold that no file lists, and that expires within `ttl`. The caller has its own proof
/// that the holder is dead.
pub(in crate::engine) async fn release_unlisted(
    shared: &Shared,
    name: &Name,
    kind: LockKind,
    id: &HoldId,
    ttl: Ttl,
) -> Result<bool> {
    let candidates: &[Kind] = match kind {
        LockKind::Plain => &[Kind::Plain],
        LockKind::Mutex => &[Kind::Mutex],
        LockKind::Fair => &[Kind::Fair],
        LockKind::ReadWrite => &[Kind::Write, Kind::Read],
        // A release takes the count from the ID.
        LockKind::Permits | LockKind::Number => &[Kind::Permits(1)],
    };
    for &kind in candidates {
        let spec = HoldSpec::new(kind, name, id.clone(), LeaseTerm::Fixed(ttl));
        if release(shared, &spec).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the hold unless it has been adopted, or its place as a waiter. Returns `true` if it
/// held the lock.
///
/// The requests name the hold ID, so they cannot affect a later holder, and several clients may
/// send them.
pub(super) async fn release(shared: &Shared, spec: &HoldSpec) -> Result<bool> {
    // The caller retries. Waiting for one master here would hold up the releases on the others.
    let options = || RequestOptions {
        fail_fast: true,
        purpose: Purpose::Independent,
        ..RequestOptions::new(shared.call_deadline())
    };
    if !custody::take(shared, spec, Custodian::Recovery, spec.term.ttl(), options).await? {
        return Ok(false);
    }
    let released = dispatch::release(&shared.store, spec, options()).await;
    match released.into_result() {
        Err(error) if is_replaced(shared, spec, &error).await => Ok(false),
        released => Ok(released? != Released::Gone),
    }
}
