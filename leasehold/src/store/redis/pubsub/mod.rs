//! The supervisor of the subscriptions: one connection for the channels that are listened to.

mod state;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{Cmd, PushInfo, PushKind, RedisError, Value};
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::backoff::Backoff;
use super::dial::{Endpoint, RawConnection};
use super::error;
use super::reply::text;
use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::store::{Clock, EventHandler, observe};
use state::{Desk, Order, Standing};

/// So many commands are out at a time, so that many channels cost few round trips.
const ABREAST: usize = 64;
/// After this much silence the server is asked whether it is there.
const BEAT: Duration = Duration::from_secs(1);
/// The same for one whose slot has moved.
const MOVED: Duration = Duration::from_millis(100);
/// How long a channel that was refused is left alone.
const REFUSED: Duration = Duration::from_secs(5);

/// Where announcements are heard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// On every server.
    Global,
    /// On the server that has the slot of the channel.
    Sharded,
}

impl Kind {
    /// The kind of one channel.
    fn of(self, channel: &str) -> Self {
        match Name::is_cross_slot(channel) {
            true => Self::Global,
            false => self,
        }
    }

    /// By which command a script announces.
    pub(super) fn publish(self) -> &'static str {
        match self {
            Self::Global => "PUBLISH",
            Self::Sharded => "SPUBLISH",
        }
    }

    /// The commands that begin and end a subscription, and what confirms them.
    fn verbs(self) -> [(&'static str, PushKind); 2] {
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

/// Which kind, and who is told that a channel may be another server's.
pub(super) type Channels = (Kind, Arc<Notify>);

/// What this client listens to. Dropping it ends the connection.
#[derive(Debug)]
pub(super) struct PubSub {
    orders: UnboundedSender<Order>,
    _supervisor: JoinSet<()>,
}

impl PubSub {
    /// Starts the task. It connects when something is first listened to.
    ///
    /// It connects anew whenever `server` changes, where the commands go.
    pub(super) fn start(
        server: watch::Receiver<Arc<Endpoint>>,
        limit: Duration,
        events: Arc<dyn EventHandler>,
        channels: Channels,
    ) -> Self {
        let (sender, orders) = mpsc::unbounded_channel();
        let supervisor = Supervisor {
            server,
            limit,
            channels,
            orders,
            desk: Desk::new(events),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(supervisor.run());
        Self {
            orders: sender,
            _supervisor: tasks,
        }
    }

    pub(super) fn subscribe(&self, channel: &str) {
        let _ = self.orders.send(Order::Listen(channel.to_owned()));
    }

    pub(super) fn unsubscribe(&self, channel: &str) {
        let _ = self.orders.send(Order::Unlisten(channel.to_owned()));
    }
}

/// One connection for subscriptions, while it lasts.
struct Session {
    server: Arc<Endpoint>,
    channels: Channels,
    handle: MultiplexedConnection,
    pushes: UnboundedReceiver<PushInfo>,
    out: JoinSet<Answer>,
    /// Channels that were ended here, each as often as the server has still to say so.
    ended: Vec<String>,
    limit: Duration,
    /// When the server was last heard.
    heard: Timestamp,
    /// The number of the last heartbeat, and whether it is out.
    beat: (u64, bool),
    refused: HashSet<String>,
    retry: Timestamp,
    warned: bool,
    _driver: JoinSet<()>,
}

/// What came of a command; none if nothing came in time.
struct Answer {
    to: Question,
    reply: Option<Result<Value, RedisError>>,
}

#[derive(Debug)]
enum Question {
    Subscribe(String),
    Unsubscribe(String),
    Beat(String),
}

impl Session {
    fn new(
        server: Arc<Endpoint>,
        channels: Channels,
        connection: RawConnection,
        pushes: UnboundedReceiver<PushInfo>,
        limit: Duration,
    ) -> Self {
        Self {
            server,
            channels,
            handle: connection.handle,
            pushes,
            out: JoinSet::new(),
            ended: vec![],
            limit,
            heard: Clock::Boot.now(),
            beat: (0, false),
            refused: HashSet::new(),
            retry: Timestamp::NEVER,
            warned: false,
            _driver: connection.driver,
        }
    }

    fn ask(&mut self, command: Cmd, to: Question) {
        let mut handle = self.handle.clone();
        let end = Clock::Boot.now().after(self.limit);
        self.out.spawn(async move {
            let sent = handle.send_packed_command(&command);
            let reply = Clock::Boot.timeout_at(end, sent).await;
            Answer { to, reply }
        });
    }

    /// Moves as many channels as may be moved now.
    fn advance(&mut self, desk: &mut Desk) {
        while self.out.len() < ABREAST {
            let Some((name, subscribe)) = desk.next() else {
                return;
            };
            let [begin, end] = self.channels.0.of(&name).verbs();
            let mut command = redis::cmd(if subscribe { begin.0 } else { end.0 });
            command.arg(&name);
            let question = if subscribe {
                Question::Subscribe(name)
            } else {
                self.ended.push(name.clone());
                Question::Unsubscribe(name)
            };
            self.ask(command, question);
        }
    }

    /// When something is to be done although nothing is heard.
    fn due(&self) -> Timestamp {
        let beat = if self.beat.1 {
            Timestamp::NEVER
        } else {
            self.heard.after(BEAT)
        };
        beat.min(self.retry)
    }

    fn timer(&mut self, desk: &mut Desk) {
        let now = Clock::Boot.now();
        if now >= self.retry {
            self.retry = Timestamp::NEVER;
            desk.retry(self.refused.drain());
        }
        if !self.beat.1 && now >= self.heard.after(BEAT) {
            self.beat = (self.beat.0 + 1, true);
            let nonce = format!("leasehold-{}", self.beat.0);
            let mut ping = redis::cmd("PING");
            ping.arg(&nonce);
            self.ask(ping, Question::Beat(nonce));
        }
    }

    /// Takes an answer. An error says why the connection is of no more use.
    fn answered(&mut self, answer: Answer, desk: &mut Desk) -> Result<(), String> {
        let reply = match answer.reply {
            Some(Ok(reply)) => reply,
            Some(Err(cause)) => return Err(cause.to_string()),
            None => return Err("the server did not reply in time".to_owned()),
        };
        self.heard = Clock::Boot.now();
        if let (Value::ServerError(refused), Question::Subscribe(name)) = (&reply, &answer.to) {
            self.refuse(name, refused);
            desk.refused(name);
            return Ok(());
        }
        let (Question::Subscribe(about) | Question::Unsubscribe(about) | Question::Beat(about)) =
            &answer.to;
        let [(_, begun), (_, ended)] = self.channels.0.of(about).verbs();
        match (&answer.to, confirmed(&reply)) {
            (Question::Subscribe(name), Some((kind, on))) if *name == on && kind == begun => {
                desk.stands(name, Standing::On);
            }
            (Question::Unsubscribe(name), Some((kind, off))) if *name == off && kind == ended => {
                desk.stands(name, Standing::Off);
            }
            (Question::Beat(nonce), None) if *nonce == text(&reply) => self.beat.1 = false,
            // A server that refuses is there: the user lacks the right, or a script is slow.
            (Question::Beat(_), None) if matches!(reply, Value::ServerError(_)) => {
                self.beat.1 = false;
            }
            (question, _) => return Err(format!("unexpected reply to {question:?}: {reply:?}")),
        }
        Ok(())
    }

    /// Whether the server has ended a subscription by itself. The crate takes such a word for the
    /// answer to a command, so the connection is of no more use.
    ///
    /// How the channel stands does not tell: it may have begun a moment ago, and the answer to that
    /// be read later.
    fn lost(&mut self, push: &PushInfo) -> bool {
        let channel = push.data.first().map(text).unwrap_or_default();
        let here = self.ended.iter().position(|ended| *ended == channel);
        here.map(|at| self.ended.swap_remove(at)).is_none()
    }

    fn refuse(&mut self, name: &str, refused: &redis::ServerError) {
        if ["MOVED", "CLUSTERDOWN"].contains(&refused.code()) {
            // Whoever knows the slots moves it there, unless it comes back first.
            self.channels.1.notify_one();
            self.refused.insert(name.to_owned());
            self.retry = self.retry.min(Clock::Boot.now().after(MOVED));
            return;
        }
        if !std::mem::replace(&mut self.warned, true) {
            let words = error::words(refused);
            tracing::warn!(
                channel = name,
                words,
                "cannot subscribe to release notifications; waiters fall back to polling"
            );
        }
        self.refused.insert(name.to_owned());
        self.retry = self.retry.min(Clock::Boot.now().after(REFUSED));
    }
}

/// Which channel a confirmation is about, and of what.
fn confirmed(reply: &Value) -> Option<(PushKind, String)> {
    match reply {
        Value::Push { kind, data } => Some((kind.clone(), data.first().map(text)?)),
        _ => None,
    }
}

struct Supervisor {
    server: watch::Receiver<Arc<Endpoint>>,
    limit: Duration,
    channels: Channels,
    orders: UnboundedReceiver<Order>,
    desk: Desk,
}

impl Supervisor {
    /// Runs until nobody can give orders any more.
    async fn run(mut self) {
        let mut backoff = Backoff::default();
        let mut again = false;
        loop {
            while self.desk.is_idle() {
                let Some(order) = self.orders.recv().await else {
                    return;
                };
                self.desk.take(order);
            }
            let Some(mut session) = self.connect(&mut backoff, again).await else {
                return;
            };
            again = true;
            let Err(reason) = self.serve(&mut session).await else {
                return;
            };
            observe::ConnectionKind::Announcements.disconnected(&session.server, &reason);
            drop(session);
            // What another server is listened to for by now is not told of.
            while let Ok(order) = self.orders.try_recv() {
                self.desk.take(order);
            }
            self.desk.lost();
        }
    }

    /// Connects, however long it takes. None when nobody can give orders any more.
    async fn connect(&mut self, backoff: &mut Backoff, again: bool) -> Option<Session> {
        let Self {
            server,
            limit,
            channels,
            orders,
            desk,
        } = self;
        let dialling = async {
            if again {
                backoff.pause().await;
            }
            let mut told = false;
            loop {
                let (sender, pushes) = mpsc::unbounded_channel();
                let endpoint = Arc::clone(&server.borrow_and_update());
                let dialled = tokio::select! {
                    dialled = endpoint.dial(Some(sender), greet) => dialled,
                    Ok(()) = server.changed() => continue,
                };
                match dialled {
                    Ok((connection, ())) => {
                        backoff.connected();
                        let channels = channels.clone();
                        return Session::new(endpoint, channels, connection, pushes, *limit);
                    }
                    Err(error) if !std::mem::replace(&mut told, true) => {
                        observe::ConnectionKind::Announcements.unreachable(&endpoint, &error);
                    }
                    Err(_) => {}
                }
                tokio::select! {
                    () = backoff.pause() => {}
                    Ok(()) = server.changed() => *backoff = Backoff::default(),
                }
            }
        };
        tokio::pin!(dialling);
        loop {
            tokio::select! {
                session = &mut dialling => {
                    match again {
                        true => observe::ConnectionKind::Announcements.reconnected(&session.server),
                        false => observe::ConnectionKind::Announcements.connected(&session.server),
                    }
                    return Some(session);
                }
                order = orders.recv() => desk.take(order?),
            }
        }
    }

    /// Serves one connection. The error says why it ended; without one, the orders ended.
    async fn serve(&mut self, session: &mut Session) -> Result<(), String> {
        let Self {
            server,
            orders,
            desk,
            ..
        } = self;
        loop {
            session.advance(desk);
            let due = session.due();
            tokio::select! {
                Ok(()) = server.changed() => {
                    return Err("the command connection was replaced".to_owned());
                }
                push = session.pushes.recv() => match push {
                    Some(push) => {
                        session.heard = Clock::Boot.now();
                        let ends = [PushKind::SUnsubscribe, PushKind::Unsubscribe];
                        if ends.contains(&push.kind) && session.lost(&push) {
                            session.channels.1.notify_one();
                            return Err("a channel's slot moved to another node".to_owned());
                        }
                        hear(&push, desk)?;
                    }
                    None => return Err("the socket was closed".to_owned()),
                },
                order = orders.recv() => match order {
                    Some(order) => desk.take(order),
                    None => return Ok(()),
                },
                Some(answer) = session.out.join_next() => match answer {
                    Ok(answer) => session.answered(answer, desk)?,
                    Err(failed) => return Err(failed.to_string()),
                },
                () = Clock::Boot.sleep_until(due), if !desk.is_idle() => {
                    session.timer(desk);
                }
            }
        }
    }
}

/// Takes what the server sent without being asked. Confirmations arrive as answers, too.
fn hear(push: &PushInfo, desk: &Desk) -> Result<(), String> {
    match push.kind {
        PushKind::Message | PushKind::SMessage => {
            if let Some(channel) = push.data.first() {
                desk.message(&text(channel));
            }
            Ok(())
        }
        PushKind::Disconnection => Err("the server closed the connection".to_owned()),
        _ => Ok(()),
    }
}

/// Gives the connection a name for operators, where the user may.
async fn greet(endpoint: &Endpoint, handle: &mut MultiplexedConnection) -> Result<()> {
    let mut name = redis::cmd("CLIENT");
    name.arg("SETNAME").arg(&endpoint.name);
    match handle.send_packed_command(&name).await {
        Ok(_) => Ok(()),
        Err(cause) => Err(crate::error::Error::unavailable(format!(
            "the connection to {endpoint} was lost during the handshake: {cause}"
        ))),
    }
}
