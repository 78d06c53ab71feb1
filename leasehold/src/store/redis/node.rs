//! The supervisor of one server: keeps one connection for commands up, and says when it is not.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;

use super::backoff::Backoff;
use super::connection::Connection;
use super::dial::{Endpoint, RawConnection};
use super::master::{Dialled, demoted, dial};
use super::peers::Peers;
use super::{Masters, courier, replicas};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::{Clock, Event, EventHandler, observe};

/// A master and the connection to it. Dropping it ends both.
#[derive(Debug)]
pub(super) struct Node {
    state: watch::Receiver<State>,
    server: watch::Receiver<Arc<Endpoint>>,
    _supervisor: JoinSet<()>,
}

#[derive(Clone, Debug)]
enum State {
    /// It was not tried yet.
    New,
    Up(Arc<Connection>),
    /// Why there is no connection.
    Down(Error),
}

impl State {
    fn line(&self) -> Result<Arc<Connection>> {
        match self {
            Self::New => Err(Error::unavailable("not connected to the server yet")),
            Self::Up(line) => Ok(Arc::clone(line)),
            Self::Down(error) => Err(error.clone()),
        }
    }
}

impl Node {
    /// Dials once; from then on the connection is kept up by a task.
    pub(super) async fn connect(
        mut masters: Masters,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let known = masters.borrow_and_update().clone();
        let dialled = dial(&known).await?;
        observe::ConnectionKind::Commands.connected(&dialled.endpoint);
        let endpoint = Arc::clone(&dialled.endpoint);
        let told = (events, Arc::default());
        Ok(Self::start(endpoint, masters, told, Some(dialled)))
    }

    /// Connects as soon as a master can be reached, of which `first` is one, as far as is known.
    /// `doubt` is told whenever it is lost, and while it is slow to answer.
    pub(super) fn lazy(
        first: Arc<Endpoint>,
        masters: Masters,
        events: Arc<dyn EventHandler>,
        doubt: Arc<Notify>,
    ) -> Self {
        Self::start(first, masters, (events, doubt), None)
    }

    fn start(
        endpoint: Arc<Endpoint>,
        masters: Masters,
        (events, doubt): (Arc<dyn EventHandler>, Arc<Notify>),
        dialled: Option<Dialled>,
    ) -> Self {
        let (place, server) = watch::channel(endpoint);
        let supervisor = Supervisor {
            masters,
            place,
            events,
            doubt,
            peers: Arc::default(),
        };
        let line = dialled.map(|dialled| supervisor.line(dialled));
        let (state, driver) = match line {
            Some((line, driver)) => (State::Up(line), Some(driver)),
            None => (State::New, None),
        };
        let (sender, state) = watch::channel(state);
        let mut tasks = JoinSet::new();
        tasks.spawn(supervisor.run(driver, sender));
        Self {
            state,
            server,
            _supervisor: tasks,
        }
    }

    /// Returns once the server was reached, or was tried in vain.
    pub(super) async fn tried(&self) {
        let mut state = self.state.clone();
        let _ = state.wait_for(|state| !matches!(state, State::New)).await;
    }

    /// The connection, if there is one.
    pub(super) fn up(&self) -> Option<Arc<Connection>> {
        match &*self.state.borrow() {
            State::Up(line) if line.is_usable() => Some(Arc::clone(line)),
            _ => None,
        }
    }

    /// Where the commands go. It changes with each new connection, also to the same server.
    pub(super) fn server(&self) -> watch::Receiver<Arc<Endpoint>> {
        self.server.clone()
    }

    /// The connection, waited for until `until` unless waiting cannot help.
    pub(super) async fn line(&self, deadline: Timestamp) -> Result<Arc<Connection>> {
        if let Some(line) = self.up() {
            return Ok(line);
        }
        let mut state = self.state.clone();
        let decided = state.wait_for(|state| match state {
            State::Up(line) => line.is_usable(),
            State::Down(error) => !error.is_retryable(),
            State::New => false,
        });
        match Clock::Boot.timeout_at(deadline, decided).await {
            Some(Ok(state)) => state.line(),
            Some(Err(_)) => Err(Error::Closed("the runtime that created it has shut down")),
            None => {
                let state = self.state.borrow();
                Err(match state.line() {
                    Ok(line) => {
                        Error::unavailable(format!("the connection to {} was lost", line.server))
                    }
                    Err(error) => error,
                })
            }
        }
    }
}

