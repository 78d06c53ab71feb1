//! The Redis store against real servers, each test with one of its own.

#![expect(
    clippy::unwrap_used,
    reason = "the helpers of these tests are tests, too"
)]

mod refusals;

use std::time::Duration;

use leasehold::testing::stats;
use leasehold::{Client, Error, LeaseState};
use leasehold_test::proxy::{Aim, Point, Proxy, Then};
use leasehold_test::{HANG, LONG, Server, eventually, step, waiters_parked};
use redis::aio::MultiplexedConnection;
use redis::{FromRedisValue, RedisResult};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::support::raw_connection;

const MILLI: Duration = Duration::from_millis(1);

async fn client(server: &Server) -> Client {
    Client::connect(&server.url()).await.unwrap()
}

async fn raw(server: &Server) -> Raw {
    Raw::connect(&server.url()).await
}

/// A connection beside the client under test.
struct Raw(MultiplexedConnection);

impl Raw {
    async fn connect(url: &str) -> Self {
        Self(raw_connection(url).await)
    }

    async fn ask<T: FromRedisValue>(&mut self, words: &str) -> T {
        self.try_ask(words).await.unwrap()
    }

    async fn try_ask<T: FromRedisValue>(&mut self, words: &str) -> RedisResult<T> {
        let mut words = words.split_whitespace();
        let mut command = redis::cmd(words.next().unwrap());
        for word in words {
            command.arg(word);
        }
        command.query_async(&mut self.0).await
    }
}

fn waiter(client: &Client, name: &str) -> tokio::task::JoinHandle<leasehold::MutexGuard> {
    let mutex = client.mutex(name);
    tokio::spawn(async move { mutex.lock().await.unwrap() })
}

async fn subscribed(raw: &mut Raw, name: &str) {
    let ask = format!("PUBSUB NUMSUB redisson_lock__channel:{{{name}}}");
    eventually("the waiter is subscribed", async || {
        raw.ask::<(String, u64)>(&ask).await.1 == 1
    })
    .await;
}

/// Every key but the records of clients.
async fn locks(raw: &mut Raw) -> Vec<String> {
    let mut keys: Vec<String> = raw.ask("KEYS *").await;
    keys.retain(|key| !key.starts_with("leasehold:client:"));
    keys
}

async fn commands(raw: &mut Raw) -> String {
    raw.ask("INFO commandstats").await
}

/// How often the server has rejected `command`.
async fn rejected_calls(raw: &mut Raw, command: &str) -> u64 {
    let (all, prefix) = (commands(raw).await, format!("cmdstat_{command}:"));
    let line = all.lines().find(|line| line.starts_with(&prefix));
    let mut fields = line.unwrap_or_default().split(',');
    let calls = fields.find_map(|field| field.strip_prefix("rejected_calls="));
    calls.map_or(0, |calls| calls.parse().unwrap())
}

async fn scripts_run(raw: &mut Raw) -> u64 {
    let all = commands(raw).await;
    let calls = all.split("cmdstat_evalsha:calls=").nth(1);
    let calls = calls.and_then(|rest| rest.split(',').next());
    calls.map_or(0, |calls| calls.parse().unwrap())
}

