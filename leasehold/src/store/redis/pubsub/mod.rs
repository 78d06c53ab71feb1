//! Maintains the pub/sub connection and its subscriptions.

mod state;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, PushInfo, PushKind, RedisError, Value};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::backoff::ReconnectBackoff;
use super::dial::{Endpoint, RawConnection};
use super::error;
use super::reply::string;
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::store::{Clock, EventHandler};
use crate::telemetry::ConnectionKind;
use state::{Command, SubscriptionState, SubscriptionTable};

/// The number of commands to pipeline, so that many channels take few round trips.
const MAX_IN_FLIGHT: usize = 64;
/// How long the connection may be idle before a `PING` is sent.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before resubscribing after `MOVED` or `CLUSTERDOWN`.
const MOVED_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay before resubscribing after any other rejection.
const REJECTED_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The pub/sub mode of release notifications.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PubSubMode {
    /// Messages are broadcast to every node.
    Global,
    /// Messages stay on the shard that owns the channel's slot.
    Sharded,
}

impl PubSubMode {
    /// Returns the mode for `channel`. A channel outside its lock's slot cannot be sharded.
    fn for_channel(self, channel: &str) -> Self {
        if Name::is_cross_slot(channel) {
            Self::Global
        } else {
            self
        }
    }

    /// Returns the command that scripts publish with.
    pub(super) fn publish(self) -> &'static str {
        match self {
            Self::Global => "PUBLISH",
            Self::Sharded => "SPUBLISH",
        }
    }

    /// Returns the subscribe and unsubscribe commands, each with the kind of its confirmation.
    fn commands(self) -> [(&'static str, PushKind); 2] {
        match self {
            Self::Global => [
                ("SUBSCRIBE", PushKind::Subscribe),
                ("UNSUBSCRIBE", PushKind::Unsubscribe),
            ],
            Self::Sharded => [
                ("SSUBSCRIBE", PushKind::SSubscribe),
                ("SUNSUBSCRIBE", PushKind::SUnsubscribe),
            ],
        }
    }
}

/// A handle to the pub/sub task. Dropping it closes the connection.
#[derive(Debug)]
pub(super) struct PubSub {
    commands: UnboundedSender<Command>,
    _supervisor: JoinSet<()>,
}

impl PubSub {
    /// Starts the task, which connects on the first subscription.
    ///
    /// The task reconnects whenever `server` changes, to follow the command connection. It notifies
    /// `slots_stale` when a channel may have moved to another cluster node.
    pub(super) fn start(
        server: watch::Receiver<Arc<Endpoint>>,
        timeout: Duration,
        events: Arc<dyn EventHandler>,
        (kind, slots_stale): (PubSubMode, Arc<Notify>),
    ) -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        let supervisor = Supervisor {
            server,
            timeout,
            kind,
            slots_stale,
            commands,
            table: SubscriptionTable::new(events),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(supervisor.run());
        Self {
            commands: sender,
            _supervisor: tasks,
        }
    }

    pub(super) fn subscribe(&self, channel: &str) {
        let _ = self.commands.send(Command::Subscribe(channel.to_owned()));
    }

    pub(super) fn unsubscribe(&self, channel: &str) {
        let _ = self.commands.send(Command::Unsubscribe(channel.to_owned()));
    }
}

/// The state of one pub/sub connection.
struct Session {
    server: Arc<Endpoint>,
    kind: PubSubMode,
    slots_stale: Arc<Notify>,
    handle: MultiplexedConnection,
    pushes: UnboundedReceiver<PushInfo>,
    in_flight: JoinSet<Completion>,
    /// One entry per unsubscribe that was sent and whose push has not arrived yet.
    pending_unsubscribes: Vec<String>,
    timeout: Duration,
    last_received: Timestamp,
    /// The sequence number of the last `PING`.
    ping_sequence: u64,
    ping_in_flight: bool,
    rejected: HashSet<String>,
    retry_at: Timestamp,
    warned: bool,
    _driver: JoinSet<()>,
}

