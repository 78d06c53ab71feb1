//! Connections and locks that tolerate a slow server.

use leasehold::{Client, RedLock};
use redis::AsyncConnectionConfig;
use redis::aio::{MultiplexedConnection, PubSubStream};

use crate::{HANG, LONG, step};

/// Replaces the short default timeouts of the `redis` crate with the hang guard.
pub fn raw_config() -> AsyncConnectionConfig {
    AsyncConnectionConfig::new()
        .set_connection_timeout(Some(HANG))
        .set_response_timeout(Some(HANG))
}

/// Opens a connection that bypasses the library.
pub async fn raw_connection(url: &str) -> MultiplexedConnection {
    let client = redis::Client::open(url).expect("invalid URL");
    client
        .get_multiplexed_async_connection_with_config(&raw_config())
        .await
        .expect("cannot connect")
}

/// Returns a RedLock that does not treat a slow server as a failed one.
pub fn red_lock(clients: &[Client], name: &str) -> RedLock {
    RedLock::new(clients, name).answer_timeout(LONG)
}

/// Subscribes to `channel` on a connection that bypasses the library.
pub async fn raw_subscriber(url: &str, channel: &str) -> PubSubStream {
    let client = redis::Client::open(url).expect("invalid URL");
    let mut pubsub = step("the connection", client.get_async_pubsub())
        .await
        .expect("cannot connect");
    step("the subscription", pubsub.subscribe(channel))
        .await
        .expect("cannot subscribe");
    pubsub.into_on_message()
}
