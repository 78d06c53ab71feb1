//! Regression tests for defects reported against other RedLock implementations.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold::{Answer, Client, Error, OptionalExtension, RedLock};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::tolerant::red_lock;
use leasehold_test::{
    DURABLE, Proxy, Random, Server, TTL, eventually, long_timeouts, step, within,
};
use tokio::time::{Instant, sleep};

const MILLI: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

async fn servers(count: usize, args: &[&str]) -> Vec<Server> {
    let mut servers = vec![];
    for _ in 0..count {
        servers.push(Server::start_with(args).await);
    }
    servers
}

async fn clients(urls: impl IntoIterator<Item = String>) -> Vec<Client> {
    let mut clients = vec![];
    for url in urls {
        clients.push(long_timeouts().connect(&url).await.unwrap());
    }
    clients
}

async fn count_with_lock(servers: &[Server]) -> usize {
    let mut count = 0;
    for server in servers {
        count += server.query::<usize>(&["EXISTS", "x"]).await;
    }
    count
}

/// Report: <https://github.com/go-redsync/redsync/issues/72>
#[tokio::test]
async fn a_lease_starts_before_the_first_request() {
    let servers = servers(3, &DURABLE).await;
    let mut proxies = vec![];
    for server in &servers {
        proxies.push(Proxy::start(server.port()).await);
    }
    let clients = clients(proxies.iter().map(Proxy::url)).await;
    let lock = red_lock(&clients, "x");
    lock.lock().await.unwrap().release().await.unwrap();
    for proxy in &proxies {
        proxy.set_flow(Direction::Replies, Flow::Delayed(400 * MILLI));
    }
    let guard = lock.clone().fixed_lease(SECOND * 10).lock().await.unwrap();
    eventually("all servers granted the lock", async || {
        guard.hold_ids().len() == 3
    })
    .await;
    let mut ends = vec![];
    for server in &servers {
        ends.push(server.query::<u64>(&["PTTL", "x"]).await);
    }
    let least = Duration::from_millis(ends.into_iter().min().unwrap());
    assert!(guard.lease().remaining() < least, "{guard:?}, {least:?}");
    guard.release().await.unwrap();
    // The lease expires before any reply arrives.
    let short = lock.fixed_lease(300 * MILLI);
    let refused = short.try_lock_for(SECOND).await.optional();
    assert!(refused.is_err(), "{refused:?}");
    eventually("no server has the lock", async || {
        count_with_lock(&servers).await == 0
    })
    .await;
}

/// Report: <https://github.com/go-redsync/redsync/pull/147>
#[tokio::test]
async fn rolling_restarts_with_data_loss_are_reported_as_a_loss() {
    let mut servers = servers(5, &[]).await;
    let urls = || servers.iter().map(Server::url);
    let (one, two) = (clients(urls()).await, clients(urls()).await);
    let lock = |clients: &[Client]| RedLock::new(clients, "x").longest_lease(SECOND * 4);
    // The servers started at different times. Wait until each one counts towards a quorum.
    for client in one.chunks(1) {
        let single = lock(client).ttl(TTL);
        let guard = step("the server to count", single.lock()).await.unwrap();
        guard.release().await.unwrap();
    }
    let fixed = lock(&one).fixed_lease(SECOND * 4);
    let guard = within("the servers to count", fixed.lock()).await.unwrap();
    eventually("all servers granted the lock", async || {
        guard.hold_ids().len() == 5
    })
    .await;
    for server in &mut servers[..2] {
        server.restart().await;
        guard.extend(SECOND * 4).await.unwrap();
        let other = lock(&two).ttl(SECOND).try_lock().await.optional();
        assert!(!matches!(other, Ok(Some(_))), "{other:?}");
    }
    servers[2].restart().await;
    let extended = guard.extend(SECOND * 4).await;
    assert!(matches!(extended, Err(Error::Lost(_))), "{extended:?}");
    let other = lock(&two).ttl(SECOND).try_lock().await.optional();
    assert!(!matches!(other, Ok(Some(_))), "{other:?}");
}

