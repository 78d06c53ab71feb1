//! Maintains the pub/sub connection and its subscriptions.

mod session;
mod state;

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::connect::backoff::ReconnectBackoff;
use super::connect::dial::Endpoint;
use super::io::dialect::Dialect;
use super::pubsub_mode::PubSubMode;
use crate::model::Timestamp;
use crate::store::{Clock, EventHandler};
use crate::telemetry::ConnectionKind;
use session::Subscriber;
use state::{Command, SubscriptionTable};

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
        events: Arc<dyn EventHandler>,
        (kind, slots_stale): (PubSubMode, Arc<Notify>),
    ) -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        let supervisor = SubscriberTask {
            server,
            kind,
            slots_stale,
            commands,
            table: SubscriptionTable::new(events),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(supervisor.run().boxed());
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

struct SubscriberTask {
    server: watch::Receiver<Arc<Endpoint>>,
    kind: PubSubMode,
    slots_stale: Arc<Notify>,
    commands: UnboundedReceiver<Command>,
    table: SubscriptionTable,
}

impl SubscriberTask {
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
            // The node may have failed, or given up a slot.
            self.slots_stale.notify_one();
            // Apply queued commands first, so that a channel that has already moved to another node
            // is not reported as interrupted.
            while let Ok(command) = self.commands.try_recv() {
                self.table.apply(command);
            }
            self.table.on_disconnect();
        }
    }

    /// Retries until connected, and pauses while no channel is wanted. Returns `None` if the
    /// [`PubSub`] handle is dropped.
    async fn connect(
        &mut self,
        backoff: &mut ReconnectBackoff,
        is_reconnect: bool,
    ) -> Option<Subscriber> {
        let Self {
            server,
            kind,
            slots_stale,
            commands,
            table,
        } = self;
        let events = Arc::clone(&table.events);
        let (wanted, mut is_wanted) = watch::channel(true);
        let dialling = async {
            if is_reconnect {
                backoff.sleep().await;
            }
            let mut logged = false;
            loop {
                // An attempt that has begun may finish for the next waiter, but none follows it.
                let _ = is_wanted.wait_for(|is_wanted| *is_wanted).await;
                let endpoint = Arc::clone(&server.borrow_and_update());
                if matches!(endpoint.dialect(), None | Some(Dialect::Minimal)) {
                    // Waiters poll until a command connection finds a server that has pub/sub.
                    if server.changed().await.is_err() {
                        std::future::pending::<()>().await;
                    }
                    continue;
                }
                let open = Subscriber::open(&endpoint, *kind, slots_stale, Arc::clone(&events));
                let opened = tokio::select! {
                    opened = open => opened,
                    Ok(()) = server.changed() => continue,
                };
                match opened {
                    Ok(session) => {
                        backoff.connected();
                        return session;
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
                command = commands.recv() => {
                    table.apply(command?);
                    wanted.send_replace(!table.is_idle());
                }
            }
        }
    }

    /// Serves one connection until it fails, or returns `Ok` if the [`PubSub`] handle is dropped.
    async fn serve(&mut self, session: &mut Subscriber) -> Result<(), String> {
        let Self {
            server,
            commands,
            table,
            ..
        } = self;
        loop {
            session.send_changes(table);
            let next_timer = session.next_timer(table);
            tokio::select! {
                biased;
                Ok(()) = server.changed() => {
                    return Err("the command connection was replaced".to_owned());
                }
                command = commands.recv() => match command {
                    Some(command) => table.apply(command),
                    None => return Ok(()),
                },
                result = session.receive(table) => result?,
                () = Clock::Boot.sleep_until(next_timer), if next_timer < Timestamp::NEVER => {
                    session.on_timer(table);
                }
            }
        }
    }
}
