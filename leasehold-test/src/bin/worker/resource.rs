//! The resource that the locks protect: counters on a fault-free server, updated by a non-atomic
//! read-modify-write.

use leasehold_test::history::Effect;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisResult};

/// Reads, and optionally writes, a counter that checks fencing tokens.
///
/// `KEYS[1]` is the counter, `ARGV[1]` the token and `ARGV[2]` the value to write. Returns whether
/// the token was accepted, the previous value, and the sequence number of this access.
const FENCED_ACCESS: &str = "\
local last = redis.call('hget', KEYS[1], 'token') or '0'
if #ARGV[1] < #last or (#ARGV[1] == #last and ARGV[1] < last) then
    return {0, 0, redis.call('hincrby', KEYS[1], 'order', 1)}
end
redis.call('hset', KEYS[1], 'token', ARGV[1])
local found = tonumber(redis.call('hget', KEYS[1], 'value') or '0')
if ARGV[2] then
    redis.call('hset', KEYS[1], 'value', ARGV[2])
end
return {1, found, redis.call('hincrby', KEYS[1], 'order', 1)}
";

/// The connection to the counters.
#[derive(Clone)]
pub(crate) struct Resource(MultiplexedConnection);

impl Resource {
    pub(crate) async fn connect(url: &str) -> Self {
        let client = redis::Client::open(url).expect("invalid URL");
        // Disable timeouts, which would fire after this process has been paused.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        let connection = client.get_multiplexed_async_connection_with_config(&config);
        Self(connection.await.expect("failed to connect to the resource"))
    }

    /// Reads a lock's counter. Returns `None` if the token is stale.
    pub(crate) async fn read(&mut self, lock: &str, token: Option<u64>) -> Option<u64> {
        let (accepted, value, _) = self.access(lock, token, None).await;
        accepted.then_some(value)
    }

    /// Writes `base + 1`, where `base` is the value read earlier.
    pub(crate) async fn write(&mut self, lock: &str, token: Option<u64>, base: u64) -> Effect {
        let (accepted, found, order) = self.access(lock, token, Some(base + 1)).await;
        Effect {
            token,
            accepted,
            base,
            found,
            order,
        }
    }

    async fn access(
        &mut self,
        lock: &str,
        token: Option<u64>,
        value: Option<u64>,
    ) -> (bool, u64, u64) {
        let command = match (token, value) {
            (Some(token), value) => {
                let mut command = redis::cmd("EVAL");
                command
                    .arg(FENCED_ACCESS)
                    .arg(1)
                    .arg(format!("guarded:{lock}"));
                command.arg(token).arg(value);
                command
            }
            (None, None) => redis::Cmd::get(format!("open:{lock}")),
            (None, Some(value)) => redis::Cmd::getset(format!("open:{lock}"), value),
        };
        if token.is_some() {
            let reply: RedisResult<(bool, u64, u64)> = command.query_async(&mut self.0).await;
            return reply.expect("resource request failed");
        }
        let found: RedisResult<Option<u64>> = command.query_async(&mut self.0).await;
        let found = found.expect("resource request failed").unwrap_or(0);
        (true, found, found)
    }
}
