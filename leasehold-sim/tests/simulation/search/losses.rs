//! Checks that the library reports no loss of a lock that has lasted until its release.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_sim::HoldId;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::now;

use super::journal::{self, Anomaly, AnomalyKind, Call, Journal};
use super::plan::Lock;
use super::stalls::holders;
use super::worker::Worker;
use crate::world::deployment::Topology;
use crate::world::server::Server;
use crate::world::timeline::reported_losses;

/// A hold that was valid and stored when its release began.
#[derive(Debug)]
pub(super) struct Kept {
    id: HoldId,
    host: Host,
    released_at: Duration,
    valid_until: Duration,
}

/// Records a valid lock that is about to be released, if a server or the majority of a RedLock has it.
pub(super) fn record_if_stored(
    worker: &Worker,
    lock: Lock,
    call: &Call,
    valid_until: Duration,
    ids: impl Iterator<Item = HoldId>,
) {
    let ids = BTreeSet::from_iter(ids);
    let is_own = |stored: &[u8]| {
        let stored = stored.strip_suffix(b":write").unwrap_or(stored);
        ids.iter().any(|id| id.as_str().as_bytes() == stored)
    };
    let has_lock = |server: &Server| {
        let holders = holders(lock, *server, &call.locks[0]);
        holders.iter().any(|holder| is_own(&holder.id))
    };
    // Without a fault of a server, another oracle checks that a valid lock is stored.
    if !worker.plan().server_faults.is_empty() {
        // During a failover, only a replica or a replaced master may have it.
        let copies = match worker.plan().topology {
            Topology::RedLock => worker.clients.len() / 2 + 1,
            Topology::Cluster | Topology::Standalone => 1,
            _ => worker.shared.deployment.servers().len(),
        };
        let servers = worker.shared.deployment.servers();
        if servers.into_iter().filter(has_lock).count() < copies {
            return;
        }
    }
    let (host, released_at) = (Host::current(), now());
    let kept = ids.into_iter().map(|id| Kept {
        id,
        host,
        released_at,
        valid_until,
    });
    journal::write(|journal| journal.kept.extend(kept));
}

/// Returns the `lost` events of such holds. A fault during the release can still explain one.
pub(super) fn false_losses(journal: &Journal) -> Vec<Anomaly> {
    let reported = reported_losses();
    let false_loss = |kept: &Kept| {
        let at = *reported.get(kept.id.as_str())?;
        Some(Anomaly {
            kind: AnomalyKind::FalseLoss {
                is_lease_over: at >= kept.valid_until,
            },
            host: kept.host,
            since: kept.released_at,
            at,
            description: format!("{} was kept until {:.4?}", kept.id, kept.released_at),
        })
    };
    journal.kept.iter().filter_map(false_loss).collect()
}
