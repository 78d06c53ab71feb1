//! An owner upgrades its read lock repeatedly, while its other calls wait for the write lock.
//!
//! No other owner acquires the lock. Every upgrade must therefore succeed, and the read lock must
//! outlast every call beside it, however that ends.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::sleep;
use leasehold_sim::{OptionalExtension, Owner, ReadGuard, RwLock};

use super::draw::{any_scale, one_in};
use super::journal::{AnomalyKind, Call, report};
use super::locks::{check_stored, watch_lease};
use super::owners::{PREFIX, pause};
use super::worker::{Worker, attempt_for};

pub(super) async fn cycle(worker: &Worker, owner: &Owner) {
    let name = format!("{PREFIX}:Upgrade:{}:{}", Host::current(), worker.number);
    let lock = worker.client().rw_lock(&name).owner(owner);
    let call = Call::start(vec![name.clone()]);
    let Some(reader) = worker.attempt(&call, lock.read()).await else {
        return;
    };
    let writers = (0..fastrand::u32(1..3)).map(|_| wait_as_writer(worker, &name, lock.clone()));
    let upgrades = async {
        loop {
            upgrade(worker, &name, &reader).await;
            check_stored(worker, &call, &reader.lease()).await;
        }
    };
    let calls = async {
        tokio::select! {
            biased;
            _ = join_all(writers) => {}
            () = upgrades => {}
        }
    };
    watch_lease(worker.plan(), &call, &reader.lease(), calls).await;
}

async fn wait_as_writer(worker: &Worker, name: &str, mut lock: RwLock) {
    if one_in(4) {
        lock = lock.prefer_readers();
    }
    for _ in 0..3 {
        pause().await;
        let wait = any_scale(Duration::from_secs(1), 4);
        let write = async { lock.try_write_for(wait).await.optional() };
        let call = Call::start(vec![name.to_owned()]);
        // It gets a guard if it can re-enter the write lock of an upgrade.
        let _guard = worker.attempt(&call, write).await;
    }
}

async fn upgrade(worker: &Worker, name: &str, reader: &ReadGuard) {
    let call = Call::start(vec![name.to_owned()]);
    let upgrade = async { reader.try_upgrade().await.optional() };
    let result = if !one_in(4) {
        attempt_for(Some(Duration::ZERO), &call, upgrade).await
    } else {
        worker.attempt(&call, upgrade).await
    };
    if let Some(None) = result {
        let since = call.started.saturating_sub(worker.plan().longest_ttl());
        let kind = AnomalyKind::FalseBusy { is_one_owner: true };
        report(kind, since, format!("{name} Upgrade"));
    }
    pause().await;
    drop(result);
    sleep(any_scale(Duration::from_millis(200), 4)).await;
}
