//! Calls whose futures are polled regularly, but not when they are woken.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use leasehold_sim::sim::time::{sleep, timeout};

use super::calls::{Call, Kind, Process};
use super::support::{millis, secs};
use crate::world::runner::simulate;

#[test]
fn a_caller_that_is_only_slow_gets_a_contended_lock() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let mutex = process.client().mutex("x");
        let _rival = process.apps[0].host.spawn(async move {
            loop {
                let _guard = mutex.lock().await.unwrap();
                sleep(millis(20)).await;
            }
        });
        let mut slow = process.call(Kind::Mutex, "x", secs(60));
        let result = loop {
            sleep(secs(1)).await;
            if let Some(result) = (&mut slow).now_or_never() {
                break result;
            }
        };
        assert!(result.unwrap().is_some());
    });
}

/// Polls `call` once after `offset`, and then once per `gap`. Returns whether it has got the lock.
async fn poll_slowly(mut call: Call, offset: Duration, gap: Duration) -> bool {
    sleep(offset).await;
    loop {
        match (&mut call).now_or_never() {
            Some(result) => return result.unwrap().is_some(),
            None => sleep(gap).await,
        }
    }
}

#[test]
fn equally_slow_callers_do_not_keep_preempting_each_other() {
    simulate(async {
        let (process, _) = Process::pair().await;
        let gap = secs(6);
        let pairs = Kind::ALL.into_iter().flat_map(|kind| {
            let process = &process;
            [Duration::ZERO, gap / 2].map(|offset| async move {
                let name = &format!("{kind:?}:{offset:?}");
                drop(process.acquire(kind, name, secs(1)).await);
                sleep(secs(1)).await;
                let slow = |offset| poll_slowly(process.call(kind, name, secs(3600)), offset, gap);
                let both = timeout(gap * 10, join_all([slow(Duration::ZERO), slow(offset)]));
                assert_eq!(both.await, Some(vec![true; 2]), "{name}");
            })
        });
        join_all(pairs).await;
    });
}

#[test]
fn a_slow_caller_takes_over_from_one_that_has_stalled() {
    simulate(async {
        let (process, other) = Process::pair().await;
        for gap in [millis(250), secs(6)] {
            let held = other.acquire(Kind::Mutex, "x", secs(1)).await;
            let _stalled = process.stall(Kind::Mutex, "x", secs(1)).await;
            drop(held);
            let slow = poll_slowly(process.call(Kind::Mutex, "x", secs(3600)), secs(1), gap);
            assert_eq!(timeout(secs(2) + gap * 5, slow).await, Some(true));
        }
    });
}
