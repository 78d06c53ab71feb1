//! A server that is far away: its answers are slow, and that is no fault.

use std::time::Duration;

use leasehold::{Client, Error, MutexGuard, Result};
use leasehold_test::proxy::{Lane, Pace, Proxy};
use leasehold_test::{Server, within};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A client whose requests take this long to get an answer.
async fn far_away(trip: Duration) -> (Server, Proxy, Client) {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    proxy.pace(Lane::Replies, Pace::Delayed(trip));
    let client = Client::connect(&proxy.url()).await.unwrap();
    (server, proxy, client)
}

#[tokio::test]
async fn short_leases_do_not_cost_a_long_one_its_renewal() {
    let (_server, _proxy, client) = far_away(ms(100)).await;
    let long = client.mutex("long").ttl(ms(5_000)).lock().await.unwrap();
    let mut shorts = JoinSet::new();
    for number in 0..10 {
        let short = client.mutex(&format!("short:{number}"));
        let short = short.fixed_lease(ms(260));
        shorts.spawn(async move {
            sleep(ms(13 * number)).await;
            loop {
                // Their own renewals and losses do not matter here.
                if let Ok(guard) = short.lock().await {
                    sleep(ms(100)).await;
                    let _ = guard.release().await;
                }
            }
        });
    }
    assert!(timeout(ms(9_000), long.lost()).await.is_err());
    long.release().await.unwrap();
}

#[tokio::test]
async fn a_lease_shorter_than_the_way_is_an_error_after_the_outage() {
    let (server, _proxy, client) = far_away(ms(100)).await;
    let mutex = client.mutex("m").fixed_lease(ms(50)).outage(ms(1_000));
    let before = server.calls("evalsha").await;
    let answer = within("an answer", mutex.lock()).await;
    let error = answer.expect_err("no lease outlives its answer");
    assert!(error.is_retryable(), "{error:?}");
    let calls = server.calls("evalsha").await - before;
    assert!(calls < 60, "{calls} calls in a second");
}

/// Many try for a while, one after the other. What they got; who gets the lock works for so long.
async fn tries(client: &Client, pause: Duration, wait: Duration, work: Duration) -> [usize; 2] {
    let mut tries = JoinSet::new();
    let begun = Instant::now();
    for number in 0..100 {
        let mutex = client.mutex("m");
        tries.spawn(async move {
            sleep_until(begun + pause * number).await;
            let got: Result<Option<MutexGuard>> = mutex.try_lock_for(wait).await;
            if let Some(guard) = got? {
                sleep(work).await;
                guard.release().await?;
                return Ok::<_, Error>(true);
            }
            Ok(false)
        });
    }
    let answers = tries.join_all().await.into_iter();
    let answers: Vec<_> = answers.map(|answer| answer.unwrap()).collect();
    let got = answers.iter().filter(|got| **got).count();
    [got, answers.len() - got]
}

#[tokio::test]
async fn who_has_no_time_left_to_ask_leaves_the_lock_to_the_next() {
    let (_server, _proxy, client) = far_away(ms(20)).await;
    let [got, busy] = tries(&client, ms(9), ms(200), ms(10)).await;
    assert!(got > 8, "{got} got it, {busy} found it busy");
}

#[tokio::test]
async fn a_busy_lock_is_busy_for_each_who_gives_up() {
    let (server, _proxy, client) = far_away(ms(20)).await;
    let other = Client::connect(&server.url()).await.unwrap();
    let _held = other.mutex("m").lock().await.unwrap();
    assert_eq!(tries(&client, ms(8), ms(300), ms(0)).await, [0, 100]);
}

#[tokio::test]
async fn leases_near_their_end_do_not_cost_others_their_renewal() {
    let (_server, proxy, client) = far_away(ms(0)).await;
    let (mut guards, begun) = (vec![], Instant::now());
    for number in 0..36 {
        sleep_until(begun + ms(25) * number).await;
        let mutex = client.mutex(&format!("m{number}")).ttl(ms(3_000));
        guards.push(mutex.lock().await.unwrap());
    }
    // Their ends are as far apart as their beginnings, and closer than an answer is away.
    proxy.pace(Lane::Replies, Pace::Stopped);
    sleep_until(begun + ms(2_800)).await;
    proxy.pace(Lane::Replies, Pace::Delayed(ms(100)));
    sleep(ms(3_000)).await;
    let held = guards
        .iter()
        .filter(|guard| !guard.lease().remaining().is_zero());
    let held = held.count();
    assert!(held > 22, "{held} of 36 were renewed in time");
}

#[tokio::test]
async fn a_silent_connection_is_replaced_however_short_a_call_may_be() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let builder = Client::builder().call_timeout(ms(1_000));
    let client = builder.connect(&proxy.url()).await.unwrap();
    proxy.pace_of(0, Lane::Replies, Pace::Stopped);
    let guard = within("the lock", client.mutex("m").lock()).await.unwrap();
    guard.release().await.unwrap();
}
