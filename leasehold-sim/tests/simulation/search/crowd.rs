//! Up to thousands of locks that one host holds throughout a run, for the load of their renewals.

use std::any::Any;
use std::time::Duration;

use leasehold_sim::Lease;
use leasehold_sim::sim::time::{now, sleep};
use tokio::task::JoinSet;

use super::journal::{AnomalyKind, Call, report};
use super::locks::watch_lease;
use super::worker::Worker;

/// The locks use this many hash tags, so that a cluster can renew them in batches.
const TAGS: u32 = 4;

pub(super) fn name(index: u32) -> String {
    format!("lock:{{{}}}{index}", index % TAGS)
}

/// Must start before the faults do.
pub(super) async fn hold(worker: Worker) {
    let name = |index| {
        if worker.plan().crowd_reads {
            // Readers share their locks, so that their requests can be merged.
            let length = if worker.plan().has_long_names { 30 } else { 0 };
            format!("{:-<length$}", name(index / 2))
        } else {
            name(index)
        }
    };
    let holders = (0..worker.plan().crowd).map(|index| hold_one(worker.clone(), name(index)));
    holders.collect::<JoinSet<_>>().join_all().await;
}

async fn hold_one(worker: Worker, name: String) {
    let (lease, _guard): (Lease, Box<dyn Any + Send>) = if worker.plan().crowd_reads {
        let guard = worker.client().rw_lock(&name).read().await.unwrap();
        (guard.lease(), Box::new(guard))
    } else {
        let guard = worker.client().mutex(&name).lock().await.unwrap();
        (guard.lease(), Box::new(guard))
    };
    let call = Call::start(vec![name]);
    tokio::select! {
        biased;
        _ = watch_lease(worker.plan(), &call, &lease, worker.over()) => {}
        () = watch_margin(&lease, worker.plan().ttl) => {}
    }
}

/// Reports each time that `lease` enters its last third. Never returns.
async fn watch_margin(lease: &Lease, ttl: Duration) {
    loop {
        lease.ends_within(ttl / 3).await;
        if lease.loss().is_some() {
            return std::future::pending().await;
        }
        let description = format!("{:?} are left", lease.remaining());
        report(
            AnomalyKind::NearlyExpired,
            now().saturating_sub(ttl),
            description,
        );
        // By then, the lease is renewed or lost.
        sleep(ttl / 3).await;
    }
}
