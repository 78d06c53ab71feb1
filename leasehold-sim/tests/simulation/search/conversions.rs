//! A writer works for a while, and then downgrades, reads or re-enters under its write hold.
//!
//! The master may have changed in between, and the second call must not become a new hold then.

use leasehold_sim::sim::time::timeout;
use leasehold_sim::testing::deadline;
use leasehold_sim::{OptionalExtension, Result, RwLock, WriteGuard};
use leasehold_test::history::EventKind;
use leasehold_test::history::event::{ANY, nanos};

use super::draw::{any_scale, one_in};
use super::journal::Call;
use super::locks::{self, Held, watch_lease};
use super::plan::Lock;
use super::worker::Worker;

pub(super) async fn cycle(worker: &Worker) {
    let (plan, client) = (worker.plan(), worker.client());
    let name = locks::name(Lock::ReadWrite);
    let start = || {
        let call = Call::start(vec![name.clone()]);
        let method = "Wait".to_owned();
        call.record(&EventKind::Acquiring { method });
        call
    };
    let mut lock = client.rw_lock(&name).ttl(plan.any_ttl());
    let has_owner = !one_in(3);
    if has_owner {
        lock = lock.owner(&client.owner());
    }
    let call = start();
    let Some(writer) = worker.attempt(&call, lock.write()).await else {
        return;
    };
    let lease = writer.lease();
    call.record(&EventKind::Acquired {
        hold: format!("{:?}", call.started),
        token: None,
        until: nanos(deadline(&lease)),
        max_holders: 1,
    });
    let work = timeout(any_scale(plan.ttl * 2, 4), worker.over());
    watch_lease(plan, &call, &lease, work).await;
    call.record(&EventKind::Releasing {
        until: nanos(deadline(&lease)),
    });
    let call = start();
    let converted = convert(has_owner.then_some(&lock), writer);
    match worker.attempt(&call, converted).await {
        Some(Some(held)) => locks::hold(worker, Lock::ReadWrite, &call, held).await,
        Some(None) => call.record(&EventKind::Busy),
        None => {}
    }
}

/// Replaces `writer` with another guard. `reentrant` is its lock, if that has an owner.
async fn convert(reentrant: Option<&RwLock>, writer: WriteGuard) -> Result<Option<Held>> {
    Ok(match (reentrant, fastrand::u32(..3)) {
        (Some(lock), 0) => lock
            .try_read()
            .await
            .optional()?
            .map(|guard| Held::of(guard, ANY)),
        (Some(lock), 1) => lock
            .try_write()
            .await
            .optional()?
            .map(|guard| Held::of(guard, 1)),
        _ => Some(Held::of(writer.downgrade().await?, ANY)),
    })
}
