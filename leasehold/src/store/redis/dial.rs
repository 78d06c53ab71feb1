//! From an address to a connection: look-up, connect, socket options, TLS, log-in, under one limit.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, ProtocolVersion, PushInfo, RedisConnectionInfo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use super::cork::Corked;
use super::detour::AddressMap;
use super::tls::{self, Tls};
use super::{Settings, error};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::platform;
use crate::store::url::{Credentials, Host, StoreUrl};
use crate::store::{Clock, SharedClientInfo};

/// The capacity of the request queue: in effect unbounded. A full queue reserves each freed slot
/// for the next waiting sender, so futures that are no longer polled would block all renewals.
const QUEUE: usize = tokio::sync::Semaphore::MAX_PERMITS;

/// Where a server is and how to log in. Shows no password.
#[derive(Clone)]
pub(super) struct Endpoint {
    place: Place,
    login: RedisConnectionInfo,
    limit: Duration,
    /// Where others are that are named by servers, not by the URL.
    detours: AddressMap,
    /// What operators see in the server's list of clients.
    pub(super) name: String,
    /// What is said of this client on a connection for commands.
    pub(super) introduction: Arc<SharedClientInfo>,
    /// Set once the client has selected it as the only master of its host list.
    pub(super) was_selected: Arc<AtomicBool>,
}

/// A host and a port. A server of a cluster may also be known by another name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

/// Where a server listens.
#[derive(Clone)]
enum Place {
    Tcp {
        host: String,
        port: u16,
        tls: Option<Tls>,
    },
    Unix(PathBuf),
}

/// One connection. Its task ends with the connection; dropping the task ends the connection.
#[derive(Debug)]
pub(super) struct RawConnection {
    pub(super) handle: MultiplexedConnection,
    pub(super) driver: JoinSet<()>,
    /// Ends the task.
    pub(super) abort: AbortHandle,
}

impl Endpoint {
    pub(super) fn tcp(host: &Host, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        let tls = (url.options.tls == Some(true)).then(|| Tls::new(&host.name, &settings.trust));
        let place = Place::Tcp {
            host: host.name.clone(),
            port: host.port,
            tls: tls.transpose()?,
        };
        Self::new(place, url, settings)
    }

    pub(super) fn unix(path: &Path, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        Self::new(Place::Unix(path.to_owned()), url, settings)
    }

    fn new(place: Place, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        if url.options.tls != Some(true) && settings.trust.is_set() {
            return Err(Error::config(
                "a TLS certificate is configured, but the URL does not enable TLS; use rediss://",
            ));
        }
        Ok(Self {
            place,
            login: login(&url.options.credentials).set_db(url.database()),
            limit: settings.connect_timeout,
            detours: AddressMap::parse(&settings.addresses)?,
            name: settings.name.clone(),
            introduction: Arc::clone(&settings.introduction),
            was_selected: Arc::default(),
        })
    }

    /// The same address with other credentials and no database.
    pub(super) fn to_sentinel(&self, credentials: &Credentials) -> Self {
        Self {
            login: login(credentials),
            ..self.clone()
        }
    }

    pub(super) fn connect_timeout(&self) -> Duration {
        self.limit
    }

    /// Another server, which is said to be there, to be used in the same way.
    pub(super) fn at(&self, address: &Address) -> Result<Self> {
        let Address { host, port } = self.detours.of(address);
        let tls = match &self.place {
            Place::Tcp { tls: Some(tls), .. } => Some(tls.of(&host)?),
            Place::Tcp { tls: None, .. } | Place::Unix(_) => None,
        };
        Ok(Self {
            place: Place::Tcp { host, port, tls },
            ..self.clone()
        })
    }

    /// Its host and port; none for a socket.
    pub(super) fn address(&self) -> Option<Address> {
        match &self.place {
            Place::Unix(_) => None,
            Place::Tcp { host, port, .. } => Some(Address {
                host: host.clone(),
                port: *port,
            }),
        }
    }

    /// Whether both are the same server, as far as their addresses tell.
    pub(super) fn is_at(&self, other: &Self) -> bool {
        match (&self.place, &other.place) {
            (Place::Unix(one), Place::Unix(other)) => one == other,
            _ => self.address() == other.address(),
        }
    }

