//! Opens a connection: DNS, TCP, TLS and authentication, all within the connect timeout.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime;

use super::address_map::AddressMap;
use super::membership::Membership;
use super::negotiation::{Failure, Negotiation, RawConnection};
use super::reauth::Reauthentication;
use super::settings::Settings;
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::platform::{self, Socket, TcpStream};
use crate::store::credentials::{Credentials, Login};
use crate::store::redis::address::Address;
use crate::store::redis::error::{self, LoginError};
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::io::task::Stream;
use crate::store::redis::tls::{self, Tls};
use crate::store::url::{Host, StoreUrl};
use crate::store::{Clock, SharedClientInfo};
use crate::sync::Mutex;

/// How long a provider may lag behind a rotation before calls fail with an authentication error.
const ROTATION_GRACE: Duration = Duration::from_secs(10);

/// A server's address, and the settings for connecting to it. `Debug` omits the password.
#[derive(Clone)]
pub(crate) struct Endpoint {
    transport: Transport,
    login: Login,
    database: i64,
    pub(crate) connect_timeout: Duration,
    pub(crate) response_timeout: Duration,
    /// Translates the addresses that sentinels and cluster nodes announce.
    address_map: AddressMap,
    /// The name for `CLIENT SETNAME`.
    pub(crate) name: String,
    pub(crate) client_info: Arc<SharedClientInfo>,
    /// Set once the client has selected it as the only master of its host list.
    pub(crate) was_selected: Arc<AtomicBool>,
    /// The cluster that has announced this address.
    pub(crate) cluster: Option<Arc<Membership>>,
    history: Arc<Mutex<History>>,
    renewal_runtime: Option<runtime::Handle>,
}

/// What earlier connections to an endpoint have shown.
#[derive(Default)]
struct History {
    /// The dialect of the latest command connection, or `None` before the first.
    dialect: Option<Dialect>,
    /// When the server first rejected the credentials since it last accepted a login.
    rejected_at: Option<Timestamp>,
}

#[derive(Clone)]
enum Transport {
    Tcp {
        host: String,
        port: u16,
        tls: Option<Tls>,
    },
    Unix(PathBuf),
}

impl Endpoint {
    pub(crate) fn tcp(host: &Host, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        let tls = (url.options.tls == Some(true)).then(|| Tls::new(&host.name, &settings.tls));
        let transport = Transport::Tcp {
            host: host.name.clone(),
            port: host.port,
            tls: tls.transpose()?,
        };
        Self::new(transport, url, settings)
    }

    pub(crate) fn unix(path: &Path, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        Self::new(Transport::Unix(path.to_owned()), url, settings)
    }

    fn new(transport: Transport, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        Ok(Self {
            transport,
            login: settings.login.clone(),
            database: url.database(),
            connect_timeout: settings.connect_timeout,
            response_timeout: settings.response_timeout,
            address_map: AddressMap::parse(&settings.address_map)?,
            name: settings.connection_name.clone(),
            client_info: Arc::clone(&settings.client_info),
            was_selected: Arc::default(),
            cluster: None,
            history: Arc::default(),
            renewal_runtime: settings.renewal_runtime.clone(),
        })
    }

