//! A client's settings, and their validation.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::Client;
use crate::engine::Inherited;
use crate::engine::{self, Engine, Subscriptions};
use crate::error::{Error, Result};
use crate::model::grace::GraceSetting;
use crate::model::{ClientId, Name, Ttl, Wire};
use crate::store::credentials::Login;
use crate::store::memory::{Memory, MemoryStore};
use crate::store::redis::TlsConfig;
use crate::store::url::StoreUrl;
use crate::store::{EventHandler, Store};
use crate::telemetry;

const MAX_LABEL_BYTES: usize = 100;

impl Client {
    /// Connects to the store at `url` with the default settings.
    ///
    /// | URL | Store |
    /// |---|---|
    /// | `redis://[user:password@]host[:port][/database]` | A Redis or Valkey server |
    /// | `rediss://[user:password@]host[:port][/database]` | The same over TLS, with hostname verification |
    /// | `redis://host1[:port],host2[:port]` | A master and its replicas |
    /// | `redis-sentinel://[user:password@]host[:port],host[:port]/SERVICE[/database]` | The master that these sentinels monitor as `SERVICE` |
    /// | `redis-cluster://[user:password@]host[:port],host[:port][/database]` | A cluster with these seed nodes. A database other than 0 needs Valkey 9 with `cluster-databases` |
    /// | `unix:///path[?db=1&user=name&pass=word]` | A server on a Unix socket (not on Windows) |
    /// | `local:` or `local:/path` | The local store: lock files in a directory on this host (not on Windows) |
    /// | `memory:` or `memory:NAME` | An [in-memory store](crate::manual::testing#memory-urls) that the clients of this process share |
    ///
    /// `valkey` and `valkeys` are aliases for `redis` and `rediss`, including in the `-sentinel`
    /// and `-cluster` schemes. A URL can have [query parameters](crate::StoreUrl#parameters).
    ///
    /// The port defaults to 6379, or 26379 for a sentinel. A `unix:` URL can also have its
    /// credentials before the path, as in `unix://user:password@/path`.
    ///
    /// Percent-encode reserved characters in a username or password: `@` as `%40`, `/` as `%2F`,
    /// `?` as `%3F`, `#` as `%23` and `%` as `%25`. In a query parameter, also encode `&` as `%26`
    /// and `+` as `%2B`. In `redis://text@host`, the text is a user name. Write a password alone as
    /// `redis://:text@host`.
    ///
    /// # Host lists
    ///
    /// The first connection checks that there is only one master:
    ///
    /// | Hosts that reply | Result |
    /// |---|---|
    /// | One master, under any number of addresses, and replicas | The client connects |
    /// | Independent masters | `Error::Config`; use a `RedLock` for such servers |
    /// | A promoted replica and its old master | `Error::Unavailable` until the old master stops or is demoted; `Config` if the user may not run `INFO` |
    ///
    /// On [three nodes](crate::manual::failover_grace#three-nodes), the client instead passes over a replaced master.
    ///
    /// Once a master has replied, the other hosts get a third of the connect timeout, 1 s by
    /// default. To distinguish two addresses of one master from two masters, the client sets and
    /// deletes a temporary key under `leasehold:client:`.
    ///
    /// # Sentinel and Cluster
    ///
    /// In a Sentinel URL, the username and password before the hosts are for the Redis servers. If
    /// the sentinels have their own credentials, set the `sentinel_username` and
    /// `sentinel_password` parameters. Otherwise the client tries each sentinel first without
    /// credentials, and then with those of the servers.
    ///
    /// Whenever a cluster master is unreachable or a slot is unassigned, the client also queries
    /// the seed nodes again, so it recovers even if every node's address changes.
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the URL is invalid or lists independent masters, or if the caller is
    ///   not within a tokio runtime.
    /// - [`Error::Refused`] if authentication fails, an ACL permission is missing, or a certificate
    ///   is rejected.
    /// - [`Error::Unavailable`] if the server is unreachable.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes any connections that it opened.
    #[doc(alias = "open")]
    pub async fn connect(url: &str) -> Result<Self> {
        Self::builder().connect(url).await
    }

