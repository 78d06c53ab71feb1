//! The client: wires a store to the engine.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use crate::engine::close::LiveHolds;
use crate::engine::hub::Hub;
use crate::engine::{Core, Identity, Limits, Names, presence};
use crate::error::{Error, Result};
use crate::lock::{
    Counter, FairMutex, FloatCounter, Latch, MultiLock, Mutex, PermitSemaphore, RwLock, Semaphore,
};
use crate::model::{ClientId, Examined, Name, Owner};
use crate::store::closable::Closable;
use crate::store::local::LocalStore;
use crate::store::memory::{Memory, MemoryStore};
use crate::store::redis::{RedisStore, Settings, Trust};
use crate::store::url::{StoreUrl, Target};
use crate::store::{Events, Introduction, Store, observe};

/// A connection to one lock store. Cheap to clone; every clone is the same client.
///
/// # Runtime
///
/// A client belongs to the tokio runtime that made it: its watchdog and its connections live
/// there. When that runtime ends, every call fails with [`Error::Closed`]. So do not keep one
/// client in a `static` for several `#[tokio::test]`s; make one in each.
///
/// # Closing
///
/// A dropped guard queues its release. Call [`Client::close`] before the end of `main`, or the
/// last releases are not sent and their locks stay until their TTL.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> leasehold::Result<()> {
/// use leasehold::Client;
///
/// let client = Client::memory(); // or Client::connect("redis://127.0.0.1/").await?
/// let guard = client.mutex("orders:42").lock().await?;
/// // one at a time in here
/// guard.release().await?;
/// client.close().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    core: Arc<Core>,
    identity: Arc<StoreIdentity>,
}

/// Which store a client uses, shared by its clones.
#[derive(Default)]
pub(crate) struct StoreIdentity {
    /// `None` for the memory store.
    pub(crate) url: Option<StoreUrl>,
    /// Whether a RedLock has waited for the server to identify itself.
    pub(crate) awaited: AtomicBool,
    /// Whether a RedLock has warned that another member uses the same server.
    pub(crate) warned: AtomicBool,
}

impl Client {
    /// Connects to the store that `url` names.
    ///
    /// | URL | store |
    /// |---|---|
    /// | `redis://[user:password@]host[:port][/database]` | a Redis or Valkey server |
    /// | `rediss://[user:password@]host[:port][/database]` | the same under TLS; the server must be who it is called |
    /// | `redis://host1[:port],host2[:port]` | the same, of which one is the master and the others are its replicas |
    /// | `redis-sentinel://[user:password@]host[:port],host[:port]/SERVICE[/database]` | the master that these sentinels call SERVICE |
    /// | `redis-cluster://[user:password@]host[:port],host[:port]` | a cluster, of which these are some servers |
    /// | `unix:///path[?db=1&user=name&pass=word]` | a server on this machine, by its socket |
    /// | `local:` or `local:/path` | this machine only, in that directory |
    ///
    /// `valkey:` and `valkeys:` are the same as `redis:` and `rediss:`, also before `-sentinel` and
    /// `-cluster`. The manual lists the [query parameters](crate::manual::connecting#parameters).
    ///
    /// # Errors
    ///
    /// [`Error::Config`] for an invalid URL or a list of independent masters, [`Error::Refused`]
    /// for a wrong password, a missing right or a bad certificate, [`Error::Unavailable`] when the
    /// server cannot be reached.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes whatever was opened.
    pub async fn connect(url: &str) -> Result<Self> {
        Self::builder().connect(url).await
    }

    /// A client on a store of its own in this process, for tests and examples.
    ///
    /// # Panics
    ///
    /// Outside a tokio runtime.
    #[must_use]
    #[track_caller]
    pub fn memory() -> Self {
        Self::builder().memory(&Memory::new())
    }

    /// Settings for a client that is not the default one.
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// The [`Mutex`] of this name: one hold at a time. Nothing is sent before it is used.
    #[must_use]
    pub fn mutex(&self, name: &str) -> Mutex {
        Mutex::new(Arc::clone(&self.core), name)
    }