#[tokio::test]
async fn an_uncontended_lock_and_unlock_are_two_commands_and_no_subscription() {
    let server = Server::start().await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let mut monitor = TcpStream::connect(("127.0.0.1", server.port()))
        .await
        .unwrap();
    monitor.write_all(b"MONITOR\r\n").await.unwrap();
    let mut lines = BufReader::new(monitor).lines();
    assert_eq!(lines.next_line().await.unwrap().unwrap(), "+OK");

    let guard = client.mutex("once").lock().await.unwrap();
    let hash: Vec<(String, String)> = raw.ask("HGETALL once").await;
    assert_eq!(hash, [(guard.hold_id().to_string(), "1".to_owned())]);
    let (client_id, serial) = hash[0].0.split_once(':').unwrap();
    assert!(client_id.parse::<uuid::Uuid>().is_ok() && serial.parse::<u64>().is_ok());
    let pttl: u64 = raw.ask("PTTL once").await;
    assert!((20_001..=30_000).contains(&pttl), "{pttl}");
    guard.release().await.unwrap();
    assert_eq!(raw.ask::<u64>("EXISTS once").await, 0);

    let mut ours = Vec::new();
    loop {
        let line = lines.next_line().await.unwrap().unwrap();
        if line.contains(" lua] ") {
            continue;
        }
        if line.contains("\"EXISTS\"") {
            break;
        }
        if !line.contains("\"HGETALL\"") && !line.contains("\"PTTL\"") {
            ours.push(line);
        }
    }
    let scripts = ours.iter().filter(|line| line.contains("\"EVALSHA\""));
    assert!(scripts.count() == 2 && ours.len() == 2, "{ours:#?}");
    let list: String = raw.ask("CLIENT LIST").await;
    assert_eq!(list.matches(" name=leasehold").count(), 1, "{list}");
}

#[tokio::test]
async fn a_release_wakes_the_waiter_of_another_client_long_before_the_ttl() {
    let server = Server::start().await;
    let (holder, other) = (client(&server).await, client(&server).await);
    let mut raw = raw(&server).await;
    let guard = holder.mutex("hand").lock().await.unwrap();
    let waiting = waiter(&other, "hand");
    waiters_parked(&other).await;
    guard.release().await.unwrap();
    let guard = timeout(HANG, waiting).await.unwrap().unwrap();
    assert_eq!(stats(&other).woken_by_message, 1);
    guard.release().await.unwrap();
    eventually("nobody is subscribed", async || {
        raw.ask::<Vec<String>>("PUBSUB CHANNELS").await.is_empty()
    })
    .await;
}

#[tokio::test]
async fn many_channels_are_listened_to_and_all_are_woken() {
    let server = Server::start().await;
    let (holder, other) = (client(&server).await, client(&server).await);
    let mut raw = raw(&server).await;
    let (mut guards, mut waiting) = (Vec::new(), Vec::new());
    for n in 0..200 {
        guards.push(holder.mutex(&format!("m{n}")).lock().await.unwrap());
        waiting.push(waiter(&other, &format!("m{n}")));
    }
    for kills in [0, 1] {
        eventually("all are subscribed", async || {
            raw.ask::<Vec<String>>("PUBSUB CHANNELS").await.len() == 200
        })
        .await;
        if kills == 0 {
            assert_eq!(raw.ask::<u64>("CLIENT KILL TYPE pubsub").await, 1);
        }
    }
    for guard in guards {
        guard.release().await.unwrap();
    }
    for waiting in waiting {
        drop(timeout(HANG, waiting).await.unwrap().unwrap());
    }
    assert_eq!(stats(&other).woken_by_timer, 0);
}

#[tokio::test]
async fn a_script_flush_between_any_two_commands_is_harmless() {
    let server = Server::start().await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let mutex = client.mutex("flush");
    for _ in 0..3 {
        let _: () = raw.ask("SCRIPT FLUSH").await;
        let guard = mutex.lock().await.unwrap();
        let _: () = raw.ask("SCRIPT FLUSH").await;
        assert!(mutex.try_lock().await.unwrap().is_none());
        let _: () = raw.ask("SCRIPT FLUSH").await;
        guard.release().await.unwrap();
    }
    assert_eq!(raw.ask::<u64>("EXISTS flush").await, 0);
}

#[tokio::test]
async fn a_hold_outlives_its_connection_and_is_certain_again() {
    let server = Server::start().await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let guard = client.mutex("cut").lock().await.unwrap();
    // The engine asks about the hold as soon as the store tells of the new connection.
    let looks = server.calls("hget").await;
    // Whoever counted the calls may not have hung up yet.
    eventually("only the two are connected", async || {
        let clients: String = raw.ask("CLIENT LIST TYPE normal").await;
        clients.lines().count() == 2
    })
    .await;
    assert_eq!(
        raw.ask::<u64>("CLIENT KILL TYPE normal SKIPME yes").await,
        1
    );
    eventually("the hold was asked for again", async || {
        server.calls("hget").await > looks
    })
    .await;
    eventually("the hold is certain", async || {
        guard.lease().state() == LeaseState::Held
    })
    .await;
    guard.release().await.unwrap();
    assert_eq!(raw.ask::<u64>("EXISTS cut").await, 0);
}

