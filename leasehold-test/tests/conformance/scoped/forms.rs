//! The try and timeout forms of `with`, and the fencing token inside the closure.

use std::time::Duration;

use leasehold::{Client, Lease, MultiLock, RedLock};
use leasehold_test::timing::busy_timeout;
use leasehold_test::{Backend, HANG, Kind, assert_timed_out, spawn};
use tokio::time::{Instant, sleep};

/// Checks both forms of `$handle` while `$holder`'s guard blocks it, and afterward. The checks run
/// in a spawned task, which shows that the futures are `Send`, even with a borrowing closure.
macro_rules! check_forms {
    ($kind:expr, $holder:expr, $handle:expr, $try_with:ident, $try_with_for:ident) => {{
        let (kind, guard, handle) = ($kind, $holder.await.unwrap(), $handle);
        spawn(async move {
            let mut runs = 0;
            let result = handle.$try_with(async |_| runs += 1).await;
            assert_eq!(result.unwrap(), None);
            let (started, wait) = (Instant::now(), busy_timeout(kind));
            let result = handle.$try_with_for(wait, async |_| runs += 1).await;
            assert_eq!((result.unwrap(), runs), (None, 0));
            assert_timed_out(kind, started, wait);

            let waiter = handle.$try_with_for(HANG, async |lease| lease.is_held());
            let (result, released) = tokio::join!(biased; waiter, guard.release());
            released.unwrap();
            assert_eq!(result.unwrap(), Some(true));
            let lease = handle.$try_with(async |lease| lease).await.unwrap();
            assert!(!lease.unwrap().is_held());
        })
    }};
}

pub(super) async fn try_with_runs_work_only_if_the_lock_is_free(kind: Kind) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    one.permit_semaphore("s").try_set_permits(1).await.unwrap();
    let (mutex, fair) = (one.mutex("m"), one.fair_mutex("f"));
    let (read, write) = (one.rw_lock("r"), one.rw_lock("w"));
    let (permits, member) = (one.permit_semaphore("s"), one.mutex("b"));
    #[rustfmt::skip]
    let checks = [
        check_forms!(kind, mutex.lock(), two.mutex("m"), try_with, try_with_for),
        check_forms!(kind, fair.lock(), two.fair_mutex("f"), try_with, try_with_for),
        check_forms!(kind, read.write(), two.rw_lock("r"), try_with_read, try_with_read_for),
        check_forms!(kind, write.read(), two.rw_lock("w"), try_with_write, try_with_write_for),
        check_forms!(kind, permits.acquire(), two.permit_semaphore("s"), try_with, try_with_for),
        check_forms!(kind, member.lock(), two.multi_lock(["a", "b"]), try_with, try_with_for),
    ];
    for check in checks {
        check.await.unwrap();
    }
    let _reader = read.read().await.unwrap();
    assert_eq!(read.try_with_read(async |_| 1).await.unwrap(), Some(1));
    let shared = read.try_with_read_for(HANG, async |_| 2).await;
    assert_eq!(shared.unwrap(), Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_red_lock_has_the_try_forms_and_a_token() {
    let lock = RedLock::new([(); 3].map(|()| Client::memory()), "m");
    let check = check_forms!(
        Kind::Memory,
        lock.lock(),
        lock.clone(),
        try_with,
        try_with_for
    );
    check.await.unwrap();
    assert_eq!(lock.with(async |lease| lease.token()).await.unwrap(), None);
    let lock = lock.fenced();
    let first = lock.with(async |lease| lease.token()).await.unwrap();
    let guard = lock.lock().await.unwrap();
    assert_eq!(guard.lease().token(), guard.token());
    assert!(guard.token().unwrap() > first.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_timeout_of_try_with_for_does_not_limit_the_work() {
    let mutex = Client::memory().mutex("m");
    let result = mutex.try_with_for(Duration::from_secs(1), async |_| sleep(HANG).await);
    assert_eq!(result.await.unwrap(), Some(()));
}

pub(super) async fn the_lease_has_the_fencing_token(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let token = async |lease: Lease| lease.token();
    assert_eq!(client.mutex("m").with(token).await.unwrap(), None);
    let mutex = client.mutex("m").fenced();
    let first = mutex.with(token).await.unwrap().unwrap();
    let guard = mutex.lock().await.unwrap();
    let (lease, second) = (guard.lease(), guard.token().unwrap());
    guard.release().await.unwrap();
    assert!(second > first);
    assert_eq!(lease.token(), Some(second));
    assert_eq!(lease.member_token("m"), None);

    let lock = client.rw_lock("rw").fenced();
    assert!(lock.with_write(token).await.unwrap().is_some());
    assert_eq!(lock.with_read(token).await.unwrap(), None);
}

pub(super) async fn a_multi_lock_lease_has_the_token_of_each_member(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.build(Client::builder().prefix("lock:")).await;
    let fenced = |name| client.mutex(name).fenced();
    let lease_of = async |members| MultiLock::of(members).with(async |lease| lease).await;

    let lease = lease_of([client.mutex("a"), fenced("b")]).await.unwrap();
    assert!(lease.token().is_some());
    assert_eq!(lease.member_token("b"), lease.token());
    assert_eq!(lease.member_token("a"), None);

    let guard = MultiLock::of([fenced("a"), fenced("b")])
        .lock()
        .await
        .unwrap();
    assert_eq!(guard.lease().token(), None);
    for hold in guard.holds() {
        assert_eq!(
            guard.lease().member_token(&hold.name),
            Some(hold.token.unwrap())
        );
    }
    guard.release().await.unwrap();

    let elsewhere = Client::memory().mutex("a").fenced();
    let ambiguous = lease_of([fenced("a"), elsewhere]).await.unwrap();
    assert_eq!(
        (ambiguous.token(), ambiguous.member_token("a")),
        (None, None)
    );
}
