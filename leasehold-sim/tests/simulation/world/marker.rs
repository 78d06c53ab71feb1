//! Reads the markers in which the failover grace records the eras of a master.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_sim::sim::time::START;

use super::server::Server;

/// The time by which a grace exceeds the longest lease. Renewals count once it has passed.
pub(crate) const GRACE_SLACK: Duration = Duration::from_secs(2);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Era {
    /// When a client first saw the era.
    pub(crate) start: Duration,
    /// The replication ID and the Sentinel epoch.
    pub(crate) id: String,
}

/// Returns the eras that `server` has recorded, or none if it does not reply.
pub(crate) async fn eras(server: Server) -> Vec<Era> {
    let keys = server.try_query::<Vec<String>>(&["KEYS", "leasehold:era*"]);
    let mut eras = vec![];
    for key in keys.await.unwrap_or_default() {
        let fields = server.try_query(&["HGETALL", &key]).await;
        let fields: BTreeMap<String, String> = fields.unwrap_or_default();
        for (scope, value) in &fields {
            if let Some((start, _cause)) = value.split_once(' ') {
                eras.push(Era {
                    start: Duration::from_millis(start.parse().unwrap()) - START,
                    id: format!("{} {scope}", fields["replid"]),
                });
            }
        }
    }
    eras
}
