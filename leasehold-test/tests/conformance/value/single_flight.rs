//! One caller computes a missing value, and the others read it.

use std::future::pending;

use leasehold::{Client, Error, OldValue};
use leasehold_test::{Backend, Kind, TaskSet, spawn, step, waiters_parked};
use tokio::sync::oneshot;

/// Starts callers that would each compute another number, and waits until they sleep.
async fn waiters(client: &Client) -> TaskSet<u32> {
    let call = |number| {
        let mutex = client.value_mutex("v").json();
        async move {
            let compute = async move |_| Ok::<_, ()>(number);
            mutex.get_or_compute(compute).await.unwrap().unwrap()
        }
    };
    let waiters = (1..=10).map(call).collect();
    waiters_parked(client).await;
    waiters
}

pub(super) async fn waiters_read_a_value_without_acquiring_the_lock(kind: Kind) {
    let backend = Backend::start(kind).await;
    let (one, two) = backend.clients().await;
    let mut guard = one.value_mutex("v").json().lock().await.unwrap();
    let waiters = waiters(&two).await;
    guard.store(0).await.unwrap();
    assert_eq!(step("the waiters", waiters.join_all()).await, [0; 10]);
    guard.release().await.unwrap();
}

pub(super) async fn one_waiter_takes_over_from_a_caller_that_stores_nothing(kind: Kind) {
    for ending in ["error", "cancel", "loss"] {
        let backend = Backend::start(kind).await;
        let (one, two) = backend.clients().await;
        let ((start, started), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let mutex = one.value_mutex("v").json::<u32>();
        let compute = async move |_| {
            start.send(()).unwrap();
            match ended.await {
                Ok(result) => result,
                Err(_) => pending().await,
            }
        };
        let first = spawn(async move { mutex.get_or_compute(compute).await });
        started.await.unwrap();
        let waiters = waiters(&two).await;
        match ending {
            "cancel" => first.abort(),
            "error" => {
                end.send(Err("failed")).unwrap();
                assert_eq!(first.await.unwrap().unwrap(), Err("failed"));
            }
            _ => {
                two.mutex("v").force_unlock().await.unwrap();
                let _ = end.send(Ok(0));
                assert!(matches!(first.await.unwrap(), Err(Error::Lost(_))));
            }
        }
        let values = step(ending, waiters.join_all()).await;
        assert!(values[0] > 0 && values == [values[0]; 10], "{values:?}");
    }
}

pub(super) async fn only_the_waiters_with_the_setting_share_a_failure(kind: Kind) {
    let backend = Backend::start(kind).await;
    let (one, two) = backend.clients().await;
    let sharing = |client: &Client| client.value_mutex("v").share_failures().json::<u32>();
    let fail_with_waiter = async |waiter: leasehold::ValueMutex<u32>, client: &Client| {
        let compute = async |_| {
            let call = async move { waiter.get_or_compute(async |_| Err("own")).await };
            let task = spawn(call);
            waiters_parked(client).await;
            Err(task)
        };
        let task = sharing(&one)
            .get_or_compute(compute)
            .await
            .unwrap()
            .unwrap_err();
        step("the waiter", task).await.unwrap()
    };
    let shared = fail_with_waiter(sharing(&two), &two).await;
    assert!(
        matches!(shared, Err(Error::ComputationFailed)),
        "{shared:?}"
    );
    let three = backend.client().await;
    let own = fail_with_waiter(three.value_mutex("v").json(), &three).await;
    assert_eq!(own.unwrap(), Err("own"));
    for result in [Err(()), Err(()), Ok(7)] {
        assert_eq!(
            sharing(&two)
                .get_or_compute(async |_| result)
                .await
                .unwrap(),
            result
        );
    }
}

pub(super) async fn a_refresh_learns_what_it_replaces(kind: Kind) {
    let backend = Backend::start(kind).await;
    let bytes = backend.client().await.value_mutex("v");
    let mutex = bytes.clone().json::<u32>();
    let refresh = async || {
        let compute = async |old, _| match old {
            OldValue::Missing => Ok(1),
            OldValue::Stale(number) => Ok(number + 1),
            OldValue::Undecodable(error) => Err(error),
        };
        mutex
            .get_or_refresh(|number| *number >= 2, compute)
            .await
            .unwrap()
    };
    for expected in [1, 2, 2] {
        assert_eq!(refresh().await.unwrap(), expected);
    }
    bytes
        .lock()
        .await
        .unwrap()
        .commit("newer".into())
        .await
        .unwrap();
    assert!(matches!(refresh().await, Err(Error::Protocol(_))));
    assert_eq!(bytes.get().await.unwrap().unwrap(), b"newer");
    let replaced = mutex
        .get_or_refresh(|_| true, async |_, _| Ok::<_, ()>(9))
        .await;
    assert_eq!(
        (replaced.unwrap(), mutex.get().await.unwrap()),
        (Ok(9), Some(9))
    );
}

pub(super) async fn waiters_accept_a_result_that_is_stale_at_once(kind: Kind) {
    let backend = Backend::start(kind).await;
    let (one, two) = backend.clients().await;
    let (first, second) = (one.value_mutex("v").json(), two.value_mutex("v").json());
    first.lock().await.unwrap().commit(1).await.unwrap();
    let started = tokio::sync::Notify::new();
    let compute = async |_, _| {
        started.notify_one();
        waiters_parked(&two).await;
        // The same bytes are still a new result.
        Ok::<_, ()>(1)
    };
    let waiter = async {
        started.notified().await;
        second.get_or_refresh(|_| false, async |_, _| Err(())).await
    };
    let (result, _) = tokio::join!(
        step("the waiter", waiter),
        first.get_or_refresh(|_| false, compute)
    );
    assert_eq!(result.unwrap(), Ok(1));
}
