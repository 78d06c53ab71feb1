//! Finds out what a server can do: which protocol it speaks, and how it runs scripts.
//!
//! Every connection tries the commands anew. It ignores versions, and uses the wording of an error
//! only to recognize an outage, because hosted services and proxies differ from Redis in both.

use std::future::ready;
use std::pin::pin;

use futures_util::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, ErrorKind, Pipeline, ProtocolVersion, PushInfo,
    RedisConnectionInfo, RedisError, RedisResult, ServerError, Value,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use super::identity::{Identity, Introduction};
use super::reauth::auth;
use crate::error::{Error, Refusal, Result};
use crate::store::credentials::Credentials;
use crate::store::redis::error;
use crate::store::redis::io::handle::{Dialect, Handle};
use crate::store::redis::reply::{pairs, string};
use crate::store::redis::script::{ScriptMode, Source};

/// The capacity of the request queue: in effect unbounded. A full queue reserves each freed slot
/// for the next waiting sender, so futures that are no longer polled would block all renewals.
const QUEUE_CAPACITY: usize = tokio::sync::Semaphore::MAX_PERMITS;

const PROBE_SCRIPT: Source<'static> = Source {
    text: "return 1",
    hash: "e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
};
/// Returns the error of a call that cannot succeed, which tells whether the command exists.
const GETEX_PROBE: Source<'static> = Source {
    text: "return redis.pcall('getex')['err']",
    hash: "f5141deff035f25da8abb87c5626f45639f5a067",
};
/// A key for proxies that require one. It is never written. The documented ACL allows it.
pub(crate) const PROBE_KEY: &str = "leasehold:client:probe";

/// What the server behind one command connection can do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capabilities {
    pub(crate) dialect: Dialect,
    pub(crate) scripts: ScriptMode,
    /// The server refused every script call, even that of a missing script.
    pub(crate) refuses_scripts: bool,
    /// The server is older than Redis 6.2.
    pub(crate) lacks_getex: bool,
    pub(crate) is_cluster_node: bool,
    pub(crate) identity: Identity,
}

impl Capabilities {
    /// Returns `true` if the server may be a proxy that sends a script to the shard of its first
    /// key, without checking the others.
    pub(crate) fn may_misroute_keys(self) -> bool {
        self.identity != Identity::Server
    }

    /// Sends the probes and `handshake` in one pipeline, and returns the handshake's replies too.
    pub(crate) async fn probe(
        handle: &mut Handle,
        handshake: &Pipeline,
        lost: impl Fn(RedisError) -> Error,
    ) -> Result<(Self, Introduction, Vec<Value>)> {
        let mut pipeline = Introduction::request(handle.dialect);
        pipeline.add_command(PROBE_SCRIPT.load());
        pipeline.add_command(probe_call(PROBE_SCRIPT, ScriptMode::Hash, &[]));
        for command in handshake.cmd_iter() {
            pipeline.add_command(command.clone());
        }
        let replies = handle.send_pipeline(&pipeline).await.map_err(&lost)?;
        let mut replies = replies.into_iter();
        let server = Introduction::parse(handle.dialect, &mut replies)?;
        let (identity, hello) = (server.identity(), pairs(&server.hello));
        let refusals = replies.by_ref().take(2).filter(is_refusal).count();
        let (scripts, refuses_scripts) = if refusals > 0 || identity == Identity::Proxy {
            probe_scripts(handle, identity).await.map_err(&lost)?
        } else {
            (ScriptMode::Hash, false)
        };
        // `CLIENT INFO` is as new as `GETEX`.
        let may_be_old = matches!(server.client_info, Value::ServerError(_));
        let is = |field, value| hello.get(field).is_some_and(|found| found == value);
        let capabilities = Self {
            // Some servers accept `HELLO 3`, but keep RESP2.
            dialect: if is("proto", "2") {
                Dialect::Resp2
            } else {
                handle.dialect
            },
            scripts,
            refuses_scripts,
            lacks_getex: may_be_old && lacks_getex(handle, scripts).await.map_err(&lost)?,
            is_cluster_node: handle.dialect == Dialect::Resp3 && is("mode", "cluster"),
            identity,
        };
        Ok((capabilities, server, replies.collect()))
    }
}

/// Asks in a script, because a proxy may know fewer commands than its servers.
async fn lacks_getex(handle: &mut Handle, mode: ScriptMode) -> RedisResult<bool> {
    let mut probes = redis::pipe();
    if mode == ScriptMode::Hash {
        probes.add_command(GETEX_PROBE.load());
    }
    probes.add_command(probe_call(GETEX_PROBE, mode, &[]));
    probes.add_command(probe_call(GETEX_PROBE, mode, &[PROBE_KEY]));
    let replies = handle.send_pipeline(&probes).await?;
    Ok(replies
        .iter()
        .any(|reply| string(reply).contains("Unknown")))
}

