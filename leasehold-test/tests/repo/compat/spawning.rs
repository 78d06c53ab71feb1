//! Spawns the future of each released generic method, which requires it to be `Send`.
//!
//! Whether such a future is `Send` depends on its arguments, so the closures here borrow from the
//! task across an `await`, as those of a program do.
#![allow(dead_code, reason = "this code is only type-checked")]

use std::future::pending;
use std::time::Duration;

use leasehold as lh;

const WAIT: Duration = Duration::ZERO;

async fn work<T>(data: &str, argument: T) {
    tokio::task::yield_now().await;
    drop((data, argument));
}

fn counter(this: lh::Counter) {
    tokio::spawn(async move {
        let _ = this.store_if(0..1, 1).await;
        let _ = this.delete_if(..).await;
    });
}

fn election(this: lh::Election, data: String) {
    tokio::spawn(async move {
        let _ = this
            .run("value", async |leadership| work(&data, leadership).await)
            .await;
    });
}

fn float_counter(this: lh::FloatCounter) {
    tokio::spawn(async move {
        let _ = this.store_if(0.0..1.0, 1.0).await;
        let _ = this.delete_if(..).await;
    });
}

fn guard_guard<S: lh::guard::Side>(this: lh::guard::Guard<S>, data: String) {
    tokio::spawn(async move {
        let _ = this.while_held(work(&data, ())).await;
        let _ = this.run(async |lease| work(&data, lease).await).await;
    });
}

fn job(this: lh::Job, data: String) {
    tokio::spawn(async move {
        let _ = this
            .try_run(async |period, lease| work(&data, (period, lease)).await)
            .await;
        let _ = this
            .run_next(async |period, lease| work(&data, (period, lease)).await)
            .await;
        let _ = this
            .run_until(pending::<()>(), async |period, lease| {
                work(&data, (period, lease)).await;
            })
            .await;
    });
}

fn lease(this: lh::Lease, data: String) {
    tokio::spawn(async move {
        let _ = this.while_held(work(&data, ())).await;
    });
}

fn multi_guard(this: lh::MultiGuard, data: String) {
    tokio::spawn(async move {
        let _ = this.while_held(work(&data, ())).await;
        let _ = this.run(async |lease| work(&data, lease).await).await;
    });
}

fn multi_lock(this: lh::MultiLock, data: String) {
    tokio::spawn(async move {
        let _ = this.with(async |lease| work(&data, lease).await).await;
        let _ = this.try_with(async |lease| work(&data, lease).await).await;
        let _ = this
            .try_with_for(WAIT, async |lease| work(&data, lease).await)
            .await;
    });
}

fn mutex<O: lh::fair::Order>(this: lh::Mutex<O>, data: String, owner: lh::Owner, hold: lh::HoldId) {
    tokio::spawn(async move {
        let _ = this.with(async |lease| work(&data, lease).await).await;
        let _ = this.try_with(async |lease| work(&data, lease).await).await;
        let _ = this
            .try_with_for(WAIT, async |lease| work(&data, lease).await)
            .await;
        let _ = this.is_held_by(&owner).await;
        let _ = this.is_held_by(&hold).await;
        let _ = this.hold_count(&owner).await;
        let _ = this.hold_count(&hold).await;
    });
}

fn permit_semaphore(this: lh::PermitSemaphore, data: String) {
    tokio::spawn(async move {
        let _ = this.with(async |lease| work(&data, lease).await).await;
        let _ = this.try_with(async |lease| work(&data, lease).await).await;
        let _ = this
            .try_with_for(WAIT, async |lease| work(&data, lease).await)
            .await;
    });
}

fn red_lock(this: lh::RedLock, data: String) {
    tokio::spawn(async move {
        let _ = this.with(async |lease| work(&data, lease).await).await;
        let _ = this.try_with(async |lease| work(&data, lease).await).await;
        let _ = this
            .try_with_for(WAIT, async |lease| work(&data, lease).await)
            .await;
    });
}

fn red_lock_guard(this: lh::RedLockGuard, data: String) {
    tokio::spawn(async move {
        let _ = this.while_held(work(&data, ())).await;
        let _ = this.run(async |lease| work(&data, lease).await).await;
    });
}

fn rw_lock(this: lh::RwLock, data: String, owner: lh::Owner, hold: lh::HoldId) {
    tokio::spawn(async move {
        let _ = this.with_read(async |lease| work(&data, lease).await).await;
        let _ = this
            .try_with_read(async |lease| work(&data, lease).await)
            .await;
        let _ = this
            .try_with_read_for(WAIT, async |lease| work(&data, lease).await)
            .await;
        let _ = this
            .with_write(async |lease| work(&data, lease).await)
            .await;
        let _ = this
            .try_with_write(async |lease| work(&data, lease).await)
            .await;
        let _ = this
            .try_with_write_for(WAIT, async |lease| work(&data, lease).await)
            .await;
        let _ = this.read_hold_count(&owner).await;
        let _ = this.read_hold_count(&hold).await;
        let _ = this.write_hold_count(&owner).await;
        let _ = this.write_hold_count(&hold).await;
    });
}

fn value_guard(this: lh::ValueGuard, data: String) {
    tokio::spawn(async move {
        let _ = this.while_held(work(&data, ())).await;
        let _ = this.run(async |lease| work(&data, lease).await).await;
    });
}

fn value_mutex(this: lh::ValueMutex, data: String) {
    tokio::spawn(async move {
        let _ = this
            .get_or_refresh(
                |value| value.len() == data.len(),
                async |old, lease| {
                    work(&data, (old, lease)).await;
                    Err(())
                },
            )
            .await;
    });
}
