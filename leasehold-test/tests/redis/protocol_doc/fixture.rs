//! A server with two clients: one of this library, and one implemented from the document.

use leasehold::testing::stats;
use leasehold::{Client, Status};
use leasehold_test::{Server, eventually, flush_retries, within};
use redis::FromRedisValue;
use redis::aio::MultiplexedConnection;
use tokio::task::JoinHandle;

/// Hold IDs of three different clients.
pub(crate) const A: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:1";
pub(crate) const B: &str = "0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:7";
pub(crate) const C: &str = "5d0b1b0e-7f5e-4a53-b7a3-2f9c1d6e8a40:-3";

/// A client that uses only the documented protocol.
pub(crate) struct ForeignClient(MultiplexedConnection);

impl ForeignClient {
    pub(crate) async fn of(server: &Server) -> Self {
        Self(server.connection().await)
    }

    /// Runs a script with these keys and arguments.
    pub(crate) async fn run<T: FromRedisValue>(
        &self,
        script: &str,
        keys: &[&str],
        args: &[&[u8]],
    ) -> T {
        let mut eval = redis::cmd("EVAL");
        eval.arg(script).arg(keys.len()).arg(keys).arg(args);
        let reply = eval.query_async(&mut self.0.clone()).await;
        reply.unwrap_or_else(|error| panic!("{error}:\n{script}"))
    }
}

pub(crate) struct Fixture {
    pub(crate) server: Server,
    pub(crate) ours: Client,
    pub(crate) foreign: ForeignClient,
}

impl Fixture {
    pub(crate) async fn new() -> Self {
        let server = Server::start().await;
        Self {
            ours: Client::connect(&server.url()).await.unwrap(),
            foreign: ForeignClient::of(&server).await,
            server,
        }
    }

    /// Waits until the Leasehold waiter is subscribed and has retried.
    pub(crate) async fn wait_until_subscribed(&self) {
        eventually("the waiter is subscribed", async || {
            stats(&self.ours).live > 0
        })
        .await;
        flush_retries(&self.ours).await;
    }

    /// Returns the waiter's result, and asserts that no timer woke it.
    pub(crate) async fn join_notified<T>(&self, waiter: JoinHandle<T>) -> T {
        let got = within("the waiter", waiter).await.unwrap();
        assert_eq!(stats(&self.ours).woken_by_timer, 0);
        got
    }
}

/// Returns the hold IDs and counts in `status`.
pub(crate) fn holders(status: Option<&Status>) -> Vec<(&str, u64)> {
    let holders = status.iter().flat_map(|status| &status.holders);
    holders
        .map(|holder| (holder.hold.as_str(), holder.count))
        .collect()
}
