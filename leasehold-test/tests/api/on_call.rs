//! What a status tells an operator about waiting clients and holders that have stopped renewing.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::FutureExt;
use leasehold::{Client, Memory, MutexGuard, OptionalExtension, Status};
use leasehold_test::{Backend, Kind, Random, Server, TaskSet, eventually};
use tokio::time::sleep;

const MINUTE: Duration = Duration::from_secs(60);

async fn status(client: &Client, name: &str) -> Status {
    client.status(name).await.unwrap().unwrap()
}

async fn stopped(client: &Client, name: &str) -> Vec<Option<bool>> {
    let holders = status(client, name).await.holders;
    let mut stopped = Vec::from_iter(holders.iter().map(|holder| holder.stopped_renewing));
    stopped.sort();
    stopped
}

#[tokio::test(start_paused = true)]
async fn only_a_holder_that_misses_a_renewal_has_stopped() {
    let memory = Memory::new();
    let client = Client::builder().ttl(10 * MINUTE).memory(&memory);
    let _live = client.mutex("live").lock().await.unwrap();
    let _dead = client
        .mutex("dead")
        .max_hold(MINUTE / 60)
        .lock()
        .await
        .unwrap();
    let fixed = client.mutex("fixed").fixed_lease(10 * MINUTE);
    let _fixed = fixed.lock().await.unwrap();
    let minimum = client.mutex("minimum").min_hold(10 * MINUTE);
    let minimum = minimum.lock().await.unwrap();
    let _reader = client.rw_lock("rw").read().await.unwrap();
    let _dead_reader = client
        .rw_lock("rw")
        .max_hold(MINUTE / 60)
        .read()
        .await
        .unwrap();
    assert_eq!(stopped(&client, "dead").await, [None]);
    sleep(MINUTE).await;
    minimum.release().await.unwrap();
    for minute in 1..10 {
        let is_missed = Some(minute > 3);
        assert_eq!(stopped(&client, "live").await, [Some(false)]);
        assert_eq!(stopped(&client, "dead").await, [is_missed]);
        assert_eq!(stopped(&client, "fixed").await, [Some(false)]);
        assert_eq!(stopped(&client, "minimum").await, [None]);
        assert_eq!(stopped(&client, "rw").await, [Some(false), is_missed]);
        sleep(MINUTE).await;
    }
}

/// Returns between 1 s and 64 s, with as many short durations as long ones.
fn any_duration(random: &mut Random) -> Duration {
    let least = Duration::from_secs(1 << random.between(0, 6));
    least + random.up_to(least)
}

/// Acquires a few locks at random times and with random leases, and may re-enter them. Returns the
/// guards, and the name and TTL of each renewed lock.
async fn acquire_at_random(
    client: &Client,
    random: &mut Random,
) -> (Vec<MutexGuard>, BTreeMap<String, Duration>) {
    let owner = client.owner();
    let mut guards = vec![];
    let mut renewed = BTreeMap::new();
    for _ in 0..random.between(1, 5) {
        sleep(any_duration(random) / 2).await;
        let name = format!("lock:{}", random.between(0, 3));
        let mutex = client.mutex(&name).owner(&owner);
        let lease = 3 * any_duration(random);
        let mutex = if random.between(0, 3) == 0 {
            mutex.fixed_lease(lease)
        } else {
            let ttl = renewed.entry(name).or_insert(lease);
            *ttl = lease.max(*ttl);
            mutex.ttl(lease)
        };
        guards.push(mutex.lock().await.unwrap());
    }
    (guards, renewed)
}