/// A finished request. `reply` is `None` if it timed out.
struct Completion {
    request: Request,
    reply: Option<Result<Value, RedisError>>,
}

#[derive(Debug)]
enum Request {
    Subscribe(String),
    Unsubscribe(String),
    Ping(String),
}

impl Session {
    fn new(
        server: Arc<Endpoint>,
        kind: PubSubMode,
        slots_stale: Arc<Notify>,
        connection: RawConnection,
        pushes: UnboundedReceiver<PushInfo>,
        timeout: Duration,
    ) -> Self {
        Self {
            server,
            kind,
            slots_stale,
            handle: connection.handle,
            pushes,
            in_flight: JoinSet::new(),
            pending_unsubscribes: vec![],
            timeout,
            last_received: Clock::Boot.now(),
            ping_sequence: 0,
            ping_in_flight: false,
            rejected: HashSet::new(),
            retry_at: Timestamp::NEVER,
            warned: false,
            _driver: connection.driver,
        }
    }

    fn send(&mut self, command: Cmd, request: Request) {
        let mut handle = self.handle.clone();
        let deadline = Clock::Boot.now().after(self.timeout);
        self.in_flight.spawn(async move {
            let sent = handle.send_packed_command(&command);
            let reply = Clock::Boot.timeout_at(deadline, sent).await;
            Completion { request, reply }
        });
    }

    /// Sends pending subscribes and unsubscribes, up to [`MAX_IN_FLIGHT`].
    fn send_changes(&mut self, table: &mut SubscriptionTable) {
        while self.in_flight.len() < MAX_IN_FLIGHT {
            let Some((name, subscribe)) = table.next_change() else {
                return;
            };
            let [(on, _), (off, _)] = self.kind.for_channel(&name).commands();
            let mut command = redis::cmd(if subscribe { on } else { off });
            command.arg(&name);
            let request = if subscribe {
                Request::Subscribe(name)
            } else {
                self.pending_unsubscribes.push(name.clone());
                Request::Unsubscribe(name)
            };
            self.send(command, request);
        }
    }

    /// Returns when the next `PING` or retry is due.
    fn next_timer(&self) -> Timestamp {
        let ping_at = if self.ping_in_flight {
            Timestamp::NEVER
        } else {
            self.last_received.after(PING_INTERVAL)
        };
        ping_at.min(self.retry_at)
    }

    fn on_timer(&mut self, table: &mut SubscriptionTable) {
        let now = Clock::Boot.now();
        if now >= self.retry_at {
            self.retry_at = Timestamp::NEVER;
            table.retry(self.rejected.drain());
        }
        if !self.ping_in_flight && now >= self.last_received.after(PING_INTERVAL) {
            self.ping_sequence += 1;
            self.ping_in_flight = true;
            let nonce = format!("leasehold-{}", self.ping_sequence);
            let mut ping = redis::cmd("PING");
            ping.arg(&nonce);
            self.send(ping, Request::Ping(nonce));
        }
    }

    /// Handles a reply. An error means that the connection must be replaced.
    fn on_reply(
        &mut self,
        completion: Completion,
        table: &mut SubscriptionTable,
    ) -> Result<(), String> {
        let reply = match completion.reply {
            Some(Ok(reply)) => reply,
            Some(Err(cause)) => return Err(cause.to_string()),
            None => return Err("the server did not reply in time".to_owned()),
        };
        self.last_received = Clock::Boot.now();
        if let (Value::ServerError(rejected), Request::Subscribe(name)) =
            (&reply, &completion.request)
        {
            self.on_rejected(name, rejected);
            table.on_rejected(name);
            return Ok(());
        }
        let (Request::Subscribe(subject) | Request::Unsubscribe(subject) | Request::Ping(subject)) =
            &completion.request;
        let [(_, subscribed), (_, unsubscribed)] = self.kind.for_channel(subject).commands();
        match (&completion.request, parse_confirmation(&reply)) {
            (Request::Subscribe(name), Some((kind, on))) if *name == on && kind == subscribed => {
                table.confirm(name, SubscriptionState::Subscribed);
            }
            (Request::Unsubscribe(name), Some((kind, off)))
                if *name == off && kind == unsubscribed =>
            {
                table.confirm(name, SubscriptionState::Unsubscribed);
            }
            (Request::Ping(nonce), None) if *nonce == string(&reply) => self.ping_in_flight = false,
            // An error reply, such as `NOPERM` or `BUSY`, still shows that the server is alive.
            (Request::Ping(_), None) if matches!(reply, Value::ServerError(_)) => {
                self.ping_in_flight = false;
            }
            (request, _) => return Err(format!("unexpected reply to {request:?}: {reply:?}")),
        }
        Ok(())
    }

