//! Processes that are stopped and killed while they hold.

use std::time::Duration;

use leasehold::{Client, PermitSemaphore};
use leasehold_test::proxy::{Aim, Point, Then};
use leasehold_test::{
    Backend, Kind, LONG, Proxy, Random, Server, Taker, eventually, isolated_async, long_timeouts,
    soak, step,
};
use tokio::time::{Instant, sleep};

use crate::support::{assert_expires_within, connect, waiter_subscribed};

const TAKER: &str = env!("CARGO_BIN_EXE_taker");
const ROUNDS: usize = 20;
/// The TTL of a holder on Redis, in milliseconds. Its lock becomes free when that expires.
const REDIS_TTL: &str = "2000";
/// The TTL of a holder on the local store, which must free the lock without waiting for expiry.
const LOCAL_TTL: &str = "600000";
const STORES: [(Kind, &str); 2] = [(Kind::Redis, REDIS_TTL), (Kind::Local, LOCAL_TTL)];

/// Kills a process in the midst of its lock and unlock loops; then `next` wants the lock.
async fn killed_at_a_random_moment(url: &str, random: &mut Random, ttl: &str) {
    let mut taker = Taker::spawn(TAKER, url, "m", &["--ttl", ttl, "--loop"]);
    assert_eq!(taker.line().await, "looping");
    sleep(random.up_to(Duration::from_millis(20))).await;
    taker.kill().await;
}

/// Acquires and releases the lock.
async fn takes_over(client: &Client) {
    let guard = step("the lock", client.mutex("m").lock()).await.unwrap();
    guard.release().await.unwrap();
}

/// Waits until the queue of the fair lock has `count` waiters.
async fn queued(client: &Client, count: usize) {
    eventually("the waiters are queued", async || {
        let status = client.status("m").await.unwrap();
        status.is_some_and(|status| status.waiters.len() == count)
    })
    .await;
}

#[tokio::test]
async fn after_a_kill_on_a_server_the_next_gets_the_lock_within_the_ttl() {
    let store = Backend::start(Kind::Redis).await;
    let url = store.url().unwrap();
    let mut random = Random::seeded("after_a_kill_on_a_server");
    let next = store.client().await;
    for _ in 0..ROUNDS / 2 {
        killed_at_a_random_moment(&url, &mut random, "1500").await;
        assert_expires_within(&store, "m", "1500").await;
        takes_over(&next).await;
    }
}

#[tokio::test]
async fn after_a_kill_on_one_machine_the_next_gets_the_lock_at_once() {
    let store = Backend::start(Kind::Local).await;
    let url = store.url().unwrap();
    let mut random = Random::seeded("after_a_kill_on_one_machine");
    let next = store.client().await;
    for _ in 0..ROUNDS {
        killed_at_a_random_moment(&url, &mut random, LOCAL_TTL).await;
        takes_over(&next).await;
    }
}

#[tokio::test]
async fn a_waiter_takes_over_from_a_holder_that_is_killed() {
    for (kind, ttl) in STORES {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut first = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl]);
        let hold = first.held().await;
        let mut second = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl]);
        let client = store.client().await;
        let status = client.mutex("m").status().await.unwrap().unwrap();
        assert_eq!(status.holders[0].hold.as_str(), hold);
        waiter_subscribed(&store).await;
        assert_expires_within(&store, "m", ttl).await;
        first.kill().await;
        second.held().await;
        second.release().await;
    }
}

#[tokio::test]
async fn a_waiter_in_another_process_is_woken_by_a_release() {
    for kind in [Kind::Redis, Kind::Local] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut first = Taker::spawn(TAKER, &url, "m", &["--ttl", "600000"]);
        first.held().await;
        let mut second = Taker::spawn(TAKER, &url, "m", &[]);
        waiter_subscribed(&store).await;
        first.release().await;
        second.held().await;
    }
}

