//! The timing of values, on the memory store's paused clock.

use std::cell::Cell;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Client, Error, Memory, OldValue, ValueMutex, WorkOutcome};
use leasehold_test::Random;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

fn value_of(memory: &Memory) -> ValueMutex<u32> {
    Client::builder().memory(memory).value_mutex("v").json()
}

#[tokio::test(start_paused = true)]
async fn a_result_outlasts_an_outage_and_its_caller_until_the_lease_or_the_outage_timeout_ends() {
    for (down, outage, stored) in [(7, 30, Some(1)), (12, 9, None), (31, 99, None)] {
        let memory = Memory::new();
        let mutex = value_of(&memory).outage(SECOND * outage);
        let call = mutex.get_or_compute(async |_| {
            memory.set_available(false);
            Ok::<_, ()>(1)
        });
        timeout(SECOND, call).await.unwrap_err();
        sleep(SECOND * (down - 1)).await;
        memory.set_available(true);
        sleep(SECOND * 5).await;
        assert_eq!(mutex.get().await.unwrap(), stored, "{down}");
    }
}

#[tokio::test(start_paused = true)]
async fn readers_and_waiters_stop_at_their_own_outage_timeouts() {
    let memory = Memory::new();
    let (mutex, _guard) = (value_of(&memory), value_of(&memory).lock().await.unwrap());
    let down_at = Instant::now() + SECOND * 101;
    let wait = async |outage: u32| {
        let mutex = mutex.clone().outage(SECOND * outage);
        mutex.get_or_compute(async |_| Err(())).await.unwrap_err();
        // A waiter may notice the outage only at its next poll.
        let range = SECOND * (outage - 1)..SECOND * (outage + 3);
        assert!(
            range.contains(&down_at.elapsed()),
            "{outage}: {:?}",
            down_at.elapsed()
        );
    };
    tokio::join!(wait(1), wait(20), async {
        sleep(SECOND * 101).await;
        memory.set_available(false);
        mutex.clone().outage(SECOND).get().await.unwrap_err();
        assert!(down_at.elapsed() <= SECOND);
    });
}

