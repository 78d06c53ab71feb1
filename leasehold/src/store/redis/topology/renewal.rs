//! A master's second connection, which carries renewals, checks and overdue heartbeats.
//!
//! It only isolates them from the faults and the load of the main connection. It runs no discovery:
//! it follows the main connection, and is used only after proving that it reaches the same server.
//! Until then, and while only it is overdue, those requests use the main connection.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use crate::error::{Error, Result};
use crate::model::{Backoff, Timestamp};
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::master;
use crate::store::redis::connect::temporary_key::TemporaryKey;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::resp::{Commands, Value, cmd};
use crate::store::redis::session::connection::Connection;
use crate::store::redis::session::state::{ActiveSession, Session, SessionContext};
use crate::store::redis::slots::hash_tag;
use crate::store::{Clock, Event};
use crate::sync::Mutex;
use crate::telemetry::log;

/// The delay before connecting again.
const RETRY: Backoff = Backoff::exponential(Duration::from_secs(2), Duration::from_secs(60), 2);
/// The minimum time that the main connection may take for its part of the proof.
const MIN_PROOF_TIME: Duration = Duration::from_millis(250);
/// The minimum time between two pings of the main connection.
const PING_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct RenewalConnection {
    session: Mutex<Option<Arc<Session>>>,
    /// A key of the latest request. The server certainly serves its slot.
    key: Mutex<String>,
    used: Notify,
}

/// The states of [`RenewalConnection::maintain`].
///
/// ```text
/// Idle ──► Opening ──► Proved
///  ▲          │ failed   │ closed
///  └─── BackingOff ◄─────┘
/// ```
enum Phase {
    /// Waits for a request that would use the connection.
    Idle,
    /// Connects, and compares its server with that of the main connection.
    Opening,
    /// Carries requests until it is closed.
    Proved(ActiveSession),
    /// Waits before the next attempt, unless a renewal on the main connection becomes overdue.
    BackingOff,
}

impl RenewalConnection {
    /// Returns the session for a request on `key`, or else starts to open one.
    pub(crate) fn session(&self, key: &str) -> Option<Arc<Session>> {
        key.clone_into(&mut self.key.lock());
        self.used.notify_one();
        let session = self.session.lock().clone();
        session.filter(|session| session.connection.is_open())
    }

    pub(crate) fn close(&self) {
        if let Some(session) = self.session.lock().take() {
            session.connection.close();
        }
    }

    /// Opens the connection whenever it is needed, for as long as `main` is open.
    pub(crate) async fn maintain(
        self: Arc<Self>,
        main: Arc<Session>,
        server: Arc<Endpoint>,
        context: SessionContext,
    ) {
        let mut phase = Phase::Idle;
        let mut retries = 0;
        let mut has_warned = false;
        loop {
            phase = match phase {
                Phase::Idle => {
                    self.used.notified().await;
                    Phase::Opening
                }
                Phase::Opening if !main.connection.is_open() => return,
                Phase::Opening => match self.open(&main, &server, &context).await {
                    Ok(active) => Phase::Proved(active),
                    Err(error) => {
                        log_fallback(&server, &error, &mut has_warned);
                        Phase::BackingOff
                    }
                },
                Phase::Proved(active) => {
                    self.serve(&active.session, &main, &context).await;
                    retries = 0;
                    has_warned = false;
                    Phase::BackingOff
                }
                Phase::BackingOff => {
                    tokio::select! {
                        () = Clock::Boot.sleep(RETRY.delay(retries)) => {}
                        // The next proof finds out whether `main` must be replaced.
                        () = main.became_overdue.notified() => {}
                    }
                    retries = retries.saturating_add(1);
                    Phase::Idle
                }
            };
        }
    }

    /// Offers `session` to requests until its connection is closed.
    async fn serve(&self, session: &Arc<Session>, main: &Session, context: &SessionContext) {
        *self.session.lock() = Some(Arc::clone(session));
        // The connection that carries the checks must be the one that tracks the keys.
        context.events.on_event(Event::InvalidatedAll);
        tokio::select! {
            () = session.connection.closed() => {}
            never = self.keep_alive(&main.connection) => match never {},
        }
        // A renewal from before the proof says nothing about `main` now.
        main.became_overdue.notified().now_or_never();
        context.events.on_event(Event::InvalidatedAll);
    }

    /// Connects, and proves that `main` reaches the same server: one address can lead to two.
    ///
    /// The proof is a new key that one connection creates and the other deletes. A replica cannot
    /// delete it, and a former replica does not have it.
    ///
    /// Closes `main` if a renewal on it is overdue, and it has been silent for longer than all of
    /// that took. The lease might expire before that connection ends by itself.
    async fn open(
        &self,
        main: &Session,
        server: &Endpoint,
        context: &SessionContext,
    ) -> Result<ActiveSession> {
        let started = Clock::Boot.now();
        let dialled = master::dial(&[Arc::new(server.without_client_record())]).await?;
        let active = Session::start(dialled, context);
        let (own, key) = (&active.session.connection, self.key.lock().clone());
        let temporary = TemporaryKey::new(Some(hash_tag(&key)));
        let (create, delete) = (temporary.create(), temporary.delete());
        let created = send(own, &create).await?;
        let expected = Clock::Boot.now().since(started).max(MIN_PROOF_TIME);
        let is_stalled = async {
            loop {
                // A renewal that is overdue only because this process has paused gets time too.
                let was_overdue = main.is_overdue();
                main.connection.handle.silence.lasts(expected).await;
                if was_overdue && main.is_overdue() {
                    break;
                }
            }
        };
        let deleted = tokio::select! {
            deleted = send(&main.connection, &delete) => deleted?,
            () = is_stalled => {
                // A whole handshake was faster, so the fault is not the server's.
                main.connection.close();
                return Err(main.connection.timeout(expected));
            }
        };
        for reply in [&created, &deleted] {
            if let Value::ServerError(rejection) = reply {
                return Err(Error::unavailable(format!(
                    "cannot compare the servers of two connections: {}",
                    crate::store::redis::error::server_message(rejection)
                )));
            }
        }
        if deleted == Value::Int(1) {
            return Ok(active);
        }
        send(own, &delete).await?;
        Err(Error::config(
            "a new connection to this address reaches another master; after a failover, stop the \
             old master or make it a replica",
        ))
    }

    /// Pings `main` while this connection is in use. Otherwise the server or a firewall could close
    /// it as idle, or it could fail unnoticed until a release needs it.
    async fn keep_alive(&self, main: &Connection) -> Infallible {
        loop {
            Clock::Boot.sleep(PING_INTERVAL).await;
            self.used.notified().await;
            let _ = send(main, &cmd(&["PING"])).await;
        }
    }
}

/// Sends a command ahead of any backlog, and waits for as long as the connection lasts.
async fn send(connection: &Connection, command: &Commands) -> Result<Value> {
    connection
        .send(command, Priority::Urgent, Timestamp::NEVER)
        .await
}

/// Warns of the first failure that will not pass by itself.
fn log_fallback(server: &Endpoint, error: &Error, has_warned: &mut bool) {
    if error.is_retryable() || *has_warned {
        log!(
            debug,
            renewal_fallback,
            "renewing on the main connection",
            server,
            error
        );
    } else {
        *has_warned = true;
        log!(
            warn,
            renewal_fallback,
            "renewing on the main connection",
            server,
            error
        );
    }
}
