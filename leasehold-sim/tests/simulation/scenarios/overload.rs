//! More calls than a link can carry.

use std::time::Duration;

use futures_util::future::{join, join_all};
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, MutexGuard, OptionalExtension, Result};
use tokio::task::JoinSet;

use super::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::note;

/// Carries about 200 cycles per second.
const LINK: Effect = Effect::Rate(60_000);
const BURST: u32 = 2000;
/// The time for the backlog to build up, and the time that counts after it.
const PHASE: Duration = secs(6);

#[derive(Clone, Copy)]
struct Case {
    link: Effect,
    patience: Duration,
    replicas: u32,
    call: Call,
}

#[derive(Clone, Copy)]
enum Call {
    Lock,
    TryLock,
    FairLock,
}

const ORDINARY: Case = Case {
    link: LINK,
    patience: secs(1),
    replicas: 0,
    call: Call::Lock,
};

impl Case {
    async fn lock(self, client: Client, name: String) -> Result<MutexGuard> {
        match self.call {
            Call::Lock => client.mutex(&name).lock().await,
            Call::TryLock => client
                .mutex(&name)
                .try_lock()
                .await
                .optional()
                .map(Option::unwrap),
            Call::FairLock => client.fair_mutex(&name).lock().await,
        }
    }
}

/// Returns the time per lock and unlock of a burst of patient callers, all of which must succeed.
async fn cycle_time(case: Case, client: &Client) -> Duration {
    let started = now();
    let mut calls = JoinSet::new();
    for index in 0..BURST {
        let lock = case.lock(client.clone(), format!("lock:a{index}"));
        calls.spawn(async move { lock.await.unwrap().release().await.unwrap() });
    }
    calls.join_all().await;
    (now() - started) / BURST
}

/// Starts a call with a timeout after each `interval`, and returns the successes in one phase.
async fn successes(case: Case, client: &Client, interval: Duration) -> u32 {
    let started = now();
    let mut calls = JoinSet::new();
    for index in (0..).take_while(|index| interval * *index < PHASE * 2) {
        while now() < started + interval * index {
            sleep(millis(1)).await;
        }
        let lock = case.lock(client.clone(), format!("lock:b{index}"));
        calls.spawn(async move {
            let guard = timeout(case.patience, lock).await;
            matches!(guard, Some(Ok(_))) && (PHASE..PHASE * 2).contains(&(now() - started))
        });
    }
    calls.join_all().await.into_iter().map(u32::from).sum()
}

fn assert_keeps_most_of_the_capacity(case: Case) {
    simulate(async move {
        let servers = Deployment::start(Topology::HostList, "").await;
        let server = servers.servers()[0];
        // The whole burst must fit in the time limit of `try_lock`.
        let builder = Client::builder()
            .replicas(case.replicas)
            .call_timeout(secs(60));
        let app = App::connect(builder, &server.url()).await;
        let _link = app.impair(case.link);
        let cycle = cycle_time(case, &app.client).await;
        for load in [1.3, 3.0] {
            let successes = successes(case, &app.client, cycle.div_f64(load)).await;
            let share = (cycle * successes).div_duration_f64(PHASE);
            note!("{share:.2} of the capacity, which is a cycle in {cycle:?}, at a load of {load}");
            assert!(share >= 0.7, "{share} of the capacity at a load of {load}");
            sleep(secs(5)).await;
            assert_eq!(
                server.query::<Vec<String>>(&["KEYS", "lock:*"]).await,
                [""; 0]
            );
        }
    });
}

#[test]
fn callers_with_timeouts_get_most_of_the_capacity_of_an_overloaded_link() {
    assert_keeps_most_of_the_capacity(ORDINARY);
}

#[test]
fn callers_of_try_lock_get_most_of_the_capacity() {
    assert_keeps_most_of_the_capacity(Case {
        call: Call::TryLock,
        ..ORDINARY
    });
}

#[test]
fn a_narrow_link_keeps_most_of_its_capacity_for_shorter_timeouts() {
    assert_keeps_most_of_the_capacity(Case {
        link: Effect::Rate(25_000),
        patience: millis(500),
        ..ORDINARY
    });
}

#[test]
fn callers_that_wait_for_a_replica_get_most_of_the_capacity() {
    assert_keeps_most_of_the_capacity(Case {
        replicas: 1,
        ..ORDINARY
    });
}

#[test]
fn callers_of_fair_locks_get_most_of_the_capacity() {
    assert_keeps_most_of_the_capacity(Case {
        call: Call::FairLock,
        ..ORDINARY
    });
}

#[test]
fn an_acquire_does_not_pass_a_force_unlock_during_an_overload() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let _link = app.impair(LINK);
        let mutex = app.client.mutex("lock:a");
        let backlog = join_all((0..500).map(|_| timeout(millis(50), mutex.is_locked())));
        let patient = join_all((0..500).map(|_| mutex.is_locked()));
        let calls = async {
            sleep(millis(49)).await;
            join(mutex.force_unlock(), mutex.try_lock()).await
        };
        let (backlog, _, (was_locked, guard)) = tokio::join!(backlog, patient, calls);
        assert!(backlog.iter().any(Option::is_none), "no call timed out");
        assert!(!was_locked.unwrap());
        guard.unwrap().release().await.unwrap();
    });
}
