//! Processes that are stopped and killed while they hold.

use std::time::Duration;

use leasehold::{Client, PermitSemaphore};
use leasehold_test::{Backend, Kind, Random, Taker, soak, within};
use tokio::time::{Instant, sleep};

const TAKER: &str = env!("CARGO_BIN_EXE_taker");
const ROUNDS: usize = 20;

/// Kills a process in the midst of its lock and unlock loops; then `next` wants the lock.
async fn killed_at_a_random_moment(url: &str, random: &mut Random, ttl: &str) {
    let mut taker = Taker::spawn(TAKER, url, "m", &["--ttl", ttl, "--loop"]);
    assert_eq!(taker.line().await, "looping");
    sleep(random.up_to(Duration::from_millis(20))).await;
    taker.kill().await;
}

/// Takes the lock, and says how long it took.
async fn takes_over(client: &Client) -> Duration {
    let begun = Instant::now();
    let guard = client.mutex("m").lock().await.unwrap();
    let took = begun.elapsed();
    guard.release().await.unwrap();
    took
}

#[tokio::test]
async fn after_a_kill_on_a_server_the_next_gets_the_lock_within_the_ttl() {
    let store = Backend::start(Kind::Redis).await;
    let url = store.url().unwrap();
    let mut random = Random::seeded("after_a_kill_on_a_server");
    let next = store.client().await;
    let Backend::Redis(server) = &store else {
        unreachable!("it was asked for");
    };
    for round in 0..ROUNDS {
        killed_at_a_random_moment(&url, &mut random, "1500").await;
        let left: i64 = server.query(&["PTTL", "m"]).await;
        assert!(left == -2 || (0..=1_500).contains(&left), "{round} {left}");
        let took = takes_over(&next).await;
        let bound = Duration::from_millis(1_500) + store.slack();
        assert!(took < bound, "{round} {took:?}");
    }
}

#[tokio::test]
async fn after_a_kill_on_one_machine_the_next_gets_the_lock_at_once() {
    let store = Backend::start(Kind::Local).await;
    let url = store.url().unwrap();
    let mut random = Random::seeded("after_a_kill_on_one_machine");
    let next = store.client().await;
    for round in 0..ROUNDS {
        killed_at_a_random_moment(&url, &mut random, "30000").await;
        let took = takes_over(&next).await;
        assert!(took < Duration::from_secs(1), "{round} {took:?}");
    }
}

#[tokio::test]
async fn a_waiter_takes_over_from_a_holder_that_is_killed() {
    for (kind, ttl, bound) in [
        (Kind::Redis, "1500", Duration::from_millis(1_500)),
        (Kind::Local, "30000", Duration::from_millis(500)),
    ] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut first = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl]);
        let hold = first.held().await;
        let mut second = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl]);
        let client = store.client().await;
        let status = client.mutex("m").status().await.unwrap().unwrap();
        assert_eq!(status.holders[0].hold.as_str(), hold);
        sleep(Duration::from_millis(300)).await;
        let begun = Instant::now();
        first.kill().await;
        second.held().await;
        let took = begun.elapsed();
        assert!(took < bound + store.slack(), "{kind:?} {took:?}");
        second.release().await;
    }
}

#[tokio::test]
async fn a_waiter_in_another_process_is_woken_by_a_release() {
    for kind in [Kind::Redis, Kind::Local] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut first = Taker::spawn(TAKER, &url, "m", &[]);
        first.held().await;
        let mut second = Taker::spawn(TAKER, &url, "m", &[]);
        sleep(Duration::from_millis(300)).await;
        let begun = Instant::now();
        first.release().await;
        second.held().await;
        assert!(begun.elapsed() < store.slack(), "{kind:?}");
    }
}

