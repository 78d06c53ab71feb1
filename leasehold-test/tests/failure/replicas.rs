//! Holds that count only once replicas have them.

use std::time::Duration;

use leasehold::testing::deadline;
use leasehold::{Client, ClientBuilder, Error, LeaseState, MutexGuard, Result, Wire};
use leasehold_test::{
    Cluster, Group, HANG, LONG, NO_SYNC_DELAY, Server, eventually, long_timeouts, step, within,
};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::support::connect;

const SECOND: Duration = Duration::from_secs(1);

/// A master and so many replicas that are in step with it.
async fn servers(replicas: usize) -> (Server, Vec<Server>) {
    let master = Server::start_with(&NO_SYNC_DELAY).await;
    let port = master.port().to_string();
    let mut all = vec![];
    for _ in 0..replicas {
        all.push(Server::start_with(&["--replicaof", "127.0.0.1", &port]).await);
    }
    master.is_replicated_to(replicas).await;
    (master, all)
}

/// For calls that are to fail soon.
fn hasty(replicas: u32) -> ClientBuilder {
    long_timeouts().call_timeout(3 * SECOND).replicas(replicas)
}

fn is_missing(error: &Error) -> bool {
    error.to_string().contains("acknowledged the write in time")
}

#[tokio::test]
async fn fo_04_what_too_few_replicas_have_is_given_back_and_told() {
    let (master, replicas) = servers(1).await;
    let client = hasty(1).connect(&master.url()).await.unwrap();
    let other = connect(&master.url()).await;
    replicas[0].pause();
    let error = client.mutex("x").try_lock().await.unwrap_err();
    assert!(is_missing(&error) && error.is_retryable(), "{error:?}");
    let free = async || other.mutex("x").try_lock().await.unwrap().is_some();
    eventually("another gets it", free).await;
    replicas[0].resume();
    let guard = within("the lock", client.mutex("x").lock()).await.unwrap();
    assert_eq!(replicas[0].query::<u64>(&["EXISTS", "x"]).await, 1);
    guard.release().await.unwrap();
}

/// Takes one of each kind, and keeps it.
async fn take(client: &Client, kind: &str) -> Result<()> {
    let name = kind;
    let _hold = match kind {
        "mutex" => client.mutex(name).try_lock().await?.unwrap().forget(),
        "plain" => {
            let mutex = client.mutex(name).wire(Wire::Plain);
            mutex.try_lock().await?.unwrap().forget()
        }
        "fair" => client.fair_mutex(name).try_lock().await?.unwrap().forget(),
        "read" => client.rw_lock(name).try_read().await?.unwrap().forget(),
        "write" => client.rw_lock(name).try_write().await?.unwrap().forget(),
        "several" => {
            let lock = client.multi_lock(["{a}1", "{a}2"]);
            drop(lock.try_lock().await?.unwrap());
            return Ok(());
        }
        "permit" => {
            let semaphore = client.permit_semaphore(name);
            semaphore.try_acquire().await?.unwrap().forget()
        }
        _ => {
            assert!(client.semaphore(name).try_acquire().await?);
            return Ok(());
        }
    };
    Ok(())
}

#[tokio::test]
async fn every_kind_waits_for_its_replicas_and_leaves_nothing_without_them() {
    let (master, replicas) = servers(1).await;
    let client = hasty(1).connect(&master.url()).await.unwrap();
    client
        .permit_semaphore("permit")
        .try_set_permits(1)
        .await
        .unwrap();
    client
        .semaphore("semaphore")
        .try_set_permits(1)
        .await
        .unwrap();
    let mut before = master.keys().await;
    before.retain(|key| !key.starts_with("leasehold_once"));
    replicas[0].pause();
    let mut taking = JoinSet::new();
    let kinds = [
        "mutex",
        "plain",
        "fair",
        "read",
        "write",
        "several",
        "permit",
        "semaphore",
    ];
    for kind in kinds {
        let client = client.clone();
        taking.spawn(async move { (kind, take(&client, kind).await) });
    }
    for (kind, taken) in taking.join_all().await {
        assert!(
            taken.as_ref().is_err_and(Error::is_retryable),
            "{kind}: {taken:?}"
        );
    }
    eventually("nothing is left of them", async || {
        let mut after = master.keys().await;
        after.retain(|key| !key.starts_with("leasehold_once"));
        after == before && master.query::<u64>(&["GET", "semaphore"]).await == 1
    })
    .await;
    replicas[0].resume();
    master.is_replicated_to(1).await;
    for kind in kinds {
        let taken = within(kind, take(&client, kind)).await;
        assert!(taken.is_ok(), "{kind}: {taken:?}");
    }
}

#[tokio::test]
async fn a_renewal_that_no_replica_has_moves_no_deadline() {
    let (master, replicas) = servers(1).await;
    let client = hasty(1).response_timeout(2 * SECOND);
    let client = client.connect(&master.url()).await.unwrap();
    let mutex = |name| client.mutex(name).ttl(6 * SECOND);
    let guard = mutex("x").lock().await.unwrap();
    replicas[0].pause();
    let uncertain = async || guard.lease().state() == LeaseState::Uncertain;
    eventually("a renewal has failed", uncertain).await;
    replicas[0].resume();
    let held = async || guard.lease().state() == LeaseState::Held;
    eventually("the next one has not", held).await;
    replicas[0].pause();
    eventually("another renewal has failed", uncertain).await;
    let before = deadline(&guard.lease());
    step("the loss", guard.lost()).await;
    assert_eq!(deadline(&guard.lease()), before);
    assert!(guard.release().await.is_err());
}

