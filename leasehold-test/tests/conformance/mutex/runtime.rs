//! Guards and clients used outside their runtime, and runtimes that stall.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use leasehold::{Client, Error, Lease, LeaseState, MutexGuard, OptionalExtension};
use leasehold_test::{Backend, HANG, Kind, LONG, PAST_TTL, TTL};
use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

fn runtime() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    let builder = builder.worker_threads(1).enable_all();
    builder.build().expect("the runtime builds")
}

/// Returns a store, a client, and another client's guard for the lock `m`.
fn store_with_held_lock(runtime: &Runtime, kind: Kind) -> (Backend, Client, MutexGuard) {
    runtime.block_on(async {
        let store = Backend::start(kind).await;
        let (one, two) = store.clients().await;
        let guard = one.mutex("m").lock().await.unwrap();
        (store, two, guard)
    })
}

fn assert_acquirable(runtime: &Runtime, client: &Client) {
    let mutex = client.mutex("m");
    let next = runtime.block_on(mutex.try_lock_for(HANG));
    runtime.block_on(next.unwrap().release()).unwrap();
}

/// Report: <https://github.com/hexcowboy/rslock/issues/30>
pub(super) fn dropping_a_guard_on_a_plain_thread_releases_the_lock(kind: Kind) {
    let runtime = runtime();
    let (_store, two, guard) = store_with_held_lock(&runtime, kind);
    std::thread::spawn(move || drop(guard)).join().unwrap();
    assert_acquirable(&runtime, &two);
}

pub(super) fn dropping_a_guard_while_unwinding_releases_the_lock(kind: Kind) {
    let runtime = runtime();
    let (_store, two, guard) = store_with_held_lock(&runtime, kind);
    let panicked = catch_unwind(AssertUnwindSafe(move || {
        let _held = guard;
        std::panic::resume_unwind(Box::new("the work failed"));
    }));
    assert!(panicked.is_err());
    assert_acquirable(&runtime, &two);

    let mutex = two.mutex("m");
    let task = runtime.spawn(async move {
        let work = async |_| std::panic::resume_unwind(Box::new("the work failed"));
        mutex.with(work).await
    });
    assert!(runtime.block_on(task).unwrap_err().is_panic());
    assert_acquirable(&runtime, &two);
}

pub(super) fn dropping_a_guard_after_runtime_shutdown_releases_the_lock(kind: Kind) {
    let (first, second) = (runtime(), runtime());
    let store = second.block_on(Backend::start(kind));
    let (client, other) = (
        first.block_on(store.client()),
        second.block_on(store.client()),
    );
    let lock = |name| first.block_on(client.mutex(name).ttl(LONG).lock()).unwrap();
    let (on_thread, in_runtime) = (lock("n"), lock("m"));
    drop((first, client));
    drop(on_thread);
    assert!(!second.block_on(other.mutex("n").is_locked()).unwrap());
    second.block_on(async { drop(in_runtime) });
    assert_acquirable(&second, &other);
}

pub(super) fn a_lease_is_renewed_while_the_runtime_is_blocked(kind: Kind) {
    let runtime = runtime();
    let store = runtime.block_on(Backend::start(kind));
    let client = runtime.block_on(store.client());
    // `max_hold` keeps the local store from extending the lease of a live process.
    let mutex = client.mutex("m").ttl(TTL).max_hold(LONG);
    let work = async move |lease: Lease| {
        block_until(kind, Instant::now() + PAST_TTL);
        lease.is_held()
    };
    let task = runtime.spawn(async move { mutex.with(work).await });
    assert!(runtime.block_on(task).unwrap().unwrap());
}

pub(super) async fn try_lock_succeeds_right_after_the_guard_is_dropped(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mutex = client.mutex("m");
    for pass in 0..50 {
        assert!(
            mutex.try_lock().await.optional().unwrap().is_some(),
            "pass {pass}"
        );
    }
}

pub(super) fn a_client_returns_closed_after_runtime_shutdown(kind: Kind) {
    let first = runtime();
    let (_store, client, guard) = store_with_held_lock(&first, kind);
    drop(first);
    let second = runtime();
    second.block_on(async {
        let begun = Instant::now();
        let mutex = client.mutex("n");
        let errors = [
            mutex.lock().await.err(),
            mutex.try_lock().await.optional().err(),
            mutex
                .try_lock_for(Duration::from_secs(50))
                .await
                .optional()
                .err(),
            mutex.status().await.err(),
            client.list("*").await.err(),
            guard.release().await.err(),
        ];
        for (number, error) in errors.iter().enumerate() {
            assert!(
                matches!(error, Some(Error::Closed(_))),
                "{number} {error:?}"
            );
        }
        client.close().await;
        assert!(begun.elapsed() < HANG);
    });
}

pub(super) async fn without_the_renewal_thread_a_blocked_runtime_loses_its_holds(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.build(Client::builder().renewal_thread(false)).await;
    let ttl = Duration::from_millis(3_000);
    let guard = client.mutex("m").ttl(ttl).lock().await.unwrap();
    let begun = Instant::now();
    let lease = guard.lease();
    assert_eq!(lease.state(), LeaseState::Held);
    // The runtime is single-threaded, so the watchdog cannot run while this thread is blocked.
    block_until(kind, begun + ttl * 6 / 10);
    assert_eq!(lease.state(), LeaseState::Uncertain);
    block_until(kind, begun + ttl);
    assert_eq!(lease.state(), LeaseState::Lost);
    guard.lost().await;
    assert!(matches!(guard.release().await, Err(Error::Lost(_))));
}

/// Lets the clock reach `moment` without running any other task.
fn block_until(kind: Kind, moment: Instant) {
    if kind == Kind::Memory {
        // The first poll moves the paused clock. Awaiting would also yield to the watchdog.
        let advance = pin!(tokio::time::advance(moment - Instant::now()));
        let _ = advance.poll(&mut Context::from_waker(Waker::noop()));
    }
    while Instant::now() < moment {
        std::thread::park_timeout(moment - Instant::now());
    }
}
