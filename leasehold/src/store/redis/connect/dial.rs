//! The endpoint of a server, and the steps that open one connection to it: TCP, TLS and the login.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime;

use super::address_choice::AddressChoice;
use super::address_map::AddressMap;
use super::last_address::LastAddress;
use super::login_error::LoginError;
use super::membership::Expected;
use super::negotiation::{Failure, Negotiation, RawConnection};
use super::reauth::Reauthentication;
use super::run_id::RunId;
use super::settings::{FailoverSettings, Settings};
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::platform::{self, Socket, TcpStream};
use crate::store::credentials::{Credentials, Login};
use crate::store::redis::address::Address;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::io::task::Stream;
use crate::store::redis::io::unknown_errors::UnknownErrors;
use crate::store::redis::tls::{self, Tls};
use crate::store::url::{Host, StoreUrl};
use crate::store::{Clock, SharedClientInfo};
use crate::sync::Mutex;

/// How long a provider may lag behind a rotation before calls fail with an authentication error.
const ROTATION_GRACE: Duration = Duration::from_secs(10);

/// A server's address, and the settings for connecting to it. `Debug` omits the password.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(super) transport: Transport,
    pub(super) login: Login,
    database: i64,
    pub(crate) connect_timeout: Duration,
    pub(crate) response_timeout: Duration,
    /// Translates the addresses that sentinels and cluster nodes announce.
    address_map: AddressMap,
    /// The name for `CLIENT SETNAME`.
    pub(crate) name: String,
    pub(crate) client_info: Arc<SharedClientInfo>,
    /// The key of the client record, even if this endpoint does not write it.
    pub(super) record_key: Option<String>,
    pub(super) addresses: AddressChoice,
    /// Set once the client has selected it as the only master of its host list.
    pub(crate) was_selected: Arc<AtomicBool>,
    pub(crate) expected: Expected,
    /// Whether the handshake reads the server's run ID, for a comparison with the sentinels' reports.
    pub(crate) needs_run_id: bool,
    /// A command connection that reaches this process fails before its handshake has written anything.
    pub(crate) excluded: RunId,
    /// Empty unless the URL lists the server as a possible master.
    pub(crate) failover: FailoverSettings,
    pub(crate) unknown_errors: UnknownErrors,
    history: Arc<Mutex<History>>,
    renewal_runtime: Option<runtime::Handle>,
}

/// What earlier connections to an endpoint have shown.
#[derive(Default)]
struct History {
    /// The dialect of the latest command connection, or `None` before the first.
    dialect: Option<Dialect>,
    /// When the server first rejected this client since it last accepted a login.
    rejected_at: Option<Timestamp>,
    /// When it first rejected the credentials in that time.
    credentials_rejected_at: Option<Timestamp>,
    last_address: Option<LastAddress>,
}

/// Where a socket connects to.
#[derive(Clone, Copy)]
pub(super) enum Destination<'a> {
    Tcp(SocketAddr),
    Unix(&'a Path),
}

/// How far the setup of a connection has got.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Connecting,
    TlsHandshake,
    Commands,
}

#[derive(Clone)]
pub(super) enum Transport {
    Tcp { address: Address, tls: Option<Tls> },
    Unix(PathBuf),
}

