//! Regression tests for defects of other lock libraries. Each doc comment names the source:
//! `Report:` links to the public report, `Related:` to one on the same subject, and `Derived from`
//! names any other source.

use leasehold::{Client, Mutex, MutexGuard, testing};
use leasehold_test::{Backend, Kind, eventually, spawn, waiters_parked};
use tokio::task::JoinHandle;

mod acl;
mod cancellation;
mod connections;
mod fair;
mod force_unlock;
mod keys;
mod lifecycle;
mod multi_lock;
mod names;
mod permits;
mod read_write;
mod reentrancy;
mod semaphore_latch;
mod servers;
mod subscriptions;
mod ttl;
mod wakeups;
mod watchdog;

/// Spawns a waiter and returns once it is subscribed, so that the next release must wake it.
async fn waiter(client: &Client, mutex: &Mutex) -> JoinHandle<MutexGuard> {
    let (before, mutex) = (testing::stats(client).live, mutex.clone());
    let waiting = spawn(async move { mutex.lock().await.unwrap() });
    let subscribed = async || testing::stats(client).live > before;
    eventually("the waiter is subscribed", subscribed).await;
    waiters_parked(client).await;
    waiting
}

fn kind_of(backend: &Backend) -> Kind {
    match backend {
        Backend::Memory(_) => Kind::Memory,
        Backend::Local(_) => Kind::Local,
        Backend::Redis(_) => Kind::Redis,
    }
}

/// Generates a test for each listed case and store, in a module named after the store. Tests on the
/// memory store run on a paused clock. The others run on two worker threads, unless they are marked
/// `: current_thread`, which [`waiter`] and [`waiters_parked`] require.
macro_rules! on_stores {
    ($($store:ident: $kind:ident [$($case:ident $(: $flavor:ident)?),* $(,)?])*) => {$(
        mod $store {
            $(super::on_stores!(@test $kind $case $($flavor)?);)*
        }
    )*};
    (@test Memory $case:ident $(current_thread)?) => {
        super::on_stores!(@with Memory $case start_paused = true);
    };
    (@test $kind:ident $case:ident current_thread) => {
        super::on_stores!(@with $kind $case flavor = "current_thread");
    };
    (@test $kind:ident $case:ident) => {
        super::on_stores!(@with $kind $case flavor = "multi_thread", worker_threads = 2);
    };
    (@with $kind:ident $case:ident $($runtime:tt)*) => {
        #[tokio::test($($runtime)*)]
        async fn $case() {
            let backend = leasehold_test::Backend::start(leasehold_test::Kind::$kind).await;
            leasehold_test::within(stringify!($case), super::$case(backend)).await;
        }
    };
}
use on_stores;

/// Generates a test for each case in the module `redis_server`. Each test starts its own server,
/// with the arguments that follow `with`. The `: current_thread` marker works as in `on_stores!`.
macro_rules! on_server {
    ($($case:ident $(: $flavor:ident)? $(with $args:ident)?),* $(,)?) => {
        mod redis_server {
            $(super::on_server!(@test $case [$($args)?] $($flavor)?);)*
        }
    };
    (@test $case:ident $args:tt current_thread) => {
        super::on_server!(@with $case $args flavor = "current_thread");
    };
    (@test $case:ident $args:tt) => {
        super::on_server!(@with $case $args flavor = "multi_thread", worker_threads = 2);
    };
    (@with $case:ident [$($args:ident)?] $($runtime:tt)*) => {
        #[tokio::test($($runtime)*)]
        async fn $case() {
            let args: &[&str] = &[];
            $(let args = [args, &super::$args].concat();)?
            let server = leasehold_test::Server::start_with(&args).await;
            leasehold_test::within(stringify!($case), super::$case(server)).await;
        }
    };
}
use on_server;
