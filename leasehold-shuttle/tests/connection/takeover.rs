//! The renewal thread gets its replies, whatever happens to the owner of the I/O.

use std::sync::Arc;

use futures_util::poll;
use shuttle::future::{JoinHandle, spawn, yield_now};

use crate::driver::{IoDriver, IoOwner, OWNER_TIMEOUT};
use crate::echo::Echo;
use crate::explore;
use crate::sync::{Runtime, time};

/// Runs `application` with the owner while two tasks renew, and then stops the connection.
async fn renew_during<T>(application: impl AsyncFnOnce(IoOwner, &Arc<IoDriver>, &Echo) -> T) {
    let echo = Echo::new();
    let driver = IoDriver::new(echo.clone().task(usize::MAX));
    let owner = driver.new_owner(Runtime::Other);
    let renewals = [10, 20].map(|first| spawn(renew(Arc::clone(&driver), echo.clone(), first)));
    let clock = spawn(run_clock_until(move || {
        renewals.iter().all(JoinHandle::is_finished)
    }));
    let kept = application(owner, &driver, &echo).await;
    clock.await.unwrap();
    driver.stop();
    driver.stopped().await;
    drop(kept);
    // Every task must end.
    run_clock_until(|| Arc::strong_count(&driver) == 1).await;
}

/// The standby task can end between two renewals.
async fn renew(driver: Arc<IoDriver>, echo: Echo, first: usize) {
    for request in first..first + 3 {
        let _standby = driver.stand_by();
        echo.round_trip(request).await;
    }
}

async fn run_clock_until(is_done: impl Fn() -> bool) {
    for _ in 0..10_000 {
        if is_done() {
            break;
        }
        time::advance(OWNER_TIMEOUT);
        yield_now().await;
    }
    assert!(is_done(), "a task was not woken");
}

/// Polls the owner a few times, as a runtime does that is blocked in between.
async fn run_briefly(owner: &mut IoOwner) {
    for _ in 0..3 {
        (0..5).for_each(|_| shuttle::thread::yield_now());
        assert!(poll!(&mut *owner).is_pending());
    }
}

#[test]
fn renewals_continue_if_the_owner_blocks_or_is_dropped() {
    for is_kept in [true, false] {
        explore("the_owner_blocks", async move || {
            renew_during(async |mut owner, _, _| {
                run_briefly(&mut owner).await;
                is_kept.then_some(owner)
            })
            .await;
        });
    }
}

#[test]
fn calls_and_renewals_continue_if_the_owner_resumes_and_is_replaced() {
    explore("the_owner_resumes", async || {
        renew_during(async |mut owner, driver, echo| {
            run_briefly(&mut owner).await;
            let first = spawn(owner);
            echo.round_trip(1).await;
            spawn(driver.new_owner(Runtime::Other));
            echo.round_trip(2).await;
            first.await.unwrap();
        })
        .await;
    });
}