    /// Like [`connect`](Self::connect), but takes a parsed URL.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    pub async fn connect_to(url: &StoreUrl) -> Result<Self> {
        Self::builder().connect_to(url).await
    }

    /// Creates a client with its own in-memory store, for tests and examples.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    #[doc(alias = "in_memory")]
    #[doc(alias = "mock")]
    #[must_use]
    #[track_caller]
    pub fn memory() -> Self {
        Self::builder().memory(&Memory::new())
    }

    /// Returns a builder for a client with custom settings.
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }
}

/// A builder for a [`Client`] with custom settings, created by [`Client::builder`].
///
/// Every timeout must be greater than zero and at most one hour.
#[doc(alias = "Config")]
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    pub(super) connect_timeout: Duration,
    pub(super) response_timeout: Duration,
    pub(super) call_timeout: Duration,
    pub(super) min_request_time: Duration,
    pub(super) ttl: Option<Duration>,
    /// The URL's default TTL, which a RedLock may lower.
    pub(super) url_ttl: Option<Duration>,
    pub(super) prefix: String,
    pub(super) label: String,
    replicas: Option<u32>,
    pub(super) failover_grace: Option<GraceSetting>,
    pub(crate) login: Login,
    pub(crate) sentinel_login: Login,
    pub(super) tls: TlsConfig,
    pub(super) address_map: Vec<(String, String)>,
    pub(super) sharded: Option<bool>,
    pub(super) lazy: bool,
    pub(super) renewal_thread: bool,
    pub(super) key_tracking: bool,
    pub(super) wire: Wire,
    pub(super) recovery_dir: Option<PathBuf>,
    pub(super) recovery_delay: Option<Duration>,
    /// The ID of a client in another process, which this one continues, and its holds.
    pub(crate) predecessor: Option<(ClientId, Inherited)>,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            response_timeout: Duration::from_secs(2),
            call_timeout: Duration::from_secs(5),
            min_request_time: engine::MIN_REQUEST_TIME,
            ttl: None,
            url_ttl: None,
            prefix: String::new(),
            label: String::new(),
            replicas: None,
            failover_grace: None,
            login: Login::default(),
            sentinel_login: Login::default(),
            tls: TlsConfig::default(),
            address_map: Vec::new(),
            sharded: None,
            lazy: false,
            renewal_thread: true,
            key_tracking: true,
            wire: Wire::default(),
            recovery_dir: None,
            recovery_delay: None,
            predecessor: None,
        }
    }
}

impl ClientBuilder {
    /// Sets the total timeout for DNS resolution, connecting, the TLS handshake and authentication.
    ///
    /// Defaults to 3 seconds.
    ///
    /// If a hostname resolves to several addresses, the client tries them in turn.
    #[doc(alias = "connectTimeout")]
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets how long the server may stay silent while the client waits for a reply.
    ///
    /// Defaults to 2 seconds. After one timeout, a call that cannot be retried fails. Other calls
    /// keep waiting, within their own limits. After two consecutive timeouts, the client replaces
    /// the connection, and they retry. The silence counts from when the request could have been
    /// sent at 128 kB/s, which for a lock takes a few milliseconds.
    #[doc(alias = "command_timeout")]
    #[must_use]
    pub fn response_timeout(mut self, timeout: Duration) -> Self {
        self.response_timeout = timeout;
        self
    }

    /// Sets the timeout, including retries, for calls that do not wait for a lock.
    ///
    /// Defaults to 5 seconds. A call can take longer during a [pause](crate::manual::failover#during-a-pause), or
    /// while the client waits for the replicas.
    #[doc(alias = "operation_timeout")]
    #[must_use]
    pub fn call_timeout(mut self, timeout: Duration) -> Self {
        self.call_timeout = timeout;
        self
    }

