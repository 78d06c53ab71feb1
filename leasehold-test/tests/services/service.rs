//! A running profile, and the clients that connect to it.

use std::any::Any;

use leasehold::testing::set_slow_poll;
use leasehold::{Client, ClientBuilder};
use leasehold_test::server::query;
use leasehold_test::{HANG, long_timeouts, step};
use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;

/// The password of every profile that has one.
pub(crate) const PASSWORD: &str = "secret";

/// A running profile. Dropping it stops its servers and proxies.
pub(crate) struct Service {
    /// The URLs of the first and the second client.
    pub(crate) urls: [String; 2],
    /// Whether the service has pub/sub. Without it, only a poll can wake a waiter.
    pub(crate) has_notifications: bool,
    pub(crate) has_plain_format: bool,
    /// Adds the client settings that the service needs beyond its URL.
    pub(crate) configure: Box<dyn Fn(ClientBuilder) -> ClientBuilder>,
    /// The plaintext URLs of the servers that store the keys, bypassing any proxy.
    pub(crate) shards: Vec<String>,
    _running: Box<dyn Any>,
}

impl Service {
    /// Describes a service with pub/sub and one URL. It owns the processes in `running`.
    pub(crate) fn new(url: String, shards: Vec<String>, running: impl Any) -> Self {
        Self {
            urls: [url.clone(), url],
            has_notifications: true,
            has_plain_format: true,
            configure: Box::new(|builder| builder),
            shards,
            _running: Box::new(running),
        }
    }

    pub(crate) fn with_urls(self, urls: [String; 2]) -> Self {
        Self { urls, ..self }
    }

    pub(crate) fn without_notifications(mut self) -> Self {
        self.has_notifications = false;
        self
    }

    pub(crate) fn without_plain_format(mut self) -> Self {
        self.has_plain_format = false;
        self
    }

    pub(crate) fn with_settings(
        mut self,
        configure: impl Fn(ClientBuilder) -> ClientBuilder + 'static,
    ) -> Self {
        self.configure = Box::new(configure);
        self
    }

    /// Returns the builder of every client in this suite.
    pub(crate) fn builder(&self) -> ClientBuilder {
        // Key tracking is on by default, so it has to work or be skipped on every service.
        (self.configure)(long_timeouts().key_tracking(true))
    }

    /// Connects one client to each of the two URLs.
    pub(crate) async fn clients(&self) -> [Client; 2] {
        let connect = async |url: &str| {
            let client = step("the connection", self.builder().connect(url)).await;
            let client = client.unwrap_or_else(|error| panic!("cannot connect to {url}: {error}"));
            set_slow_poll(&client, !self.has_notifications);
            client
        };
        [connect(&self.urls[0]).await, connect(&self.urls[1]).await]
    }

    /// Returns the keys of each shard, except client records.
    pub(crate) async fn keys(&self) -> Vec<Vec<String>> {
        let mut shards = vec![];
        for url in &self.shards {
            let mut connection = raw_connection(url).await;
            let (mut cursor, mut keys) = ("0".to_owned(), vec![]);
            // Some profiles have no `KEYS`.
            loop {
                let page: (String, Vec<String>) = query(&mut connection, &["SCAN", &cursor]).await;
                cursor = page.0;
                keys.extend(page.1);
                if cursor == "0" {
                    break;
                }
            }
            keys.retain(|key| {
                !key.starts_with("leasehold:client:") && !key.starts_with("leasehold:roster")
            });
            shards.push(keys);
        }
        shards
    }
}

/// Opens a RESP2 connection for the test's own commands.
pub(crate) async fn raw_connection(url: &str) -> MultiplexedConnection {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(HANG))
        .set_response_timeout(Some(HANG));
    let client = redis::Client::open(url).unwrap();
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    connection.await.unwrap()
}

/// Returns the URL of a loopback port.
pub(crate) fn url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}")
}

/// Returns the URL of a loopback port that requires [`PASSWORD`].
pub(crate) fn url_with_password(port: u16) -> String {
    format!("redis://:{PASSWORD}@127.0.0.1:{port}")
}