#[tokio::test(start_paused = true)]
async fn an_abandonment_is_remembered_for_the_value_ttl_after_a_long_lease() {
    for (delay, is_remembered) in [(9, true), (11, false)] {
        for is_fixed in [false, true] {
            let mutex = value_of(&Memory::new()).value_ttl(SECOND * 10);
            let guard;
            if is_fixed {
                guard = mutex.clone().fixed_lease(SECOND).lock().await.unwrap();
                guard.extend(SECOND * 50).await.unwrap();
            } else {
                guard = mutex.clone().max_hold(SECOND * 100).lock().await.unwrap();
            }
            let outcome = guard.run(async |_| pending::<()>().await).await;
            assert!(matches!(outcome, WorkOutcome::Canceled(_)));
            sleep(SECOND * delay).await;
            assert_eq!(
                mutex.lock().await.unwrap().was_abandoned(),
                is_remembered,
                "{is_fixed}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_is_not_polled_delays_no_other() {
    let mutex = value_of(&Memory::new());
    let guard = mutex.lock().await.unwrap();
    let mut idle = pin!(mutex.get_or_compute(async |_| Ok::<_, ()>(1)));
    timeout(SECOND, &mut idle).await.unwrap_err();
    let active = timeout(SECOND, mutex.get_or_compute(async |_| Ok::<_, ()>(2)));
    let (result, ()) = tokio::join!(active, async {
        sleep(SECOND / 2).await;
        drop(guard);
    });
    assert_eq!(result.unwrap().unwrap(), Ok(2));
}

/// Callers arrive, fail and are canceled at a few instants, so that many events coincide.
#[tokio::test(start_paused = true)]
async fn random_callers_wait_only_for_computations_and_share_only_their_errors() {
    const TICK: Duration = Duration::from_millis(5);
    let mut random = Random::seeded("single flight");
    let canceled = &Cell::new(0);
    for _ in 0..200 {
        let memory = Memory::new();
        let clients = [value_of(&memory), value_of(&memory)];
        let (errors, latest, start) = (&Cell::new(0), &Cell::new(0), Instant::now());
        let calls = (0..12).map(|_| {
            let mut below = |limit| u32::try_from(random.between(0, limit)).unwrap();
            let [arrival, work, patience, choice] = [6, 3, 8, 6].map(&mut below);
            let mutex = random.one_of(&clients).clone();
            let shares = choice % 2 == 0;
            let mutex = if shares {
                mutex.share_failures()
            } else {
                mutex
            };
            async move {
                sleep(TICK * arrival).await;
                let latest_before = mutex.get().await.unwrap().unwrap_or(0);
                let errors_before = errors.get();
                let compute = async |_, _| {
                    sleep(TICK * work).await;
                    if choice < 4 {
                        errors.set(errors.get() + u32::from(shares));
                        return Err(());
                    }
                    latest.set(latest.get() + 1);
                    Ok(latest.get())
                };
                let limit = if patience < 4 {
                    TICK * patience
                } else {
                    SECOND
                };
                match timeout(limit, mutex.get_or_refresh(|_| false, compute)).await {
                    Ok(Ok(Ok(number))) => assert!(number > latest_before),
                    Ok(Err(error)) => {
                        assert!(matches!(error, Error::ComputationFailed), "{error}");
                        assert!(shares && errors.get() > errors_before);
                    }
                    Ok(Ok(Err(()))) => {}
                    Err(_) => canceled.set(canceled.get() + 1),
                }
            }
        });
        join_all(calls).await;
        assert!(
            start.elapsed() <= TICK * 30,
            "a caller has missed a release"
        );
    }
    assert!(canceled.get() > 0, "no caller was canceled");
}

#[tokio::test(start_paused = true)]
async fn a_result_is_stored_although_the_client_was_closed_meanwhile() {
    let memory = Memory::new();
    let client = Client::builder().memory(&memory);
    let mutex = client.value_mutex("v").json();
    let compute = async |_| {
        client.close().await;
        Ok::<_, ()>(1)
    };
    assert_eq!(mutex.get_or_compute(compute).await.unwrap(), Ok(1));
    assert_eq!(value_of(&memory).get().await.unwrap(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn a_manual_write_during_the_wait_must_be_fresh() {
    for (written, expected) in [(1, 7), (5, 5)] {
        let memory = Memory::new();
        let guard = value_of(&memory).lock().await.unwrap();
        let edit = async {
            sleep(SECOND).await;
            guard.commit(written).await.unwrap();
        };
        let waiter = value_of(&memory);
        let refresh = waiter.get_or_refresh(|value| *value > 1, async |_, _| Ok::<_, ()>(7));
        let ((), value) = tokio::join!(edit, refresh);
        assert_eq!(value.unwrap(), Ok(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_an_undecodable_value_is_not_shared() {
    let memory = Memory::new();
    let new = value_of(&memory).share_failures();
    new.lock().await.unwrap().commit(1).await.unwrap();
    let old = Client::builder().memory(&memory).value_mutex("v");
    let old = old.json::<String>().share_failures();
    let refuse = async |found, _| {
        sleep(SECOND * 2).await;
        Err(matches!(found, OldValue::Undecodable(_)))
    };
    let refresh = async {
        sleep(SECOND).await;
        new.get_or_refresh(|_| false, async |_, _| Ok::<_, ()>(2))
            .await
    };
    let (refused, refreshed) = tokio::join!(old.get_or_refresh(|_| true, refuse), refresh);
    assert_eq!((refused.unwrap(), refreshed.unwrap()), (Err(true), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn the_computing_caller_gets_the_value_that_the_others_read() {
    let value = Client::memory().value_mutex("v").json::<Option<f64>>();
    let computed = value.get_or_compute(async |_| Ok::<_, ()>(Some(f64::INFINITY)));
    assert_eq!(computed.await.unwrap().ok(), value.get().await.unwrap());
}