    /// Sets the time that a request gets for its reply, even if a timed wait ends earlier.
    ///
    /// Defaults to 1 second. The response timeout and the call timeout still apply, and a
    /// [`RedLock`](crate::RedLock) uses its per-node timeout instead. A longer time lets a short
    /// wait succeed on a slow network, but delays the error if the server stops replying. A call
    /// that waits for its [turn](crate::Wait) reads the lock first, and each read gets this time too.
    #[must_use]
    pub fn min_request_time(mut self, time: Duration) -> Self {
        self.min_request_time = time;
        self
    }

    /// Sets the default TTL of this client's locks and permits, which are renewed automatically.
    ///
    /// Defaults to the [URL](StoreUrl#parameters)'s `lock_ttl`, or else to 30 seconds. It must be
    /// between 150 ms and 100 years. A handle's own
    /// [`ttl`](crate::Mutex::ttl) or [`fixed_lease`](crate::Mutex::fixed_lease) overrides it.
    ///
    /// Each member of a [`MultiLock`](crate::MultiLock) uses the default of its own client. Unless
    /// a [`RedLock`](crate::RedLock) sets its own lease, all of its clients must have the same
    /// default, which must not exceed its [`longest_lease`](crate::RedLock::longest_lease).
    ///
    /// # Slow networks
    ///
    /// A slow reply counts for as long as the lease lasts. A lease therefore tolerates a round trip
    /// of up to 45% of its TTL, or 15% with `replicas`. With [`failover_grace`](Self::failover_grace)
    /// and Sentinel, it tolerates at most a sixth. A renewal needs one more round trip if
    /// another lock of its batch is gone, or if the server has flushed its scripts. Keep the round
    /// trip below a fifth of the TTL for those cases, or a tenth with `replicas`.
    ///
    /// The round trip must also stay below twice the response timeout, or the client takes the
    /// connection for dead. The link must transfer one TLS record (16 kB) in that time, which
    /// requires over 4 kB/s by default. Reconnecting needs at least two round trips within the
    /// connect timeout.
    ///
    /// A holder that stops its work early, as `leasehold run` does by its grace period, tolerates
    /// less. With a grace period of up to a third of the TTL, the round trip may take 45% of the
    /// difference between the TTL and the grace period. With a longer one, the holder may stop
    /// before the client has resent a stalled renewal.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use std::time::Duration;
    ///
    /// let ttl = Duration::from_secs(10);
    /// let client = leasehold::Client::builder().ttl(ttl).connect("memory:").await?;
    /// let guard = client.mutex("lock:orders:42").lock().await?;
    /// assert!(guard.lease().remaining() <= ttl);
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "default_ttl")]
    #[doc(alias = "lockWatchdogTimeout")]
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// Sets a prefix, such as `lock:`, that is prepended to every lock name.
    ///
    /// Related keys and pub/sub channels are derived from the prefixed name, so a client without a
    /// prefix can use the same lock by its full name. [`Client::list`] returns only names that
    /// start with the prefix, and strips it from them. By default there is no prefix.
    ///
    /// Client records are not prefixed, because they belong to a client rather than to a lock. In a
    /// cluster, a prefix with a hash tag, such as `{app}:`, puts all of its locks in one slot.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::{Client, Memory};
    ///
    /// let memory = Memory::new();
    /// let prefixed = Client::builder().prefix("lock:").memory(&memory);
    /// let unprefixed = Client::builder().memory(&memory);
    /// let guard = prefixed.mutex("orders").lock().await?;
    /// assert!(unprefixed.mutex("lock:orders").is_locked().await?);
    /// assert_eq!(prefixed.list("*").await?[0].name, "orders");
    /// # drop(guard);
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "namespace")]
    #[doc(alias = "key_prefix")]
    #[must_use]
    pub fn prefix(mut self, prefix: &str) -> Self {
        prefix.clone_into(&mut self.prefix);
        self
    }

    /// Sets a short label that identifies this client to operators.
    ///
    /// The label appears in [`Holder::label`](crate::Holder::label) and in `CLIENT LIST`, where
    /// spaces and non-ASCII characters are replaced with `_`. It must be at most 100 bytes long and
    /// contain no control characters. Other clients can read it, so do not include secrets.
    #[doc(alias = "client_name")]
    #[doc(alias = "clientName")]
    #[must_use]
    pub fn label(mut self, label: &str) -> Self {
        label.clone_into(&mut self.label);
        self
    }

    /// Sets how many replicas must acknowledge each acquisition and renewal of a lock or permit.
    ///
    /// Defaults to the [URL](StoreUrl#parameters)'s `replicas`, or else to 0.
    ///
    /// Redis replication is asynchronous, so a new master can lack a recent lock. By default, its
    /// holder [restores](crate::manual::failover) it. If you require all replicas, whichever one is
    /// promoted has every lock. If you require fewer, a replica without the lock may be promoted.
    ///
    /// The client treats too few acknowledgments as an outage. An acquisition retries until it
    /// times out, then releases the lock on the master and returns [`Error::Unavailable`]. An
    /// existing lease becomes uncertain and is lost at its deadline. A single unreachable replica
    /// therefore stops all clients that require every replica.
    ///
    /// Each acquisition and renewal waits for the replication lag. A renewal also costs an extra round
    /// trip for `WAIT`. An acquisition usually saves that while the lag is below 20 ms.
    /// Adopting a lock, removing permits, setting a permit total, claiming a job's period,
    /// recording its outcome, and writing a lock's or a leader's value also wait. The release of a
    /// lock does not, and counters and latches wait only [as they do by
    /// default](crate::manual::guarantees#writes-of-data). Replicas may lag by up to three quarters
    /// of [`response_timeout`](Self::response_timeout).
    ///
    /// On a master with two replicas, a value of 1 together with
    /// [`failover_grace`](Self::failover_grace) keeps locks exclusive when
    /// [any one node fails](crate::manual::failover_grace#three-nodes), and available after a pause.
    ///
    /// A client created with [`memory`](Self::memory) ignores this setting. Connecting to a
    /// `local:` or `memory:` URL fails with a nonzero value.
    ///
    /// Concurrent calls share one `WAIT`. If a request may have written nothing, a no-op write to one
    /// of its keys precedes that. A change to the number of permits that too few replicas acknowledge
    /// fails with an unknown outcome, and remains applied on the master.
    ///
    /// One `WAIT` lasts up to 1.5 s by default. Raise the response timeout if the round trip to a
    /// replica is longer. While a replica is down, each of the client's other requests to that
    /// master can be delayed by that long. A replica without an append-only file can still lose an
    /// acknowledged write when it restarts.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// let url = "redis-sentinel://10.0.0.1,10.0.0.2,10.0.0.3/locks";
    /// let client = leasehold::Client::builder().replicas(2).connect(url).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "WAIT")]
    #[doc(alias = "min_replicas")]
    #[must_use]
    pub fn replicas(mut self, replicas: u32) -> Self {
        self.replicas = Some(replicas);
        self
    }

    /// Keeps locks exclusive when a restart or failover loses them, even if their holders cannot
    /// [restore](crate::manual::failover) them. It is off by default, unless the
    /// [URL](StoreUrl#parameters) has the parameter `failover_grace`.
    ///
    /// On a new master, new locks and permits then pause until every lease that it may have
    /// forgotten has ended. That takes `longest_lease` plus 2 s. The first use of a server starts
    /// such a grace too. The manual describes
    /// [which faults this covers](crate::manual::failover_grace), and how to turn it on.
    ///
    /// Every client that shares a lock needs the setting, with a value that covers the leases of
    /// them all. A call with a longer lease fails with [`Error::Config`], so a value below 30 s also
    /// needs a lower [`ttl`](Self::ttl). That is the only effect on the local and in-memory stores.
    ///
    /// | Call | During a grace |
    /// |---|---|
    /// | `lock`, campaigns and job loops | Wait until it ends, which does not count as an outage |
    /// | `try_lock`, `try_upgrade`, `adopt`, and `try_lock_for` at its limit | Fail with the [remaining time](Error::grace_remaining) |
    /// | Renewals, `extend`, re-entries and downgrades | Succeed after the first 2 s |
    /// | Releases, reads, semaphores without leases, latches and counters | Are not affected |
    ///
    /// Without Sentinel, an old master that keeps running is covered only together with
    /// [`replicas`](Self::replicas), on a shard of three nodes. The grace then starts once that many
    /// replicas are online, and the time until then is an outage.
    ///
    /// The client needs a direct connection to each master, and permission for `INFO`. A Sentinel
    /// URL must list every sentinel, and at least three. No acquisition or renewal succeeds while
    /// most of them are unreachable. The sentinels must keep their configuration files, and a
    /// master's name must never lead back to a former process.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// use std::time::Duration;
    ///
    /// let ttl = Duration::from_secs(15);
    /// let client = leasehold::Client::builder()
    ///     .ttl(ttl)
    ///     .failover_grace(ttl)
    ///     .connect("redis-sentinel://10.0.0.1,10.0.0.2,10.0.0.3/locks")
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "grace_period")]
    #[must_use]
    pub fn failover_grace(mut self, longest_lease: Duration) -> Self {
        self.failover_grace = Some(GraceSetting::Explicit(longest_lease));
        self
    }

    /// Turns off the default [protection against a loss of data](crate::manual::failover), and any
    /// [failover grace](Self::failover_grace). The URL parameter `failover_grace=off` does the same.
    ///
    /// A restart, a flush or an eviction can then give a lock two holders. The client no longer notices a
    /// lost latch or semaphore, and writes of data do not wait for the replicas. In return, new locks never
    /// pause, and a client that holds a lock sends only its renewals.
    #[must_use]
    pub fn failover_grace_off(mut self) -> Self {
        self.failover_grace = Some(GraceSetting::Off);
        self
    }

    /// Returns the longest lease, if the client has a failover grace.
    pub(super) fn longest_lease(&self) -> Option<Duration> {
        self.failover_grace?.longest_lease()
    }

    pub(super) fn restores_locks(&self) -> bool {
        self.failover_grace != Some(GraceSetting::Off)
    }

    /// Maps the addresses that Sentinel or Cluster advertises to addresses the client can reach.
    ///
    /// Use this when the servers are behind NAT or in containers. Each pair is
    /// `(advertised, reachable)`. Both are either `host:port`, or `host` to map every port of that
    /// host. Repeated calls add to the map.
    ///
    /// Addresses in the URL are not mapped. With TLS, the client verifies the reachable host as
    /// if the server had announced it.
    ///
    /// If a cluster node has both a hostname and an IP address, its
    /// `cluster-preferred-endpoint-type` decides which the client uses. If it announces no host,
    /// the client uses the host of the node that it queried.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// let client = leasehold::Client::builder()
    ///     .map_addresses([
    ///         ("172.18.0.2:6379", "localhost:7001"),
    ///         ("172.18.0.3:6379", "localhost:7002"),
    ///     ])
    ///     .connect("redis-cluster://localhost:7001,localhost:7002")
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "nat")]
    #[doc(alias = "natMapper")]
    #[must_use]
    pub fn map_addresses(
        mut self,
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Self {
        let own = |text: &str| text.to_owned();
        let pairs = pairs.into_iter();
        let pairs = pairs.map(|(from, to)| (own(from.as_ref()), own(to.as_ref())));
        self.address_map.extend(pairs);
        self
    }

    /// Sets whether release notifications in a cluster use `SPUBLISH` instead of `PUBLISH`.
    ///
    /// By default the client, like Redisson, uses `SPUBLISH` if the first node that replies
    /// supports it. This setting has no effect outside a cluster. A client with the `redis:` URL of
    /// a cluster that has one master always uses `PUBLISH`.
    ///
    /// All clients of a lock must use the same mode. Otherwise waiters miss notifications and may
    /// notice a release up to two seconds late. Set the mode explicitly if a Redisson
    /// client's `shardedSubscriptionMode` is not `AUTO`, or while the nodes run different versions.
    /// The client then does not check that the nodes support `SPUBLISH`.
    #[doc(alias = "SPUBLISH")]
    #[doc(alias = "shardedSubscriptionMode")]
    #[must_use]
    pub fn sharded_pubsub(mut self, sharded: bool) -> Self {
        self.sharded = Some(sharded);
        self
    }

    /// Makes [`connect`](Self::connect) return without waiting for the server.
    ///
    /// The client connects in the background and retries until it succeeds. Use this to let a
    /// service start while Redis is down or still starting, or for the clients of a
    /// [`RedLock`](crate::RedLock), which needs only a majority of its servers.
    ///
    /// A wrong address or password is then reported by later calls instead of by `connect`.
    /// [`Client::check_health`] tells whether the client is connected. To create such a client
    /// without awaiting, use [`connect_lazy`](Self::connect_lazy).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// // Succeeds even if Redis is not up yet.
    /// let client = leasehold::Client::builder().lazy().connect("redis://127.0.0.1/").await?;
    /// // Waits for the server, up to the outage timeout.
    /// let guard = client.mutex("lock:orders:42").lock().await?;
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "lazyInitialization")]
    #[must_use]
    pub fn lazy(mut self) -> Self {
        self.lazy = true;
        self
    }

    /// Sets whether leases are renewed on a background thread. Defaults to `true`.
    ///
    /// All clients of a process share that thread. It also reconnects, follows failovers and
    /// refreshes credentials, so neither a blocked runtime nor a backlog of requests costs a lock.
    /// A client opens a second connection from it once a lock needs a renewal or has been held for
    /// about a second, or once the heartbeat of a fair lock's waiter is overdue.
    ///
    /// With `false`, all of that uses the client's runtime and its main connection. That saves a
    /// connection, and lets the locks of a process expire while its runtime is blocked. A task that
    /// blocks just one worker thread can be enough for that. The client
    /// then starts the thread only if its runtime shuts down before a release has finished. A
    /// client of a [`Memory`] never uses the thread, so that it follows tokio's pausable clock.
    ///
    /// # Limits
    ///
    /// Two things can still delay a renewal. While the client has only one connection, a renewal
    /// waits for the requests in flight: up to 200 on a slow link, and up to 1,024 just after a
    /// busy link slows down. And if another crate enables the `logging` feature of rustls, a TLS
    /// handshake on that thread calls your `log` logger. Filter out the target `rustls` if that
    /// logger can block.
    ///
    /// A lease outlasts a fault of either connection, but not of both at once. The client uses the
    /// second one only after verifying, with a temporary key under `leasehold:client:`, that both
    /// reach the same server. With `false`, a lease outlasts a silent connection only if its TTL is
    /// at least four response timeouts.
    ///
    /// # Telemetry
    ///
    /// The renewal thread passes its events to a thread named `leasehold-log`, which calls the
    /// global subscriber. The events can therefore arrive late, and the `renew` span includes that
    /// delay. If a subscriber or recorder blocks, they wait in a queue. Once 100,000 are waiting,
    /// the client discards most further events.
    #[doc(alias = "watchdog")]
    #[must_use]
    pub fn renewal_thread(mut self, enabled: bool) -> Self {
        self.renewal_thread = enabled;
        self
    }

    /// Sets whether the store reports changes to the keys of held locks. Defaults to `true`.
    ///
    /// A holder then [learns of a loss](crate::manual::leases_and_loss#detecting-a-loss) at once.
    /// That costs one request when a lock has been held for about a second, and one whenever
    /// another client changes its key. With `false`, the client never sends `CLIENT TRACKING`, and
    /// the next renewal detects a loss.
    ///
    /// These checks yield to renewals. A connection checks 100 holds per round trip, and after
    /// checking a lock, the client waits 1 ms for each hold that it has there, such as each of its
    /// permits, before it checks that lock again. The local store polls 200 lock files every 40 ms,
    /// so it takes longer if a client holds more.
    ///
    /// Only the next renewal detects a loss while the lock's slot migrates in a cluster, or while
    /// the client's runtime is blocked and it cannot open a second connection.
    #[doc(alias = "CLIENT TRACKING")]
    #[must_use]
    pub fn key_tracking(mut self, enabled: bool) -> Self {
        self.key_tracking = enabled;
        self
    }

    /// Sets the default key format of the client's mutexes, multi-locks and RedLocks.
    ///
    /// Defaults to [`Wire::Redisson`]. Use [`Wire::Plain`] to
    /// [share locks with `SET NX` code](crate::manual::migrating). A handle's own
    /// [`wire`](crate::Mutex::wire) takes precedence.
    ///
    /// Fair mutexes, value mutexes, read-write locks, jobs, elections, semaphores, latches and
    /// counters have only one format, which this does not change.
    ///
    /// With the plain format, [`list`](Client::list) and [`wait_until_free`](Client::wait_until_free)
    /// also take strings for locks. An acquire returns [`Error::Config`] for a plain mutex with an
    /// [`owner`](crate::Mutex::owner), and for a RedLock that sets no format while those of its
    /// clients differ.
    #[doc(alias = "key_format")]
    #[doc(alias = "SETNX")]
    #[must_use]
    pub fn wire(mut self, wire: Wire) -> Self {
        self.wire = wire;
        self
    }

    /// Connects to the store at `url` with these settings.
    ///
    /// See [`Client::connect`] for the URL formats.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Client::connect`], and [`Error::Config`] if:
    ///
    /// - a timeout, the TTL, the label or a mapped address is invalid;
    /// - the URL's credentials contradict the builder's;
    /// - the prefix has an empty or unbalanced hash tag;
    /// - [`replicas`](Self::replicas) is set and the store does not support `WAIT`;
    /// - [`failover_grace`](Self::failover_grace) is set and the server or the URL cannot support it;
    /// - the [recovery directory](Self::recovery_dir) is unusable;
    /// - a certificate cannot be read or parsed;
    /// - the TLS settings contradict each other or the URL, or the URL does not enable TLS.
    pub async fn connect(self, url: &str) -> Result<Client> {
        self.connect_to(&url.parse()?).await
    }

    /// Like [`connect`](Self::connect), but takes a parsed URL.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect).
    pub async fn connect_to(self, url: &StoreUrl) -> Result<Client> {
        let builder = self.prepare(url)?;
        builder.warn_of_long_ttl();
        builder.open(url.clone()).await
    }

    /// Creates a client that connects to the store at `url` in the background.
    ///
    /// This equals `.lazy().connect(url).await`, but is not async, so a constructor can call it. See
    /// [`lazy`](Self::lazy) for how such a client reports a failure to connect.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Config`] if it is called outside a tokio runtime, or if the URL or a setting is
    /// invalid. The local store also fails if its directory is unusable.
    ///
    /// # Examples
    ///
    /// ```
    /// struct Orders {
    ///     locks: leasehold::Client,
    /// }
    ///
    /// impl Orders {
    ///     fn new(url: &str) -> leasehold::Result<Self> {
    ///         let locks = leasehold::Client::builder().connect_lazy(url)?;
    ///         Ok(Self { locks })
    ///     }
    /// }
    /// ```
    pub fn connect_lazy(self, url: &str) -> Result<Client> {
        let url = url.parse()?;
        let builder = self.lazy().prepare(&url)?;
        builder.warn_of_long_ttl();
        builder.open_now(&url)
    }

    /// Adds the URL's protection, checks what every connection needs, and logs the URL's warnings.
    pub(super) fn prepare(mut self, url: &StoreUrl) -> Result<Self> {
        self.failover_grace = self
            .failover_grace
            .or(url.options.protection.failover_grace);
        // A test can take the parameters of production, although its store has no replicas.
        self.replicas = self
            .replicas
            .or_else(|| url.replicas().filter(|_| !url.is_memory()));
        self.url_ttl = url.lock_ttl();
        self.validate()?;
        tokio::runtime::Handle::try_current().map_err(|_| {
            Error::config(
                "the async client needs a tokio runtime; connect within one, or use \
                 `leasehold::blocking::Client`",
            )
        })?;
        for warning in url.warnings() {
            telemetry::config_warning(warning);
        }
        Ok(self)
    }

    pub(super) fn default_ttl(&self) -> Duration {
        let ttl = self.ttl.or(self.url_ttl);
        ttl.unwrap_or(Ttl::DEFAULT.as_duration())
    }

    pub(super) fn replica_count(&self) -> u32 {
        self.replicas.unwrap_or(0)
    }

    fn warn_of_long_ttl(&self) {
        let ttl = self.default_ttl();
        if let Some(grace) = self.longest_lease().filter(|&grace| grace < ttl) {
            telemetry::long_default_ttl(ttl, grace);
        }
    }

    /// Creates a client on a shared in-memory store.
    ///
    /// Clients on the same [`Memory`] contend for the same locks. An invalid setting is reported as
    /// [`Error::Config`] when the client is first used.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    #[must_use]
    #[track_caller]
    pub fn memory(self, memory: &Memory) -> Client {
        let (subscriptions, config) = (Arc::<Subscriptions>::default(), self.engine_config());
        let store = MemoryStore::new(memory, Arc::clone(&subscriptions) as Arc<dyn EventHandler>);
        store.write_client_record(&config.client_info);
        let engine = Engine::start(Store::Memory(store), subscriptions, config);
        Client::with_engine(engine)
    }

    pub(super) fn validate(&self) -> Result<()> {
        let hour = Duration::from_secs(3600);
        for (setting, timeout) in [
            ("connect_timeout", self.connect_timeout),
            ("response_timeout", self.response_timeout),
            ("call_timeout", self.call_timeout),
        ] {
            if timeout.is_zero() || timeout > hour {
                return Err(Error::invalid(
                    &[setting],
                    format!(
                        "`{setting}` must be greater than zero and at most 1 hour, got {timeout:?}"
                    ),
                ));
            }
        }
        if let Some(delay) = self.recovery_delay.filter(|&delay| delay > hour) {
            return Err(Error::invalid(
                &["recovery_delay"],
                format!("`recovery_delay` must be at most 1 hour, got {delay:?}"),
            ));
        }
        Ttl::renewed(self.default_ttl())?;
        self.longest_lease().map(Ttl::of_grace).transpose()?;
        if self.label.len() > MAX_LABEL_BYTES {
            return Err(Error::invalid(
                &["label"],
                format!(
                    "`label` must be at most {MAX_LABEL_BYTES} bytes long, got {} bytes",
                    self.label.len()
                ),
            ));
        }
        if self.label.contains(char::is_control) {
            return Err(Error::invalid(
                &["label"],
                format!(
                    "`label` must not contain control characters, got {:?}",
                    self.label
                ),
            ));
        }
        // Append a valid name, so that only the prefix can fail the check.
        if Name::new(&format!("{}x", self.prefix)).is_err() {
            return Err(Error::invalid(
                &["prefix"],
                format!(
                    "`prefix` {:?} has an empty or unbalanced hash tag; remove the braces or use a \
                     tag such as \"{{app}}:\"",
                    self.prefix
                ),
            ));
        }
        Ok(())
    }
}
