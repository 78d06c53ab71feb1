//! Tells a damaged lock from a lost one whose name another kind of lock has taken.

use super::dispatch;
use super::shared::Shared;
use super::spec::HoldSpec;
use crate::error::Error;
use crate::store::Store;

/// Returns `true` if a request of the hold has failed with `error` because the hold is lost.
///
/// A script rejects a key of another format, whereas a renewal finds the hold missing from it.
pub(in crate::engine) async fn is_replaced(
    shared: &Shared,
    spec: &HoldSpec,
    error: &Error,
) -> bool {
    if !matches!(error, Error::Protocol(_)) || !spec.kind.has_lease() {
        return false;
    }
    let check = |store: &Store, options| dispatch::renew(store, spec, None, options);
    // Boxed, so that the requests that succeed allocate less.
    matches!(Box::pin(shared.execute(check)).await, Ok(false))
}