    /// Matches an unsubscribe push to a request, and returns `false` if there is none.
    ///
    /// The server unsubscribes clients on its own when a slot moves. The `redis` crate mistakes
    /// that push for the reply to a command, so the connection must then be replaced. The
    /// subscription table cannot detect this, because the reply to a recent subscribe may still be
    /// unread.
    fn match_unsubscribe(&mut self, push: &PushInfo) -> bool {
        let channel = push.data.first().map(string).unwrap_or_default();
        let pending = &mut self.pending_unsubscribes;
        let index = pending.iter().position(|name| *name == channel);
        index.map(|index| pending.swap_remove(index)).is_some()
    }

    fn on_rejected(&mut self, name: &str, rejected: &redis::ServerError) {
        if ["MOVED", "CLUSTERDOWN"].contains(&rejected.code()) {
            // The cluster moves the subscription after a refresh. Retry here in case it does not.
            self.slots_stale.notify_one();
            self.rejected.insert(name.to_owned());
            self.retry_at = self
                .retry_at
                .min(Clock::Boot.now().after(MOVED_RETRY_DELAY));
            return;
        }
        if !std::mem::replace(&mut self.warned, true) {
            let words = error::server_message(rejected);
            tracing::warn!(
                channel = name,
                words,
                "cannot subscribe to release notifications; waiters fall back to polling"
            );
        }
        self.rejected.insert(name.to_owned());
        self.retry_at = self
            .retry_at
            .min(Clock::Boot.now().after(REJECTED_RETRY_DELAY));
    }
}

/// Returns the kind and channel of a subscribe or unsubscribe confirmation.
fn parse_confirmation(reply: &Value) -> Option<(PushKind, String)> {
    match reply {
        Value::Push { kind, data } => Some((kind.clone(), data.first().map(string)?)),
        _ => None,
    }
}

struct Supervisor {
    server: watch::Receiver<Arc<Endpoint>>,
    timeout: Duration,
    kind: PubSubMode,
    slots_stale: Arc<Notify>,
    commands: UnboundedReceiver<Command>,
    table: SubscriptionTable,
}

impl Supervisor {
    /// Runs until the [`PubSub`] handle is dropped.
    async fn run(mut self) {
        let mut backoff = ReconnectBackoff::default();
        let mut is_reconnect = false;
        loop {
            while self.table.is_idle() {
                let Some(command) = self.commands.recv().await else {
                    return;
                };
                self.table.apply(command);
            }
            let Some(mut session) = self.connect(&mut backoff, is_reconnect).await else {
                return;
            };
            is_reconnect = true;
            let Err(reason) = self.serve(&mut session).await else {
                return;
            };
            ConnectionKind::PubSub.disconnected(&session.server, &reason);
            drop(session);
            // Apply queued commands first, so that a channel that has already moved to another node
            // is not reported as interrupted.
            while let Ok(command) = self.commands.try_recv() {
                self.table.apply(command);
            }
            self.table.on_disconnect();
        }
    }