#[tokio::test]
async fn a_call_that_is_dropped_while_it_waits_leaves_nothing() {
    let (master, replicas) = servers(1).await;
    let client = hasty(1).connect(&master.url()).await.unwrap();
    replicas[0].pause();
    let mutex = client.mutex("x");
    tokio::select! {
        taken = mutex.lock() => panic!("{taken:?}"),
        () = eventually("the master has it", async || {
            master.keys().await.contains(&"x".to_owned())
        }) => {}
    }
    eventually("it is free", async || master.keys().await.is_empty()).await;
}

#[tokio::test]
async fn fo_05_a_slow_replica_costs_nothing_where_others_are_enough() {
    let (master, replicas) = servers(2).await;
    replicas[1].pause();
    let rounds = async |client: &Client| {
        for _ in 0..100 {
            let guard = step("the lock", client.mutex("x").lock()).await.unwrap();
            guard.release().await.unwrap();
        }
    };
    // With this timeout, a `WAIT` for both replicas would outlast the hang guard.
    let one = long_timeouts().response_timeout(LONG).replicas(1);
    rounds(&one.connect(&master.url()).await.unwrap()).await;
    let both = hasty(2)
        .response_timeout(5 * SECOND)
        .call_timeout(5 * SECOND);
    // The first `WAIT` ends within the call, so the error has its count.
    let both = both.connect(&master.url()).await.unwrap();
    let error = both.mutex("x").try_lock().await.unwrap_err();
    assert!(
        is_missing(&error) && error.to_string().contains("only 1 of 2"),
        "{error}"
    );
    // Redis 8 counts a `WAIT` when it ends. This request queues behind the last one.
    both.mutex("x").is_locked().await.unwrap();
    let before = master.calls("wait").await;
    rounds(&connect(&master.url()).await).await;
    assert_eq!(master.calls("wait").await, before);
}

#[tokio::test]
async fn many_wait_for_replicas_by_a_few_commands() {
    let (master, _replicas) = servers(1).await;
    let builder = long_timeouts().replicas(1);
    let client = builder.connect(&master.url()).await.unwrap();
    let before = master.calls("wait").await;
    let mut taking = JoinSet::new();
    for number in 0..500 {
        let mutex = client.mutex(&format!("x{number}"));
        taking.spawn(async move { mutex.lock().await.unwrap() });
    }
    let held = within("all locks", taking.join_all()).await;
    let waits = master.calls("wait").await - before;
    assert!((1..=250).contains(&waits), "{waits} for {}", held.len());
}

#[tokio::test]
async fn fo_07_the_replica_that_was_not_waited_for_may_know_of_nothing() {
    let (mut master, replicas) = servers(2).await;
    let ports = [&master, &replicas[0], &replicas[1]].map(|server| server.port());
    let url = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    let url = format!("redis://{url}");
    // It makes no other connection while it stands still.
    replicas[1].pause();
    let cut = ["CLIENT", "KILL", "TYPE", "replica"];
    master.query::<u64>(&cut).await;
    master.is_replicated_to(1).await;
    let both = hasty(2).connect(&master.url()).await.unwrap();
    let error = both.mutex("y").try_lock().await.unwrap_err();
    assert!(is_missing(&error), "{error:?}");
    // Connecting waits for the paused host for a third of this timeout.
    let one = hasty(1).connect_timeout(6 * SECOND);
    let one = one.connect(&url).await.unwrap();
    let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
    master.kill();
    replicas[1].resume();
    replicas[1].query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    let told = timeout(HANG, guard.lost()).await;
    assert!(told.is_ok(), "the next master has not got it");
    let next = connect(&url).await;
    assert!(next.mutex("x").try_lock().await.unwrap().is_some());
}

fn name(number: usize) -> String {
    format!("{{x}}:{number}")
}

/// Takes many locks that so many replicas must have, and keeps them.
async fn take_many(url: &str, replicas: u32) -> Vec<MutexGuard> {
    let client = long_timeouts()
        .replicas(replicas)
        .connect(url)
        .await
        .unwrap();
    let mut guards = vec![];
    for number in 0..50 {
        guards.push(client.mutex(&name(number)).ttl(LONG).lock().await.unwrap());
    }
    guards
}

/// Whether the next master knows of all of them.
async fn are_known(url: &str, guards: Vec<MutexGuard>) {
    let client = connect(url).await;
    for number in 0..guards.len() {
        let locked = client.mutex(&name(number)).is_locked().await;
        assert!(locked.unwrap(), "{number}");
    }
}

/// The master is killed as soon as the last lock was taken.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_all_replicas_have_outlives_its_master() {
    let mut pair = Group::pair().await;
    let guards = take_many(&pair.url(), 1).await;
    pair.servers[0].kill();
    pair.takes_over_from(0).await;
    are_known(&pair.url(), guards).await;

    let mut group = Group::start().await;
    let guards = take_many(&group.url(), 2).await;
    let before = group.master().await;
    group.servers[before].kill();
    group.has_another_master_than(before).await;
    are_known(&group.url(), guards).await;

    let mut cluster = Cluster::start().await;
    let url = cluster.url();
    let guards = take_many(&url, 1).await;
    let before = cluster.master_of("x", None).await;
    cluster.servers[before].kill();
    cluster.has_another_master_than(before, "x").await;
    are_known(&url, guards).await;
}

#[tokio::test]
async fn who_cannot_wait_for_replicas_says_so() {
    let server = Server::start_with(&["--rename-command", "WAIT", ""]).await;
    let dir = tempfile::tempdir().unwrap();
    let local = format!("local:{}", dir.path().join("locks").display());
    for url in [server.url(), local] {
        let error = hasty(1).connect(&url).await.unwrap_err();
        assert!(matches!(error, Error::Config(_)), "{url}: {error:?}");
    }
    assert!(hasty(0).connect(&server.url()).await.is_ok());
}
