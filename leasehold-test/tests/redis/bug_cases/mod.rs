//! Defects of other lock libraries, restated as tests of ours. The ids are those of the table in
//! the kit's README; each name tells what holds here.

use std::time::Duration;

use leasehold::{Client, Mutex, MutexGuard, testing};
use leasehold_test::{Backend, HANG};
use tokio::task::JoinHandle;

use crate::support::until_waiting;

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
    until_waiting(client, before + 1).await;
    waiting
}

/// The upper bound for a step that takes `expected`: exact to the timer resolution on the memory
/// store, whose clock is paused, and a hang guard elsewhere.
fn time_limit(backend: &Backend, expected: Duration) -> Duration {
    match backend {
        Backend::Memory(_) => expected + Duration::from_millis(5),
        Backend::Local(_) | Backend::Redis(_) => expected + HANG,
    }
}

/// Makes a test of each fact for each store named, in a module of the store's name.
/// Tests on the memory store run on a paused clock.
macro_rules! on_stores {
    ($($store:ident: $kind:ident [$($fact:ident),* $(,)?])*) => {$(
        mod $store {
            $(super::on_stores!(@test $kind $fact);)*
        }
    )*};
    (@test Memory $fact:ident) => {
        super::on_stores!(@with Memory $fact start_paused = true);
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
macro_rules! on_server {
    ($($fact:ident $(with $args:ident)?),* $(,)?) => {
        mod redis_server {
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $fact() {
                    let args: &[&str] = &[];
                    $(let args = [args, &super::$args].concat();)?
                    let server = leasehold_test::Server::start_with(&args).await;
                    leasehold_test::within(stringify!($fact), super::$fact(server)).await;
                }
            )*
        }
    };
}
use on_server;
