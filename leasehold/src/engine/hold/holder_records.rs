//! Renews the holder records of the locks whose values expire.

use std::sync::Arc;

use super::Hold;
use crate::engine::context::shared::Shared;
use crate::model::Ttl;
use crate::op::{renew, value};
use crate::store::{Purpose, Store};

/// Returns the request, if any, that extends the records of holds in one slot that have just been
/// renewed, each for the given lease.
///
/// No lease may depend on this request: two keys cannot be renewed while their slot migrates.
pub(in crate::engine) fn renewal(
    shared: &Arc<Shared>,
    leases: &mut dyn Iterator<Item = (&Hold, Ttl)>,
) -> Option<impl Future<Output = ()> + use<>> {
    let renewals = Vec::from_iter(leases.filter_map(|(hold, lease)| {
        let value_ttl = hold.spec.value.as_ref()?.value_ttl?;
        Some(value::record_renewal(hold.name(), lease, value_ttl))
    }));
    if renewals.is_empty() {
        return None;
    }
    let client = Arc::clone(shared);
    Some(async move {
        let submit = |store: &Store, options| store.submit(renew::Batch(renewals.clone()), options);
        // The next renewal makes up for a failure.
        let _ = client
            .execute_until(client.call_deadline(), Purpose::Renewal, submit)
            .await;
    })
}