    /// The [`FairMutex`] of this name: one hold at a time, in the order of arrival. Nothing is sent
    /// before it is used.
    #[must_use]
    pub fn fair_mutex(&self, name: &str) -> FairMutex {
        FairMutex::fair(Arc::clone(&self.core), name)
    }

    /// The [`RwLock`] of this name: many read, or one writes. Nothing is sent before it is used.
    #[must_use]
    pub fn rw_lock(&self, name: &str) -> RwLock {
        RwLock::new(Arc::clone(&self.core), name)
    }

    /// The mutexes of these names, taken together: all or none. Nothing is sent before it is used.
    ///
    /// [`MultiLock::of`] takes handles instead, also of other kinds, and with settings.
    #[must_use]
    pub fn multi_lock(&self, names: impl IntoIterator<Item: AsRef<str>>) -> MultiLock {
        MultiLock::new(&self.core, names.into_iter())
    }

    /// The [`PermitSemaphore`] of this name: so many at once, each with a lease. Nothing is sent
    /// before it is used.
    #[must_use]
    pub fn permit_semaphore(&self, name: &str) -> PermitSemaphore {
        PermitSemaphore::new(Arc::clone(&self.core), name)
    }

    /// The [`Semaphore`] of this name: permits that are counted and no more. Nothing is sent before
    /// it is used.
    #[must_use]
    pub fn semaphore(&self, name: &str) -> Semaphore {
        Semaphore::new(Arc::clone(&self.core), name)
    }

    /// The [`Latch`] of this name: waits until so many things are done. Nothing is sent before it
    /// is used.
    #[must_use]
    pub fn latch(&self, name: &str) -> Latch {
        Latch::new(Arc::clone(&self.core), name)
    }

    /// The [`Counter`] of this name: a whole number. Nothing is sent before it is used.
    #[must_use]
    pub fn counter(&self, name: &str) -> Counter {
        Counter::new(Arc::clone(&self.core), name)
    }

    /// The [`FloatCounter`] of this name: a number with a fraction. Nothing is sent before it is
    /// used.
    #[must_use]
    pub fn float_counter(&self, name: &str) -> FloatCounter {
        FloatCounter::new(Arc::clone(&self.core), name)
    }

    /// A new owner: whoever shows it may enter again what it holds. See [`Mutex::owner`].
    ///
    /// Nothing is sent.
    #[must_use]
    pub fn owner(&self) -> Owner {
        self.core.fresh_owner()
    }

    #[cfg(feature = "blocking")]
    pub(crate) fn id(&self) -> ClientId {
        self.core.id
    }

    /// The directory of a local store; none for the others.
    #[must_use]
    pub fn directory(&self) -> Option<&Path> {
        match &self.core.shared.store {
            Store::Local(store) => Some(store.directory()),
            Store::Memory(_) | Store::Redis(_) => None,
        }
    }

    /// Closes the client: waiters end with [`Error::Closed`], queued releases are sent.
    ///
    /// Holds that a guard still has are not released, since their work may go on: they are no
    /// longer renewed, and end with their leases. Drop or release the guards first.
    /// [`Client::close_and_release`] gives them back as well.
    ///
    /// If the store does not answer a release within the [call timeout], the lock is left to
    /// expire. The client disconnects once no release is pending and no guard has a valid lease.
    ///
    /// [call timeout]: ClientBuilder::call_timeout
    ///
    /// # Cancel safety
    ///
    /// Dropping the future leaves the client closed and the releases under way.
    pub async fn close(self) -> CloseReport {
        self.close_with(LiveHolds::Keep).await
    }

    /// As [`Client::close`], but first tells the holders of all outstanding holds that these are
    /// lost, and then gives them back.
    ///
    /// Work that does not stop when its lease is lost goes on without the lock.
    pub async fn close_and_release(self) -> CloseReport {
        self.close_with(LiveHolds::Release).await
    }