#[tokio::test]
async fn a_waiter_is_woken_after_all_connections_were_killed() {
    let server = Server::start().await;
    let (holder, other) = (client(&server).await, client(&server).await);
    let mut raw = raw(&server).await;
    let guard = holder.mutex("kills").lock().await.unwrap();
    let waiting = waiter(&other, "kills");
    subscribed(&mut raw, "kills").await;
    assert_eq!(raw.ask::<u64>("CLIENT KILL TYPE pubsub").await, 1);
    assert_eq!(
        raw.ask::<u64>("CLIENT KILL TYPE normal SKIPME yes").await,
        2
    );
    subscribed(&mut raw, "kills").await;
    guard.release().await.unwrap();
    drop(timeout(HANG, waiting).await.unwrap().unwrap());
    assert_eq!(stats(&other).woken_by_timer, 0);
}

#[tokio::test]
async fn a_waiter_is_woken_though_its_connection_dies_at_the_moment_of_the_release() {
    let server = Server::start().await;
    let holder = client(&server).await;
    let mut raw = raw(&server).await;
    for _ in 0..8 {
        // A new client, so that its reconnect backoff stays far below the polling interval.
        let other = client(&server).await;
        let guard = holder.mutex("gap").lock().await.unwrap();
        let waiting = waiter(&other, "gap");
        subscribed(&mut raw, "gap").await;
        let killed = raw.ask::<u64>("CLIENT KILL TYPE pubsub");
        let (_, released) = tokio::join!(killed, guard.release());
        released.unwrap();
        let guard = timeout(HANG, waiting).await.unwrap().unwrap();
        guard.release().await.unwrap();
        assert_eq!(stats(&other).woken_by_timer, 0);
    }
}