impl Endpoint {
    pub(crate) fn tcp(host: &Host, url: &StoreUrl, settings: &Settings) -> Result<Self> {
        let tls = (url.options.tls == Some(true)).then(|| Tls::new(&host.name, &settings.tls));
        let transport = Transport::Tcp {
            address: Address {
                host: host.name.clone(),
                port: host.port,
            },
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
            record_key: settings.client_info.key(),
            was_selected: Arc::default(),
            expected: Expected::AnyMaster,
            needs_run_id: false,
            excluded: RunId::Unknown,
            failover: FailoverSettings::default(),
            addresses: AddressChoice::All,
            unknown_errors: settings.unknown_errors.clone(),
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

    /// Returns the same address for connections that must reach the `expected` server.
    pub(crate) fn expecting(&self, expected: Expected) -> Self {
        Self {
            expected,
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
        let address = self.address_map.resolve(address);
        let tls = match &self.transport {
            Transport::Tcp { tls: Some(tls), .. } => Some(tls.for_host(&address.host)?),
            Transport::Tcp { tls: None, .. } | Transport::Unix(_) => None,
        };
        Ok(Self {
            transport: Transport::Tcp { address, tls },
            history: Arc::default(),
            ..self.clone()
        })
    }

    /// Returns the host and port, or `None` for a Unix socket.
    pub(crate) fn address(&self) -> Option<Address> {
        match &self.transport {
            Transport::Unix(_) => None,
            Transport::Tcp { address, .. } => Some(address.clone()),
        }
    }

    /// Returns `true` if TLS proves the server's identity before the login.
    pub(super) fn verifies_server(&self) -> bool {
        matches!(&self.transport, Transport::Tcp { tls: Some(tls), .. } if tls.verifies_server())
    }

    /// Returns `true` if both endpoints have the same address.
    pub(crate) fn is_at(&self, other: &Self) -> bool {
        match (&self.transport, &other.transport) {
            (Transport::Unix(one), Transport::Unix(other)) => one == other,
            _ => self.address() == other.address(),
        }
    }

    pub(super) fn last_address(&self) -> Option<LastAddress> {
        self.history.lock().last_address.clone()
    }

    pub(super) fn set_last_address(&self, last: Option<LastAddress>) {
        self.history.lock().last_address = last;
    }

    /// Keeps later attempts from using an address that the name is known to have left.
    pub(super) fn forget_address_unless_in(&self, answer: &[SocketAddr]) {
        let last = &mut self.history.lock().last_address;
        last.take_if(|last| !answer.contains(&last.address));
    }

    /// Returns the same endpoint for a connection from which later ones must learn nothing.
    pub(crate) fn with_own_history(&self) -> Self {
        let history = History {
            last_address: self.last_address(),
            ..History::default()
        };
        Self {
            history: Arc::new(Mutex::new(history)),
            ..self.clone()
        }
    }

    /// Like [`Self::with_own_history`], but the connection needs an answer from the name servers.
    pub(crate) fn without_history(&self) -> Self {
        let endpoint = self.with_own_history();
        endpoint.set_last_address(None);
        endpoint
    }

    /// Takes over what `other`, from [`Self::with_own_history`], has learned.
    pub(crate) fn adopt_history(&self, other: &Self) {
        let history = std::mem::take(&mut *other.history.lock());
        *self.history.lock() = history;
    }

    /// Like [`Self::with_own_history`], but consecutive values of `turn` prefer different addresses.
    pub(crate) fn starting_at(&self, turn: usize) -> Self {
        Self {
            addresses: AddressChoice::StartingAt(turn),
            ..self.with_own_history()
        }
    }

    /// Returns the same endpoint with another choice among the addresses of its name.
    pub(super) fn choosing(&self, addresses: AddressChoice) -> Self {
        Self {
            addresses,
            ..self.clone()
        }
    }

    pub(super) fn set_dialect(&self, dialect: Dialect) {
        self.history.lock().dialect = Some(dialect);
    }

    /// Returns the dialect of the latest command connection, or `None` before the first.
    pub(crate) fn dialect(&self) -> Option<Dialect> {
        self.history.lock().dialect
    }

    /// Returns since when the address rejects this client, if it has accepted it before.
    pub(crate) fn rejects_since(&self) -> Option<Timestamp> {
        let history = self.history.lock();
        history.dialect.and(history.rejected_at)
    }

    /// Records that the server has accepted a login, which ends a rotation.
    fn login_succeeded(&self, used: Option<&Credentials>) {
        self.login.on_accepted(used);
        let mut history = self.history.lock();
        (history.rejected_at, history.credentials_rejected_at) = (None, None);
    }

    fn on_failure(&self, error: &Error) {
        if !error.is_retryable() {
            let mut history = self.history.lock();
            history.rejected_at.get_or_insert_with(|| Clock::Boot.now());
        }
    }

    /// Converts the failure of a login.
    fn login_failed(&self, cause: LoginError, used: Option<&Credentials>) -> Error {
        let server = self.to_string();
        let is_plaintext = matches!(self.transport, Transport::Tcp { tls: None, .. });
        // With TLS 1.3, the server rejects a client certificate after the TLS handshake.
        let tls_error = match &cause {
            LoginError::Io(cause) => tls::classify(&**cause, &server),
            LoginError::Refused(_) => None,
        };
        let mut error = tls_error.unwrap_or_else(|| cause.into_error(&server, used, is_plaintext));
        self.on_failure(&error);
        if let Error::Refused(Refusal::Auth(reason)) = &mut error {
            if let Some(mistake) = used.and_then(Credentials::likely_mistake) {
                *reason = format!("{}; {mistake}", reason.trim_end_matches('.'));
            }
            self.login.on_rejected(used);
            // A server that has accepted the provider's credentials is probably rotating them.
            let (mut history, now) = (self.history.lock(), Clock::Boot.now());
            let since = *history.credentials_rejected_at.get_or_insert(now);
            let is_recent = now.since(since) < ROTATION_GRACE;
            if self.login.provider.is_some() && history.dialect.is_some() && is_recent {
                return Error::unavailable(format!("waiting for new credentials: {reason}"));
            }
        }
        error
    }

    /// Connects and authenticates.
    pub(super) async fn open(
        &self,
        destination: Destination<'_>,
        credentials: Option<Credentials>,
        pushes: Pushes,
        stage: &Mutex<Stage>,
    ) -> Result<RawConnection> {
        let negotiation = Negotiation {
            connect: &|| Box::pin(self.open_stream(destination, stage)),
            credentials: credentials.as_ref(),
            database: self.database,
            previous: self.dialect(),
            unknown_errors: &self.unknown_errors,
        };
        let is_subscriber = pushes.is_pubsub();
        let mut connection = match negotiation.run(pushes).await {
            Ok(negotiated) => negotiated,
            Err(Failure::Connect(error)) => {
                self.on_failure(&error);
                return Err(error);
            }
            Err(Failure::Login(cause)) => {
                return Err(self.login_failed(cause, credentials.as_ref()));
            }
        };
        self.login_succeeded(credentials.as_ref());
        let dialect = connection.handle.dialect;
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
                Some(runtime) => connection.tasks.spawn_on(task.run().boxed(), runtime),
                None => connection.tasks.spawn(task.run().boxed()),
            };
        }
        Ok(connection)
    }

    async fn open_stream(
        &self,
        destination: Destination<'_>,
        stage: &Mutex<Stage>,
    ) -> Result<Box<dyn Stream>> {
        let unreachable = |cause| error::unreachable(&self.to_string(), cause);
        let stream = match destination {
            Destination::Tcp(address) => TcpStream::connect(&address).await.map_err(unreachable)?,
            Destination::Unix(path) => {
                let stream = platform::connect_unix(path).await.map_err(unreachable)?;
                return Ok(Box::new(Socket::new(stream)));
            }
        };
        platform::configure_tcp(&stream).map_err(unreachable)?;
        let stream = Socket::new(stream);
        let stream: Box<dyn Stream> = match &self.transport {
            Transport::Tcp { tls: Some(tls), .. } => {
                *stage.lock() = Stage::TlsHandshake;
                Box::new(tls.connect(stream, &self.to_string()).await?)
            }
            _ => Box::new(stream),
        };
        *stage.lock() = Stage::Commands;
        Ok(stream)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.transport {
            Transport::Tcp { address, .. } => address.fmt(f),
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
    use crate::store::redis::resp::ServerError;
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
            failover_grace: None,
            roster: None,
            prefix: String::new(),
            default_ttl: Ttl::DEFAULT.as_duration(),
            login: Login::default().with_url(&url.options.credentials)?,
            sentinel_login: Login::default(),
            tls: tls::TlsConfig::default(),
            address_map: vec![],
            sharded_pubsub: None,
            lazy: false,
            renewal_runtime: None,
            connection_name: "test".to_owned(),
            client_info: Arc::new(SharedClientInfo::new(record)),
            closed: Arc::default(),
            unknown_errors: UnknownErrors::default(),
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
            credentials_rejected_at: Some(Clock::Boot.now().before(ROTATION_GRACE)),
            ..History::default()
        };
        let wrong_password = || LoginError::Refused(ServerError::new("WRONGPASS no"));
        let reject = || endpoint.login_failed(wrong_password(), None);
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