/// Tries both ways to call a script, each with a key for proxies that require one, and without a
/// key for users that may not access it. Returns the mode, and whether all calls were refused.
async fn probe_scripts(handle: &mut Handle, identity: Identity) -> RedisResult<(ScriptMode, bool)> {
    let mut probes = redis::pipe();
    probes.add_command(PROBE_SCRIPT.load());
    for mode in [ScriptMode::Hash, ScriptMode::Text] {
        probes.add_command(probe_call(PROBE_SCRIPT, mode, &[]));
        probes.add_command(probe_call(PROBE_SCRIPT, mode, &[PROBE_KEY]));
    }
    let replies = handle.send_pipeline(&probes).await?;
    let works = |index| replies.get(index).is_some_and(|reply| !is_refusal(reply));
    let (evalsha_works, eval_works) = (works(1) || works(2), works(3) || works(4));
    Ok(match (evalsha_works, eval_works) {
        // A proxy may load a script on only one of its shards.
        (true, true) if works(0) && identity != Identity::Proxy => (ScriptMode::Hash, false),
        (_, true) => (ScriptMode::Text, false),
        // Even without `SCRIPT LOAD`, another user may have loaded the scripts.
        (true, false) => (ScriptMode::Hash, false),
        // A proxy may just be unable to reach the shard of the probe's key.
        (false, false) if handle.dialect != Dialect::Resp3 || identity == Identity::Proxy => {
            (ScriptMode::Text, false)
        }
        (false, false) => (ScriptMode::Hash, true),
    })
}

fn probe_call(script: Source<'_>, mode: ScriptMode, keys: &[&str]) -> Cmd {
    let mut call = Cmd::new();
    script.call(mode, keys, &mut call);
    call
}

fn is_refusal(reply: &Value) -> bool {
    matches!(reply, Value::ServerError(rejection) if error::refuses_command(rejection))
}

/// A byte stream to a server.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// Why a negotiation failed.
pub(crate) enum Failure {
    Connect(Error),
    Login(RedisError),
}

/// Authenticates with the best protocol that a server accepts.
pub(crate) struct Negotiation<'a> {
    /// Opens another stream to the server.
    pub(crate) connect: &'a (dyn Fn() -> BoxFuture<'a, Result<Box<dyn Stream>>> + Sync),
    pub(crate) credentials: Option<&'a Credentials>,
    pub(crate) database: i64,
    /// The dialect of the previous connection to this server.
    pub(crate) previous: Option<Dialect>,
}

