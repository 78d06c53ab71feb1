//! Races in the engine: a close against a call, a timeout against the wait queue, and a polling
//! waiter behind a subscribed one.

use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

use leasehold::testing::{self, stats};
use leasehold::{Backoff, Client, CloseReport, Error, LeaseState, Memory, OptionalExtension, Wait};
use leasehold_test::timing::{LEASE, REPLY_TIMEOUT, busy_timeout};
use leasehold_test::{Backend, HANG, Kind, Server, TaskSet, eventually, spawn, within};
use tokio::time::{Instant, sleep, timeout};

const MILLI: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// Connects a client with short timeouts.
async fn short_timeout_client(server: &Server) -> Client {
    let builder = Client::builder()
        .connect_timeout(REPLY_TIMEOUT)
        .response_timeout(REPLY_TIMEOUT)
        .call_timeout(2 * SECOND);
    builder.connect(&server.url()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_polling_waiter_behind_a_subscribed_one_keeps_polling() {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    let (one, two) = (client(), client());
    let held = one.mutex("m").lock().await.unwrap();
    let subscribed = two.mutex("m");
    let mut waiting = TaskSet::default();
    waiting.spawn(async move { subscribed.lock().await.unwrap() });
    sleep(SECOND).await;
    let polling = two.mutex("m").wait(Wait::Poll(Backoff::default()));
    waiting.spawn(async move { polling.lock().await.unwrap() });
    sleep(SECOND).await;
    held.release().await.unwrap();
    // Either waiter may acquire first.
    let first = waiting.join_next().await.unwrap().unwrap();
    sleep(SECOND).await;
    let released = Instant::now();
    first.release().await.unwrap();
    let second = waiting.join_next().await.unwrap().unwrap();
    second.release().await.unwrap();
    assert!(released.elapsed() < SECOND, "{:?}", released.elapsed());
}

#[tokio::test(start_paused = true)]
async fn polls_without_a_subscription_count_as_timer_wakes() {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    let (one, two) = (client(), client());
    let _held = one.mutex("m").lock().await.unwrap();
    testing::hold_back_subscriptions(&two, true).unwrap();
    let got = two
        .mutex("m")
        .try_lock_for(10 * SECOND)
        .await
        .optional()
        .unwrap();
    assert!(got.is_none());
    let polls = stats(&two).woken_by_timer;
    assert!((8..=10).contains(&polls), "{polls}");
}

/// Polls `close` once, as if another thread had just started closing the client.
fn begin_close(client: Client) -> Pin<Box<dyn Future<Output = CloseReport> + Send>> {
    let mut closing: Pin<Box<dyn Future<Output = _> + Send>> = Box::pin(client.close());
    let begun = closing
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()));
    assert!(begun.is_pending(), "a request is in flight: {begun:?}");
    closing
}

#[tokio::test(start_paused = true)]
async fn a_lock_granted_during_close_is_released() {
    let client = Client::memory();
    let (mutex, other) = (client.mutex("m"), client.clone());
    let (sender, receiver) = std::sync::mpsc::channel();
    testing::meanwhile(&client, move || sender.send(begin_close(other)).unwrap()).unwrap();
    let result = mutex.lock().await;
    assert!(matches!(result, Err(Error::Closed(_))), "{result:?}");
    let report = receiver.recv().unwrap().await;
    let counts = (report.released, report.unreleased, report.outstanding);
    assert_eq!(counts, (1, 0, 0));
    assert_eq!(stats(&client).watched, 0);
}

#[tokio::test]
async fn timed_waits_that_expire_together_all_report_busy() {
    for kind in [Kind::Local, Kind::Redis] {
        let store = Backend::start(kind).await;
        let (one, two) = store.clients().await;
        let held = one.mutex("m").lock().await.unwrap();
        let tries = (0..50).map(|_| {
            let mutex = two.mutex("m");
            spawn(async move { mutex.try_lock_for(busy_timeout(kind)).await.optional() })
        });
        for (number, tried) in tries.collect::<Vec<_>>().into_iter().enumerate() {
            let result = tried.await.unwrap();
            assert!(matches!(result, Ok(None)), "{kind:?} {number} {result:?}");
        }
        held.release().await.unwrap();
    }
}

#[tokio::test]
async fn close_waits_for_an_in_flight_release() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let guard = client.mutex("m").lock().await.unwrap();
    server.pause();
    let release = spawn(guard.release());
    sleep(50 * MILLI).await;
    let closing = spawn(client.close());
    sleep(200 * MILLI).await;
    let early = closing.is_finished();
    server.resume();
    let report = within("the close", closing).await.unwrap();
    assert!(!early, "{report:?}");
    assert_eq!((report.released, report.unreleased), (1, 0));
    assert!(matches!(release.await.unwrap(), Err(Error::Closed(_))));
    assert!(server.keys().await.is_empty());
}

