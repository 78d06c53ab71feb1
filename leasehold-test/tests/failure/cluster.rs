//! A client of a cluster, whose slots move and whose masters die.

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Error, LeaseState, Refusal};
use leasehold_test::{
    Cluster, DURABLE, HANG, LONG, Port, Server, eventually, long_timeouts, step, within,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::support::connect;

/// A waiter that depends on the periodic slot refresh needs about 5 s per migration, so the waits
/// for this many migrations would add up to more than [`HANG`].
const MIGRATIONS: usize = 8;

async fn client(cluster: &Cluster) -> Client {
    connect(&cluster.url()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_of_all_slots_exclude_and_wake() {
    let cluster = Cluster::start().await;
    let (one, two) = (client(&cluster).await, client(&cluster).await);
    let mut waiting = JoinSet::new();
    let mut guards = vec![];
    for number in 0..40 {
        let name = format!("lock:{number}");
        guards.push(one.mutex(&name).ttl(LONG).lock().await.unwrap());
        assert!(two.mutex(&name).try_lock().await.unwrap().is_none());
        let mutex = two.mutex(&name);
        waiting.spawn(async move { mutex.lock().await.unwrap() });
    }
    eventually("all listen", async || stats(&two).live == 40).await;
    let listed = one.list("lock:*").await.unwrap();
    assert_eq!(listed.len(), 40);
    // A slow subscription also counts as a timer wake-up.
    let timer_wakeups = stats(&two).woken_by_timer;
    for guard in guards {
        guard.release().await.unwrap();
    }
    let held = step("the waiters", waiting.join_all()).await;
    assert_eq!(held.len(), 40);
    assert_eq!(stats(&two).woken_by_timer, timer_wakeups);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_master_is_followed_and_the_others_go_on() {
    let mut cluster = Cluster::start().await;
    let client = client(&cluster).await;
    let before = cluster.master_of("x", None).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    cluster.servers[before].is_replicated_to(1).await;
    cluster.servers[before].kill();
    assert_ne!(cluster.master_of("b", Some(before)).await, before);
    let other = step("the lock", client.mutex("b").lock()).await.unwrap();
    other.release().await.unwrap();
    // That did not need the failover, which starts only below.
    assert_eq!(cluster.master_of("x", Some(before)).await, before);
    cluster.has_another_master_than(before, "x").await;
    eventually("the hold is certain again", async || {
        guard.lease().state() == LeaseState::Held
    })
    .await;
    guard.release().await.unwrap();
    let next = within("a lock", client.mutex("x").lock()).await.unwrap();
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slots_that_move_take_holds_and_waiters_along() {
    let cluster = Cluster::start().await;
    let (one, two) = (client(&cluster).await, client(&cluster).await);
    let from = cluster.master_of("x", None).await;
    let mut waited = Duration::ZERO;
    for round in 1..=MIGRATIONS {
        let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
        let mutex = two.mutex("x");
        let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
        eventually("it listens", async || stats(&two).live == 1).await;
        cluster.move_slot("x", (from + round) % 3).await;
        assert!(one.mutex("x").try_lock().await.unwrap().is_none());
        guard.release().await.unwrap();
        let released = Instant::now();
        let next = step("the waiter", waiting).await.unwrap();
        waited += released.elapsed();
        next.release().await.unwrap();
    }
    assert!(waited < HANG, "{waited:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_release_while_a_slot_is_open_is_not_slept_through() {
    let cluster = Cluster::start().await;
    let mut waited = Duration::ZERO;
    for _ in 0..MIGRATIONS {
        // New clients: one that has seen an open slot refreshes more often.
        let (one, two) = (client(&cluster).await, client(&cluster).await);
        let from = cluster.master_of("x", None).await;
        let to = (from + 1) % 3;
        let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
        let mutex = two.mutex("x");
        let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
        eventually("it listens", async || stats(&two).live == 1).await;
        cluster.begin_move("x", from, to).await;
        // Whoever asks now is sent on, and knows that it listens at the wrong place.
        assert!(two.mutex("x").try_lock().await.unwrap().is_none());
        guard.release().await.unwrap();
        let released = Instant::now();
        let next = step("the waiter", waiting).await.unwrap();
        waited += released.elapsed();
        cluster.end_move("x", from, to).await;
        next.release().await.unwrap();
    }
    assert!(waited < HANG, "{waited:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_that_the_next_master_does_not_have_is_lost() {
    let mut cluster = Cluster::start().await;
    let client = client(&cluster).await;
    let before = cluster.master_of("x", None).await;
    // The replica hears nothing of it: its connection is gone, and it makes no other one.
    cluster.servers[before + 3].pause();
    let cut = ["CLIENT", "KILL", "TYPE", "replica"];
    cluster.servers[before].query::<u64>(&cut).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    cluster.servers[before].kill();
    cluster.servers[before + 3].resume();
    cluster.has_another_master_than(before, "x").await;
    step("the loss", guard.lost()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ps_08_names_of_a_master_that_was_away_are_woken_when_it_is_back() {
    const NAMES: usize = 30;
    let mut cluster = Cluster::start_with(3, &DURABLE).await;
    let (one, two) = (client(&cluster).await, client(&cluster).await);
    let away = cluster.master_of("x", None).await;
    // Without a replica nobody takes over.
    cluster.servers[away + 3].kill();
    let name = |number: usize| format!("{{x}}:{number}");
    let mut guards = vec![];
    for number in 0..NAMES {
        let mutex = one.mutex(&name(number)).fixed_lease(LONG);
        guards.push(mutex.lock().await.unwrap());
    }
    cluster.servers[away].kill();
    for _ in 0..2 {
        let mut waits = JoinSet::new();
        for number in 0..NAMES {
            let mutex = two.mutex(&name(number));
            let wait = Duration::from_millis(500);
            waits.spawn(async move { mutex.try_lock_for(wait).await.map(|got| got.is_some()) });
        }
        let answers = step("the waiters", waits.join_all()).await;
        assert!(
            answers.iter().all(|got| !matches!(got, Ok(true))),
            "{answers:?}"
        );
    }
    cluster.servers[away].restart().await;
    let mut waiting = JoinSet::new();
    for number in 0..NAMES {
        let mutex = two.mutex(&name(number));
        waiting.spawn(async move { mutex.lock().await.unwrap() });
    }
    eventually("all listen", async || stats(&two).live == NAMES).await;
    for guard in guards {
        guard.release().await.unwrap();
    }
    assert_eq!(step("the waiters", waiting.join_all()).await.len(), NAMES);
}

#[tokio::test]
async fn a_server_without_a_cluster_and_one_of_a_cluster_are_told_apart() {
    let server = Server::start().await;
    let url = server.url().replace("redis:", "redis-cluster:");
    let error = Client::connect(&url).await.unwrap_err();
    assert!(matches!(error, Error::Config(_)), "{error:?}");
    let cluster = Cluster::start().await;
    let client = connect(&cluster.servers[0].url()).await;
    let mut refused = 0;
    for name in ["a", "b", "c", "d", "e", "f"] {
        match client.mutex(name).try_lock().await {
            Ok(guard) => drop(guard),
            Err(Error::Config(words)) => {
                assert!(words.contains("redis-cluster:"), "{words}");
                refused += 1;
            }
            Err(error) => panic!("{error:?}"),
        }
    }
    assert!(refused > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_sleeps_while_a_slot_is_open_is_woken() {
    let cluster = Cluster::start().await;
    let (one, two) = (client(&cluster).await, client(&cluster).await);
    let from = cluster.master_of("x", None).await;
    let to = (from + 1) % 3;
    let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
    let mutex = two.mutex("x");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    eventually("it listens", async || stats(&two).live == 1).await;
    cluster.begin_move("x", from, to).await;
    // It looks for itself now and then, and not without a pause.
    let asked = async || cluster.servers[to].calls("evalsha").await;
    let before = asked().await;
    eventually("it looks", async || asked().await > before + 2).await;
    let (begun, before) = (Instant::now(), asked().await);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let often = (asked().await - before) as f64 / begun.elapsed().as_secs_f64();
    assert!(often < 20.0, "it looks {often} times a second");
    // It is announced where the key is now, and nobody listens there.
    guard.release().await.unwrap();
    let next = step("the waiter", waiting).await.unwrap();
    cluster.end_move("x", from, to).await;
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_hangs_is_left_as_soon_as_there_is_another() {
    let cluster = Cluster::start().await;
    let client = client(&cluster).await;
    let before = cluster.master_of("x", None).await;
    cluster.servers[before].pause();
    let mutex = client.mutex("x");
    let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
    // The late reply triggers these refreshes: ten periodic ones would take 50 s.
    let other = &cluster.servers[(before + 1) % 3];
    let refreshes = async || other.calls("cluster|slots").await;
    let target = refreshes().await + 10;
    eventually("the client refreshes the slots", async || {
        refreshes().await >= target
    })
    .await;
    cluster.has_another_master_than(before, "x").await;
    let guard = step("the waiter", waiting).await.unwrap();
    cluster.servers[before].resume();
    guard.release().await.unwrap();
}

/// Two servers send everybody to each other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cl_03_servers_that_disagree_are_not_followed_for_ever() {
    let cluster = Cluster::start().await;
    let client = client(&cluster).await;
    let from = cluster.master_of("x", None).await;
    cluster.disown("x", from, (from + 1) % 3).await;
    let wait = Duration::from_secs(2);
    let answer = step("the timeout", client.mutex("x").try_lock_for(wait)).await;
    assert!(answer.is_err(), "{answer:?}");
    let mut sent = 0;
    for server in &cluster.servers {
        let info: String = server.query(&["INFO", "errorstats"]).await;
        let moved = info
            .lines()
            .find_map(|line| line.strip_prefix("errorstat_MOVED:count="));
        sent += moved.map_or(0, |count| count.parse::<u64>().unwrap());
    }
    assert!((1..200).contains(&sent), "sent on {sent} times");
}

/// As behind a proxy that shows one server.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cl_04_holds_of_many_slots_are_renewed_where_one_server_is_seen() {
    let cluster = Cluster::start_with(1, &[]).await;
    let client = connect(&cluster.servers[0].url()).await;
    let ttl = Duration::from_secs(3);
    let mut guards = vec![];
    for number in 0..50 {
        let mutex = client.mutex(&format!("lock:{number}")).ttl(ttl);
        guards.push(mutex.lock().await.unwrap());
    }
    tokio::time::sleep(ttl + ttl / 2).await;
    for guard in guards {
        guard.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cl_06_a_silent_master_blocks_its_own_slots_only() {
    let cluster = Cluster::start().await;
    let silent = cluster.master_of("x", None).await;
    // Nobody takes over.
    cluster.servers[silent + 3].pause();
    cluster.servers[silent].pause();
    // Connecting waits one response timeout for the paused master, but not the connect timeout.
    let builder = long_timeouts().response_timeout(Duration::from_secs(3));
    let client = step("the connection", builder.connect(&cluster.url()))
        .await
        .unwrap();
    let mutex = client.mutex("x");
    let wait = Duration::from_secs(1);
    let vain = tokio::spawn(async move { mutex.try_lock_for(wait).await });
    for name in ["b", "c"] {
        assert_ne!(cluster.master_of(name, Some(silent)).await, silent);
        let guard = step("the lock", client.mutex(name).lock()).await.unwrap();
        guard.release().await.unwrap();
    }
    assert!(step("the timeout", vain).await.unwrap().is_err());
    let owner = client.owner();
    let mutex = client.mutex("x").owner(&owner);
    let again = mutex.clone();
    let waiting = tokio::spawn(async move { again.lock().await.unwrap() });
    cluster.servers[silent].resume();
    cluster.servers[silent + 3].resume();
    let guard = within("a lock", waiting).await.unwrap();
    assert_eq!(mutex.hold_count(&owner).await.unwrap(), 1);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn au_04_a_right_that_a_cluster_does_not_give_is_named() {
    let cluster = Cluster::start().await;
    for server in &cluster.servers {
        let set = ["ACL", "SETUSER", "default", "-cluster"];
        server.query::<()>(&set).await;
    }
    let error = Client::connect(&cluster.url()).await.unwrap_err();
    let told =
        matches!(&error, Error::Refused(Refusal::Permission(words)) if words.contains("cluster"));
    assert!(told, "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_latch_whose_name_has_braces_wakes_who_waits() {
    let cluster = Cluster::start().await;
    let (one, two) = (client(&cluster).await, client(&cluster).await);
    let name = "order:{7}:parts";
    assert!(one.latch(name).try_set(1).await.unwrap());
    let latch = two.latch(name);
    let waiting = tokio::spawn(async move { latch.wait().await });
    eventually("it listens", async || stats(&two).live == 1).await;
    let timer_wakeups = stats(&two).woken_by_timer;
    one.latch(name).count_down().await.unwrap();
    step("the waiter", waiting).await.unwrap().unwrap();
    assert_eq!(stats(&two).woken_by_timer, timer_wakeups);
}

/// A client in another language may have been told to announce in the other way.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_sides_hear_each_other_by_either_way_to_announce() {
    let cluster = Cluster::start().await;
    let master = cluster.master_of("x", None).await;
    let server = &cluster.servers[master];
    for (sharded, publish) in [(true, "SPUBLISH"), (false, "PUBLISH")] {
        let client = async || {
            let builder = long_timeouts().sharded_pubsub(sharded);
            builder.connect(&cluster.url()).await.unwrap()
        };
        let (one, two) = (client().await, client().await);
        #[expect(clippy::async_yields_async, reason = "the caller joins the task later")]
        let wait = async || {
            eventually("the last waiter has unsubscribed", async || {
                server.channels().await.is_empty()
            })
            .await;
            let before = server.calls("hlen").await;
            let mutex = two.mutex("x");
            let waiting = tokio::spawn(async move { mutex.lock().await.unwrap() });
            eventually("it has subscribed", async || stats(&two).live == 1).await;
            // Each finds the lock busy twice: before and after it listens.
            let found_busy = async || server.calls("hlen").await >= before + 2;
            eventually("it sleeps", found_busy).await;
            waiting
        };
        let guard = one.mutex("x").ttl(LONG).lock().await.unwrap();
        let waiting = wait().await;
        guard.release().await.unwrap();
        let next = step("the waiter", waiting).await.unwrap();
        next.release().await.unwrap();

        let foreign = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1";
        server.query::<u64>(&["HSET", "x", foreign, "1"]).await;
        server.query::<u64>(&["PEXPIRE", "x", "600000"]).await;
        let waiting = wait().await;
        server.query::<u64>(&["DEL", "x"]).await;
        let channel = "redisson_lock__channel:{x}";
        server.query::<u64>(&[publish, channel, "0"]).await;
        let next = step("the waiter", waiting).await.unwrap();
        next.release().await.unwrap();
        assert_eq!(stats(&two).woken_by_message, 2);
    }
}

#[tokio::test]
async fn servers_are_reached_where_the_map_of_addresses_says() {
    // The server announces an address at which nothing listens.
    let closed = Port::reserve();
    let port = closed.number().to_string();
    let announce = [
        "--cluster-announce-ip",
        "127.0.0.99",
        "--cluster-announce-port",
        &port,
    ];
    let server = Cluster::of_one(&announce).await;
    let url = server.url().replace("redis:", "redis-cluster:");
    let place = format!("127.0.0.1:{}", server.port());
    let lost = long_timeouts().call_timeout(Duration::from_millis(500));
    let lost = lost.connect(&url).await.unwrap();
    let error = lost.mutex("x").try_lock().await.unwrap_err();
    assert!(matches!(error, Error::Unavailable { .. }), "{error:?}");
    let mapped = long_timeouts().map_addresses([(&format!("127.0.0.99:{port}"), &place)]);
    let client = mapped.connect(&url).await.unwrap();
    let guard = client.mutex("x").try_lock().await.unwrap().unwrap();
    guard.release().await.unwrap();
    let error = long_timeouts()
        .map_addresses([("a", "b:c")])
        .connect(&url)
        .await;
    assert!(matches!(error, Err(Error::Config(_))), "{error:?}");
}

#[tokio::test]
async fn a_server_is_called_as_it_wants_clients_to_call_it() {
    for (of, name, address) in [
        ("ip", "127.0.0.99", "127.0.0.1"),
        ("hostname", "localhost", "127.0.0.99"),
        ("unknown-endpoint", "127.0.0.99", "127.0.0.99"),
    ] {
        let server = Cluster::of_one(&[
            "--cluster-preferred-endpoint-type",
            of,
            "--cluster-announce-hostname",
            name,
            "--cluster-announce-ip",
            address,
        ])
        .await;
        let url = server.url().replace("redis:", "redis-cluster:");
        let client = connect(&url).await;
        let guard = within(of, client.mutex("x").lock()).await.unwrap();
        guard.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slot_that_moves_to_a_server_without_a_host_is_followed() {
    let args = ["--cluster-preferred-endpoint-type", "unknown-endpoint"];
    let cluster = Cluster::start_with(3, &args).await;
    let client = client(&cluster).await;
    let guard = client.mutex("x").ttl(LONG).lock().await.unwrap();
    let from = cluster.master_of("x", None).await;
    cluster.move_slot("x", (from + 1) % 3).await;
    assert!(client.mutex("x").try_lock().await.unwrap().is_none());
    guard.release().await.unwrap();
}
