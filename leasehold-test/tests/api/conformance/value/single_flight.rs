//! One caller computes a missing value, and the others read it.

use std::future::pending;

use leasehold::{Client, Error};
use leasehold_test::{Backend, Kind, step, waiters_parked};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Starts callers that would each compute another number, and waits until they sleep.
async fn waiters(client: &Client) -> JoinSet<u32> {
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
        let first = tokio::spawn(async move { mutex.get_or_compute(compute).await });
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
