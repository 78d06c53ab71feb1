//! Outages during which the whole process is stopped. The search with stops has the other cases.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::sim::{Host, Suspension};
use leasehold_sim::{Client, ClientBuilder, Mutex, OptionalExtension, Result};

use super::support::{App, millis, secs};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

const STOP: Duration = secs(35);

/// Lets `call` wait for a busy lock. The network goes silent, and `interrupt` begins 2 s later. At the end
/// of that, only new connections work, and the lock is free. Returns the result, and how much later it came.
async fn resume<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
    builder: ClientBuilder,
    call: impl FnOnce(Mutex) -> F,
    interrupt: impl AsyncFnOnce(Host),
) -> (Result<T>, Duration) {
    let server = Server::start("").await;
    let holder = App::connect(Client::builder(), &server.url()).await;
    let held = holder.client.mutex("x").lock().await.unwrap();
    let app = App::connect(builder, &server.url()).await;
    leasehold_sim::testing::set_slow_poll(&app.client, true);
    let call = app.host.spawn(call(app.client.mutex("x")));
    sleep(secs(5)).await;
    let open = wire::open_connections(app.host).into_iter();
    let _dead =
        Vec::from_iter(open.map(|it| wire::impair(Scope::Connection(it.id), Effect::Silence)));
    let silence = app.impair(Effect::Silence);
    sleep(secs(2)).await;
    held.release().await.unwrap();
    interrupt(app.host).await;
    drop(silence);
    let resumed_at = now();
    (call.await.unwrap(), now() - resumed_at)
}

async fn lock(mutex: Mutex) -> Result<()> {
    mutex.lock().await.map(drop)
}

async fn keep(_suspension: Suspension, time: Duration) {
    sleep(time).await;
}

async fn stop(host: Host) {
    keep(host.pause(), STOP).await;
}

#[test]
fn a_waiter_replaces_its_dead_connection_after_a_stop() {
    simulate(async {
        let (result, time) = resume(Client::builder(), lock, stop).await;
        result.unwrap();
        assert!(time < secs(5), "{time:?}");
    });
}

#[test]
fn a_stop_does_not_count_if_the_caller_wakes_before_the_renewal_thread() {
    simulate(async {
        let interrupt = async |host: Host| {
            let renewal_thread = host.block_renewal_thread();
            stop(host).await;
            tokio::spawn(keep(renewal_thread, millis(1500)));
        };
        let (result, _) = resume(Client::builder(), lock, interrupt).await;
        result.unwrap();
    });
}

#[test]
fn a_timed_wait_keeps_its_deadline_through_a_stop() {
    simulate(async {
        let call = async |mutex: Mutex| mutex.try_lock_for(secs(30)).await.optional().map(drop);
        let (result, time) = resume(Client::builder(), call, stop).await;
        assert!(result.unwrap_err().is_retryable());
        assert!(time < millis(1100), "{time:?}");
    });
}

#[test]
fn a_stop_counts_for_a_client_without_the_renewal_thread() {
    simulate(async {
        let (result, time) = resume(Client::builder().renewal_thread(false), lock, stop).await;
        assert!(result.unwrap_err().is_retryable());
        assert!(time < millis(1100), "{time:?}");
    });
}

#[test]
fn the_time_in_which_the_runtime_is_blocked_counts() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        server.kill();
        let call = app.host.spawn(lock(app.client.mutex("x")));
        sleep(secs(2)).await;
        keep(app.host.block(), STOP).await;
        let result = timeout(millis(1100), call).await.unwrap().unwrap();
        assert!(result.unwrap_err().is_retryable());
    });
}
