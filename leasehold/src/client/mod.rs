//! The client and its builder, which connect a store to the engine.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::{self, Engine, EngineConfig, LiveHolds, Subscriptions};
use crate::error::{Error, Result};
use crate::lock::{
    Counter, FairMutex, FloatCounter, Latch, MultiLock, Mutex, PermitSemaphore, RwLock, Semaphore,
};
use crate::model::{ClientId, Examined, Name, Owner};
use crate::store::closable::Closable;
use crate::store::local::LocalStore;
use crate::store::memory::{Memory, MemoryStore};
use crate::store::redis::{RedisStore, Settings, TlsConfig};
use crate::store::url::{StoreUrl, Target};
use crate::store::{EventHandler, SharedClientInfo, Store};
use crate::telemetry;

/// A client for one lock store, such as a Redis deployment.
///
/// Cloning is cheap, and all clones share the same connections and state.
///
/// # Runtime
///
/// The client's connections and its watchdog (the task that renews leases) run on the tokio runtime
/// that created it. Once that runtime shuts down, every call fails with [`Error::Closed`]. Each
/// `#[tokio::test]` has its own runtime, so create a client per test instead of sharing one in a
/// `static`.
///
/// # Closing
///
/// Dropping a guard queues its release for a background task. Call [`Client::close`] before `main`
/// returns; otherwise queued releases may not be sent, and those locks stay held until their TTL
/// expires.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::Client;
///
/// let client = Client::memory(); // or Client::connect("redis://127.0.0.1/").await?
/// let guard = client.mutex("lock:orders:42").lock().await?;
/// // Critical section.
/// guard.release().await?;
/// client.close().await;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "RedissonClient")]
#[derive(Clone)]
pub struct Client {
    engine: Arc<Engine>,
}

impl Client {
    /// Connects to the store at `url` with the default settings.
    ///
    /// | URL | Store |
    /// |---|---|
    /// | `redis://[user:password@]host[:port][/database]` | A Redis or Valkey server |
    /// | `rediss://[user:password@]host[:port][/database]` | The same over TLS, with hostname verification |
    /// | `redis://host1[:port],host2[:port]` | A master and its replicas |
    /// | `redis-sentinel://[user:password@]host[:port],host[:port]/SERVICE[/database]` | The master that these sentinels monitor as `SERVICE` |
    /// | `redis-cluster://[user:password@]host[:port],host[:port]` | A Redis Cluster with these seed nodes |
    /// | `unix:///path[?db=1&user=name&pass=word]` | A server on a Unix socket (not on Windows) |
    /// | `local:` or `local:/path` | The local store: lock files in a directory on this host (not on Windows) |
    ///
    /// `valkey` and `valkeys` are aliases for `redis` and `rediss`, including in the `-sentinel`
    /// and `-cluster` schemes. The manual lists the
    /// [query parameters](crate::manual::connecting#parameters).
    ///
    /// # Errors
    ///
    /// - [`Error::Config`] if the URL is invalid or lists independent masters.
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

    /// Returns a handle to the [`Mutex`] named `name`.
    ///
    /// Creating a handle sends no request.
    ///
    /// # Lock names
    ///
    /// **The name is used as a Redis key, so it must not be the key of any application data.** To
    /// protect the data at `orders:42`, name the lock `lock:orders:42`, or set a
    /// [`prefix`](ClientBuilder::prefix) on the client. The same applies to all other lock types,
    /// and to semaphores, latches and counters.
    ///
    /// The key must not be empty, and may contain braces only if it has a non-empty Redis Cluster
    /// hash tag, as in `lock:{orders}:42`. An invalid name is reported as [`Error::Config`] when
    /// the handle is used.
    #[doc(alias = "getLock")]
    #[doc(alias = "getNonReentrantLock")]
    #[must_use]
    pub fn mutex(&self, name: &str) -> Mutex {
        Mutex::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`FairMutex`] named `name`, which serves waiters in FIFO order.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getFairLock")]
    #[doc(alias = "getNonReentrantFairLock")]
    #[must_use]
    pub fn fair_mutex(&self, name: &str) -> FairMutex {
        FairMutex::fair(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`RwLock`] named `name`, which allows many readers or one writer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getReadWriteLock")]
    #[must_use]
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock::new(Arc::clone(&self.engine), name)
    }

    /// Returns a [`MultiLock`] that acquires all of the named mutexes or none of them.
    ///
    /// This sends no request. Each name is a Redis key; see [`mutex`](Self::mutex). To combine
    /// other lock types or handles with their own settings, use [`MultiLock::of`].
    #[doc(alias = "getMultiLock")]
    #[must_use]
    pub fn multi_lock(&self, names: impl IntoIterator<Item: AsRef<str>>) -> MultiLock {
        MultiLock::new(&self.engine, names.into_iter())
    }