    /// Retries until connected. Returns `None` if the [`PubSub`] handle is dropped.
    async fn connect(
        &mut self,
        backoff: &mut ReconnectBackoff,
        is_reconnect: bool,
    ) -> Option<Session> {
        let Self {
            server,
            timeout,
            kind,
            slots_stale,
            commands,
            table,
        } = self;
        let dialling = async {
            if is_reconnect {
                backoff.sleep().await;
            }
            let mut logged = false;
            loop {
                let (sender, pushes) = mpsc::unbounded_channel();
                let endpoint = Arc::clone(&server.borrow_and_update());
                let dialled = tokio::select! {
                    dialled = endpoint.dial(Some(sender), set_client_name) => dialled,
                    Ok(()) = server.changed() => continue,
                };
                match dialled {
                    Ok((connection, ())) => {
                        backoff.connected();
                        let stale = Arc::clone(slots_stale);
                        return Session::new(endpoint, *kind, stale, connection, pushes, *timeout);
                    }
                    Err(error) if !std::mem::replace(&mut logged, true) => {
                        ConnectionKind::PubSub.unreachable(&endpoint, &error);
                    }
                    Err(_) => {}
                }
                tokio::select! {
                    () = backoff.sleep() => {}
                    Ok(()) = server.changed() => *backoff = ReconnectBackoff::default(),
                }
            }
        };
        tokio::pin!(dialling);
        loop {
            tokio::select! {
                session = &mut dialling => {
                    if is_reconnect {
                        ConnectionKind::PubSub.reconnected(&session.server);
                    } else {
                        ConnectionKind::PubSub.connected(&session.server);
                    }
                    return Some(session);
                }
                command = commands.recv() => table.apply(command?),
            }
        }
    }

    /// Serves one connection until it fails, or returns `Ok` if the [`PubSub`] handle is dropped.
    async fn serve(&mut self, session: &mut Session) -> Result<(), String> {
        let Self {
            server,
            commands,
            table,
            ..
        } = self;
        loop {
            session.send_changes(table);
            let next_timer = session.next_timer();
            tokio::select! {
                Ok(()) = server.changed() => {
                    return Err("the command connection was replaced".to_owned());
                }
                push = session.pushes.recv() => match push {
                    Some(push) => {
                        session.last_received = Clock::Boot.now();
                        let unsubscribes = [PushKind::SUnsubscribe, PushKind::Unsubscribe];
                        if unsubscribes.contains(&push.kind) && !session.match_unsubscribe(&push) {
                            session.slots_stale.notify_one();
                            return Err("a channel's slot moved to another node".to_owned());
                        }
                        on_push(&push, table)?;
                    }
                    None => return Err("the socket was closed".to_owned()),
                },
                command = commands.recv() => match command {
                    Some(command) => table.apply(command),
                    None => return Ok(()),
                },
                Some(completion) = session.in_flight.join_next() => match completion {
                    Ok(completion) => session.on_reply(completion, table)?,
                    Err(error) => return Err(error.to_string()),
                },
                () = Clock::Boot.sleep_until(next_timer), if !table.is_idle() => {
                    session.on_timer(table);
                }
            }
        }
    }
}

/// Handles a push. Confirmations are ignored here, because they also arrive as replies.
fn on_push(push: &PushInfo, table: &SubscriptionTable) -> Result<(), String> {
    match push.kind {
        PushKind::Message | PushKind::SMessage => {
            if let Some(channel) = push.data.first() {
                table.on_message(&string(channel));
            }
            Ok(())
        }
        PushKind::Disconnection => Err("the server closed the connection".to_owned()),
        _ => Ok(()),
    }
}

/// Names the connection for `CLIENT LIST`, ignoring a rejection.
async fn set_client_name(endpoint: &Endpoint, handle: &mut MultiplexedConnection) -> Result<()> {
    let mut name = redis::cmd("CLIENT");
    name.arg("SETNAME").arg(&endpoint.name);
    match handle.send_packed_command(&name).await {
        Ok(_) => Ok(()),
        Err(cause) => Err(crate::error::Error::unavailable(format!(
            "the connection to {endpoint} was lost during the handshake: {cause}"
        ))),
    }
}