    async fn close_with(self, live: LiveHolds) -> CloseReport {
        let outstanding = self.core.close(live).await;
        let tally = self.core.debts.tally();
        CloseReport {
            released: tally.released,
            unreleased: tally.owed + tally.asking + tally.abandoned,
            outstanding,
        }
    }

    pub(crate) fn identity(&self) -> &StoreIdentity {
        &self.identity
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.core
    }
}

/// Who it is, as its holds begin, and no more: it is printed into the records of traces, too.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("id", &format_args!("{}", self.core.id))
            .finish_non_exhaustive()
    }
}

/// What [`Client::close`] found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CloseReport {
    /// Releases that nobody awaited and that the store has answered, in the client's whole life.
    pub released: usize,
    /// Releases that the store has not answered: their locks may stay until their TTL.
    pub unreleased: usize,
    /// Holds that guards still had; they end with their leases.
    pub outstanding: usize,
}

/// How long a label may be, in bytes.
const LONGEST_LABEL: usize = 100;

/// Settings of a [`Client`]; see [`Client::builder`].
#[derive(Clone, Debug)]
pub struct ClientBuilder {
    connect_timeout: Duration,
    response_timeout: Duration,
    call_timeout: Duration,
    prefix: String,
    label: String,
    replicas: u32,
    trust: Trust,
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
            trust: Trust::default(),
            addresses: Vec::new(),
            sharded: None,
            lazy: false,
        }
    }
}

impl ClientBuilder {
    /// How long name look-up, connect and log-in may take together. 3 s unless set.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// How long one command may stay without an answer. 2 s unless set.
    ///
    /// Two such silences in a row, and the connection is replaced.
    #[must_use]
    pub fn response_timeout(mut self, timeout: Duration) -> Self {
        self.response_timeout = timeout;
        self
    }

    /// How long a call that does not wait for a lock may take, repeats included. 5 s unless set.
    #[must_use]
    pub fn call_timeout(mut self, timeout: Duration) -> Self {
        self.call_timeout = timeout;
        self
    }