    /// Returns a handle to the [`PermitSemaphore`] named `name`, whose permits have leases.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getPermitExpirableSemaphore")]
    #[must_use]
    pub fn permit_semaphore(&self, name: &str) -> PermitSemaphore {
        PermitSemaphore::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`Semaphore`] named `name`, whose permits have no owner or lease.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getSemaphore")]
    #[must_use]
    pub fn semaphore(&self, name: &str) -> Semaphore {
        Semaphore::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the countdown [`Latch`] named `name`.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getCountDownLatch")]
    #[must_use]
    pub fn latch(&self, name: &str) -> Latch {
        Latch::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`Counter`] named `name`, an atomic integer.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicLong")]
    #[must_use]
    pub fn counter(&self, name: &str) -> Counter {
        Counter::new(Arc::clone(&self.engine), name)
    }

    /// Returns a handle to the [`FloatCounter`] named `name`, an atomic float.
    ///
    /// This sends no request. The name is a Redis key; see [`mutex`](Self::mutex).
    #[doc(alias = "getAtomicDouble")]
    #[must_use]
    pub fn float_counter(&self, name: &str) -> FloatCounter {
        FloatCounter::new(Arc::clone(&self.engine), name)
    }

    /// Creates a new [`Owner`], an identity for reentrant locking.
    ///
    /// Pass it to [`Mutex::owner`] to re-enter a lock that the owner already holds. This sends no
    /// request.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.engine.new_owner()
    }

    #[cfg(feature = "blocking")]
    pub(crate) fn id(&self) -> ClientId {
        self.engine.id()
    }

    /// Returns the directory of the local store, or `None` for any other store.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        self.engine.directory()
    }

    /// Closes the client and waits for queued releases to complete.
    ///
    /// Waiting calls fail with [`Error::Closed`]. Locks that still have a guard are not released,
    /// because their critical sections may still be running; renewal stops and their leases expire.
    /// Release or drop the guards first, or use [`Client::close_and_release`].
    ///
    /// If the store does not confirm a release within the [call timeout], the lock is left to
    /// expire. The client disconnects once no release is pending and no guard has a valid lease.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the client stays closed and the releases continue in the
    /// background.
    ///
    /// [call timeout]: ClientBuilder::call_timeout
    #[doc(alias = "shutdown")]
    pub async fn close(self) -> CloseReport {
        self.close_with(LiveHolds::Keep).await
    }

    /// Closes the client and releases all of its locks, including those that still have a guard.
    ///
    /// Each of those leases is marked as lost before its lock is released. Code that does not stop
    /// when its lease is lost keeps running without the lock. In other respects this behaves like
    /// [`Client::close`].
    pub async fn close_and_release(self) -> CloseReport {
        self.close_with(LiveHolds::Release).await
    }

    async fn close_with(self, live: LiveHolds) -> CloseReport {
        let (stats, outstanding) = engine::close(&self.engine, live).await;
        CloseReport {
            released: stats.released,
            unreleased: stats.pending + stats.in_flight + stats.abandoned,
            outstanding,
        }
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }
}

/// Prints only the client ID (the prefix of its hold IDs), since the output can appear in traces.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("id", &format_args!("{}", self.engine.id()))
            .finish_non_exhaustive()
    }
}

/// Release statistics returned by [`Client::close`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CloseReport {
    /// The number of background releases that the store confirmed over the client's lifetime.
    pub released: usize,
    /// The number of unconfirmed releases. Those locks may stay held until their TTL expires.
    pub unreleased: usize,
    /// The number of locks that were left held because they still had a guard. Their leases are no
    /// longer renewed. Locks released by [`Client::close_and_release`] are not counted.
    pub outstanding: usize,
}

/// How long a label may be, in bytes.
const LONGEST_LABEL: usize = 100;

/// A builder for a [`Client`] with custom settings, created by [`Client::builder`].
///
/// Every timeout must be greater than zero and at most one hour.
#[doc(alias = "Config")]
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    connect_timeout: Duration,
    response_timeout: Duration,
    call_timeout: Duration,
    prefix: String,
    label: String,
    replicas: u32,
    trust: TlsConfig,
    addresses: Vec<(String, String)>,
    sharded: Option<bool>,
    lazy: bool,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            response_timeout: Duration::from_secs(2),
            call_timeout: Duration::from_secs(5),
            prefix: String::new(),
            label: String::new(),
            replicas: 0,
            trust: TlsConfig::default(),
            addresses: Vec::new(),
            sharded: None,
            lazy: false,
        }
    }
}

impl ClientBuilder {
    /// Sets the total timeout for DNS resolution, connecting and authentication.
    ///
    /// Defaults to 3 seconds.
    #[doc(alias = "connectTimeout")]
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets how long the client waits for the reply to a single command.
    ///
    /// Defaults to 2 seconds. After two consecutive timeouts, the client replaces the connection.
    #[doc(alias = "command_timeout")]
    #[must_use]
    pub fn response_timeout(mut self, timeout: Duration) -> Self {
        self.response_timeout = timeout;
        self
    }