#[tokio::test]
async fn a_holder_that_stood_still_past_its_lease_says_lost_first() {
    let store = Backend::start(Kind::Redis).await;
    let url = store.url().unwrap();
    let mut stopped = Taker::spawn(TAKER, &url, "m", &["--ttl", REDIS_TTL]);
    stopped.held().await;
    stopped.pause();
    assert_expires_within(&store, "m", REDIS_TTL).await;
    let client = store.client().await;
    let guard = step("the lock", client.mutex("m").lock()).await.unwrap();
    // Told to release while it stood still: it must not say that it released.
    stopped.tell_release().await;
    stopped.resume();
    assert_eq!(stopped.line().await, "lost");
    let mutex = client.mutex("m");
    assert_eq!(mutex.hold_count(guard.hold_id()).await.unwrap(), 1);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_lease_counts_from_before_its_request() {
    let store = Backend::start(Kind::Redis).await;
    let Backend::Redis(server) = &store else {
        unreachable!("it was asked for");
    };
    let client = store.build(long_timeouts()).await;
    let (ttl, silence) = (LONG, Duration::from_secs(1));
    server.pause();
    let mutex = client.mutex("m").fixed_lease(ttl);
    let (guard, resumed) = tokio::join!(mutex.lock(), async {
        sleep(silence).await;
        let resumed = Instant::now();
        server.resume();
        resumed
    });
    // The server counts from when it ran the request, the holder from when it asked.
    let guard = guard.unwrap();
    let left = guard.lease().remaining();
    assert!(left <= ttl - silence - ttl / 100, "{left:?}");
    let on_server = mutex.remaining().await.unwrap().unwrap();
    assert!(on_server + resumed.elapsed() > ttl - silence / 2);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_grant_that_comes_after_its_lease_is_given_back_at_once() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let lease = Duration::from_secs(3);
    let acquire = Aim::script("mutex_acquire");
    let fault = proxy.plan(acquire, Point::AfterExecution, Then::Mute);
    let mutex = client.mutex("m").fixed_lease(lease);
    let acquiring = tokio::spawn(async move { mutex.lock().await.unwrap() });
    fault.fired().await;
    // The first grant cannot expire now, so the retry succeeds only if the client releases it.
    assert_eq!(server.query::<u64>(&["PERSIST", "m"]).await, 1);
    sleep(lease).await;
    fault.resume();
    step("the waiter", acquiring)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test]
async fn a_holder_that_stands_still_on_one_machine_keeps_the_lock() {
    let store = Backend::start(Kind::Local).await;
    let url = store.url().unwrap();
    let mut stopped = Taker::spawn(TAKER, &url, "m", &["--ttl", "2000"]);
    let hold = stopped.held().await;
    stopped.pause();
    let client = store.client().await;
    let wait = Duration::from_secs(3);
    let taken = client.mutex("m").try_lock_for(wait).await.unwrap();
    assert!(taken.is_none());
    let status = client.mutex("m").status().await.unwrap().unwrap();
    assert_eq!(status.holders[0].hold.as_str(), hold);
    stopped.resume();
    stopped.kill().await;
    takes_over(&client).await;
}

#[tokio::test]
async fn a_waiter_that_is_killed_is_forgotten_by_the_next_client_that_opens() {
    // A child that another test is spawning would share the file locks of this process.
    isolated_async(async {
        let store = Backend::start(Kind::Local).await;
        let url = store.url().unwrap();
        let client = store.client().await;
        let guard = client.mutex("m").lock().await.unwrap();
        let waiter = Taker::spawn(TAKER, &url, "m", &[]);
        let dir = client.directory().unwrap();
        let file = |entry: std::io::Result<std::fs::DirEntry>| {
            let path = entry.unwrap().path();
            (path.is_file() && path.file_name()?.to_str()?.starts_with("m-")).then_some(path)
        };
        let lock_file = || std::fs::read_dir(dir).unwrap().find_map(file);
        waiter_subscribed(&store).await;
        eventually("it stands still outside of the file", async || {
            waiter.pause();
            let outside = std::fs::File::open(lock_file().unwrap())
                .unwrap()
                .try_lock();
            if outside.is_err() {
                waiter.resume();
            }
            outside.is_ok()
        })
        .await;
        guard.release().await.unwrap();
        assert!(lock_file().is_some(), "the waiter is still in the table");
        waiter.kill().await;
        store.client().await;
        assert_eq!(lock_file(), None);
    })
    .await;
}

#[tokio::test]
async fn processes_killed_while_they_contend_leave_a_sound_directory() {
    let store = Backend::start(Kind::Local).await;
    let url = store.url().unwrap();
    let mut random = Random::seeded("processes_killed_while_they_contend");
    let work = tempfile::tempdir().unwrap();
    let file = |name: &str| work.path().join(name).display().to_string();
    let locks = [("m", file("m"), None), ("f", file("f"), Some("--fenced"))];
    let spawn = |(name, file, fenced): &(&str, String, Option<&str>)| {
        let mut options = vec!["--loop", "--work", file.as_str()];
        options.extend(fenced);
        Taker::spawn(TAKER, &url, name, &options)
    };
    let mut takers: Vec<_> = (0..6).map(|index| spawn(&locks[index % 2])).collect();
    for taker in &mut takers {
        assert_eq!(taker.line().await, "looping");
    }
    let soak_end = Instant::now() + soak(Duration::ZERO);
    for _ in (0_u64..).take_while(|kills| *kills < 40 || Instant::now() < soak_end) {
        sleep(random.up_to(Duration::from_millis(60))).await;
        let index = usize::try_from(random.between(0, 6)).unwrap();
        // One that met another at its work has ended.
        assert!(takers.iter_mut().all(Taker::is_running));
        let next = spawn(&locks[index % 2]);
        std::mem::replace(&mut takers[index], next).kill().await;
        // Readable at any moment, by anybody.
        let client = store.client().await;
        client.list("*").await.unwrap();
    }
    // Those that live go on.
    for lock in &locks {
        assert_eq!(spawn(lock).line().await, "looping");
    }
    assert!(takers.iter_mut().all(Taker::is_running));
    for taker in takers {
        taker.kill().await;
    }
    let fresh = store.client().await;
    takes_over(&fresh).await;
    assert_eq!(fresh.list("*").await.unwrap(), []);
}

/// A semaphore of so many permits.
async fn semaphore(store: &Backend, permits: u64) -> PermitSemaphore {
    let semaphore = store.client().await.permit_semaphore("s");
    semaphore.set_permits(permits).await.unwrap();
    semaphore
}

#[tokio::test]
async fn the_permit_of_a_holder_that_is_killed_comes_back() {
    for (kind, ttl) in STORES {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let semaphore = semaphore(&store, 2).await;
        let kept = semaphore.acquire().await.unwrap();
        let options = ["--permit", "--ttl", ttl];
        let mut first = Taker::spawn(TAKER, &url, "s", &options);
        first.held().await;
        assert!(semaphore.try_acquire().await.unwrap().is_none());
        let mut second = Taker::spawn(TAKER, &url, "s", &options);
        waiter_subscribed(&store).await;
        if let Backend::Redis(server) = &store {
            let earliest = ["ZRANGE", "{s}:timeout", "0", "0", "WITHSCORES"];
            let (_, expiry): (Vec<u8>, u64) = server.query(&earliest).await;
            let (seconds, micros): (u64, u64) = server.query(&["TIME"]).await;
            let left = expiry.saturating_sub(seconds * 1_000 + micros / 1_000);
            assert!(left <= ttl.parse().unwrap(), "{left}");
        }
        first.kill().await;
        second.held().await;
        second.release().await;
        kept.release().await.unwrap();
        assert_eq!(semaphore.available_permits().await.unwrap(), 2);
    }
}

#[tokio::test]
async fn a_holder_that_stands_still_on_one_machine_keeps_its_permit() {
    let store = Backend::start(Kind::Local).await;
    let semaphore = semaphore(&store, 1).await;
    let options = ["--permit", "--ttl", "2000"];
    let mut stopped = Taker::spawn(TAKER, &store.url().unwrap(), "s", &options);
    stopped.held().await;
    stopped.pause();
    let wait = Duration::from_secs(3);
    assert!(semaphore.try_acquire_for(wait).await.unwrap().is_none());
    stopped.resume();
    stopped.kill().await;
    semaphore.acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn never_more_than_the_permits_are_at_work_while_holders_are_killed() {
    const PERMITS: u64 = 2;
    for (kind, ttl) in STORES {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let semaphore = semaphore(&store, PERMITS).await;
        let dir = tempfile::tempdir().unwrap();
        let work = dir.path().join("work").display().to_string();
        let of = PERMITS.to_string();
        let options = [
            "--permit", "--ttl", ttl, "--loop", "--work", &work, "--of", &of,
        ];
        let spawn = || Taker::spawn(TAKER, &url, "s", &options);
        let mut random = Random::seeded("never_more_than_the_permits_are_at_work");
        let mut takers: Vec<_> = (0..4).map(|_| spawn()).collect();
        for taker in &mut takers {
            assert_eq!(taker.line().await, "looping");
        }
        let soak_end = Instant::now() + soak(Duration::ZERO);
        for _ in (0_u64..).take_while(|kills| *kills < 20 || Instant::now() < soak_end) {
            sleep(random.up_to(Duration::from_millis(200))).await;
            let at = usize::try_from(random.between(0, 4)).unwrap();
            std::mem::replace(&mut takers[at], spawn()).kill().await;
            assert!(takers.iter_mut().all(Taker::is_running), "{kind:?}");
        }
        for taker in takers {
            taker.kill().await;
        }
        // Nothing is lost, and nothing is there twice.
        let all = u16::try_from(PERMITS).unwrap();
        let last = step("the permits", semaphore.acquire_many(all)).await;
        assert!(semaphore.try_acquire().await.unwrap().is_none());
        last.unwrap().release().await.unwrap();
        assert_eq!(semaphore.permits().await.unwrap(), 2);
    }
}

#[tokio::test]
async fn a_writer_takes_over_from_either_side_that_is_killed() {
    for (kind, ttl) in STORES {
        for side in ["--read", "--write"] {
            let store = Backend::start(kind).await;
            let url = store.url().unwrap();
            let mut first = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl, side]);
            first.held().await;
            let client = store.client().await;
            assert!(client.rw_lock("m").try_write().await.unwrap().is_none());
            let mut second = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl, "--write"]);
            waiter_subscribed(&store).await;
            assert_expires_within(&store, "m", ttl).await;
            first.kill().await;
            second.held().await;
            second.release().await;
        }
    }
}