    /// Returns the same address with a sentinel's credentials and no database.
    pub(crate) fn to_sentinel(&self, login: &Login) -> Self {
        Self {
            login: login.clone(),
            database: 0,
            history: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns the same endpoint for a connection that does not write the client record.
    pub(crate) fn without_client_record(&self) -> Self {
        Self {
            client_info: Arc::new(SharedClientInfo::none()),
            ..self.clone()
        }
    }

    /// Returns an endpoint with the same settings for an address that a server has announced.
    pub(crate) fn at(&self, address: &Address) -> Result<Self> {
        let Address { host, port } = self.address_map.resolve(address);
        let tls = match &self.transport {
            Transport::Tcp { tls: Some(tls), .. } => Some(tls.for_host(&host)?),
            Transport::Tcp { tls: None, .. } | Transport::Unix(_) => None,
        };
        Ok(Self {
            transport: Transport::Tcp { host, port, tls },
            history: Arc::default(),
            ..self.clone()
        })
    }

    /// Returns the host and port, or `None` for a Unix socket.
    pub(crate) fn address(&self) -> Option<Address> {
        match &self.transport {
            Transport::Unix(_) => None,
            Transport::Tcp { host, port, .. } => Some(Address {
                host: host.clone(),
                port: *port,
            }),
        }
    }

    /// Returns `true` if both endpoints have the same address.
    pub(crate) fn is_at(&self, other: &Self) -> bool {
        match (&self.transport, &other.transport) {
            (Transport::Unix(one), Transport::Unix(other)) => one == other,
            _ => self.address() == other.address(),
        }
    }

    /// Connects and authenticates, then runs `handshake` within the same timeout.
    pub(crate) async fn dial<T>(
        &self,
        pushes: Pushes,
        handshake: impl AsyncFnOnce(&Self, &Handle) -> Result<T>,
    ) -> Result<(RawConnection, T)> {
        let deadline = Clock::Boot.now().after(self.connect_timeout);
        let in_tls_handshake = AtomicBool::new(false);
        let credentials = self.login.credentials(deadline).await?;
        let setup = async {
            let opened = self.open(credentials, pushes, deadline, &in_tls_handshake);
            let connection = opened.await?;
            let reply = handshake(self, &connection.handle).await?;
            connection.handle.silence.limit(self.response_timeout);
            Ok((connection, reply))
        };
        Clock::Boot
            .timeout_at(deadline, setup)
            .await
            .unwrap_or_else(|| {
                let hint = if in_tls_handshake.load(Ordering::Relaxed) {
                    ": the TLS handshake did not complete; check that this port has TLS enabled"
                } else {
                    ""
                };
                Err(Error::unavailable(format!(
                    "cannot connect to {self} within {:?}{hint}",
                    self.connect_timeout
                )))
            })
    }

    /// Returns the dialect of the latest command connection, or `None` before the first.
    pub(crate) fn dialect(&self) -> Option<Dialect> {
        self.history.lock().dialect
    }

    /// Records that the server has accepted a login, which ends a rotation.
    fn login_succeeded(&self, used: Option<&Credentials>) {
        self.login.on_accepted(used);
        self.history.lock().rejected_at = None;
    }

    /// Converts the failure of a login.
    fn login_failed(&self, cause: LoginError, used: Option<&Credentials>) -> Error {
        let server = self.to_string();
        let is_plaintext = matches!(self.transport, Transport::Tcp { tls: None, .. });
        // With TLS 1.3, the server rejects a client certificate after the TLS handshake.
        let tls_error = match &cause {
            LoginError::Io(cause) => tls::classify(&**cause, &server),
            LoginError::Rejected(_) | LoginError::WrongPassword => None,
        };
        let error =
            tls_error.unwrap_or_else(|| error::handshake_failed(cause, &server, is_plaintext));
        if let Error::Refused(Refusal::Auth(reason)) = &error {
            self.login.on_rejected(used);
            // A server that has accepted the provider's credentials is probably rotating them.
            let (mut history, now) = (self.history.lock(), Clock::Boot.now());
            let is_recent = now.since(*history.rejected_at.get_or_insert(now)) < ROTATION_GRACE;
            if self.login.provider.is_some() && history.dialect.is_some() && is_recent {
                return Error::unavailable(format!("waiting for new credentials: {reason}"));
            }
        }
        error
    }

    async fn open(
        &self,
        credentials: Option<Credentials>,
        pushes: Pushes,
        deadline: Timestamp,
        in_tls_handshake: &AtomicBool,
    ) -> Result<RawConnection> {
        let negotiation = Negotiation {
            connect: &|| Box::pin(self.open_stream(deadline, in_tls_handshake)),
            credentials: credentials.as_ref(),
            database: self.database,
            previous: self.dialect(),
        };
        let is_subscriber = pushes.is_pubsub();
        let mut connection = match negotiation.run(pushes).await {
            Ok(negotiated) => negotiated,
            Err(Failure::Connect(error)) => return Err(error),
            Err(Failure::Login(cause)) => {
                return Err(self.login_failed(cause, credentials.as_ref()));
            }
        };
        self.login_succeeded(credentials.as_ref());
        let dialect = connection.handle.dialect;
        if !is_subscriber {
            self.history.lock().dialect = Some(dialect);
        }
        // A RESP2 subscriber may not send `AUTH`. It reconnects once the server has closed it.
        if self.login.provider.is_some() && (dialect == Dialect::Resp3 || !is_subscriber) {
            let task = Reauthentication {
                handle: connection.handle.clone(),
                login: self.login.clone(),
                current: credentials,
                server: self.to_string(),
                timeout: self.connect_timeout + self.response_timeout,
            };
            // No hold depends on a subscriber, so the renewal thread must not read its messages.
            match self.renewal_runtime.as_ref().filter(|_| !is_subscriber) {
                Some(runtime) => connection.tasks.spawn_on(task.run(), runtime),
                None => connection.tasks.spawn(task.run()),
            };
        }
        Ok(connection)
    }

    async fn open_stream(
        &self,
        deadline: Timestamp,
        in_tls_handshake: &AtomicBool,
    ) -> Result<Box<dyn Stream>> {
        let unreachable = |cause| error::unreachable(&self.to_string(), cause);
        let (host, port, tls) = match &self.transport {
            Transport::Tcp { host, port, tls } => (host.as_str(), *port, tls),
            Transport::Unix(path) => {
                let stream = platform::connect_unix(path).await.map_err(unreachable)?;
                return Ok(Box::new(Socket::new(stream)));
            }
        };
        let addresses = resolve(host, port).await.map_err(unreachable)?;
        let stream = connect(&addresses, deadline).await.map_err(unreachable)?;
        platform::configure_tcp(&stream).map_err(unreachable)?;
        let stream = Socket::new(stream);
        let Some(tls) = tls else {
            return Ok(Box::new(stream));
        };
        in_tls_handshake.store(true, Ordering::Relaxed);
        let stream = tls.connect(stream, &self.to_string()).await?;
        in_tls_handshake.store(false, Ordering::Relaxed);
        Ok(Box::new(stream))
    }
}

async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let (sender, answer) = tokio::sync::oneshot::channel();
    crate::threads::look_up(host.to_owned(), port, |found| drop(sender.send(found)))?;
    answer.await.map_err(io::Error::other)?
}

/// Tries each address for its share of the time until `deadline`. An address that drops packets,
/// such as IPv6 behind a firewall, then leaves time for the others.
async fn connect(addresses: &[SocketAddr], deadline: Timestamp) -> io::Result<TcpStream> {
    let mut last = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name resolves to no address",
    );
    for (address, left) in addresses.iter().zip((1..=addresses.len()).rev()) {
        let now = Clock::Boot.now();
        let share = deadline.since(now) / u32::try_from(left).unwrap_or(u32::MAX);
        let attempt = Clock::Boot.timeout_at(now.after(share), TcpStream::connect(address));
        match attempt.await {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => last = error,
            None => last = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(last)
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.transport {
            Transport::Tcp { host, port, .. } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Transport::Tcp { host, port, .. } => write!(f, "{host}:{port}"),
            Transport::Unix(path) => write!(f, "{}", path.display()),
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ClientId, Ttl};
    use crate::op::record::{ClientInfo, WriteRecord};
    use crate::store::credentials::Provider;
    use crate::store::redis::topology::url::Servers;

    fn parse(url: &str) -> Result<Endpoint> {
        let info = ClientInfo {
            host: "here".to_owned(),
            pid: 1,
            program: "test".to_owned(),
            label: String::new(),
        };
        let record = WriteRecord::new(ClientId::random(), info, Ttl::DEFAULT);
        let url: StoreUrl = url.parse()?;
        let settings = Settings {
            connect_timeout: Duration::from_secs(1),
            response_timeout: Duration::from_secs(1),
            replicas: 0,
            login: Login::default().with_url(&url.options.credentials)?,
            sentinel_login: Login::default(),
            tls: tls::TlsConfig::default(),
            address_map: vec![],
            sharded_pubsub: None,
            lazy: false,
            renewal_runtime: None,
            connection_name: "test".to_owned(),
            client_info: Arc::new(SharedClientInfo::new(record)),
        };
        match Servers::new(&url, &settings)? {
            Servers::Listed(mut endpoints) => Ok(endpoints.remove(0)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_url_sets_the_server_user_password_and_database() {
        let endpoint = parse("redis://ann:s%40cret@[::1]:7000/3").unwrap();
        assert_eq!(endpoint.to_string(), "[::1]:7000");
        assert_eq!(endpoint.login.username.as_deref(), Some("ann"));
        assert_eq!(endpoint.login.password.as_deref(), Some("s@cret"));
        assert_eq!(endpoint.database, 3);
        assert!(!format!("{endpoint:?}").contains("cret"));
    }

    #[test]
    fn an_accepted_login_restores_the_grace_for_the_next_rotation() {
        let mut endpoint = parse("redis://host").unwrap();
        let never_called = std::future::pending::<Result<Credentials>>;
        endpoint.login.provider = Some(Provider::new(never_called));
        *endpoint.history.lock() = History {
            dialect: Some(Dialect::Resp3),
            rejected_at: Some(Clock::Boot.now().before(ROTATION_GRACE)),
        };
        let reject = || endpoint.login_failed(LoginError::WrongPassword, None);
        assert!(matches!(reject(), Error::Refused(Refusal::Auth(_))));
        endpoint.login_succeeded(None);
        assert!(reject().is_retryable());
    }

    #[test]
    fn valkey_schemes_are_aliases() {
        let endpoint = parse("valkey://ann:s%40cret@host/3").unwrap();
        assert_eq!(endpoint.to_string(), "host:6379");
        assert_eq!(endpoint.database, 3);
        let secure = |url| match parse(url).unwrap().transport {
            Transport::Tcp { tls, .. } => tls.is_some(),
            Transport::Unix(_) => false,
        };
        assert!(!secure("valkey://host") && !secure("redis://host"));
        #[cfg(feature = "tls-no-provider")]
        assert!(secure("valkeys://host") && secure("rediss://host"));
    }

    #[test]
    fn a_unix_url_sets_the_path_and_options() {
        let endpoint = parse("unix:///run/a%20b.sock?db=3&user=ann&pass=s%26%40cret").unwrap();
        assert_eq!(endpoint.to_string(), "/run/a b.sock");
        assert_eq!(endpoint.login.username.as_deref(), Some("ann"));
        assert_eq!(endpoint.login.password.as_deref(), Some("s&@cret"));
        assert_eq!(endpoint.database, 3);
        assert!(!format!("{endpoint:?}").contains("cret"));
    }

    #[test]
    fn a_socket_path_is_normalized_as_in_any_url() {
        for url in [
            "unix://localhost/a/s",
            "unix:///a/./b/%2E./s",
            "unix:///../a%2Fs",
        ] {
            assert_eq!(parse(url).unwrap().to_string(), "/a/s");
        }
    }

    /// Returns a listener with a full backlog, which neither accepts nor refuses connections.
    fn unresponsive() -> (socket2::Socket, Vec<std::net::TcpStream>) {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let socket = socket.unwrap();
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        socket.bind(&any.into()).unwrap();
        socket.listen(0).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let wait = Duration::from_millis(100);
        let next = || std::net::TcpStream::connect_timeout(&address, wait).ok();
        let queued = std::iter::from_fn(next).collect();
        (socket, queued)
    }

    #[tokio::test]
    async fn an_unresponsive_address_leaves_time_for_the_next() {
        let (unresponsive, _queued) = unresponsive();
        let unresponsive = unresponsive.local_addr().unwrap().as_socket().unwrap();
        let good = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let good = good.local_addr().unwrap();
        let soon = || Clock::Boot.now().after(Duration::from_millis(400));
        // The first address uses up half of the timeout. The rest must outlast a scheduling stall.
        let deadline = Clock::Boot.now().after(Duration::from_secs(3));
        let stream = connect(&[unresponsive, good], deadline).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        let error = connect(&[unresponsive], soon()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        let none = connect(&[], soon()).await.unwrap_err();
        assert_eq!(none.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn an_invalid_url_is_not_quoted() {
        for bad in [
            "redis://ann:hunter2@host:port/",
            "redis://ann:hunter2@host/hunter2",
            "redis://:hunter2@/",
            "redis://ann:hunter2@host/-1",
            "unix:///run/s?pass=hunter2&db=x",
            "unix:///run/s?user=ann&pass=1#hunter2",
            "unix://hunter2/s",
            "rediss://ann:hunter2@host/hunter2",
            "redis://ann:hunter2/3@host/",
            "redis://ann:6379/hunter2@host/",
            "redis://:6379/hunter2@host/0",
            "rediss://:x@host..hunter2/",
            "redis://ann:1#hunter2@host/",
            "redis://ann:1?hunter2@host/",
            "redis://:hunter2?@host/",
        ] {
            let error = parse(bad).unwrap_err();
            assert!(matches!(error, Error::Config(_)), "{bad}: {error:?}");
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
        }
    }
}
