//! Defects of other lock libraries, restated as tests of ours. The ids are those of the table in
//! the kit's README; each name tells what holds here.

use leasehold::{Client, Mutex, MutexGuard, testing};
use leasehold_test::{Backend, Kind, eventually, waiters_parked};
use tokio::task::JoinHandle;

mod cancelling;
mod connections;
mod counts;
mod fair;
mod force_unlock;
mod keys;
mod life_cycle;
mod names;
mod permits;
mod read_write;
mod reentrancy;
mod servers;
mod several;
mod subscriptions;
mod times;
mod users;
mod wake_ups;
mod watchdog;

/// A waiter of this client, once it listens, so that the next release must wake it.
async fn waiter(client: &Client, mutex: &Mutex) -> JoinHandle<MutexGuard> {
    let (before, mutex) = (testing::stats(client).live, mutex.clone());
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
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

/// Makes a test of each fact for each store named, in a module of the store's name.
/// Tests on the memory store run on a paused clock. The others run on two worker threads, unless
/// they are marked `: current_thread`, which [`waiter`] and [`waiters_parked`] require.
macro_rules! on_stores {
    ($($store:ident: $kind:ident [$($fact:ident $(: $flavor:ident)?),* $(,)?])*) => {$(
        mod $store {
            $(super::on_stores!(@test $kind $fact $($flavor)?);)*
        }
    )*};
    (@test Memory $fact:ident $(current_thread)?) => {
        super::on_stores!(@with Memory $fact start_paused = true);
    };
    (@test $kind:ident $fact:ident current_thread) => {
        super::on_stores!(@with $kind $fact flavor = "current_thread");
    };
    (@test $kind:ident $fact:ident) => {
        super::on_stores!(@with $kind $fact flavor = "multi_thread", worker_threads = 2);
    };
    (@with $kind:ident $fact:ident $($runtime:tt)*) => {
        #[tokio::test($($runtime)*)]
        async fn $fact() {
            let backend = leasehold_test::Backend::start(leasehold_test::Kind::$kind).await;
            leasehold_test::within(stringify!($fact), super::$fact(backend)).await;
        }
    };
}
use on_stores;

/// Makes a test of each fact on a server of its own, started with these arguments. The module's
/// name lets them be found among those of the stores.
/// The `: current_thread` marker works as in `on_stores!`.
macro_rules! on_server {
    ($($fact:ident $(: $flavor:ident)? $(with $args:ident)?),* $(,)?) => {
        mod redis_server {
            $(super::on_server!(@test $fact [$($args)?] $($flavor)?);)*
        }
    };
    (@test $fact:ident $args:tt current_thread) => {
        super::on_server!(@with $fact $args flavor = "current_thread");
    };
    (@test $fact:ident $args:tt) => {
        super::on_server!(@with $fact $args flavor = "multi_thread", worker_threads = 2);
    };
    (@with $fact:ident [$($args:ident)?] $($runtime:tt)*) => {
        #[tokio::test($($runtime)*)]
        async fn $fact() {
            let args: &[&str] = &[];
            $(let args = [args, &super::$args].concat();)?
            let server = leasehold_test::Server::start_with(&args).await;
            leasehold_test::within(stringify!($fact), super::$fact(server)).await;
        }
    };
}
use on_server;
