//! Applies the changes of foreign clients to a server and to the memory store, and compares the
//! keys that only such a client can read.

use std::time::Duration;

use leasehold::{Client, testing};
use leasehold_test::server::query;
use redis::aio::MultiplexedConnection;

use super::step::{Foreign, Tampering};

/// The minimum distance between an aged key and its expiry.
const EXPIRY_MARGIN: Duration = Duration::from_secs(10);

/// Returns the remaining time of every unexpired permit and queue entry, in ms.
const REMAINING_SCRIPT: &str = "local time, left = redis.call('time'), {} \
    for _, key in ipairs(redis.call('keys', '*')) do \
        local sorted = redis.call('type', key)['ok'] == 'zset' \
        local seen = sorted and redis.call('zrange', key, 0, -1, 'withscores') or {} \
        for i = 2, #seen, 2 do \
            local rest = tonumber(seen[i]) - tonumber(time[1]) * 1000 \
            if rest > 0 then table.insert(left, rest) end \
        end \
    end return left";
/// Ages those entries and the keys in `KEYS`. It is atomic, so that latency adds nothing to a TTL.
const AGE_SCRIPT: &str = "for _, key in ipairs(redis.call('keys', '*')) do \
        local sorted = redis.call('type', key)['ok'] == 'zset' \
        for _, id in ipairs(sorted and redis.call('zrange', key, 0, -1) or {}) do \
            redis.call('zincrby', key, '-' .. ARGV[1], id) \
        end \
    end \
    for _, key in ipairs(KEYS) do \
        redis.call('pexpire', key, redis.call('pttl', key) - ARGV[1]) \
    end";
/// Returns all keys but the short-lived hints of crowded locks, which the memory store omits.
const KEYS_SCRIPT: &str = "local keys = {} \
    for _, key in ipairs(redis.call('keys', '*')) do \
        local ttl = string.sub(key, -17) == ':leasehold_newest' and redis.call('pttl', key) \
        if not ttl or ttl == -1 or ttl > 100 then table.insert(keys, key) end \
    end return keys";

/// A client with direct access to the keys of both stores.
pub(super) struct ForeignClient {
    pub(super) memory: Client,
    pub(super) server: MultiplexedConnection,
    pub(super) queue_keys: [String; 3],
}

impl ForeignClient {
    pub(super) async fn apply(&mut self, change: &Foreign) {
        match change {
            Foreign::Age(time) => self.age(*time).await,
            Foreign::Overwrite(key, text) => {
                testing::plant(&self.memory, key, text).unwrap();
                self.query::<()>(&["SET", key, text]).await;
            }
            Foreign::SetField(key, field, text) => self.write(&["HSET", key, field, text]).await,
            Foreign::Delete(key) => self.tamper(Tampering::Remove, key).await,
            Foreign::Tamper(what, number) => {
                let keys = self.memory_keys();
                if let Some(key) = keys.get(number % keys.len().max(1)) {
                    self.tamper(*what, key).await;
                }
            }
            Foreign::EnqueueRedisson(time) => self.enqueue_redisson(*time).await,
        }
    }

    /// Runs a command on both stores, unless its key has another type.
    async fn write(&mut self, command: &[&str]) {
        if testing::write(&self.memory, command).is_ok() {
            self.query::<u64>(command).await;
        }
    }

    async fn tamper(&mut self, what: Tampering, key: &str) {
        match what {
            Tampering::Persist => {
                testing::persist(&self.memory, key).unwrap();
                self.query::<u64>(&["PERSIST", key]).await;
            }
            Tampering::Expire => self.write(&["PEXPIRE", key, "25000"]).await,
            Tampering::Remove => {
                testing::delete(&self.memory, key).unwrap();
                self.query::<u64>(&["DEL", key]).await;
            }
        }
    }