/// Report: <https://github.com/samcook/RedLock.net/pull/64>
#[tokio::test]
async fn no_renewal_follows_a_release() {
    let servers = servers(3, &DURABLE).await;
    let urls = || servers.iter().map(Server::url);
    let (one, two) = (clients(urls()).await, clients(urls()).await);
    let mut random = Random::seeded("renewal after a release");
    // Each lock is released at about the time of its first renewal.
    let holds = (0..40).map(|number| (number, TTL / 3 - 10 * MILLI + random.up_to(20 * MILLI)));
    let rounds = holds.map(async |(number, hold)| {
        sleep(number * 10 * MILLI).await;
        let name = format!("x{number}");
        let guard = red_lock(&one, &name).ttl(TTL).lock().await.unwrap();
        sleep(hold).await;
        guard.release().await.unwrap();
        let next = red_lock(&two, &name).try_lock().await.optional().unwrap();
        next.expect("a majority of the servers is free")
            .release()
            .await
            .unwrap();
    });
    within("the rounds", join_all(rounds)).await;
    for server in &servers {
        eventually("no server has the lock", async || {
            server.keys().await.is_empty()
        })
        .await;
    }
}

/// Report: <https://github.com/leandromoreira/redlock-rb/issues/129>
#[tokio::test]
async fn one_failing_server_is_outvoted_and_two_are_reported() {
    let servers = servers(3, &DURABLE).await;
    let clients = clients(servers.iter().map(Server::url)).await;
    let lock = red_lock(&clients, "x");
    let fixed = lock.clone().fixed_lease(SECOND * 5);
    servers[2].query::<()>(&["SET", "x", "no lock"]).await;
    let guard = fixed.lock().await.unwrap();
    guard.extend(SECOND * 9).await.unwrap();
    guard.release().await.unwrap();
    servers[1].query::<()>(&["SET", "x", "no lock"]).await;
    let refused = lock.lock().await.unwrap_err();
    let Error::NoQuorum(failure) = &refused else {
        panic!("{refused}");
    };
    let answers = failure.answers();
    let wrong = |answer: &&Answer| matches!(answer, Answer::Failed(Error::Protocol(_)));
    assert_eq!(answers.iter().filter(wrong).count(), 2, "{refused}");
    assert!(!refused.is_retryable());
    let gone = async || count_with_lock(&servers[..1]).await == 0;
    eventually("the first server's grant is released", gone).await;
}

/// Derived from fixes in rslock, node-redlock and redislock.
#[tokio::test(start_paused = true)]
async fn extreme_durations_neither_panic_nor_exceed_the_wait_timeout() {
    let memories = [(); 3].map(|()| leasehold::Memory::new());
    let clients = || {
        memories
            .each_ref()
            .map(|memory| Client::builder().memory(memory))
    };
    let (holder, waiter) = (clients(), clients());
    let _held = RedLock::new(&holder, "x").lock().await.unwrap();
    let times = [
        Duration::ZERO,
        MILLI,
        2 * MILLI,
        10 * MILLI,
        90 * SECOND,
        Duration::MAX,
    ];
    for lease in times {
        for timeout in times {
            let lock = RedLock::new(&waiter, "x").longest_lease(Duration::MAX);
            let lock = lock.fixed_lease(lease).answer_timeout(timeout);
            for wait in [Duration::ZERO, MILLI, 100 * MILLI, 40 * SECOND] {
                let begun = Instant::now();
                let result = lock.try_lock_for(wait).await.optional();
                assert!(!matches!(result, Ok(Some(_))), "{lease:?} {result:?}");
                assert!(begun.elapsed() <= wait + MILLI, "{:?}", begun.elapsed());
            }
        }
    }
}

/// Report: <https://github.com/mike-marcacci/node-redlock/issues/313>
#[tokio::test]
async fn a_release_after_expiry_terminates() {
    let mut servers = servers(3, &DURABLE).await;
    let clients = clients(servers.iter().map(Server::url)).await;
    let lock = RedLock::new(&clients, "x").fixed_lease(200 * MILLI);
    for _ in 0..2 {
        let guard = lock.lock().await.unwrap();
        sleep(500 * MILLI).await;
        let released = step("the release", guard.release()).await;
        assert!(matches!(released, Err(Error::Lost(_))), "{released:?}");
        servers[0].kill();
    }
}
