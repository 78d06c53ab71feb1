//! Renews the holder records of the locks whose values expire.

use std::sync::Arc;

use super::granted::Hold;
use crate::engine::base::shared::Shared;
use crate::model::Ttl;
use crate::op::{renew, value};
use crate::store::{Purpose, Store};

/// Extends the records of holds in one slot that have just been renewed, each for the given lease.
///
/// No lease may depend on this request: two keys cannot be renewed while their slot migrates.
pub(in crate::engine) fn renew<'a>(
    shared: &Arc<Shared>,
    leases: impl IntoIterator<Item = (&'a Hold, Ttl)>,
) {
    let renewals = Vec::from_iter(leases.into_iter().filter_map(|(hold, lease)| {
        let value_ttl = hold.spec.value.as_ref()?.value_ttl?;
        Some(value::record_renewal(hold.name(), lease, value_ttl))
    }));
    if renewals.is_empty() {
        return;
    }
    let client = Arc::clone(shared);
    shared.spawn_renewal(async move {
        let submit = |store: &Store, options| store.submit(renew::Batch(renewals.clone()), options);
        // The next renewal makes up for a failure.
        let _ = client
            .execute_until(client.call_deadline(), Purpose::Renewal, submit)
            .await;
    });
}