#[tokio::test]
async fn a_holder_that_stood_still_past_its_lease_says_lost_first() {
    let store = Backend::start(Kind::Redis).await;
    let url = store.url().unwrap();
    let mut stopped = Taker::spawn(TAKER, &url, "m", &["--ttl", "1500"]);
    stopped.held().await;
    stopped.pause();
    let begun = Instant::now();
    let client = store.client().await;
    let guard = within("the next", client.mutex("m").lock()).await.unwrap();
    let bound = Duration::from_millis(1_500) + store.slack();
    assert!(begun.elapsed() < bound);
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
    let client = store.client().await;
    let (ttl, silence) = (Duration::from_secs(20), Duration::from_secs(1));
    server.pause();
    let mutex = client.mutex("m").fixed_lease(ttl);
    let (guard, ()) = tokio::join!(mutex.lock(), async {
        sleep(silence).await;
        server.resume();
    });
    // The server counts from when it ran the request, the holder from when it asked.
    let guard = guard.unwrap();
    let left = guard.lease().remaining();
    assert!(left <= ttl - silence - ttl / 100, "{left:?}");
    assert!(mutex.remaining().await.unwrap().unwrap() > ttl - silence);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_grant_that_comes_after_its_lease_is_given_back_at_once() {
    let store = Backend::start(Kind::Redis).await;
    let Backend::Redis(server) = &store else {
        unreachable!("it was asked for");
    };
    let client = store.client().await;
    let (lease, silence) = (Duration::from_millis(1_500), Duration::from_millis(1_800));
    server.pause();
    let mutex = client.mutex("m").fixed_lease(lease);
    let (guard, resumed) = tokio::join!(mutex.lock(), async {
        sleep(silence).await;
        server.resume();
        Instant::now()
    });
    // The server has only begun to count: left alone, the first grant would last for a lease.
    let took = resumed.elapsed();
    assert!(took < lease * 2 / 3, "{took:?}");
    guard.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn a_holder_that_stands_still_on_one_machine_keeps_the_lock() {
    let store = Backend::start(Kind::Local).await;
    let url = store.url().unwrap();
    let mut stopped = Taker::spawn(TAKER, &url, "m", &["--ttl", "900"]);
    let hold = stopped.held().await;
    stopped.pause();
    let client = store.client().await;
    let wait = Duration::from_millis(2_000);
    let taken = client.mutex("m").try_lock_for(wait).await.unwrap();
    assert!(taken.is_none());
    let status = client.mutex("m").status().await.unwrap().unwrap();
    assert_eq!(status.holders[0].hold.as_str(), hold);
    stopped.resume();
    stopped.kill().await;
    assert!(takes_over(&client).await < Duration::from_secs(1));
}

#[tokio::test]
async fn a_waiter_that_is_killed_is_forgotten_by_the_next_client_that_opens() {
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
    leasehold_test::eventually("it listens", async || {
        let text = std::fs::read(lock_file().unwrap()).unwrap();
        String::from_utf8_lossy(&text).contains(".sock")
    })
    .await;
    leasehold_test::eventually("it stands still outside of the file", async || {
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
    let (begun, time) = (Instant::now(), soak(Duration::from_secs(4)));
    while begun.elapsed() < time {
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
    let took = takes_over(&fresh).await;
    assert!(took < Duration::from_secs(1), "{took:?}");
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
    for (kind, ttl, bound) in [
        (Kind::Redis, "1500", Duration::from_millis(1_500)),
        (Kind::Local, "30000", Duration::from_millis(500)),
    ] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let semaphore = semaphore(&store, 2).await;
        let kept = semaphore.acquire().await.unwrap();
        let options = ["--permit", "--ttl", ttl];
        let mut first = Taker::spawn(TAKER, &url, "s", &options);
        first.held().await;
        assert!(semaphore.try_acquire().await.unwrap().is_none());
        let mut second = Taker::spawn(TAKER, &url, "s", &options);
        sleep(Duration::from_millis(300)).await;
        let begun = Instant::now();
        first.kill().await;
        second.held().await;
        let took = begun.elapsed();
        assert!(took < bound + store.slack(), "{kind:?} {took:?}");
        second.release().await;
        kept.release().await.unwrap();
        assert_eq!(semaphore.available_permits().await.unwrap(), 2);
    }
}

#[tokio::test]
async fn a_holder_that_stands_still_on_one_machine_keeps_its_permit() {
    let store = Backend::start(Kind::Local).await;
    let semaphore = semaphore(&store, 1).await;
    let options = ["--permit", "--ttl", "600"];
    let mut stopped = Taker::spawn(TAKER, &store.url().unwrap(), "s", &options);
    stopped.held().await;
    stopped.pause();
    let wait = Duration::from_millis(1_500);
    assert!(semaphore.try_acquire_for(wait).await.unwrap().is_none());
    stopped.resume();
    stopped.kill().await;
    semaphore.acquire().await.unwrap().release().await.unwrap();
}

#[tokio::test]
async fn never_more_than_the_permits_are_at_work_while_holders_are_killed() {
    const PERMITS: u64 = 2;
    for (kind, ttl) in [(Kind::Redis, "1500"), (Kind::Local, "30000")] {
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
        let end = Instant::now() + soak(Duration::from_secs(4));
        while Instant::now() < end {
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
        let last = within("all permits", semaphore.acquire_many(all)).await;
        assert!(semaphore.try_acquire().await.unwrap().is_none());
        last.unwrap().release().await.unwrap();
        assert_eq!(semaphore.permits().await.unwrap(), 2);
    }
}

#[tokio::test]
async fn a_writer_takes_over_from_either_side_that_is_killed() {
    for (kind, ttl, bound) in [
        (Kind::Redis, "1500", Duration::from_millis(1_500)),
        (Kind::Local, "30000", Duration::from_millis(500)),
    ] {
        for side in ["--read", "--write"] {
            let store = Backend::start(kind).await;
            let url = store.url().unwrap();
            let mut first = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl, side]);
            first.held().await;
            let client = store.client().await;
            assert!(client.rw_lock("m").try_write().await.unwrap().is_none());
            let mut second = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl, "--write"]);
            sleep(Duration::from_millis(300)).await;
            let begun = Instant::now();
            first.kill().await;
            second.held().await;
            let took = begun.elapsed();
            assert!(took < bound + store.slack(), "{kind:?} {side} {took:?}");
            second.release().await;
        }
    }
}

#[tokio::test]
async fn a_dead_reader_bars_writers_for_its_ttl_whatever_other_readers_do() {
    for (kind, ttl, bound) in [
        (Kind::Redis, "2000", Duration::from_secs(2)),
        (Kind::Local, "30000", Duration::ZERO),
    ] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut dead = Taker::spawn(TAKER, &url, "m", &["--ttl", ttl, "--read"]);
        dead.held().await;
        let lock = store.client().await.rw_lock("m");
        let stays = lock.read().await.unwrap();
        let begun = Instant::now();
        dead.kill().await;
        while begun.elapsed() < bound {
            lock.read().await.unwrap().release().await.unwrap();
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
        let guard = client.fair_mutex("m").lock().await.unwrap();
        let head = Taker::spawn(TAKER, &url, "m", &["--fair"]);
        sleep(Duration::from_millis(500)).await;
        let mutex = client.fair_mutex("m");
        let next = tokio::spawn(async move { mutex.lock().await.unwrap() });
        sleep(Duration::from_millis(200)).await;
        head.kill().await;
        guard.release().await.unwrap();
        let begun = Instant::now();
        let next = within("the next", next).await.unwrap();
        let took = begun.elapsed();
        let bound = Duration::from_secs(5) * 4 / 3 + store.slack();
        assert!(took > Duration::from_secs(1) && took < bound, "{took:?}");
        next.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_holder_that_is_killed_leaves_a_fair_lock_to_the_first_who_waits() {
    for (kind, ttl, bound) in [
        (Kind::Redis, "1500", Duration::from_millis(1_500)),
        (Kind::Local, "30000", Duration::from_millis(500)),
    ] {
        let store = Backend::start(kind).await;
        let url = store.url().unwrap();
        let mut holder = Taker::spawn(TAKER, &url, "m", &["--fair", "--ttl", ttl]);
        holder.held().await;
        let client = store.client().await;
        let mut waiters = vec![];
        for _ in 0..2 {
            let mutex = client.fair_mutex("m");
            waiters.push(tokio::spawn(async move { mutex.lock().await.unwrap() }));
            sleep(Duration::from_millis(200)).await;
        }
        let begun = Instant::now();
        holder.kill().await;
        let first = within("the first", waiters.remove(0)).await.unwrap();
        let took = begun.elapsed();
        assert!(took < bound + store.slack(), "{kind:?} {took:?}");
        assert!(!waiters[0].is_finished());
        first.release().await.unwrap();
        let second = within("the second", waiters.remove(0)).await.unwrap();
        second.release().await.unwrap();
    }
}
