//! Orders: changes that belong to no hold, and that are not left half way.

use std::time::Duration;

use tokio::sync::oneshot;

use super::Core;
use crate::error::{Error, Result};
use crate::op::Operation;

/// For how long an order is repeated while no answer comes. Stores remember a request for twice as
/// long, so it counts once.
const PATIENCE: Duration = Duration::from_secs(30);

impl Core {
    /// Runs a change that may be sent twice. It is finished in the background when the future is
    /// dropped, or when no answer came within the call's limit.
    pub(crate) async fn order<O: Operation>(&self, op: O) -> Result<O::Reply> {
        let limit = self.call_limit();
        let asking = self.debts.asking();
        // After that, so that a close either waits for this request or is seen here.
        self.shared.life.check()?;
        let (shared, (tell, told)) = (self.shared.clone(), oneshot::channel());
        self.debts.order(async move {
            let end = shared.clock.now().after(PATIENCE);
            let result = shared.repeat(&op, end).await;
            drop(asking);
            // Nobody may wait any more.
            let _ = tell.send(result);
        });
        match self.shared.clock.timeout_at(limit, told).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(Error::Closed("the runtime that created it has shut down")),
            None => Err(Error::Timeout(self.shared.limits.call)),
        }
    }
}