    /// Puts `prefix` in front of the name of every lock, as in `app:`.
    ///
    /// Everything else, such as the channel of a lock, is derived from the whole name. A client
    /// without a prefix gets the same lock by the whole name. [`Client::list`] and
    /// names without it.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> leasehold::Result<()> {
    /// use leasehold::{Client, Memory};
    ///
    /// let memory = Memory::new();
    /// let shop = Client::builder().prefix("shop:").memory(&memory);
    /// let all = Client::builder().memory(&memory);
    /// let guard = shop.mutex("orders").lock().await?;
    /// assert!(all.mutex("shop:orders").is_locked().await?);
    /// assert_eq!(shop.list("*").await?[0].name, "orders");
    /// # drop(guard);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn prefix(mut self, prefix: &str) -> Self {
        prefix.clone_into(&mut self.prefix);
        self
    }

    /// Says what this client is for, in a few words for people: they see it with its locks, and,
    /// with other characters than a server takes replaced, in the server's list of clients.
    ///
    /// At most 100 bytes, without control characters. No secret: everybody at the store reads it.
    #[must_use]
    pub fn label(mut self, label: &str) -> Self {
        label.clone_into(&mut self.label);
        self
    }

    /// How many replicas must have a lock or permit before it counts as held, and each of its
    /// renewals before it counts as renewed. None unless set.
    ///
    /// A master may die before its replicas have heard of a lock, and the next master gives it out
    /// again. With as many replicas as a master has, whichever takes over knows of every hold. With
    /// fewer, one of the others may take over.
    ///
    /// Where too few have it in time, a call that takes a lock goes on trying as if the server were
    /// away, and then gives back what the master has, with [`Error::Unavailable`]. A hold stays
    /// uncertain and is lost at its deadline. So one replica that is away stops all work that asks
    /// for all of them.
    ///
    /// Each takes one more round trip, and the time that the replicas need. Adoptions, removing
    /// permits and setting a permit total wait too. Counters, latches and releases do not.
    /// Replicas may lag by up to three quarters of [`response_timeout`](Self::response_timeout).
    /// A store in memory has no replicas and needs none.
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
    #[must_use]
    pub fn replicas(mut self, replicas: u32) -> Self {
        self.replicas = replicas;
        self
    }

    /// Trusts servers whose certificate is signed by one of these authorities, in PEM, and no
    /// others. Unless set, a server is trusted as far as this system does.
    ///
    /// For `rediss:` URLs only: with another server's URL, connecting fails.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn ca_certificate(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.trust.set_authority(pem.into());
        self
    }

    /// Shows this certificate (or chain, the client's own first) to a server that asks for one,
    /// and proves it by the private key. Both in PEM. The key is not shown by `Debug`.
    ///
    /// For `rediss:` URLs only: with another server's URL, connecting fails.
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

    /// Says where servers are reached that are elsewhere than they say: behind a translation of
    /// addresses, or in containers. Adds to what was set before.
    ///
    /// Each pair is what sentinels or a cluster announce, and what is right. Both are `host:port`,
    /// or `host` for every port of it. What stands in the URL is used as it is. Under TLS, the
    /// certificate must be for the host that is right.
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

    /// Says how releases are announced in a cluster: by `SPUBLISH`, or by `PUBLISH`. Unless set,
    /// by `SPUBLISH` if the first server that answers knows it, as Redisson decides. Elsewhere it
    /// means nothing.
    ///
    /// All who wait for one lock must agree with all who release it, or they learn of a release
    /// only when its TTL is over. So set it where a Redisson client has another
    /// `shardedSubscriptionMode` than `AUTO`, and while the servers are of several versions. It is
    /// not checked whether they know `SPUBLISH`.
    #[must_use]
    pub fn sharded_pubsub(mut self, sharded: bool) -> Self {
        self.sharded = Some(sharded);
        self
    }

    /// Lets [`connect`](Self::connect) return before the server is reached, and go on trying.
    ///
    /// For the clients of a [`RedLock`](crate::RedLock): some of its servers may be away from the
    /// start. A wrong address or password is told by the calls only. Of sentinels and of a cluster,
    /// one has to answer all the same.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn connect() -> leasehold::Result<()> {
    /// use leasehold::{Client, RedLock};
    ///
    /// let mut clients = vec![];
    /// for host in ["10.0.0.1", "10.0.0.2", "10.0.0.3"] {
    ///     let url = format!("redis://{host}/");
    ///     clients.push(Client::builder().lazy().connect(&url).await?);
    /// }
    /// let guard = RedLock::new(&clients, "orders:42").lock().await?;
    /// guard.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn lazy(mut self) -> Self {
        self.lazy = true;
        self
    }

    /// Connects to the store that `url` names; see [`Client::connect`].
    ///
    /// # Errors
    ///
    /// As [`Client::connect`]; also [`Error::Config`] for a server that cannot wait for
    /// [`replicas`](Self::replicas), a timeout of zero, a label that is too long, a prefix whose
    /// braces break the slots of names, mapped addresses that are none, and certificates that
    /// cannot be read or that the URL has no use for.
    pub async fn connect(self, url: &str) -> Result<Client> {
        self.check()?;
        self.connect_to(parse_url(url)?).await
    }

    async fn connect_to(self, url: StoreUrl) -> Result<Client> {
        let (hub, id) = (Arc::new(Hub::new()), ClientId::random());
        let introduction = Arc::new(presence::introduction(id, &self.label));
        let events = Arc::clone(&hub) as Arc<dyn Events>;
        let store = match &url.target {
            Target::Local(_) if self.trust.is_set() => {
                return Err(Error::config(
                    "certificates are set, but no server is named",
                ));
            }
            Target::Local(_) if self.replicas > 0 => {
                return Err(Error::config(
                    "replicas are to be waited for, but no server is named",
                ));
            }
            Target::Local(path) => Store::Local(LocalStore::open(path.as_deref(), events)?),
            _ => {
                let settings = self.settings(&url, &introduction)?;
                let store = RedisStore::connect(&url, settings, events).await?;
                Store::Redis(Closable::new(store))
            }
        };
        store.introduce(&introduction).await;
        Ok(self.start(store, hub, id, introduction, Some(url)))
    }

    /// A client on a store in this process; clients on the same [`Memory`] contend.
    ///
    /// A setting that cannot work is reported as [`Error::Config`] by the first call.
    ///
    /// # Panics
    ///
    /// Outside a tokio runtime.
    #[must_use]
    #[track_caller]
    pub fn memory(self, memory: &Memory) -> Client {
        let (hub, id) = (Arc::new(Hub::new()), ClientId::random());
        let introduction = Arc::new(presence::introduction(id, &self.label));
        let store = MemoryStore::new(memory, Arc::clone(&hub) as Arc<dyn Events>);
        store.introduce(&introduction);
        self.start(Store::Memory(store), hub, id, introduction, None)
    }

    #[track_caller]
    fn start(
        self,
        store: Store,
        hub: Arc<Hub>,
        id: ClientId,
        introduction: Arc<Introduction>,
        url: Option<StoreUrl>,
    ) -> Client {
        let limits = Limits {
            call: self.call_timeout,
        };
        let names = Names {
            fault: self.check().err(),
            prefix: self.prefix,
        };
        let identity = Identity {
            id,
            introduction,
            names,
        };
        Client {
            core: Core::start(store, hub, limits, identity),
            identity: Arc::new(StoreIdentity {
                url,
                ..StoreIdentity::default()
            }),
        }
    }

    /// What a client of these settings brings along to a server.
    fn settings(&self, url: &StoreUrl, introduction: &Arc<Introduction>) -> Result<Settings> {
        Ok(Settings {
            connect_timeout: self.connect_timeout,
            response_timeout: self.response_timeout,
            replicas: self.replicas,
            trust: self.trust.with_files(&url.options)?,
            addresses: self.addresses.clone(),
            sharded: self.sharded,
            lazy: self.lazy,
            name: self.connection_name(),
            introduction: Arc::clone(introduction),
        })
    }

    /// Looks whether the store that `url` names is safe for locks, as [`Client::examine`] does for
    /// a client that is connected. This also goes for servers that no client can use, such as a
    /// replica: it says why.
    ///
    /// # Errors
    ///
    /// As [`connect`](Self::connect), but for a server that can be reached and not be used.
    pub async fn examine(self, url: &str) -> Result<Vec<Examined>> {
        self.check()?;
        let url = parse_url(url)?;
        if !url.is_local() {
            let nobody = Arc::new(presence::introduction(ClientId::random(), ""));
            let settings = self.settings(&url, &nobody)?;
            return RedisStore::examine_at(&url, &settings, &self.prefix).await;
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
        for timeout in [
            self.connect_timeout,
            self.response_timeout,
            self.call_timeout,
        ] {
            if timeout.is_zero() || timeout > hour {
                return Err(Error::config(
                    "a timeout must be more than zero and at most an hour",
                ));
            }
        }
        if self.label.len() > LONGEST_LABEL || self.label.contains(char::is_control) {
            return Err(Error::config(format!(
                "a label has at most {LONGEST_LABEL} bytes and no control characters"
            )));
        }
        // With a name that is good by itself.
        Name::new(&format!("{}x", self.prefix))
            .map(drop)
            .map_err(|_| Error::config("the braces of the prefix break the slots of names"))
    }
}

/// Parses a URL and logs its warnings.
fn parse_url(text: &str) -> Result<StoreUrl> {
    let url: StoreUrl = text.parse()?;
    for warning in url.warnings() {
        observe::config_warning(warning);
    }
    Ok(url)
}