#[tokio::test(start_paused = true)]
async fn a_disconnected_holder_is_identified_and_marked_until_its_lock_expires() {
    for seed in 0..100 {
        let random = &mut Random::fixed(seed);
        let memory = Memory::new();
        let client = Client::builder().memory(&memory);
        let (_guards, renewed) = acquire_at_random(&client, random).await;
        let Some((name, ttl)) = renewed.into_iter().next() else {
            continue;
        };
        sleep(Duration::from_secs(2) + any_duration(random)).await;
        let live = status(&client, &name).await;
        // A re-entry with a longer fixed lease hides the renewals.
        let expected = (live.remaining.unwrap() <= ttl).then_some(false);
        assert_eq!(live.holders[0].stopped_renewing, expected, "seed {seed}");

        memory.set_available(false);
        let left = ttl / 50 + random.up_to(ttl / 20 * 9);
        sleep(live.remaining.unwrap().saturating_sub(left)).await;
        memory.set_available(true);
        // This does not yield, so the holder cannot renew first.
        let dead = status(&client, &name).now_or_never().unwrap();
        assert_eq!(dead.holders[0].stopped_renewing, Some(true), "seed {seed}");
        assert_eq!(dead.holders[0].pid, Some(std::process::id()), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_holder_is_identified_throughout_its_minimum_hold() {
    for is_forgotten in [false, true] {
        let memory = Memory::new();
        let client = Client::builder().memory(&memory);
        let guard = client.mutex("x").min_hold(60 * MINUTE).lock().await;
        let guard = guard.unwrap();
        sleep(Duration::from_secs(5)).await;
        if is_forgotten {
            let _hold = guard.forget();
            client.close().await;
        }
        memory.set_available(false);
        sleep(59 * MINUTE).await;
        memory.set_available(true);
        // This does not yield, so the holder cannot write its record first.
        let observer = Client::builder().memory(&memory);
        let status = status(&observer, "x").now_or_never().unwrap();
        let pid = status.holders[0].pid;
        assert_eq!(pid, Some(std::process::id()), "{is_forgotten}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hold_is_recorded_after_an_outage_that_prevented_it() {
    let memory = Memory::new();
    let client = Client::builder().ttl(60 * MINUTE).memory(&memory);
    let _guard = client.mutex("x").lock().await.unwrap();
    memory.set_available(false);
    sleep(MINUTE).await;
    memory.set_available(true);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(stopped(&client, "x").await, [Some(false)]);
}

#[tokio::test(start_paused = true)]
async fn an_adopted_hold_is_not_judged_by_its_previous_ttl() {
    let memory = Memory::new();
    let second = Duration::from_secs(1);
    let [first, next] = [6, 2].map(|ttl| Client::builder().ttl(second * ttl).memory(&memory));
    let guard = first.mutex("x").lock().await.unwrap();
    sleep(7 * second).await;
    let hold = guard.forget();
    let _adopted = next.mutex("x").adopt(hold).await.unwrap();
    for _ in 0..30 {
        assert_ne!(stopped(&next, "x").await, [Some(true)]);
        sleep(second).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_renewal_of_a_forgotten_hold_is_soon_unknown() {
    for has_short_holds in [false, true] {
        let client = Client::builder().ttl(60 * MINUTE).memory(&Memory::new());
        let guard = client.mutex("x").lock().await.unwrap();
        sleep(MINUTE).await;
        let _hold = guard.forget();
        for _ in 0..10 {
            let mut short_hold = None;
            if has_short_holds {
                short_hold = client.mutex("y").try_lock().await.optional().unwrap();
            }
            sleep(Duration::from_millis(370)).await;
            drop(short_hold);
        }
        assert_eq!(stopped(&client, "x").await, [None], "{has_short_holds}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_hold_is_not_shown_as_stopped_whatever_its_client_does() {
    for seed in 0..60 {
        let random = &mut Random::fixed(seed);
        let memory = Memory::new();
        let [client, observer] = [(); 2].map(|()| Client::builder().memory(&memory));
        let guard = client.mutex("x").lock().await.unwrap();
        // These may fill the record, and expire before the hold is forgotten.
        for number in 0..random.between(0, 3) * 100 {
            let short = client.mutex(&number.to_string());
            let short = short.fixed_lease(Duration::from_secs(3));
            let _hold = short.lock().await.unwrap().forget();
        }
        sleep(Duration::from_secs(2) + random.up_to(Duration::from_secs(4))).await;
        let _hold = guard.forget();
        match seed % 3 {
            0 => drop(client),
            1 => assert_eq!(client.close().await.unreleased, 0),
            _ => {}
        }
        sleep(Duration::from_secs(20)).await;
        assert_eq!(stopped(&observer, "x").await, [None], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_renewal_is_unknown_while_a_reentry_has_extended_the_lease() {
    let client = Client::memory();
    let mutex = client.mutex("x").owner(&client.owner());
    let _guard = mutex.lock().await.unwrap();
    drop(mutex.fixed_lease(10 * MINUTE).lock().await.unwrap());
    sleep(9 * MINUTE).await;
    assert_eq!(stopped(&client, "x").await, [None]);
    sleep(MINUTE).await;
    assert_eq!(stopped(&client, "x").await, [Some(false)]);
}

#[tokio::test(start_paused = true)]
async fn forgotten_holds_do_not_displace_a_current_one() {
    let client = Client::builder().ttl(60 * MINUTE).memory(&Memory::new());
    for number in 0..200 {
        let _hold = client
            .mutex(&number.to_string())
            .lock()
            .await
            .unwrap()
            .forget();
    }
    sleep(MINUTE).await;
    let _guard = client.mutex("x").lock().await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(stopped(&client, "x").await, [Some(false)]);
}

#[tokio::test]
async fn each_waiting_client_counts_once_while_it_waits() {
    for kind in [Kind::Memory, Kind::Local, Kind::Redis] {
        let store = Backend::start(kind).await;
        let holder = store.client().await;
        let _mutex = holder.mutex("a").lock().await.unwrap();
        let _writer = holder.rw_lock("b").write().await.unwrap();
        let _permit = holder
            .permit_semaphore("c")
            .size(1)
            .acquire()
            .await
            .unwrap();
        let _uncontended = holder.mutex("d").lock().await.unwrap();
        let [one, two] = [store.client().await, store.client().await];
        let mut waiters = TaskSet::default();
        for client in [&one, &one, &two] {
            let mutex = client.mutex("a");
            let rw_lock = client.rw_lock("b");
            let semaphore = client.permit_semaphore("c");
            waiters.spawn(async move {
                tokio::join!(mutex.lock(), rw_lock.read(), semaphore.acquire())
            });
        }
        let counts = async || {
            let locks = holder.list("*").await.unwrap();
            Vec::from_iter(locks.iter().map(|lock| lock.waiting_clients.unwrap()))
        };
        eventually("the waiters", async || counts().await == [2, 2, 2, 0]).await;
        assert_eq!(status(&holder, "a").await.waiting_clients, Some(2));
        waiters.shutdown().await;
        eventually("no waiters", async || counts().await == [0; 4]).await;
    }
}

#[tokio::test]
async fn the_waiting_clients_are_unknown_without_the_permission() {
    let server = Server::start().await;
    let () = server
        .query(&["ACL", "SETUSER", "default", "-pubsub"])
        .await;
    let client = Client::connect(&server.url()).await.unwrap();
    let _guard = client.mutex("x").lock().await.unwrap();
    assert_eq!(status(&client, "x").await.waiting_clients, None);
}
