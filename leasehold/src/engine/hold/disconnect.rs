//! Disconnects a closed client once no hold needs its connections. Lock handles may outlive the
//! client, so `Drop` would be too late.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::engine::context::shared::Shared;
use crate::engine::hold::{Hold, Until};

/// Disconnects once the returned sender is dropped, `holds` have ended or been forgotten, and no
/// release is pending.
pub(crate) fn disconnect_after_close(
    shared: &Arc<Shared>,
    holds: Vec<Arc<Hold>>,
) -> oneshot::Sender<()> {
    let client = Arc::clone(shared);
    let (closing, closed) = oneshot::channel();
    shared.spawn_renewal(async move {
        let _ = closed.await;
        for hold in holds {
            hold.wait(Until::EndedOrDetached).await;
        }
        client.reaper.drained().await;
        client.store.disconnect();
    });
    closing
}
