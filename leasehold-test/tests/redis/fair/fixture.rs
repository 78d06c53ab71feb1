//! A fair lock on a real server, with simulated Leasehold and Java waiters.

use std::collections::HashMap;
use std::time::Duration;

use leasehold::testing::{self, Call};
use leasehold::{Client, HoldId};
use leasehold_test::Server;
use leasehold_test::server::query;
use redis::FromRedisValue;
use redis::aio::MultiplexedConnection;
use tokio::time::Instant;

pub(crate) const JAVA_WAIT: i64 = 300_000;
pub(crate) const TTL: i64 = 30_000;
/// The default time in ms for which a Leasehold waiter stays queued after a heartbeat.
pub(crate) const WAITER_TTL: i64 = 30_000;
/// The time in ms after which Java clients evict a Leasehold waiter that sends no heartbeat.
pub(crate) const SCORE_TTL: i64 = 6 * WAITER_TTL;
/// The tolerance in ms for delays between two clock readings.
pub(crate) const TOLERANCE: i64 = 10_000;

pub(crate) const LOCK: &str = "foo";
pub(crate) const QUEUE: &str = "redisson_lock_queue:{foo}";
pub(crate) const SCORES: &str = "redisson_lock_timeout:{foo}";
pub(crate) const HEARTBEATS: &str = "leasehold_waiting:{foo}";

/// The reply of `java.lua` when it acquires the lock.
const JAVA_ACQUIRED: i64 = -1000;

pub(crate) struct Fixture {
    pub(crate) server: Server,
    pub(crate) client: Client,
    started: Instant,
    connection: MultiplexedConnection,
}

/// Returns the hold ID of a Leasehold waiter.
pub(crate) fn ours(number: u64) -> String {
    format!("71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:{number}")
}

/// Returns the owner ID of a Java thread.
pub(crate) fn java(number: u64) -> String {
    format!("0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:{number}")
}

fn waiter_ttl() -> Duration {
    Duration::from_millis(WAITER_TTL.unsigned_abs())
}

/// Builds a Leasehold request that acquires the lock or enqueues.
pub(crate) fn acquire_call(hold: &str) -> Call {
    Call::FairAcquire {
        name: LOCK.to_owned(),
        hold: hold.parse().unwrap(),
        count: 1,
        ttl: Duration::from_millis(30_000),
        place: Some(waiter_ttl()),
    }
}

impl Fixture {
    pub(crate) async fn new() -> Self {
        let server = Server::start().await;
        let client = Client::builder()
            .key_tracking(false)
            .connect(&server.url())
            .await
            .unwrap();
        Self {
            connection: server.connection().await,
            server,
            client,
            started: Instant::now(),
        }
    }

    /// Milliseconds since the test started: the most that any score can have aged.
    pub(crate) fn elapsed(&self) -> i64 {
        self.started.elapsed().as_millis().try_into().unwrap()
    }

    async fn query<T: FromRedisValue>(&self, command: &[&str]) -> T {
        query(&mut self.connection.clone(), command).await
    }

    async fn call(&self, call: Call) -> (String, Option<Duration>) {
        let reply = testing::call(&self.client, &call).await.unwrap();
        (reply.text, reply.time)
    }

    /// Acquires or enqueues as a Leasehold waiter. Returns `true` if it acquired the lock.
    pub(crate) async fn acquire(&self, hold: &str) -> bool {
        self.call(acquire_call(hold)).await.0 == "Held"
    }

    /// Releases the lock or dequeues.
    pub(crate) async fn release(&self, hold: &str) -> String {
        let call = Call::FairRelease {
            name: LOCK.to_owned(),
            hold: hold.parse().unwrap(),
            leave: 0,
            ttl: Duration::from_millis(30_000),
        };
        self.call(call).await.0
    }

    /// Sends a heartbeat for `holds`. The reply lists whether each one is queued.
    pub(crate) async fn heartbeat(&self, holds: &[String]) -> String {
        let holds: Vec<HoldId> = holds.iter().map(|hold| hold.parse().unwrap()).collect();
        let (name, place) = (LOCK.to_owned(), waiter_ttl());
        self.call(Call::FairAttend { name, holds, place }).await.0
    }

    /// Runs an action as a Java client. Returns `true` if it acquired the lock.
    pub(crate) async fn java(&self, act: &str, owner: &str, wait: i64, clock: i64) -> bool {
        let (wait, clock) = (wait.to_string(), clock.to_string());
        let script = include_str!("java.lua");
        let command = [
            "EVAL", script, "3", LOCK, QUEUE, SCORES, act, owner, &wait, &clock,
        ];
        self.query::<i64>(&command).await == JAVA_ACQUIRED
    }

    /// Simulates the passing of `time` ms for all waiters.
    pub(crate) async fn age(&self, time: i64) {
        let less = (-time).to_string();
        let script = "for _, key in ipairs(KEYS) do \
                for _, waiter in ipairs(redis.call('zrange', key, 0, -1)) do \
                    redis.call('zincrby', key, ARGV[1], waiter) \
                end \
            end";
        let command = ["EVAL", script, "2", SCORES, HEARTBEATS, &less];
        self.query::<()>(&command).await;
    }

    /// Returns how many commands the server has executed, including those in scripts.
    pub(crate) async fn commands_executed(&self) -> u64 {
        let info: String = self.query(&["INFO", "stats"]).await;
        let count = info
            .lines()
            .find_map(|line| line.strip_prefix("total_commands_processed:"));
        count.unwrap().parse().unwrap()
    }

    pub(crate) async fn queue(&self) -> Vec<String> {
        self.query(&["LRANGE", QUEUE, "0", "-1"]).await
    }

    /// Returns the ms until each waiter's deadline, in queue order, or `None` if it has no score.
    pub(crate) async fn scores(&self) -> Vec<Option<i64>> {
        let (seconds, micros): (i64, i64) = self.query(&["TIME"]).await;
        let now = seconds * 1_000 + micros / 1_000;
        let all = ["ZRANGE", SCORES, "0", "-1", "WITHSCORES"];
        let scores: HashMap<String, i64> = self.query(&all).await;
        let queue = self.queue().await;
        queue
            .iter()
            .map(|waiter| Some(scores.get(waiter)? - now))
            .collect()
    }

    /// Asserts the ms until each waiter's deadline, in queue order.
    pub(crate) async fn assert_scores(&self, expected: &[i64]) {
        let seen = self.scores().await;
        let near = |(seen, expected): (&Option<i64>, &i64)| {
            seen.is_some_and(|seen| seen <= *expected + 5 && seen >= expected - self.elapsed() - 5)
        };
        let all = seen.len() == expected.len() && seen.iter().zip(expected).all(near);
        assert!(all, "{seen:?}, not {expected:?}");
    }

    pub(crate) async fn assert_no_keys(&self) {
        assert_eq!(self.server.keys().await, Vec::<String>::new());
    }
}
