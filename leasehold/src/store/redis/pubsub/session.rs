//! The requests of one pub/sub connection, and their replies.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::connection::{AuthRequest, Frame, PubSubConnection};
use super::state::{SubscriptionState, SubscriptionTable};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::error;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::resp::{Commands, ServerError, Value, cmd};
use crate::telemetry::log;

/// The number of commands to pipeline, so that many channels take few round trips.
const MAX_IN_FLIGHT: usize = 64;
/// How long the connection may be idle before a `PING` is sent.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before resubscribing after `MOVED` or `CLUSTERDOWN`.
const MOVED_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The delay before resubscribing after any other rejection.
const REJECTED_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The state of one pub/sub connection. An error from any method means that it must be replaced.
pub(super) struct Session {
    pub(super) server: Arc<Endpoint>,
    pub(super) connection: PubSubConnection,
    kind: PubSubMode,
    slots_stale: Arc<Notify>,
    /// The unanswered requests and their deadlines, oldest first.
    in_flight: VecDeque<(Request, Timestamp)>,
    timeout: Duration,
    last_received: Timestamp,
    rejected: HashSet<String>,
    retry_at: Timestamp,
    warned: bool,
}

#[derive(Debug)]
enum Request {
    Subscribe(String),
    Unsubscribe(String),
    Ping,
    Auth(oneshot::Sender<Value>),
}

impl Session {
    pub(super) fn new(
        server: Arc<Endpoint>,
        kind: PubSubMode,
        slots_stale: Arc<Notify>,
        connection: PubSubConnection,
        timeout: Duration,
    ) -> Self {
        Self {
            server,
            connection,
            kind,
            slots_stale,
            in_flight: VecDeque::new(),
            timeout,
            last_received: Clock::Boot.now(),
            rejected: HashSet::new(),
            retry_at: Timestamp::NEVER,
            warned: false,
        }
    }

    fn send(&mut self, command: &Commands, request: Request) {
        self.connection.send(command);
        let deadline = Clock::Boot.now().after(self.timeout);
        self.in_flight.push_back((request, deadline));
    }

    pub(super) fn send_auth(&mut self, (auth, reply): AuthRequest) {
        self.send(&auth, Request::Auth(reply));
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

    /// Returns when the next timeout, `PING` or retry is due.
    pub(super) fn next_timer(&self, table: &SubscriptionTable) -> Timestamp {
        match self.in_flight.front() {
            Some((_, deadline)) => self.retry_at.min(*deadline),
            None if table.is_idle() => Timestamp::NEVER,
            None => self.retry_at.min(self.last_received.after(PING_INTERVAL)),
        }
    }

    pub(super) fn on_timer(&mut self, table: &mut SubscriptionTable) -> Result<(), String> {
        let now = Clock::Boot.now();
        if now >= self.retry_at {
            self.retry_at = Timestamp::NEVER;
            table.retry(self.rejected.drain());
        }
        match self.in_flight.front() {
            Some((_, deadline)) if now >= *deadline => {
                return Err("the server did not reply in time".to_owned());
            }
            None if now >= self.last_received.after(PING_INTERVAL) => {
                self.send(&cmd(&["PING"]), Request::Ping);
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn on_frame(
        &mut self,
        frame: Frame,
        table: &mut SubscriptionTable,
    ) -> Result<(), String> {
        self.last_received = Clock::Boot.now();
        if let Frame::Message(channel) = &frame {
            table.on_message(channel);
            return Ok(());
        }
        match (
            self.in_flight.pop_front().map(|(request, _)| request),
            frame,
        ) {
            (Some(Request::Subscribe(name)), Frame::Subscribed(channel)) if name == channel => {
                table.confirm(&name, SubscriptionState::Subscribed);
            }
            (Some(Request::Subscribe(name)), Frame::Reply(Value::ServerError(rejection))) => {
                self.on_rejected(&name, &rejection);
                table.on_rejected(&name);
            }
            (Some(Request::Unsubscribe(name)), Frame::Unsubscribed(channel)) if name == channel => {
                table.confirm(&name, SubscriptionState::Unsubscribed);
            }
            // The server unsubscribes clients on its own when a slot moves.
            (_, Frame::Unsubscribed(_)) => {
                self.slots_stale.notify_one();
                return Err("a channel's slot moved to another node".to_owned());
            }
            // An error reply, such as `NOPERM` or `BUSY`, still shows that the server is alive.
            (Some(Request::Ping), Frame::Reply(_)) => {}
            (Some(Request::Auth(sender)), Frame::Reply(reply)) => drop(sender.send(reply)),
            (request, frame) => return Err(format!("unexpected reply to {request:?}: {frame:?}")),
        }
        Ok(())
    }

    fn on_rejected(&mut self, name: &str, rejected: &ServerError) {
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
            log!(
                warn,
                subscribe_denied,
                "cannot subscribe to release notifications; waiters fall back to polling",
                channel = name,
                words
            );
        }
        self.rejected.insert(name.to_owned());
        self.retry_at = self
            .retry_at
            .min(Clock::Boot.now().after(REJECTED_RETRY_DELAY));
    }
}