    /// Sets the timeout, including retries, for calls that do not wait for a lock.
    ///
    /// Defaults to 5 seconds.
    #[doc(alias = "operation_timeout")]
    #[must_use]
    pub fn call_timeout(mut self, timeout: Duration) -> Self {
        self.call_timeout = timeout;
        self
    }

    /// Sets a prefix, such as `lock:`, that is prepended to every lock name.
    ///
    /// Related keys and pub/sub channels are derived from the prefixed name, so a client without a
    /// prefix can use the same lock by its full name. [`Client::list`] returns only names that
    /// start with the prefix, and strips it from them. By default there is no prefix.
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
    /// Defaults to 0. Redis replication is asynchronous: if the master fails before it replicates a
    /// lock, the new master can grant that lock again. If you require all replicas, whichever one
    /// is promoted has every lock. If you require fewer, a replica without the lock may be
    /// promoted.
    ///
    /// The client treats too few acknowledgments as an outage. An acquisition retries until it
    /// times out, then releases the lock on the master and returns [`Error::Unavailable`]. An
    /// existing lease becomes uncertain and is lost at its deadline. A single unreachable replica
    /// therefore stops all clients that require every replica.
    ///
    /// Each acquisition and renewal costs an extra round trip for `WAIT`, plus the replication lag.
    /// Adopting a lock, removing permits and setting a permit total also wait; counters, latches
    /// and releases do not. Replicas may lag by up to three quarters of
    /// [`response_timeout`](Self::response_timeout).
    ///
    /// The in-memory store needs no replicas and ignores this setting. The local store rejects a
    /// nonzero value.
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
        self.replicas = replicas;
        self
    }

    /// Sets the PEM-encoded CA certificates used to verify the server.
    ///
    /// They replace the system's root certificates, which are the default. Connecting fails unless
    /// the URL uses TLS, as `rediss:` does.
    #[doc(alias = "root_certificate")]
    #[doc(alias = "cacert")]
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn ca_certificate(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.trust.set_ca_certificate(pem.into());
        self
    }

    /// Sets the PEM-encoded client certificate and private key for mutual TLS.
    ///
    /// `certificate_pem` may be a chain, with the client's certificate first. The key is omitted
    /// from `Debug` output. Connecting fails unless the URL uses TLS, as `rediss:` does.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::fs::read;
    ///
    /// let client = leasehold::Client::builder()
    ///     .ca_certificate(read("ca.pem")?)
    ///     .client_certificate(read("client.pem")?, read("client.key")?)
    ///     .connect("rediss://redis.example:6380/")
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "mtls")]
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn client_certificate(
        mut self,
        certificate_pem: impl Into<Vec<u8>>,
        key_pem: impl Into<Vec<u8>>,
    ) -> Self {
        self.trust
            .set_identity(certificate_pem.into(), key_pem.into());
        self
    }

    /// Maps the addresses that Sentinel or Cluster advertises to addresses the client can reach.
    ///
    /// Use this when the servers are behind NAT or in containers. Each pair is
    /// `(advertised, reachable)`. Both are either `host:port`, or `host` to map every port of that
    /// host. Repeated calls add to the map.
    ///
    /// Addresses in the URL are not mapped. With TLS, the server's certificate must be valid for
    /// the reachable host.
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
        self.addresses.extend(pairs);
        self
    }

    /// Sets whether release notifications in a cluster use `SPUBLISH` instead of `PUBLISH`.
    ///
    /// By default the client, like Redisson, uses `SPUBLISH` if the first node that replies
    /// supports it. This setting has no effect outside a cluster.
    ///
    /// All clients of a lock must use the same mode. Otherwise waiters miss notifications and may
    /// not notice a release until the lock's TTL has elapsed. Set the mode explicitly if a Redisson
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
    /// A wrong address or password is then reported by later calls instead of by `connect`. With
    /// Sentinel or Cluster, `connect` still needs a reply from one sentinel or seed node.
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
    #[doc(alias = "connect_lazy")]
    #[doc(alias = "lazyInitialization")]
    #[must_use]
    pub fn lazy(mut self) -> Self {
        self.lazy = true;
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
    /// - a timeout, the label or a mapped address is invalid;
    /// - the prefix has an empty or unbalanced hash tag;
    /// - [`replicas`](Self::replicas) is set and the store does not support `WAIT`;
    /// - a certificate cannot be parsed, or is set for a URL without TLS.
    pub async fn connect(self, url: &str) -> Result<Client> {
        self.check()?;
        self.connect_to(parse_url(url)?).await
    }

    async fn connect_to(self, url: StoreUrl) -> Result<Client> {
        let (subscriptions, config) = (Arc::<Subscriptions>::default(), self.engine_config());
        let events = Arc::clone(&subscriptions) as Arc<dyn EventHandler>;
        let store = match &url.target {
            Target::Local(_) if self.trust.is_set() => {
                return Err(Error::config(
                    "a TLS certificate is configured, but the local store does not use TLS; \
                     remove it or use a rediss:// URL",
                ));
            }
            Target::Local(_) if self.replicas > 0 => {
                return Err(Error::config(format!(
                    "`replicas` is {}, but the local store has no replicas; remove the setting or \
                     use a Redis URL",
                    self.replicas
                )));
            }
            Target::Local(path) => {
                let store = LocalStore::open(path.as_deref(), events)?;
                store.write_client_info(&config.client_info).await;
                Store::Local(Arc::new(store))
            }
            _ => {
                let settings = self.settings(&url, &config.client_info)?;
                let store = RedisStore::connect(&url, settings, events).await?;
                Store::Redis(Closable::new(store))
            }
        };
        let url = Some(url);
        let engine = Engine::start(store, subscriptions, EngineConfig { url, ..config });
        Ok(Client { engine })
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
        Client { engine }
    }

    fn engine_config(&self) -> EngineConfig {
        let id = ClientId::random();
        EngineConfig {
            id,
            client_info: engine::client_info(id, &self.label),
            prefix: self.check().map(|()| self.prefix.clone()),
            call_timeout: self.call_timeout,
            url: None,
        }
    }

    /// What a client of these settings brings along to a server.
    fn settings(&self, url: &StoreUrl, client_info: &Arc<SharedClientInfo>) -> Result<Settings> {
        Ok(Settings {
            connect_timeout: self.connect_timeout,
            response_timeout: self.response_timeout,
            replicas: self.replicas,
            tls: self.trust.with_files(&url.options)?,
            address_map: self.addresses.clone(),
            sharded_pubsub: self.sharded,
            lazy: self.lazy,
            connection_name: self.connection_name(),
            client_info: Arc::clone(client_info),
        })
    }

    /// Checks whether the store at `url` is configured safely for locking.
    ///
    /// This runs the same checks as [`Client::examine`], but also works on servers that a client
    /// cannot use, such as a replica.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect), except that a reachable but unusable
    /// server is reported as a finding.
    #[doc(alias = "doctor")]
    #[doc(alias = "diagnose")]
    pub async fn examine(self, url: &str) -> Result<Vec<Examined>> {
        self.check()?;
        let url = parse_url(url)?;
        if !url.is_local() {
            let client_info = engine::client_info(ClientId::random(), "");
            let settings = self.settings(&url, &client_info)?;
            return RedisStore::examine_url(&url, &settings, &self.prefix).await;
        }
        let client = self.connect_to(url).await?;
        let found = client.examine().await;
        client.close().await;
        found
    }

    /// What operators see in a server's list of clients. A server takes no spaces there, nor what
    /// is not ASCII.
    fn connection_name(&self) -> String {
        if self.label.is_empty() {
            return "leasehold".to_owned();
        }
        let plain = |c: char| if c.is_ascii_graphic() { c } else { '_' };
        let label: String = self.label.chars().map(plain).collect();
        format!("leasehold:{label}")
    }

    fn check(&self) -> Result<()> {
        let hour = Duration::from_secs(3600);
        for (setting, timeout) in [
            ("connect_timeout", self.connect_timeout),
            ("response_timeout", self.response_timeout),
            ("call_timeout", self.call_timeout),
        ] {
            if timeout.is_zero() || timeout > hour {
                return Err(Error::config(format!(
                    "`{setting}` must be greater than zero and at most 1 hour, got {timeout:?}"
                )));
            }
        }
        if self.label.len() > LONGEST_LABEL {
            return Err(Error::config(format!(
                "`label` must be at most {LONGEST_LABEL} bytes long, got {} bytes",
                self.label.len()
            )));
        }
        if self.label.contains(char::is_control) {
            return Err(Error::config(format!(
                "`label` must not contain control characters, got {:?}",
                self.label
            )));
        }
        // Append a valid name, so that only the prefix can fail the check.
        if Name::new(&format!("{}x", self.prefix)).is_err() {
            return Err(Error::config(format!(
                "`prefix` {:?} has an empty or unbalanced hash tag; remove the braces or use a \
                 tag such as \"{{app}}:\"",
                self.prefix
            )));
        }
        Ok(())
    }
}

/// Parses a URL and logs its warnings.
fn parse_url(text: &str) -> Result<StoreUrl> {
    let url: StoreUrl = text.parse()?;
    for warning in url.warnings() {
        telemetry::config_warning(warning);
    }
    Ok(url)
}
