//! Inspects the locks on a server without using Leasehold.

use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{RedisResult, Value};

use crate::history::event::now;
use crate::history::{EventKind, Log};
use crate::worker::LOCKS;

/// Returns the holders of a lock of any kind, each with its TTL in milliseconds. A reader has its
/// own TTL, because other readers keep the lock's key alive.
const LIST_HOLDS: &str = "\
local kind = redis.call('type', KEYS[1])['ok']
if kind == 'string' then
    return {{redis.call('get', KEYS[1]), redis.call('pttl', KEYS[1])}}
end
local holds = {}
for _, field in ipairs(kind == 'hash' and redis.call('hkeys', KEYS[1]) or {}) do
    local writes = string.match(field, '(.*):write$')
    local key = KEYS[1]
    if not writes and redis.call('hexists', KEYS[1], 'mode') == 1 then
        key = string.format('{%s}:%s:rwlock_timeout:1', key, field)
    end
    local left = redis.call('pttl', key)
    if left ~= -2 then
        table.insert(holds, {writes or field, left})
    end
end
return holds
";
/// The time after which the observer reconnects, even if a request is pending.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// Polls every lock on a master and records its holds. Slow replies are recorded as stalls, because
/// a server that waits for its disk or a CPU delays the workers too.
pub(crate) async fn observe(url: String, log: Log) {
    let mut pending_since = None;
    loop {
        // Errors are expected during a fault. Retry until the server is back.
        let _ = tokio::time::timeout(
            RECONNECT_INTERVAL,
            poll_locks(&url, &log, &mut pending_since),
        )
        .await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Polls over one connection. `pending_since` is when the oldest request without a reply was sent.
async fn poll_locks(url: &str, log: &Log, pending_since: &mut Option<u64>) -> RedisResult<()> {
    let client = redis::Client::open(url)?;
    let mut connection = client.get_multiplexed_async_connection().await?;
    let role: Vec<Value> = redis::cmd("ROLE").query_async(&mut connection).await?;
    if role.first() != Some(&Value::BulkString("master".into())) {
        *pending_since = None;
        return Ok(());
    }
    for _ in 0..100 {
        for lock in LOCKS {
            let requested_at = *pending_since.get_or_insert_with(now);
            match record_holds(&mut connection, lock, log).await {
                // Another master owns the slot.
                Err(error) if error.code() == Some("MOVED") || error.code() == Some("ASK") => {}
                result => result?,
            }
            log.record_delay(requested_at);
            *pending_since = None;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn record_holds(
    connection: &mut MultiplexedConnection,
    lock: &str,
    log: &Log,
) -> RedisResult<()> {
    let requested_at = now();
    let mut eval = redis::cmd("EVAL");
    let holds: Vec<(String, i64)> = eval
        .arg(LIST_HOLDS)
        .arg(1)
        .arg(lock)
        .query_async(connection)
        .await?;
    for (hold, ttl) in holds {
        log.record(
            lock,
            0,
            EventKind::Observed {
                requested_at,
                hold,
                ttl,
            },
        );
    }
    Ok(())
}
