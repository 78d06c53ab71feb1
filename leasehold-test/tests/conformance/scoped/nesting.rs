//! A call that waits for the lock of the scoped call around it.

use std::fmt::Debug;

use leasehold::{Error, RedLock, Result};
use leasehold_test::timing::busy_timeout;
use leasehold_test::{Backend, Kind, TTL, step};

#[track_caller]
fn assert_deadlock<T: Debug>(result: Result<Result<T>>) {
    let error = result.unwrap().unwrap_err();
    assert!(matches!(error, Error::Config(_)), "{error}");
    assert!(
        error.to_string().contains("remove the inner call"),
        "{error}"
    );
}

pub(super) async fn a_wait_that_cannot_end_is_an_error(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let (mutex, fair) = (client.mutex("m"), client.fair_mutex("f"));
    assert_deadlock(mutex.with(async |_| mutex.lock().await).await);
    assert_deadlock(fair.with(async |_| fair.lock().await).await);
    let both = client.multi_lock(["a", "m"]);
    assert_deadlock(mutex.with(async |_| both.lock().await).await);
    assert_deadlock(both.with(async |_| mutex.lock().await).await);
    let lock = client.rw_lock("rw");
    assert_deadlock(lock.with_read(async |_| lock.write().await).await);
    assert_deadlock(lock.with_write(async |_| lock.read().await).await);
    let permits = client.permit_semaphore("p").size(2);
    assert_deadlock(permits.with(async |_| permits.acquire_many(2).await).await);
    let value = client.value_mutex("v");
    let inner = async |_| value.get_or_compute(async |_| Ok::<_, ()>(vec![])).await;
    assert_deadlock(
        value
            .get_or_compute(async |old| inner(old).await.map(|_| vec![]))
            .await,
    );
    // The failed calls have left nothing behind.
    assert_eq!(client.close().await.unreleased, 0);
    let locks = store.client().await.list("*").await.unwrap();
    assert!(locks.iter().all(|it| it.is_free()), "{locks:?}");
}

pub(super) async fn a_red_lock_within_itself_is_an_error(kind: Kind) {
    let stores = [
        Backend::start(kind).await,
        Backend::start(kind).await,
        Backend::start(kind).await,
    ];
    let clients = [
        stores[0].client().await,
        stores[1].client().await,
        stores[2].client().await,
    ];
    let lock = RedLock::new(&clients, "m");
    assert_deadlock(lock.with(async |_| lock.lock().await).await);
    // The enclosing call then holds only the other two servers.
    let rival = stores[0].client().await.mutex("m");
    let _first = rival.lock().await.unwrap();
    assert_deadlock(lock.with(async |_| lock.lock().await).await);
    // This handle shares only one client with the enclosing call.
    let others = [
        stores[0].client().await,
        stores[1].client().await,
        clients[2].clone(),
    ];
    let inner = RedLock::new(&others, "m");
    assert_deadlock(lock.with(async |_| inner.lock().await).await);
}

pub(super) async fn a_wait_that_can_end_is_no_error(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = client.mutex("m");
    let timed = mutex.with(async |_| mutex.try_lock_for(busy_timeout(kind)).await);
    assert!(matches!(timed.await, Ok(Err(Error::Busy))));
    let siblings = async {
        tokio::try_join!(
            mutex.with(async |_| tokio::task::yield_now().await),
            mutex.with(async |_| ())
        )
    };
    step("the siblings", siblings).await.unwrap();
    let fixed = client.mutex("m").fixed_lease(TTL);
    let expired = step("the expiry", fixed.with(async |_| mutex.lock().await)).await;
    assert!(matches!(expired, Err(Error::Lost(_))), "{expired:?}");
}