    /// Appends a Redisson waiter to the queue, if the queue exists.
    async fn enqueue_redisson(&mut self, time: u64) {
        let [queue, scores, _] = &self.queue_keys.clone();
        let types: [String; 2] = [
            self.query(&["TYPE", queue]).await,
            self.query(&["TYPE", scores]).await,
        ];
        if types != ["list", "zset"] {
            return;
        }
        let (now, _): (u64, u64) = self.query(&["TIME"]).await;
        let (end, java) = (((now + time) * 1000).to_string(), format!("java:{time}"));
        self.write(&["RPUSH", queue, &java]).await;
        self.write(&["ZADD", scores, &end, &java]).await;
    }

    /// Compares the fair queues of the two stores.
    async fn compare_queues(&mut self, tolerance: Duration) -> Result<(), String> {
        for key in &self.queue_keys.clone() {
            let kind: String = self.query(&["TYPE", key]).await;
            let mut there: Vec<(String, i64)> = match &*kind {
                "list" => {
                    let waiters: Vec<String> = self.query(&["LRANGE", key, "0", "-1"]).await;
                    waiters.into_iter().zip(0..).collect()
                }
                "zset" => self.query(&["ZRANGE", key, "0", "-1", "WITHSCORES"]).await,
                _ => vec![],
            };
            let mut here = testing::members(&self.memory, key).unwrap();
            here.sort();
            there.sort();
            // List positions must be equal, and deadlines close.
            let tolerance = if kind == "zset" {
                tolerance.as_millis()
            } else {
                0
            };
            let near = |(one, two): (&(String, i64), &(String, i64))| {
                one.0 == two.0 && u128::from(one.1.abs_diff(two.1)) <= tolerance
            };
            if here.len() != there.len() || !here.iter().zip(&there).all(near) {
                return Err(format!(
                    "{key:?}: memory has {here:?}, the server {there:?}"
                ));
            }
        }
        Ok(())
    }

    /// Advances time for every key, unless that would bring one close to its expiry.
    async fn age(&mut self, time: Duration) {
        let mut left = vec![];
        for name in self.memory_keys() {
            let millis: i64 = self.query(&["PTTL", &name]).await;
            if let Ok(millis) = u64::try_from(millis) {
                left.push((name, Duration::from_millis(millis)));
            }
        }
        let ends: Vec<u64> = self.query(&["EVAL", REMAINING_SCRIPT, "0"]).await;
        let ends = ends.into_iter().map(Duration::from_millis);
        let mut all = left.iter().map(|(_, left)| *left).chain(ends);
        if all.any(|left| left.abs_diff(time) < EXPIRY_MARGIN) {
            return;
        }
        testing::age(&self.memory, time).unwrap();
        let (count, time) = (left.len().to_string(), time.as_millis().to_string());
        let mut command = vec!["EVAL", AGE_SCRIPT, &count];
        command.extend(left.iter().map(|(name, _)| name.as_str()));
        command.push(&time);
        self.query::<()>(&command).await;
    }

    pub(super) async fn compare(&mut self, tolerance: Duration) -> Result<(), String> {
        let (here, there) = (self.memory_keys(), self.server_keys().await);
        if here != there {
            return Err(format!("memory has {here:?}, the server {there:?}"));
        }
        self.compare_queues(tolerance).await
    }

    fn memory_keys(&self) -> Vec<String> {
        let mut keys = testing::keys(&self.memory).unwrap();
        keys.retain(|key| !is_client_record(key));
        keys
    }

    async fn server_keys(&mut self) -> Vec<String> {
        let mut keys: Vec<String> = self.query(&["EVAL", KEYS_SCRIPT, "0"]).await;
        keys.retain(|key| !is_client_record(key));
        keys.sort();
        keys
    }

    async fn query<T: redis::FromRedisValue>(&mut self, command: &[&str]) -> T {
        query(&mut self.server, command).await
    }
}

/// Client records are not lock state.
fn is_client_record(key: &str) -> bool {
    key.starts_with("leasehold:client:")
}
