//! Authenticates with the best protocol that a server accepts.
//!
//! `HELLO` also logs in, so its refusal may be about the login service. The client falls back to RESP2
//! only if the command is unknown, or is refused again after a successful login.

use std::net::SocketAddr;

use futures_util::future::BoxFuture;
use tokio::task::JoinSet;

use super::identity::{Identity, Introduction};
use super::login_error::LoginError;
use super::reauth::auth;
use crate::error::{Error, Refusal, Result};
use crate::store::credentials::Credentials;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::io::queue::IoResult;
use crate::store::redis::io::task::Stream;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, ServerError, Value, cmd};
use crate::sync::Runtime;

/// An authenticated connection. Dropping it closes the socket.
pub(crate) struct RawConnection {
    pub(crate) handle: Handle,
    pub(crate) tasks: JoinSet<()>,
    /// `None` for a Unix socket.
    pub(super) address: Option<SocketAddr>,
}

/// Why a negotiation failed.
pub(super) enum Failure {
    Connect(Error),
    Login(LoginError),
    /// The server refuses `HELLO 3` itself, rather than this client.
    NoResp3(ServerError),
}

impl From<LoginError> for Failure {
    fn from(cause: LoginError) -> Self {
        Self::Login(cause)
    }
}

pub(super) struct Negotiation<'a> {
    /// Opens another stream to the server.
    pub(super) connect: &'a (dyn Fn() -> BoxFuture<'a, Result<Box<dyn Stream>>> + Sync),
    pub(super) credentials: Option<&'a Credentials>,
    pub(super) database: i64,
    /// The dialect of the previous connection to this server.
    pub(super) previous: Option<Dialect>,
}

