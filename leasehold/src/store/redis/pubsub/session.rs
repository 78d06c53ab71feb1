//! The requests of one pub/sub connection, and their replies.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, mpsc};

use super::state::{SubscriptionState, SubscriptionTable};
use crate::error::{Result, excerpt};
use crate::model::Timestamp;
use crate::store::redis::connect::attempt::NO_HANDSHAKE;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::negotiation::RawConnection;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::handle::PendingReply;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, ServerError, Value, cmd};
use crate::store::{Clock, EventHandler};
use crate::telemetry::log;

/// The number of commands to pipeline, so that many channels take few round trips.
const MAX_IN_FLIGHT: usize = 64;
/// The time from a reply to the next `PING`. Only a request shows that a connection is dead.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before resubscribing after `MOVED` or `CLUSTERDOWN`.
const MOVED_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay before resubscribing after any other rejection.
const REJECTED_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The state of one pub/sub connection. An error from any method means that it must be replaced.
pub(super) struct Subscriber {
    pub(super) server: Arc<Endpoint>,
    connection: RawConnection,
    pushes: mpsc::UnboundedReceiver<Vec<Value>>,
    kind: PubSubMode,
    slots_stale: Arc<Notify>,
    /// The unanswered requests, oldest first.
    in_flight: VecDeque<Sent>,
    last_received: Timestamp,
    rejected: HashSet<String>,
    retry_at: Timestamp,
    warned: bool,
}

struct Sent {
    request: Request,
    reply: PendingReply,
}

#[derive(Debug)]
enum Request {
    Subscribe(String),
    Unsubscribe(String),
    Ping,
}

/// A push or a reply, with its channel if it has one.
#[derive(Debug)]
enum Frame {
    Subscribed(String),
    Unsubscribed(String),
    Other(Value),
}

impl Frame {
    fn parse(value: Value) -> Self {
        let Value::Push(items) = &value else {
            return Self::Other(value);
        };
        let item = |index| items.get(index).map(string).unwrap_or_default();
        match item(0).as_str() {
            "subscribe" | "ssubscribe" => Self::Subscribed(item(1)),
            "unsubscribe" | "sunsubscribe" => Self::Unsubscribed(item(1)),
            _ => Self::Other(value),
        }
    }
}

impl Subscriber {
    pub(super) async fn open(
        server: &Arc<Endpoint>,
        kind: PubSubMode,
        slots_stale: &Arc<Notify>,
        messages: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let (others, pushes) = mpsc::unbounded_channel();
        let (connection, ()) = server
            .dial(Pushes::PubSub { messages, others }, NO_HANDSHAKE)
            .await?;
        // The name is only for `CLIENT LIST`, so the server may reject it.
        let name = cmd(&["CLIENT", "SETNAME", &server.name]);
        connection.handle.submit_detached(&name, Priority::Normal);
        Ok(Self {
            server: Arc::clone(server),
            connection,
            pushes,
            kind,
            slots_stale: Arc::clone(slots_stale),
            in_flight: VecDeque::new(),
            last_received: Clock::Boot.now(),
            rejected: HashSet::new(),
            retry_at: Timestamp::NEVER,
            warned: false,
        })
    }

    fn send(&mut self, command: &Commands, request: Request) {
        let reply = self.connection.handle.submit(command, Priority::Normal);
        self.in_flight.push_back(Sent { request, reply });
    }

    /// Sends pending subscribes and unsubscribes, up to [`MAX_IN_FLIGHT`].
    pub(super) fn send_changes(&mut self, table: &mut SubscriptionTable) {
        while self.in_flight.len() < MAX_IN_FLIGHT {
            let Some((name, subscribe)) = table.next_change() else {
                return;
            };
            let [on, off] = self.kind.for_channel(&name).commands();
            if subscribe {
                self.send(&cmd(&[on, &name]), Request::Subscribe(name));
            } else {
                self.send(&cmd(&[off, &name]), Request::Unsubscribe(name));
            }
        }
    }

    /// Returns when the next `PING` or retry is due.
    pub(super) fn next_timer(&self, table: &SubscriptionTable) -> Timestamp {
        match self.in_flight.front() {
            Some(_) => self.retry_at,
            None if table.is_idle() => Timestamp::NEVER,
            None => self.retry_at.min(self.last_received.after(PING_INTERVAL)),
        }
    }

    pub(super) fn on_timer(&mut self, table: &mut SubscriptionTable) {
        let now = Clock::Boot.now();
        if now >= self.retry_at {
            self.retry_at = Timestamp::NEVER;
            table.retry(self.rejected.drain());
        }
        if self.in_flight.is_empty() && now >= self.last_received.after(PING_INTERVAL) {
            self.send(&cmd(&["PING"]), Request::Ping);
        }
    }

    /// Applies the next reply or push to `table`. Messages do not pass through here. Cancel safe.
    pub(super) async fn receive(&mut self, table: &mut SubscriptionTable) -> Result<(), String> {
        let reply = async {
            let reply = self.in_flight.front_mut()?.reply.receive().await;
            Some((self.in_flight.pop_front()?.request, reply))
        };
        let (request, value) = tokio::select! {
            biased;
            Some((request, reply)) = reply => {
                (Some(request), reply.map_err(|cause| cause.to_string())?.into_last())
            }
            push = self.pushes.recv() => (None, Value::Push(push.ok_or("the socket was closed")?)),
        };
        self.last_received = Clock::Boot.now();
        match (request, Frame::parse(value)) {
            (Some(Request::Subscribe(name)), Frame::Subscribed(channel)) if name == channel => {
                table.confirm(&name, SubscriptionState::Subscribed);
            }
            (Some(Request::Subscribe(name)), Frame::Other(Value::ServerError(rejection))) => {
                self.on_rejected(&name, &rejection);
                table.on_rejected(&name);
            }
            (Some(Request::Unsubscribe(name)), Frame::Unsubscribed(channel)) if name == channel => {
                table.confirm(&name, SubscriptionState::Unsubscribed);
            }
            // The server unsubscribes clients on its own when a slot moves.
            (_, Frame::Unsubscribed(_)) => {
                return Err("a channel's slot moved to another node".to_owned());
            }
            // An error such as `NOPERM`, or an unknown push, still shows that the server is alive.
            (Some(Request::Ping) | None, Frame::Other(_)) => {}
            (request, frame) => {
                return Err(format!(
                    "unexpected reply to {request:?}: {}",
                    excerpt(&frame)
                ));
            }
        }
        Ok(())
    }

    fn on_rejected(&mut self, name: &str, rejected: &ServerError) {
        let mut delay = REJECTED_RETRY_DELAY;
        if ["MOVED", "CLUSTERDOWN"].contains(&rejected.code()) {
            // The cluster moves the subscription after a refresh. Retry here in case it does not.
            self.slots_stale.notify_one();
            delay = MOVED_RETRY_DELAY;
        } else if !std::mem::replace(&mut self.warned, true) {
            let words = error::server_message(rejected);
            log!(
                warn,
                subscribe_denied,
                "cannot subscribe to release notifications; waiters fall back to polling",
                channel = name,
                words
            );
        }
        self.rejected.insert(name.to_owned());
        self.retry_at = self.retry_at.min(Clock::Boot.now().after(delay));
    }
}