#[tokio::test]
async fn queued_waiters_share_one_outage_timeout() {
    let mut server = Server::start().await;
    let client = short_timeout_client(&server).await;
    server.kill();
    let begun = Instant::now();
    // If each waiter started its own outage timeout, they would take a minute in total.
    let waiters = (0..60).map(|_| {
        let mutex = client.mutex("m").outage(SECOND);
        spawn(async move { mutex.lock().await })
    });
    for waiter in waiters.collect::<Vec<_>>() {
        let result = within("the outage", waiter).await.unwrap();
        assert!(
            matches!(result, Err(Error::Unavailable { .. })),
            "{result:?}"
        );
    }
    let took = begun.elapsed();
    assert!(took >= SECOND && took < HANG, "{took:?}");
}

#[tokio::test]
async fn an_unanswered_force_unlock_is_not_retried() {
    let server = Server::start().await;
    // A client that retried would keep doing so for longer than the hang guard.
    let builder = Client::builder()
        .response_timeout(REPLY_TIMEOUT)
        .call_timeout(30 * HANG);
    let client = builder.connect(&server.url()).await.unwrap();
    let other = Client::connect(&server.url()).await.unwrap();
    let held = other.mutex("m").lock().await.unwrap();
    assert!(!client.mutex("warm").force_unlock().await.unwrap());
    server.pause();
    let mutex = client.mutex("m");
    let result = timeout(HANG, mutex.force_unlock()).await;
    let result = result.expect("the client does not retry");
    server.resume();
    // A retry could remove the next holder's lock.
    assert!(
        result.as_ref().is_err_and(Error::outcome_is_unknown),
        "{result:?}"
    );
    // The server executes the one request, and no other follows it.
    let next = other.mutex("m").try_lock_for(HANG).await.unwrap();
    assert!(mutex.is_held_by(next.hold_id()).await.unwrap());
    next.release().await.unwrap();
    drop(held);
}

#[tokio::test]
async fn a_pending_release_is_retried_for_the_extended_lease() {
    let server = Server::start().await;
    let client = short_timeout_client(&server).await;
    let guard = client.mutex("m").fixed_lease(LEASE).lock().await;
    let guard = guard.unwrap();
    guard.extend(60 * SECOND).await.unwrap();
    // Keep the server unreachable for longer than the original lease.
    server
        .query::<u64>(&["CLIENT", "KILL", "TYPE", "normal"])
        .await;
    server.pause();
    sleep(50 * MILLI).await;
    drop(guard);
    sleep(2 * LEASE).await;
    server.resume();
    eventually("the lock is free", async || server.keys().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unanswered_extend_leaves_the_hold_uncertain_until_the_server_replies() {
    let server = Server::start().await;
    let client = short_timeout_client(&server).await;
    let lease = 60 * SECOND;
    let guard = client.mutex("m").fixed_lease(lease).lock().await.unwrap();
    server.pause();
    let error = guard.extend(2 * lease).await.unwrap_err();
    assert!(
        matches!(error, Error::Timeout(_) | Error::Unavailable { .. }),
        "{error:?}"
    );
    assert_eq!(guard.lease().state(), LeaseState::Uncertain);
    assert!(
        guard.lease().remaining() < lease,
        "the client relied on an unconfirmed extension"
    );
    server.resume();
    let certain = async || guard.lease().state() == LeaseState::Held;
    eventually("the hold is confirmed", certain).await;
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_poller_does_not_block_other_waiters() {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    let (one, two) = (client(), client());
    let held = one.mutex("m").lock().await.unwrap();
    let slow = Wait::Poll(Backoff::constant(60 * SECOND));
    let poller = two.mutex("m").wait(slow);
    let poller = spawn(async move { poller.lock().await });
    sleep(SECOND).await;
    held.release().await.unwrap();
    let got = two
        .mutex("m")
        .try_lock_for(20 * SECOND)
        .await
        .optional()
        .unwrap();
    assert!(got.is_some(), "the lock was free the whole time");
    poller.abort();
}

#[tokio::test]
async fn a_waiter_uses_its_own_outage_timeout_behind_a_longer_one() {
    let mut server = Server::start().await;
    let client = short_timeout_client(&server).await;
    let held = client.mutex("m").lock().await.unwrap();
    let long_outage = client.mutex("m").outage(60 * SECOND);
    let first = spawn(async move { long_outage.lock().await });
    eventually("the first waiter subscribes", async || {
        stats(&client).listening == 1
    })
    .await;
    let short_outage = client.mutex("m").outage(SECOND);
    let second = spawn(async move { short_outage.lock().await });
    server.kill();
    let begun = Instant::now();
    let result = within("the second waiter", second).await.unwrap();
    assert!(result.unwrap_err().is_retryable());
    assert!(begun.elapsed() < HANG, "{:?}", begun.elapsed());
    first.abort();
    drop(held);
}