impl Negotiation<'_> {
    /// Opens a connection.
    pub(super) async fn run(&self, pushes: Pushes) -> Result<RawConnection, Failure> {
        // A subscriber follows a command connection, and channels belong to no database.
        if let Some(dialect) = self.previous.filter(|_| pushes.is_pubsub()) {
            return self.login(dialect, pushes).await;
        }
        let connection = self.negotiate(pushes).await?;
        if self.database != 0 {
            self.select_database(&connection.handle).await?;
        }
        Ok(connection)
    }

    async fn negotiate(&self, pushes: Pushes) -> Result<RawConnection, Failure> {
        let cause = match self.login(Dialect::Resp3, pushes).await {
            Err(Failure::NoResp3(_)) => return self.login(Dialect::Resp2, Pushes::Ignored).await,
            Err(Failure::Login(cause)) => cause,
            decided => return decided,
        };
        // A server that has replied to `HELLO` before is merely failing.
        let may_be_minimal = self.previous.is_none_or(|known| known == Dialect::Minimal);
        if !(cause.is_closed() && may_be_minimal && self.closes_on_hello().await?) {
            return Err(Failure::Login(cause));
        }
        self.login(Dialect::Minimal, Pushes::Ignored).await
    }

    /// Sends `SELECT`, unless the server is a proxy. That could forward it on a connection which it
    /// shares, and so move all of its clients to the database.
    async fn select_database(&self, handle: &Handle) -> Result<(), Failure> {
        let dialect = handle.dialect;
        let answers = handle.send_pipeline(&Introduction::request(dialect)).await;
        let mut answers = answers.map_err(LoginError::Io)?.into_iter();
        let server = Introduction::parse(dialect, &mut answers).map_err(Failure::Connect)?;
        if server.identity() == Identity::Proxy {
            return Err(Failure::Connect(Error::config(
                "the server is a proxy, which supports only database 0; remove the database number",
            )));
        }
        let selected = handle.send(cmd(&["SELECT"]).number(self.database)).await;
        let Value::ServerError(rejection) = selected.map_err(LoginError::Io)? else {
            return Ok(());
        };
        Err(Failure::Connect(
            match error::classify(&rejection, "").error {
                error if error.is_retryable() => error,
                error @ Error::Refused(Refusal::Auth(_) | Refusal::Permission(_)) => error,
                _ => Error::config(format!(
                    "the server rejected the database number: {}",
                    error::server_message(&rejection)
                )),
            },
        ))
    }

    /// Returns `true` if `reply` may be about `HELLO 3` itself, rather than about this client.
    fn may_refuse_hello(&self, reply: &ServerError) -> bool {
        match reply.code() {
            // A proxy may require `AUTH` before any other command.
            "NOAUTH" => self.credentials.is_some(),
            "DENIED" => false,
            _ => error::refuses_command(reply),
        }
    }

    /// Returns `true` if the server replies to `PING`, and then closes the connection on `HELLO`.
    async fn closes_on_hello(&self) -> Result<bool, Failure> {
        let connection = match self.login(Dialect::Resp2, Pushes::Ignored).await {
            Ok(connection) => connection,
            Err(Failure::Connect(_) | Failure::Login(LoginError::Io(_))) => return Ok(false),
            Err(rejected) => return Err(rejected),
        };
        let pong = connection.handle.send(&cmd(&["PING"])).await;
        Ok(pong.is_ok_and(|pong| string(&pong) == "PONG")
            && connection.handle.send(&hello(None)).await.is_err())
    }

    /// Connects and authenticates, or checks that no password is needed.
    async fn login(&self, dialect: Dialect, pushes: Pushes) -> Result<RawConnection, Failure> {
        if dialect != Dialect::Resp3 {
            return self.login_without_hello(dialect, pushes).await;
        }
        let login = hello(self.credentials);
        match self.open(dialect, pushes.clone(), &login).await? {
            (connection, None) => return Ok(connection),
            (_, Some(reply)) if is_unknown_command(&reply) => return Err(Failure::NoResp3(reply)),
            (_, Some(reply)) if self.may_refuse_hello(&reply) => {}
            (_, Some(reply)) => return Err(LoginError::Refused(reply).into()),
        }
        let connection = self.login_without_hello(dialect, pushes).await?;
        match refusal(connection.handle.send(&hello(None)).await)? {
            None => Ok(connection),
            Some(reply) if self.may_refuse_hello(&reply) => Err(Failure::NoResp3(reply)),
            Some(reply) => Err(LoginError::Refused(reply).into()),
        }
    }

    async fn login_without_hello(
        &self,
        dialect: Dialect,
        pushes: Pushes,
    ) -> Result<RawConnection, Failure> {
        let login = self.credentials.map_or_else(|| cmd(&["PING"]), auth);
        let (connection, reply) = self.open(dialect, pushes, &login).await?;
        // A server that needs no password may still lack `PING`, or deny it.
        let lacks_ping = |reply: &ServerError| {
            self.credentials.is_none() && (reply.code() == "NOPERM" || is_unknown_command(reply))
        };
        match reply {
            Some(reply) if !lacks_ping(&reply) => Err(LoginError::Refused(reply).into()),
            _ => Ok(connection),
        }
    }

    /// Connects and sends `login`. Also returns its reply if that is an error.
    async fn open(
        &self,
        dialect: Dialect,
        pushes: Pushes,
        login: &Commands,
    ) -> Result<(RawConnection, Option<ServerError>), Failure> {
        let stream = (self.connect)().await.map_err(Failure::Connect)?;
        let handle = Handle::new(stream, dialect, pushes);
        // Queued before the task starts: a server with too many clients sends its error unasked.
        let mut pending = handle.submit(login, Priority::Normal);
        if dialect == Dialect::Resp3 {
            let mut library = cmd(&["CLIENT", "SETINFO", "LIB-NAME", "leasehold"]);
            library.cmd(&["CLIENT", "SETINFO", "LIB-VER", env!("CARGO_PKG_VERSION")]);
            handle.submit_detached(&library, Priority::Normal);
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(handle.driver.new_owner(Runtime::current()));
        let reply = refusal(pending.receive().await.map(|reply| reply.into_last()))?;
        let connection = RawConnection {
            handle,
            tasks,
            address: None,
        };
        Ok((connection, reply))
    }
}

fn refusal(reply: IoResult<Value>) -> Result<Option<ServerError>, LoginError> {
    Ok(match reply.map_err(LoginError::Io)? {
        Value::ServerError(reply) => Some(reply),
        _ => None,
    })
}

fn is_unknown_command(reply: &ServerError) -> bool {
    let error = error::classify(reply, "").error;
    matches!(error, Error::Refused(Refusal::ScriptsDisabled(_)))
}

/// Builds the command that switches to RESP3 and authenticates.
fn hello(credentials: Option<&Credentials>) -> Commands {
    let mut hello = cmd(&["HELLO", "3"]);
    if let Some(credentials) = credentials {
        let user = credentials.named_user().unwrap_or("default");
        hello.args(&["AUTH", user, &credentials.password]);
    }
    hello
}