#[tokio::test]
async fn a_server_that_forgot_is_noticed_and_gives_new_locks() {
    let mut server = Server::start().await;
    let client = client(&server).await;
    let mutex = client.mutex("forgot").ttl(LONG);
    let guard = mutex.lock().await.unwrap();
    server.kill();
    server.restart().await;
    timeout(HANG, guard.lost()).await.unwrap();
    assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    let guard = timeout(HANG, mutex.lock()).await.unwrap().unwrap();
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_frozen_server_fails_the_call_in_time_and_keeps_nothing_when_it_thaws() {
    let server = Server::start().await;
    let client = Client::builder()
        .response_timeout(MILLI * 300)
        .connect_timeout(LONG)
        .call_timeout(MILLI * 2000)
        .connect(&server.url())
        .await
        .unwrap();
    let mut raw = raw(&server).await;
    server.pause();
    let begun = Instant::now();
    let error = client.mutex("frozen").try_lock().await.unwrap_err();
    let took = begun.elapsed();
    server.resume();
    assert!(took < HANG, "{took:?}");
    let away = matches!(error, Error::Timeout(_) | Error::Unavailable { .. });
    assert!(away, "{error:?}");
    eventually("nothing is owed", async || stats(&client).owed == 0).await;
    assert_eq!(raw.ask::<u64>("EXISTS frozen").await, 0);
    // Whatever the old connection still had in it was cut off.
    let commands = commands(&mut raw).await;
    // Redis 6 does not count subcommands apart.
    let apart = commands.contains("cmdstat_client|");
    assert!(
        !apart || commands.contains("cmdstat_client|kill"),
        "{commands}"
    );
    assert!(client.mutex("frozen").try_lock().await.unwrap().is_some());
}

#[tokio::test]
async fn a_frozen_server_does_not_leave_a_waiter_deaf() {
    let server = Server::start().await;
    let other = Client::builder()
        .response_timeout(MILLI * 300)
        .connect(&server.url())
        .await
        .unwrap();
    let mut raw = raw(&server).await;
    // Held by hand, so that nobody but the waiter runs scripts.
    let _: () = raw
        .ask("HSET beat 71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1 1")
        .await;
    let _: () = raw.ask("PEXPIRE beat 600000").await;
    let before = scripts_run(&mut raw).await;
    let waiting = waiter(&other, "beat");
    // One before it listens, and one after. The last question is answered after them.
    eventually("the waiter has tried twice", async || {
        scripts_run(&mut raw).await >= before + 2
    })
    .await;
    subscribed(&mut raw, "beat").await;
    server.pause();
    // A heartbeat that is missed cuts the connection, and the waiter looks by itself.
    eventually("the waiter was told of a gap", async || {
        stats(&other).woken_by_gap > 0
    })
    .await;
    server.resume();
    let _: () = raw.ask("DEL beat").await;
    let _: () = raw.ask("PUBLISH redisson_lock__channel:{beat} 0").await;
    drop(timeout(HANG, waiting).await.unwrap().unwrap());
}

#[tokio::test]
async fn a_user_that_may_not_ping_keeps_its_subscription() {
    let server = Server::start().await;
    let mut raw = raw(&server).await;
    let _: () = raw.ask("ACL SETUSER bob on nopass ~* &* +@all -ping").await;
    let holder = client(&server).await;
    let url = format!("redis://bob@127.0.0.1:{}", server.port());
    let other = Client::connect(&url).await.unwrap();
    let guard = holder.mutex("quiet").lock().await.unwrap();
    let waiting = waiter(&other, "quiet");
    subscribed(&mut raw, "quiet").await;
    eventually("two heartbeats were refused", async || {
        rejected_calls(&mut raw, "ping").await >= 2
    })
    .await;
    assert_eq!(stats(&other).woken_by_gap, 0);
    guard.release().await.unwrap();
    drop(timeout(HANG, waiting).await.unwrap().unwrap());
}

#[tokio::test]
async fn a_dead_server_is_unavailable_and_waited_for_when_it_comes_back() {
    let mut server = Server::start().await;
    let client = client(&server).await;
    server.kill();
    let lock = client.mutex("back").outage(MILLI * 200).lock().await;
    assert!(matches!(lock, Err(Error::Unavailable { .. })), "{lock:?}");
    let waiting = waiter(&client, "back");
    server.restart().await;
    let guard = timeout(HANG, waiting).await.unwrap().unwrap();
    guard.release().await.unwrap();
    server.kill();
    let refused = Client::connect(&server.url()).await.unwrap_err();
    assert!(matches!(refused, Error::Unavailable { .. }), "{refused:?}");
    assert!(!refused.outcome_is_unknown());
}

#[tokio::test]
async fn a_key_of_another_type_is_named_and_left_alone() {
    let server = Server::start().await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let _: () = raw.ask("SET text hello").await;
    let error = client.mutex("text").lock().await.unwrap_err();
    let named = matches!(&error, Error::Protocol(words) if words.contains("\"text\""));
    assert!(named, "{error:?}");
    assert_eq!(raw.ask::<String>("GET text").await, "hello");
}

#[tokio::test]
async fn names_are_listed_by_star_and_question_mark_and_nothing_else_is_wild() {
    let server = Server::start().await;
    let client = client(&server).await;
    let mut raw = raw(&server).await;
    let _: () = raw.ask("SET a:text x").await;
    let mut guards = Vec::new();
    for name in ["a:1", "a:22", "a:[1]", "b:1", "a:\u{e9}"] {
        guards.push(client.mutex(name).lock().await.unwrap());
    }
    let listed = async |pattern: &str| {
        let found = client.list(pattern).await.unwrap();
        let names = found.into_iter().map(|status| status.name);
        names.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(listed("a:*").await, "a:1 a:22 a:[1] a:\u{e9}");
    assert_eq!(listed("a:?").await, "a:1 a:\u{e9}");
    assert_eq!(listed("a:[1]*").await, "a:[1]");
    assert_eq!(listed("b:1").await, "b:1");
    assert_eq!(listed("none").await, "");
}

#[tokio::test]
async fn a_dropped_client_closes_both_connections() {
    let server = Server::start().await;
    let (client, holder) = (client(&server).await, client(&server).await);
    let mut raw = raw(&server).await;
    let guard = holder.mutex("drop").lock().await.unwrap();
    let waiting = waiter(&client, "drop");
    subscribed(&mut raw, "drop").await;
    let list: String = raw.ask("CLIENT LIST").await;
    assert_eq!(list.matches(" name=leasehold").count(), 3, "{list}");
    waiting.abort();
    assert!(waiting.await.unwrap_err().is_cancelled());
    drop(client);
    eventually("only the holder is connected", async || {
        let list: String = raw.ask("CLIENT LIST").await;
        list.matches(" name=leasehold").count() == 1
    })
    .await;
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_killed_under_load_wedge_nothing_and_leave_nothing() {
    let server = Server::start().await;
    let builder = Client::builder().call_timeout(HANG);
    let client = builder.connect(&server.url()).await.unwrap();
    let mut raw = raw(&server).await;
    // The workers count their rounds, and stop when the receiver is dropped.
    let (rounds, mut progress) = watch::channel(0_u32);
    let work = |mutex: leasehold::Mutex, rounds: watch::Sender<u32>| async move {
        while !rounds.is_closed() {
            let guard = mutex.lock().await.unwrap();
            guard.release().await.unwrap();
            rounds.send_modify(|rounds| *rounds += 1);
        }
    };
    let mut tasks = Vec::new();
    for n in 0..64 {
        // Some alone, some contended, so that commands and subscriptions are both hit.
        let mutex = client.mutex(&format!("load{}", n % 48));
        tasks.push(tokio::spawn(work(mutex, rounds.clone())));
    }
    for _ in 0..6 {
        let next = *progress.borrow() + 64;
        step("more rounds", progress.wait_for(|rounds| *rounds >= next))
            .await
            .unwrap();
        let _: u64 = raw.ask("CLIENT KILL TYPE normal SKIPME yes").await;
        let _: u64 = raw.ask("CLIENT KILL TYPE pubsub").await;
    }
    drop(progress);
    for task in tasks {
        step("a worker", task).await.unwrap();
    }
    eventually("nothing is owed", async || stats(&client).owed == 0).await;
    assert_eq!(locks(&mut raw).await, Vec::<String>::new());
}

#[test]
fn a_client_whose_runtime_ended_says_so_and_does_not_hang() {
    let runtime = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().build().unwrap()
    };
    let first = runtime();
    let (server, client) = first.block_on(async {
        let server = Server::start().await;
        let client = client(&server).await;
        (server, client)
    });
    drop(first);
    runtime().block_on(async {
        let lock = timeout(HANG, client.mutex("x").lock()).await.unwrap();
        assert!(matches!(lock, Err(Error::Closed(_))), "{lock:?}");
    });
    drop(server);
}

/// A renewal that waits for a connection gets one just when the hold is lost.
#[tokio::test]
async fn a_lost_hold_is_not_renewed() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = Client::connect(&proxy.url()).await.unwrap();
    let mutex = client.mutex("x").ttl(MILLI * 3000);
    let guard = mutex.lock().await.unwrap();
    let renewal = || Aim::script("renew");
    proxy.plan(renewal(), Point::AfterExecution, Then::Cut);
    let greeting = Aim::command("ROLE");
    let greeting = proxy.plan(greeting, Point::BeforeExecution, Then::Mute);
    greeting.fired().await;
    let renewed = proxy.plan(renewal(), Point::BeforeExecution, Then::Delay(MILLI));
    guard.lost().await;
    greeting.resume();
    let other = Client::connect(&server.url()).await.unwrap();
    let next = timeout(HANG, other.mutex("x").lock()).await.unwrap();
    assert!(!renewed.has_fired());
    next.unwrap().release().await.unwrap();
}
