//! Observing the leader.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt};
use leasehold::testing::{self, stats};
use leasehold::{Client, Error, Leader, LeaderObserver};
use leasehold_test::{Backend, Kind, LONG, TTL, limit, spawn, step, waiters_parked};
use tokio::time::Instant;

async fn next(observer: &mut LeaderObserver) -> Option<Leader> {
    step("a change", observer.next()).await.unwrap()
}

/// Runs the observer until it is waiting for a notification, and cancels that call.
async fn park(client: &Client, observer: &mut LeaderObserver) {
    tokio::select! {
        biased;
        change = observer.next() => panic!("nothing has changed, got {change:?}"),
        () = waiters_parked(client) => {}
    }
}

pub(super) async fn an_observer_is_notified_of_every_kind_of_change(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    // Neither the TTL nor the observer's slow poll ends before the hang guard.
    let election = a.election("x").ttl(LONG);
    let mut observer = b.election("x").observe();
    assert_eq!(next(&mut observer).await, None);

    park(&b, &mut observer).await;
    let guard = election.campaign("one").await.unwrap();
    let leader = next(&mut observer).await.unwrap();
    assert_eq!((&*leader.value, leader.term), ("one", guard.term()));

    guard.set_value("one").await.unwrap();
    park(&b, &mut observer).await;
    guard.set_value("two").await.unwrap();
    assert_eq!(next(&mut observer).await.unwrap().value, "two");

    park(&b, &mut observer).await;
    guard.resign().await.unwrap();
    assert_eq!(next(&mut observer).await, None);

    let _guard = election.campaign("two").await.unwrap();
    assert!(next(&mut observer).await.unwrap().term > leader.term);

    park(&b, &mut observer).await;
    assert!(a.force_unlock("x").await.unwrap());
    assert_eq!(next(&mut observer).await, None);
    assert!(stats(&b).woken_by_message >= 4, "{:?}", stats(&b));
    drop(observer);
    assert_eq!(stats(&b).left(), 0);
}

pub(super) async fn an_observer_notices_an_expired_leader(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    let _guard = a.election("x").ttl(TTL).campaign("a").await.unwrap();
    let mut observer = b.election("x").observe();
    assert!(next(&mut observer).await.is_some());
    // As in a crash, renewal stops and nothing is published.
    let started = Instant::now();
    a.close().await;
    assert_eq!(next(&mut observer).await, None);
    assert!(started.elapsed() < limit(kind, TTL));
}

pub(super) async fn a_slow_observer_skips_to_the_latest_state(kind: Kind) {
    let store = Backend::start(kind).await;
    let election = store.client().await.election("x").ttl(LONG);
    let mut observer = election.observe();
    assert_eq!(next(&mut observer).await, None);
    election
        .campaign("a")
        .await
        .unwrap()
        .resign()
        .await
        .unwrap();
    let guard = election.campaign("b").await.unwrap();
    guard.set_value("c").await.unwrap();
    assert_eq!(next(&mut observer).await.unwrap().value, "c");
    // A release by the observer's own client is a change too.
    drop(guard);
    assert_eq!(next(&mut observer).await, None);
}

pub(super) async fn closing_the_client_ends_the_stream(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.client().await;
    let mut observer = client.election("x").observe();
    let items = spawn(async move {
        let items: Vec<_> = observer.by_ref().collect().await;
        (items, observer.next().await)
    });
    waiters_parked(&client).await;
    client.close().await;
    let (items, later) = step("the end", items).await.unwrap();
    assert!(
        matches!(items[..], [Ok(None), Err(Error::Closed(_))]),
        "{items:?}"
    );
    assert!(matches!(later, Err(Error::Closed(_))));
}

pub(super) async fn observers_do_not_keep_candidates_from_taking_turns(kind: Kind) {
    let store = Backend::start(kind).await;
    let mut clients = vec![];
    for _ in 0..5 {
        clients.push(store.client().await);
    }
    // Every client observes, and two of them also campaign.
    let observe = |client: &Client| {
        let observer = client.election("x").observe();
        spawn(observer.for_each(async |change| drop(change.unwrap())))
    };
    let observers: Vec<_> = clients.iter().map(observe).collect();
    let campaigns = clients[..2].iter().map(async |client| {
        let election = client.election("x").ttl(LONG);
        for _ in 0..4 {
            let guard = step("a term", election.campaign("a")).await.unwrap();
            // Longer than a turn, so that the client yields to the subscribers afterward.
            tokio::time::sleep(Duration::from_millis(60)).await;
            guard.resign().await.unwrap();
        }
        stats(client).yields_started
    });
    let started = Instant::now();
    let yields: u64 = join_all(campaigns).await.into_iter().sum();
    assert!(yields > 0);
    assert!(started.elapsed() < limit(kind, Duration::from_millis(8 * 60 + 50)));
    assert!(observers.iter().all(|observer| !observer.is_finished()));
    observers.iter().for_each(tokio::task::JoinHandle::abort);
}

pub(super) async fn an_observer_misses_no_change_before_its_subscription_is_active(kind: Kind) {
    let store = Backend::start(kind).await;
    let (a, b) = store.clients().await;
    testing::hold_back_subscriptions(&b, true).unwrap();
    let mut observer = b.election("x").observe();
    assert_eq!(next(&mut observer).await, None);
    assert!(observer.next().now_or_never().is_none());
    let _guard = a.election("x").campaign("a").await.unwrap();
    let started = Instant::now();
    testing::hold_back_subscriptions(&b, false).unwrap();
    assert!(next(&mut observer).await.is_some());
    assert!(started.elapsed().is_zero());
}
