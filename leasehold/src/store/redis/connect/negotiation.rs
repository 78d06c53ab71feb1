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
use crate::store::redis::io::task::Stream;
use crate::store::redis::io::unknown_errors::UnknownErrors;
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
    pub(super) unknown_errors: &'a UnknownErrors,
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
            return Err(Failure::Connect(Error::invalid(
                &["url"],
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
                _ => Error::invalid(
                    &["url"],
                    format!(
                        "the server rejected the database number: {}",
                        error::server_message(&rejection)
                    ),
                ),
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

    /// Connects and authenticates. Falls back from RESP3, except for a subscriber.
    async fn login(&self, dialect: Dialect, pushes: Pushes) -> Result<RawConnection, Failure> {
        if dialect != Dialect::Resp3 {
            return self.login_without_hello(dialect, pushes).await;
        }
        let may_fall_back = !pushes.is_pubsub();
        let (connection, [reply]) = self
            .open(dialect, pushes.clone(), [hello(self.credentials)])
            .await?;
        match reply {
            None => return Ok(connection),
            Some(reply) if may_fall_back && is_unknown_command(&reply) => {
                return self
                    .login_without_hello(Dialect::Resp2, Pushes::Ignored)
                    .await;
            }
            Some(reply) if self.may_refuse_hello(&reply) => drop(connection),
            Some(reply) => return Err(LoginError::Refused(reply).into()),
        }
        let commands = [self.auth_or_ping(), hello(None)];
        let (mut connection, [login, hello]) = self.open(Dialect::Resp2, pushes, commands).await?;
        self.check_login(login)?;
        match hello {
            None => {
                connection.handle.dialect = Dialect::Resp3;
                name_library(&connection.handle);
                Ok(connection)
            }
            Some(reply) if !self.may_refuse_hello(&reply) => Err(LoginError::Refused(reply).into()),
            Some(_) if may_fall_back => Ok(connection),
            Some(reply) => Err(Failure::Connect(Error::unavailable(format!(
                "the server has accepted the login, but refuses `HELLO 3` ({})",
                reply.code()
            )))),
        }
    }

    async fn login_without_hello(
        &self,
        dialect: Dialect,
        pushes: Pushes,
    ) -> Result<RawConnection, Failure> {
        let (connection, [reply]) = self.open(dialect, pushes, [self.auth_or_ping()]).await?;
        self.check_login(reply)?;
        Ok(connection)
    }

    /// Builds the command that authenticates, or checks that no password is needed.
    fn auth_or_ping(&self) -> Commands {
        self.credentials.map_or_else(|| cmd(&["PING"]), auth)
    }

    fn check_login(&self, refusal: Option<ServerError>) -> Result<(), LoginError> {
        // A server that needs no password may still lack `PING`, or deny it.
        let lacks_ping = |reply: &ServerError| {
            self.credentials.is_none() && (reply.code() == "NOPERM" || is_unknown_command(reply))
        };
        match refusal {
            Some(reply) if !lacks_ping(&reply) => Err(LoginError::Refused(reply)),
            _ => Ok(()),
        }
    }

    /// Connects and sends `N` commands. Also returns each reply that is an error.
    async fn open<const N: usize>(
        &self,
        dialect: Dialect,
        pushes: Pushes,
        commands: [Commands; N],
    ) -> Result<(RawConnection, [Option<ServerError>; N]), Failure> {
        let stream = (self.connect)().await.map_err(Failure::Connect)?;
        let handle = Handle::new(stream, dialect, pushes, self.unknown_errors.clone());
        // Queued before the task starts: a server with too many clients sends its error unasked.
        let pending = commands.map(|command| handle.submit(&command, Priority::Normal));
        if dialect == Dialect::Resp3 {
            name_library(&handle);
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(handle.driver.new_owner(Runtime::current()));
        let mut refusals = [const { None }; N];
        for (index, mut pending) in pending.into_iter().enumerate() {
            refusals[index] = match pending.receive().await.map(|reply| reply.into_last()) {
                Ok(Value::ServerError(reply)) => Some(reply),
                Ok(_) => None,
                // A server may close the connection after a refusal, which says more.
                Err(cause) => {
                    self.check_login(refusals.into_iter().flatten().next())?;
                    return Err(LoginError::Io(cause).into());
                }
            };
        }
        let connection = RawConnection {
            handle,
            tasks,
            address: None,
        };
        Ok((connection, refusals))
    }
}

fn name_library(handle: &Handle) {
    let mut library = cmd(&["CLIENT", "SETINFO", "LIB-NAME", "leasehold"]);
    library.cmd(&["CLIENT", "SETINFO", "LIB-VER", env!("CARGO_PKG_VERSION")]);
    handle.submit_detached(&library, Priority::Normal);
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