    /// Connects and logs in, then lets `greet` say whatever else has to be said first.
    pub(super) async fn dial<T>(
        &self,
        pushes: Option<mpsc::UnboundedSender<PushInfo>>,
        greet: impl AsyncFnOnce(&Self, &mut MultiplexedConnection) -> Result<T>,
    ) -> Result<(RawConnection, T)> {
        let end = Clock::Boot.now().after(self.limit);
        let shaking = AtomicBool::new(false);
        let set_up = async {
            let mut connection = self.open(pushes, end, &shaking).await?;
            let greeting = greet(self, &mut connection.handle).await?;
            Ok((connection, greeting))
        };
        Clock::Boot
            .timeout_at(end, set_up)
            .await
            .unwrap_or_else(|| {
                let hint = if shaking.load(Ordering::Relaxed) {
                    ": the TLS handshake did not complete; check that this port has TLS enabled"
                } else {
                    ""
                };
                Err(Error::unavailable(format!(
                    "cannot connect to {self} within {:?}{hint}",
                    self.limit
                )))
            })
    }

    async fn open(
        &self,
        pushes: Option<mpsc::UnboundedSender<PushInfo>>,
        end: Timestamp,
        shaking: &AtomicBool,
    ) -> Result<RawConnection> {
        let unreachable = |cause| error::unreachable(&self.to_string(), cause);
        let (host, port, tls) = match &self.place {
            Place::Tcp { host, port, tls } => (host.as_str(), *port, tls),
            Place::Unix(path) => {
                let stream = platform::connect_unix(path).await.map_err(unreachable)?;
                return self.log_in(stream, pushes).await;
            }
        };
        let found = tokio::net::lookup_host((host, port)).await;
        let addresses: Vec<_> = found.map_err(unreachable)?.collect();
        let stream = connect(&addresses, end).await.map_err(unreachable)?;
        platform::configure_tcp(&stream).map_err(unreachable)?;
        let Some(tls) = tls else {
            return self.log_in(stream, pushes).await;
        };
        shaking.store(true, Ordering::Relaxed);
        let stream = tls.wrap(stream, &self.to_string()).await?;
        shaking.store(false, Ordering::Relaxed);
        self.log_in(stream, pushes).await
    }

    async fn log_in(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        pushes: Option<mpsc::UnboundedSender<PushInfo>>,
    ) -> Result<RawConnection> {
        // Every command has a limit of its own, on a clock that counts suspend.
        let mut config = AsyncConnectionConfig::new()
            .set_response_timeout(None)
            .set_pipeline_buffer_size(QUEUE);
        if let Some(pushes) = pushes {
            config = config.set_push_sender(pushes);
        }
        let stream = Corked::new(stream);
        let (handle, task) = MultiplexedConnection::new_with_config(&self.login, stream, config)
            .await
            .map_err(|refused| {
                // A server may look at the client's certificate after the handshake only.
                let server = self.to_string();
                let plain = matches!(self.place, Place::Tcp { tls: None, .. });
                tls::refusal(&refused, &server)
                    .unwrap_or_else(|| error::refused_connection(refused, &server, plain))
            })?;
        let mut driver = JoinSet::new();
        let abort = driver.spawn(task);
        Ok(RawConnection {
            handle,
            driver,
            abort,
        })
    }
}

