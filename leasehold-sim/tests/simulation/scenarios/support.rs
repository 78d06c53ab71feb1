//! What the scenarios share.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_sim::guard::{Guard, Side};
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, ClientBuilder, FairMutex, MutexGuard, OptionalExtension};

use crate::world::link::{Effect, Scope};
use crate::world::wire::{self, Impairment};

pub(super) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(super) const fn millis(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// A client on a host of its own.
pub(super) struct App {
    pub(super) host: Host,
    pub(super) client: Client,
}

impl App {
    pub(super) async fn connect(builder: ClientBuilder, url: &str) -> Self {
        let host = Host::start();
        let url = url.to_owned();
        let client = host.spawn(async move { builder.connect(&url).await });
        let client = client.await.unwrap().unwrap();
        Self { host, client }
    }

    /// Affects all of its connections.
    pub(super) fn impair(&self, effect: Effect) -> Impairment {
        wire::impair(Scope::Host(self.host), effect)
    }

    /// Returns the main connection (0) or the renewal connection (1) of a client that has not
    /// subscribed.
    pub(super) fn connection(&self, index: usize) -> Scope {
        Scope::Connection(wire::open_connections(self.host)[index].id)
    }

    pub(super) fn connections_opened(&self) -> usize {
        wire::connections(self.host).len()
    }

    pub(super) fn bytes_sent(&self) -> usize {
        wire::connections(self.host)
            .iter()
            .map(|connection| connection.sent)
            .sum()
    }

    /// Acquires mutexes, and waits until the renewal connection would be open.
    pub(super) async fn hold(&self, count: usize) -> Vec<MutexGuard> {
        let mutex = |index| self.client.mutex(&format!("lock:{}:{index}", self.host));
        let mutexes: Vec<_> = (0..count).map(mutex).collect();
        let guards = try_join_all(mutexes.iter().map(|mutex| mutex.lock())).await;
        sleep(millis(950)).await;
        guards.unwrap()
    }
}

/// Queues a call of each app in order. The result checks that they are served in that order.
pub(super) async fn queue_up(
    apps: &[&App],
    mutex: fn(&Client) -> FairMutex,
) -> impl Future<Output = ()> + use<> {
    let mut calls = vec![];
    for app in apps {
        let mutex = mutex(&app.client);
        let call = async move { mutex.lock().await.map(|_| now()).unwrap() };
        calls.push(app.host.spawn(call));
        sleep(millis(10)).await;
    }
    async {
        let served_at = try_join_all(calls).await.unwrap();
        assert!(served_at.is_sorted(), "{served_at:?}");
    }
}

pub(super) fn count_lost<S: Side>(guards: &[Guard<S>]) -> usize {
    guards
        .iter()
        .filter(|guard| guard.lease().loss().is_some())
        .count()
}

/// Waits until `condition` holds, and fails after `limit`.
pub(super) async fn eventually<F: Future<Output = bool>>(
    limit: Duration,
    what: &str,
    condition: impl Fn() -> F,
) {
    let deadline = now() + limit;
    while !condition().await {
        assert!(now() < deadline, "timed out waiting until {what}");
        sleep(millis(20)).await;
    }
}

pub(super) async fn is_busy(app: &App, name: &str) -> bool {
    app.client
        .mutex(name)
        .try_lock()
        .await
        .optional()
        .unwrap()
        .is_none()
}