/// What the task that keeps the connection up knows.
struct Supervisor {
    masters: Masters,
    /// Where the connection is, or was last.
    place: watch::Sender<Arc<Endpoint>>,
    events: Arc<dyn EventHandler>,
    /// Hears when another server may be the master by now.
    doubt: Arc<Notify>,
    peers: Arc<Peers>,
}

/// The numbers of all lines of this process, so that those to several servers differ.
static LINES: AtomicU64 = AtomicU64::new(1);

impl Supervisor {
    /// Keeps a connection up, from the one that `driver` drives on.
    async fn run(mut self, mut driver: Option<JoinSet<()>>, state: watch::Sender<State>) {
        let mut backoff = Backoff::default();
        loop {
            let again = driver.is_some();
            let server = Arc::clone(&self.place.borrow());
            if let Some(mut driver) = driver.take() {
                backoff.connected();
                let line = state.borrow().line().ok();
                let why = self.lost(&mut driver, line).await;
                observe::ConnectionKind::Commands.disconnected(&server, why);
                let words = format!("the connection to {server} was lost: {why}");
                state.send_replace(State::Down(Error::unavailable(words)));
                self.doubt.notify_one();
            }
            let mut told = false;
            let dialled = loop {
                if again || told {
                    tokio::select! {
                        () = backoff.pause() => {}
                        // What one has refused does not count against the next.
                        Ok(()) = self.masters.changed() => backoff = Backoff::default(),
                    }
                }
                let masters = self.masters.borrow_and_update().clone();
                let dialled = tokio::select! {
                    dialled = dial(&masters) => dialled,
                    // One that is no master any more may be silent for long.
                    Ok(()) = self.masters.changed() => continue,
                };
                match dialled {
                    Ok(dialled) => break dialled,
                    Err(error) => {
                        if !std::mem::replace(&mut told, true) {
                            observe::ConnectionKind::Commands.unreachable(&server, &error);
                        }
                        state.send_replace(State::Down(error));
                    }
                }
            };
            let server = Arc::clone(&dialled.endpoint);
            self.place.send_replace(Arc::clone(&server));
            let (line, drives) = self.line(dialled);
            driver = Some(drives);
            match again {
                true => observe::ConnectionKind::Commands.reconnected(&server),
                false => observe::ConnectionKind::Commands.connected(&server),
            }
            if !again {
                // A new server of a cluster: it may be there because another one has failed.
                self.events.on_event(Event::Reconnected);
            }
            state.send_replace(State::Up(line));
            if again {
                self.events.on_event(Event::Reconnected);
            }
        }
    }

    /// Returns when the connection has ended, or is to end since another server is the master.
    async fn lost(
        &mut self,
        driver: &mut JoinSet<()>,
        line: Option<Arc<Connection>>,
    ) -> &'static str {
        // Nobody tells when those of a list change their places.
        let is_list = self.masters.borrow().len() > 1;
        let demoted = demoted(line.filter(|_| is_list));
        tokio::pin!(demoted);
        loop {
            tokio::select! {
                _ = driver.join_next() => return "the socket was closed",
                () = &mut demoted => {
                    driver.shutdown().await;
                    return "the server was demoted to a replica";
                }
                Ok(()) = self.masters.changed() => {
                    let masters = self.masters.borrow_and_update().clone();
                    if !masters.iter().any(|master| master.is_at(&self.place.borrow())) {
                        driver.shutdown().await;
                        return "another server became the master";
                    }
                }
            }
        }
    }

    fn line(&self, dialled: Dialled) -> (Arc<Connection>, JoinSet<()>) {
        let RawConnection {
            handle,
            mut driver,
            abort,
        } = dialled.connection;
        let number = LINES.fetch_add(1, Ordering::Relaxed);
        if let Some(peer) = dialled.peer {
            self.peers.remember(number, peer);
        }
        let server = dialled.endpoint.to_string();
        let (sender, parcels) = mpsc::unbounded_channel();
        let doubt = Arc::clone(&self.doubt);
        let (replication, pending) = mpsc::unbounded_channel();
        let peers = Arc::clone(&self.peers);
        let line = Connection::new(
            number,
            &server,
            handle,
            abort,
            doubt,
            peers,
            (sender, replication),
        );
        let line = Arc::new(line);
        driver.spawn(replicas::run(Arc::clone(&line), pending));
        driver.spawn(courier::run(Arc::clone(&line), parcels));
        (line, driver)
    }
}
