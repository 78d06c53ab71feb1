//! One fair lock on a server, and who asks for it there.

use std::collections::HashMap;
use std::time::Duration;

use leasehold::testing::{self, Call};
use leasehold::{Client, HoldId};
use leasehold_test::Server;
use leasehold_test::server::ask;
use redis::FromRedisValue;
use redis::aio::MultiplexedConnection;
use tokio::time::Instant;

pub(crate) const ALLOWANCE: i64 = 300_000;
pub(crate) const TTL: i64 = 30_000;
/// How long a place of ours outlives a sign of life, unless a test says else.
pub(crate) const PLACE: i64 = 30_000;
/// For how long Java's clients let it stand.
pub(crate) const LEAD: i64 = 6 * PLACE;
/// What a machine may need between two looks at the clock, in ms.
pub(crate) const SLACK: i64 = 10_000;

pub(crate) const LOCK: &str = "foo";
pub(crate) const QUEUE: &str = "redisson_lock_queue:{foo}";
pub(crate) const SCORES: &str = "redisson_lock_timeout:{foo}";
pub(crate) const SIGNS: &str = "leasehold_waiting:{foo}";

/// What a Java client says when it has the lock.
const HAS: i64 = -1000;

pub(crate) struct Bench {
    pub(crate) server: Server,
    pub(crate) client: Client,
    started: Instant,
    connection: MultiplexedConnection,
}

/// One of ours, by its number.
pub(crate) fn ours(number: u64) -> String {
    format!("71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:{number}")
}

/// A Java thread, by its number.
pub(crate) fn java(number: u64) -> String {
    format!("0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:{number}")
}

fn place() -> Duration {
    Duration::from_millis(PLACE.unsigned_abs())
}

/// One of ours asks for the lock, or for a place in its queue.
pub(crate) fn asking(hold: &str) -> Call {
    Call::FairAcquire {
        name: LOCK.to_owned(),
        hold: hold.parse().unwrap(),
        count: 1,
        ttl: Duration::from_millis(30_000),
        place: Some(place()),
    }
}

impl Bench {
    pub(crate) async fn new() -> Self {
        let server = Server::start().await;
        let client = Client::connect(&server.url()).await.unwrap();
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
        ask(&mut self.connection.clone(), command).await
    }

    async fn call(&self, call: Call) -> (String, Option<Duration>) {
        let reply = testing::call(&self.client, &call).await.unwrap();
        (reply.text, reply.time)
    }

    /// One of ours asks, and stands in the queue if the lock is not free for it. Whether it has
    /// the lock.
    pub(crate) async fn asks(&self, hold: &str) -> bool {
        self.call(asking(hold)).await.0 == "Held"
    }

    /// One of ours gives back the lock or its place.
    pub(crate) async fn leaves(&self, hold: &str) -> String {
        let call = Call::FairRelease {
            name: LOCK.to_owned(),
            hold: hold.parse().unwrap(),
            leave: 0,
            ttl: Duration::from_millis(30_000),
        };
        self.call(call).await.0
    }

    /// Ours say that they live. Whether each stands in the queue.
    pub(crate) async fn attend(&self, holds: &[String]) -> String {
        let holds: Vec<HoldId> = holds.iter().map(|hold| hold.parse().unwrap()).collect();
        let (name, place) = (LOCK.to_owned(), place());
        self.call(Call::FairAttend { name, holds, place }).await.0
    }

    /// A Java client acts. Whether it has the lock then.
    pub(crate) async fn java(&self, act: &str, owner: &str, wait: i64, clock: i64) -> bool {
        let (wait, clock) = (wait.to_string(), clock.to_string());
        let script = include_str!("java.lua");
        let command = [
            "EVAL", script, "3", LOCK, QUEUE, SCORES, act, owner, &wait, &clock,
        ];
        self.query::<i64>(&command).await == HAS
    }

    /// Lets so much time pass for all who wait, in ms.
    pub(crate) async fn age(&self, time: i64) {
        let less = (-time).to_string();
        let script = "for _, key in ipairs(KEYS) do \
                for _, waiter in ipairs(redis.call('zrange', key, 0, -1)) do \
                    redis.call('zincrby', key, ARGV[1], waiter) \
                end \
            end";
        let command = ["EVAL", script, "2", SCORES, SIGNS, &less];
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

    /// How far off each score in the queue is, in its order; none where there is none.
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

    /// The scores are so far off, in the order of the queue.
    pub(crate) async fn scored(&self, expected: &[i64]) {
        let seen = self.scores().await;
        let near = |(seen, expected): (&Option<i64>, &i64)| {
            seen.is_some_and(|seen| seen <= *expected + 5 && seen >= expected - self.elapsed() - 5)
        };
        let all = seen.len() == expected.len() && seen.iter().zip(expected).all(near);
        assert!(all, "{seen:?}, not {expected:?}");
    }

    pub(crate) async fn is_empty(&self) {
        assert_eq!(self.server.keys().await, Vec::<String>::new());
    }
}