/// Tries the addresses of a host in turn, each for its share of the time until `end`: one that
/// never answers, as IPv6 behind many a firewall, must not hide the others.
async fn connect(addresses: &[SocketAddr], end: Timestamp) -> io::Result<TcpStream> {
    let mut last = io::Error::new(
        io::ErrorKind::NotFound,
        "the host name resolves to no address",
    );
    for (address, left) in addresses.iter().zip((1..=addresses.len()).rev()) {
        let now = Clock::Boot.now();
        let share = end.since(now) / u32::try_from(left).unwrap_or(u32::MAX);
        let tried = Clock::Boot.timeout_at(now.after(share), TcpStream::connect(address));
        match tried.await {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => last = error,
            None => last = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(last)
}

fn login(credentials: &Credentials) -> RedisConnectionInfo {
    let mut login = RedisConnectionInfo::default()
        .set_protocol(ProtocolVersion::RESP3)
        .set_lib_name("leasehold", env!("CARGO_PKG_VERSION"));
    if let Some(username) = &credentials.username {
        // A user that needs no password still has to be named in the handshake.
        login = login.set_username(username).set_password("");
    }
    if let Some(password) = &credentials.password {
        login = login.set_password(password);
    }
    login
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::Tcp { host, port, .. } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Place::Tcp { host, port, .. } => write!(f, "{host}:{port}"),
            Place::Unix(path) => write!(f, "{}", path.display()),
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
    use crate::store::redis::url::Servers;

    fn parse(url: &str) -> Result<Endpoint> {
        let card = ClientInfo {
            host: "here".to_owned(),
            pid: 1,
            program: "test".to_owned(),
            label: String::new(),
        };
        let record = WriteRecord::new(ClientId::random(), card, Ttl::DEFAULT);
        let settings = Settings {
            connect_timeout: Duration::from_secs(1),
            response_timeout: Duration::from_secs(1),
            replicas: 0,
            trust: tls::TlsConfig::default(),
            addresses: vec![],
            sharded: None,
            lazy: false,
            name: "test".to_owned(),
            introduction: Arc::new(SharedClientInfo::new(record)),
        };
        match Servers::new(&url.parse()?, &settings)? {
            Servers::Listed(mut endpoints) => Ok(endpoints.remove(0)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_url_gives_server_user_password_and_database() {
        let endpoint = parse("redis://ann:s%40cret@[::1]:7000/3").unwrap();
        assert_eq!(endpoint.to_string(), "[::1]:7000");
        assert_eq!(endpoint.login.username(), Some("ann"));
        assert_eq!(endpoint.login.password(), Some("s@cret"));
        assert_eq!(endpoint.login.db(), 3);
        assert!(!format!("{endpoint:?}").contains("cret"));
    }

    #[test]
    fn valkey_has_names_of_its_own_for_the_same() {
        let endpoint = parse("valkey://ann:s%40cret@host/3").unwrap();
        assert_eq!(endpoint.to_string(), "host:6379");
        assert_eq!(endpoint.login.db(), 3);
        let secure = |url| match parse(url).unwrap().place {
            Place::Tcp { tls, .. } => tls.is_some(),
            Place::Unix(_) => false,
        };
        assert!(!secure("valkey://host") && !secure("redis://host"));
        #[cfg(feature = "tls")]
        assert!(secure("valkeys://host") && secure("rediss://host"));
    }

    #[test]
    fn a_socket_is_named_by_its_path_and_what_follows_it() {
        let endpoint = parse("unix:///run/a%20b.sock?db=3&user=ann&pass=s%26%40cret").unwrap();
        assert_eq!(endpoint.to_string(), "/run/a b.sock");
        assert_eq!(endpoint.login.username(), Some("ann"));
        assert_eq!(endpoint.login.password(), Some("s&@cret"));
        assert_eq!(endpoint.login.db(), 3);
        assert!(!format!("{endpoint:?}").contains("cret"));
    }

    /// A listener that takes no more connections, nor refuses them.
    fn mute() -> (socket2::Socket, Vec<std::net::TcpStream>) {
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
    async fn an_address_that_never_answers_does_not_hide_the_next() {
        let (mute, _queued) = mute();
        let mute = mute.local_addr().unwrap().as_socket().unwrap();
        let good = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let good = good.local_addr().unwrap();
        let soon = || Clock::Boot.now().after(Duration::from_millis(400));
        // The first address uses up half of the timeout. The rest must outlast a scheduling stall.
        let deadline = Clock::Boot.now().after(Duration::from_secs(3));
        let stream = connect(&[mute, good], deadline).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        let error = connect(&[mute], soon()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        let none = connect(&[], soon()).await.unwrap_err();
        assert_eq!(none.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_bad_url_is_not_repeated() {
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
