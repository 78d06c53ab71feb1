//! One client holds a lock that a fault loses, and another acquires it as soon as it can.
//!
//! A random workload overlaps only if its timing allows. Without a failover grace, these two
//! clients always do.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, MutexGuard, Token, testing};
use leasehold_test::history::event::now;
use leasehold_test::run::Store;
use leasehold_test::worker::FENCED;
use leasehold_test::{LONG, eventually, long_timeouts, step, within};

use super::fault::{Injector, master};

pub(super) struct Contest {
    holder: Client,
    contender: Client,
    ttl: Duration,
    /// The holder's guard, if it keeps renewing its lease.
    guard: Option<MutexGuard>,
    first_deadline: Duration,
    token: Option<Token>,
    began: Duration,
}

#[derive(Debug)]
pub(super) struct Outcome {
    /// For how long the holder's lease was still valid when the contender got its guard.
    pub(super) overlap: Duration,
    /// The time from just before the fault until then.
    pub(super) wait: Duration,
    /// The tokens of the holder and the contender.
    pub(super) tokens: [Option<Token>; 2],
}

impl Contest {
    /// Connects both clients. Without a `failover_grace`, they have no protection, and their leases outlast the test.
    pub(super) async fn connect(
        injector: &Injector,
        store: &Store,
        failover_grace: Option<Duration>,
    ) -> Self {
        let builder = match failover_grace {
            Some(longest_lease) => long_timeouts().failover_grace(longest_lease),
            None => long_timeouts().failover_grace_off(),
        };
        let builder = builder.replicas(injector.fault.replicas());
        let holder = match &injector.partition {
            Some(partition) => {
                let builder = builder.clone().map_addresses(partition.addresses());
                connect(builder, &partition.url()).await
            }
            None => connect(builder.clone(), &store.url()).await,
        };
        Self {
            holder,
            contender: connect(builder, &store.url()).await,
            ttl: failover_grace.unwrap_or(LONG),
            guard: None,
            first_deadline: Duration::ZERO,
            token: None,
            began: Duration::ZERO,
        }
    }

    /// Lets the holder acquire the lock. The fault must follow.
    ///
    /// Beside a master that is cut off, the holder keeps renewing. Otherwise it relies on its first
    /// lease without asking the server again, as a paused process does.
    pub(super) async fn hold(&mut self, injector: &Injector) {
        let mutex = self.holder.mutex(&key("lock")).ttl(self.ttl).fenced();
        let guard = step("the holder's lock", mutex.lock()).await.unwrap();
        (self.first_deadline, self.token) = (testing::deadline(&guard.lease()), guard.token());
        if injector.partition.is_some() {
            self.guard = Some(guard);
        } else {
            let _ = guard.forget();
        }
        self.began = Duration::from_nanos(now());
    }

    /// Lets the contender acquire the lock on the new master, and then removes it.
    pub(super) async fn contend(&self, store: &Store) -> Outcome {
        self.wait_for_new_master(store).await;
        // If the client left a grant from within the grace in place, this would prolong it.
        let mutex = self.contender.mutex(&key("lock")).min_hold(LONG);
        let mutex = mutex.ttl(self.ttl).fenced();
        let guard = within("the contender's lock", mutex.lock()).await.unwrap();
        let granted_at = Duration::from_nanos(now());
        let renewed = self
            .guard
            .as_ref()
            .map(|guard| testing::deadline(&guard.lease()));
        let tokens = [self.token, guard.token()];
        let _ = guard.forget();
        let delete = ["DEL", &key("lock"), &key("counter")];
        master(store).await.query::<u64>(&delete).await;
        Outcome {
            overlap: renewed
                .unwrap_or(self.first_deadline)
                .saturating_sub(granted_at),
            wait: granted_at.saturating_sub(self.began),
            tokens,
        }
    }

    /// Waits until the contender has left the old master, which may still grant the lock once the
    /// holder's lease has ended.
    async fn wait_for_new_master(&self, store: &Store) {
        let counter = key("counter");
        let written: i64 = master(store).await.query(&["INCR", &counter]).await;
        eventually("the contender uses the new master", async || {
            self.contender.counter(&counter).load().await.ok() == Some(written)
        })
        .await;
    }

    pub(super) async fn close(self) {
        drop(self.guard);
        step("the holder to close", self.holder.close()).await;
        step("the contender to close", self.contender.close()).await;
    }
}

/// Returns a key on the master that the fault affects.
fn key(name: &str) -> String {
    format!("{{{FENCED}}}:contest:{name}")
}

async fn connect(builder: ClientBuilder, url: &str) -> Client {
    step("a connection", builder.connect(url)).await.unwrap()
}