#[tokio::test]
async fn a_dead_reader_bars_writers_for_its_ttl_whatever_other_readers_do() {
    for (kind, ttl) in STORES {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut dead = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl, "--read"]);
        let hold = dead.held().await;
        let lock = store.client().await.rw_lock("m");
        let stays = lock.read().await.unwrap();
        dead.kill().await;
        if let Backend::Redis(server) = &store {
            let key = format!("{{m}}:{hold}:rwlock_timeout:1");
            eventually("the dead reader's lease expires", async || {
                lock.read().await.unwrap().release().await.unwrap();
                assert_expires_within(&store, &key, ttl).await;
                server.query::<u64>(&["EXISTS", &key]).await == 0
            })
            .await;
        }
        // The lock goes with the last one alive, although the dead one never gave back.
        stays.release().await.unwrap();
        let writer = lock.try_write().await.unwrap();
        writer.expect("nobody alive reads").release().await.unwrap();
    }
}

/// Who dies at the head of a fair queue keeps the next back for as long as a place is kept, and
/// until the next sign of life.
#[tokio::test]
async fn a_waiter_that_is_killed_at_the_head_of_a_fair_queue_is_passed_by() {
    for kind in [Kind::Redis, Kind::Local] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let client = store.client().await;
        let guard = client.fair_mutex("m").ttl(LONG).lock().await.unwrap();
        let begun = Instant::now();
        let head = Taker::spawn(TAKER, &url, "m", &["--fair"]);
        queued(&client, 1).await;
        let mutex = client.fair_mutex("m");
        let next = tokio::spawn(async move { mutex.lock().await.unwrap() });
        queued(&client, 2).await;
        head.kill().await;
        guard.release().await.unwrap();
        let next = step("the waiter", next).await.unwrap();
        let took = begun.elapsed();
        // The default waiter TTL is 5 s.
        assert!(took > Duration::from_millis(4_900), "{took:?}");
        next.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_holder_that_is_killed_leaves_a_fair_lock_to_the_first_who_waits() {
    for (kind, ttl) in STORES {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut holder = Taker::spawn(TAKER, &url, "m", &["--fair", "--ttl", ttl]);
        holder.held().await;
        let client = store.client().await;
        let mut waiters = vec![];
        for count in 1..=2 {
            let mutex = client.fair_mutex("m");
            waiters.push(tokio::spawn(async move { mutex.lock().await.unwrap() }));
            queued(&client, count).await;
        }
        assert_expires_within(&store, "m", ttl).await;
        holder.kill().await;
        let first = step("the waiter", waiters.remove(0)).await.unwrap();
        assert!(!waiters[0].is_finished());
        first.release().await.unwrap();
        let second = step("the waiter", waiters.remove(0)).await.unwrap();
        second.release().await.unwrap();
    }
}