/// A handle, and the future that does its I/O.
type Negotiated = (Handle, BoxFuture<'static, ()>);

impl Negotiation<'_> {
    /// Opens a connection. Only a RESP3 connection sends to `pushes`.
    pub(crate) async fn run(
        &self,
        pushes: Option<mpsc::UnboundedSender<PushInfo>>,
    ) -> Result<Negotiated, Failure> {
        let mut connection = self.negotiate(pushes).await?;
        if self.database != 0 {
            self.select_database(&mut connection).await?;
        }
        Ok(connection)
    }

    async fn negotiate(
        &self,
        pushes: Option<mpsc::UnboundedSender<PushInfo>>,
    ) -> Result<Negotiated, Failure> {
        let cause = match self.login(Dialect::Resp3, pushes).await {
            Err(Failure::Login(cause)) => cause,
            decided => return decided,
        };
        if self.refuses_hello(&cause) {
            return self.login(Dialect::Resp2, None).await;
        }
        // A server that has replied to `HELLO` before is merely failing.
        let may_be_minimal = self.previous.is_none_or(|known| known == Dialect::Minimal);
        if !(cause.is_connection_dropped() && may_be_minimal && self.closes_on_hello().await?) {
            return Err(Failure::Login(cause));
        }
        self.login(Dialect::Minimal, None).await
    }

    /// Sends `SELECT`, unless the server is a proxy. That could forward it on a connection which it
    /// shares, and so move all of its clients to the database.
    async fn select_database(&self, connection: &mut Negotiated) -> Result<(), Failure> {
        let dialect = connection.0.dialect;
        let answers = request_all(connection, &Introduction::request(dialect)).await;
        let mut answers = answers.map_err(Failure::Login)?.into_iter();
        let server = Introduction::parse(dialect, &mut answers).map_err(Failure::Connect)?;
        if server.identity() == Identity::Proxy {
            return Err(Failure::Connect(Error::config(
                "the server is a proxy, which supports only database 0; remove the database number",
            )));
        }
        let selected = request(connection, redis::cmd("SELECT").arg(self.database)).await;
        let Value::ServerError(rejection) = selected.map_err(Failure::Login)? else {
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

    /// Returns `true` if `cause` is a rejection of `HELLO 3` itself, rather than of this client.
    fn refuses_hello(&self, cause: &RedisError) -> bool {
        match ServerError::try_from(cause.clone()) {
            Ok(rejection) => match rejection.code() {
                // A proxy may require `AUTH` before any other command.
                "NOAUTH" => self.credentials.is_some(),
                "DENIED" => false,
                _ => error::refuses_command(&rejection),
            },
            Err(_) => cause.kind() == ErrorKind::RESP3NotSupported,
        }
    }

    /// Returns `true` if the server replies to `PING`, and then closes the connection on `HELLO`.
    async fn closes_on_hello(&self) -> Result<bool, Failure> {
        let mut connection = match self.login(Dialect::Resp2, None).await {
            Ok(connection) => connection,
            // A server with too many clients, for example, sends its reason before it closes.
            Err(Failure::Login(cause)) if !cause.is_io_error() => {
                return Err(Failure::Login(cause));
            }
            Err(_) => return Ok(false),
        };
        let pong = request(&mut connection, &redis::cmd("PING")).await;
        Ok(pong.is_ok_and(|pong| string(&pong) == "PONG")
            && (request(&mut connection, redis::cmd("HELLO").arg(3)).await).is_err())
    }

    async fn login(
        &self,
        dialect: Dialect,
        pushes: Option<mpsc::UnboundedSender<PushInfo>>,
    ) -> Result<Negotiated, Failure> {
        let stream = (self.connect)().await.map_err(Failure::Connect)?;
        // Each request has its own timeout, on a clock that counts suspend.
        let mut config = AsyncConnectionConfig::new()
            .set_response_timeout(None)
            .set_pipeline_buffer_size(QUEUE_CAPACITY);
        if let Some(pushes) = pushes {
            config = config.set_push_sender(pushes);
        }
        let info = match dialect {
            Dialect::Resp3 => self.hello_info(),
            Dialect::Resp2 | Dialect::Minimal => {
                RedisConnectionInfo::default().set_skip_set_lib_name()
            }
        };
        let connection = MultiplexedConnection::new_with_config(&info, stream, config).await;
        let (connection, driver) = connection.map_err(Failure::Login)?;
        let mut connection: Negotiated = (Handle::new(connection, dialect), Box::pin(driver));
        if dialect != Dialect::Resp3 {
            let login = self.login_with_resp2(&mut connection);
            login.await.map_err(Failure::Login)?;
        }
        Ok(connection)
    }

    fn hello_info(&self) -> RedisConnectionInfo {
        let mut info = RedisConnectionInfo::default()
            .set_protocol(ProtocolVersion::RESP3)
            .set_lib_name("leasehold", env!("CARGO_PKG_VERSION"));
        if let Some(credentials) = self.credentials {
            info = info.set_password(&credentials.password);
            if let Some(username) = credentials.named_user() {
                info = info.set_username(username);
            }
        }
        info
    }

    /// Authenticates, or checks that no password is needed. The `redis` crate would report any
    /// error reply to `AUTH` as a wrong password.
    async fn login_with_resp2(&self, connection: &mut Negotiated) -> RedisResult<()> {
        let first = self.credentials.map_or_else(|| redis::cmd("PING"), auth);
        if let Value::ServerError(rejection) = request(connection, &first).await? {
            if !error::refuses_command(&rejection) || rejection.code() == "DENIED" {
                return Err(rejection.into());
            } else if self.credentials.is_some() {
                return Err((ErrorKind::AuthenticationFailed, "AUTH failed").into());
            }
        }
        Ok(())
    }
}

async fn request(connection: &mut Negotiated, command: &Cmd) -> RedisResult<Value> {
    let replies = request_all(connection, redis::pipe().add_command(command.clone())).await;
    Ok(replies?.pop().unwrap_or_default())
}

/// Sends commands on a connection whose I/O has no task yet. After an error, drop the connection.
async fn request_all(
    (handle, driver): &mut Negotiated,
    commands: &Pipeline,
) -> RedisResult<Vec<Value>> {
    let mut reply = pin!(handle.send_pipeline(commands));
    tokio::select! {
        biased;
        reply = &mut reply => return reply,
        () = &mut *driver => {}
    }
    // The reply may have arrived together with the end of the stream.
    *driver = Box::pin(ready(()));
    reply.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_probe_has_the_hash_of_its_text() {
        for probe in [PROBE_SCRIPT, GETEX_PROBE] {
            assert_eq!(redis::Script::new(probe.text).get_hash(), probe.hash);
        }
    }
}
