//! Recognizes a lost hold whose name another kind of lock has taken.

use super::dispatch;
use crate::engine::context::shared::Shared;
use crate::engine::spec::hold::HoldSpec;
use crate::error::Error;
use crate::store::{Purpose, Store};

/// Returns `true` if a request of the hold has failed with `error` because the hold is lost.
///
/// A script rejects a key of another format, whereas a renewal finds the hold missing from it. A
/// hold whose own count is damaged cannot be renewed either, and so also counts as lost.
pub(in crate::engine) async fn is_replaced(
    shared: &Shared,
    spec: &HoldSpec,
    error: &Error,
) -> bool {
    if !matches!(error, Error::Protocol(_)) || !spec.kind.has_lease() {
        return false;
    }
    let check = |store: &Store, options| dispatch::renew(store, spec, None, options);
    // Releases continue after `close`, so the check must too. It is boxed, so that the requests
    // that succeed allocate less.
    let check = Box::pin(shared.execute_until(shared.call_deadline(), Purpose::Call, check));
    matches!(check.await, Ok(false))
}
