//! The supervisor of one master, which keeps a command connection open.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{FutureExt, OptionFuture};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::renewal::RenewalConnection;
use super::successor::Search;
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::model::roster::READING_INTERVAL;
use crate::store::redis::connect::backoff::{IdleBackoff, ReconnectBackoff};
use crate::store::redis::connect::capabilities::Capabilities;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::master::{Dialled, dial, dial_again};
use crate::store::redis::roster::Roster;
use crate::store::redis::session::demotion::wait_for_demotion;
use crate::store::redis::session::state::{ActiveSession, Session, SessionContext};
use crate::store::{Clock, Event};
use crate::telemetry::ConnectionKind;

/// The servers of which one is believed to be the master. Sentinels update it on a failover.
pub(crate) type Candidates = watch::Receiver<Vec<Arc<Endpoint>>>;

/// A master and its connections. Dropping it closes them.
pub(crate) struct Node {
    state: watch::Receiver<State>,
    endpoint: watch::Receiver<Arc<Endpoint>>,
    renewal: Arc<RenewalConnection>,
    /// Notified when a request waits for a connection.
    needed: Arc<Notify>,
    roster: Option<Arc<Roster>>,
    _supervisor: JoinSet<()>,
}

enum State {
    /// The first attempt to connect has not finished.
    New,
    Up(Arc<Session>),
    /// The connection was lost, and no recent attempt to reconnect has finished.
    Lost(Error),
    /// The latest attempt to connect, which began at this time, failed.
    Down(Error, Timestamp),
}

impl State {
    fn open_session(&self) -> Option<Arc<Session>> {
        match self {
            Self::Up(session) if session.connection.is_open() => Some(Arc::clone(session)),
            _ => None,
        }
    }

    fn to_result(&self) -> Result<Arc<Session>> {
        match self {
            Self::Up(session) => Ok(Arc::clone(session)),
            Self::Lost(error) | Self::Down(error, _) => Err(error.clone()),
            Self::New => Err(Error::unavailable("not connected to the server yet")),
        }
    }

    fn discard_result(&mut self) {
        if let Self::Down(error, _) = self {
            *self = Self::Lost(error.clone());
        }
    }

    fn is_replica(&self) -> bool {
        matches!(self, Self::Down(error, _) | Self::Lost(error) if matches!(error, Error::Refused(Refusal::ReadOnly(_))))
    }
}

impl Node {
    /// Connects, and then starts the supervisor. Also returns what that server can do.
    ///
    /// This starts over only if the candidates change meanwhile. A master that the sentinels replace
    /// may be silent, or close its connections in the middle of a handshake.
    pub(crate) async fn connect(
        mut candidates: Candidates,
        context: SessionContext,
    ) -> Result<(Self, Capabilities)> {
        let dialled = loop {
            let known = candidates.borrow_and_update().clone();
            tokio::select! {
                biased;
                Ok(()) = candidates.changed() => {}
                result = dial(&known) => break result?,
            }
        };
        ConnectionKind::Commands.connected(&dialled.endpoint);
        let endpoint = Arc::clone(&dialled.endpoint);
        let capabilities = dialled.capabilities;
        let active = Session::start(dialled, &context);
        let supervisor = Supervisor::new(endpoint, candidates, context);
        Ok((supervisor.start(Some(active)), capabilities))
    }

    /// Starts the supervisor without a connection.
    pub(crate) fn lazy(
        first: Arc<Endpoint>,
        candidates: Candidates,
        context: SessionContext,
    ) -> Self {
        Supervisor::new(first, candidates, context).start(None)
    }

    /// Waits until the first attempt to connect has succeeded or failed.
    pub(crate) async fn first_attempt(&self) {
        let mut state = self.state.clone();
        let _ = state.wait_for(|state| !matches!(state, State::New)).await;
    }

    /// Returns a receiver that is updated with each new connection, even to the same server.
    pub(crate) fn endpoint(&self) -> watch::Receiver<Arc<Endpoint>> {
        self.endpoint.clone()
    }

    /// Returns since when the server of the last connection rejects this client.
    pub(crate) fn rejects_since(&self) -> Option<Timestamp> {
        self.endpoint.borrow().rejects_since()
    }

    /// Returns when the latest attempt to connect began, if it failed.
    pub(crate) fn failed_attempt_at(&self) -> Option<Timestamp> {
        match *self.state.borrow() {
            State::Down(_, time) => Some(time),
            State::New | State::Up(_) | State::Lost(_) => None,
        }
    }

    pub(crate) fn try_session(&self) -> Option<Arc<Session>> {
        self.state.borrow().open_session()
    }

    /// Returns the open connection for a renewal of `key`: the renewal connection, unless only that
    /// one is overdue.
    pub(crate) fn renewal_session(&self, key: &str) -> Option<Arc<Session>> {
        self.sessions_for(key)
            .min_by_key(|session| session.is_overdue())
    }

    /// Returns `true` if the renewal connection is open, or else starts to open it. The master must serve `key`.
    pub(crate) fn isolate_renewals(&self, key: &str) -> bool {
        self.renewal.session(key).is_some()
    }

    /// Marks `connection` as overdue. Returns `true` if a renewal of `key` can use another one.
    pub(crate) fn divert_renewals(&self, key: &str, connection: u64) -> bool {
        let mut sessions = self.sessions_for(key);
        // After a redirect, the connection is another node's, and a copy would follow it there.
        let Some(overdue) = sessions.find(|session| session.connection.id == connection) else {
            return false;
        };
        overdue.mark_overdue();
        self.renewal_session(key)
            .is_some_and(|next| next.connection.id != connection && !next.is_overdue())
    }

    fn sessions_for(&self, key: &str) -> impl Iterator<Item = Arc<Session>> {
        self.renewal
            .session(key)
            .into_iter()
            .chain(self.try_session())
    }

    /// Closes the connections, so that the next handshake checks the server again.
    pub(crate) fn reconnect(&self) {
        self.renewal.close();
        if let Some(session) = self.try_session() {
            session.connection.close();
        }
    }

    pub(crate) fn roster(&self) -> Option<&Arc<Roster>> {
        self.roster.as_ref()
    }

    /// Returns `true` if the latest attempt to connect failed.
    pub(crate) fn is_down(&self) -> bool {
        self.failed_attempt_at().is_some()
    }

    /// Returns `true` if the latest attempt to connect reached a replica.
    pub(crate) fn is_replica(&self) -> bool {
        self.state.borrow().is_replica()
    }

    pub(crate) fn end_idle_backoff(&self) {
        self.needed.notify_one();
    }

    /// Waits for an open session until `deadline`, unless connecting has failed permanently.
    ///
    /// The future does not keep the node alive, and fails with [`Error::Closed`] once it is dropped.
    pub(crate) fn session(
        &self,
        deadline: Timestamp,
    ) -> impl Future<Output = Result<Arc<Session>>> + use<> {
        match self.try_session() {
            Some(session) => std::future::ready(Ok(session)).left_future(),
            None => {
                self.end_idle_backoff();
                wait_for_session(self.state.clone(), deadline).right_future()
            }
        }
    }
}

async fn wait_for_session(
    mut state: watch::Receiver<State>,
    deadline: Timestamp,
) -> Result<Arc<Session>> {
    let decided = async {
        let state = state.wait_for(|state| match state {
            State::Up(session) => session.connection.is_open(),
            State::Down(error, _) => !error.is_retryable(),
            State::New | State::Lost(_) => false,
        });
        state.await.map(|state| state.to_result())
    };
    match Clock::Boot.timeout_at(deadline, decided).await {
        Some(Ok(result)) => result,
        Some(Err(_)) => Err(Error::Closed("the runtime that created it has shut down")),
        None => state.borrow().to_result().and_then(|session| {
            let server = &session.connection.server;
            Err(Error::unavailable(format!(
                "the connection to {server} was lost"
            )))
        }),
    }
}

/// Makes one further attempt each second while the client is in the `roster`, and returns the first success.
///
/// A pending attempt may be for an address that the server has left, but the server's floor runs meanwhile.
async fn dial_meanwhile(candidates: &[Arc<Endpoint>], roster: Option<&Roster>) -> Dialled {
    let mut next = Clock::Boot.now().after(READING_INTERVAL);
    loop {
        Clock::Boot.sleep_until(next).await;
        next = Clock::Boot.now().after(READING_INTERVAL);
        if roster.is_some_and(Roster::is_active)
            && let Some(Ok(dialled)) = Clock::Boot.timeout_at(next, dial(candidates)).await
        {
            return dialled;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // A request may still have a session, but its server is no longer the master.
        self.renewal.close();
        let session = self.try_session();
        // This tells the supervisor, which may be running, that the connection is not lost.
        self.state = watch::channel(State::New).1;
        if let Some(session) = session {
            session.connection.close();
        }
    }
}

struct Supervisor {
    candidates: Candidates,
    state: watch::Sender<State>,
    /// The server of the current or last connection.
    endpoint: watch::Sender<Arc<Endpoint>>,
    context: SessionContext,
    renewal: Arc<RenewalConnection>,
    needed: Arc<Notify>,
    /// Maintains the renewal connection of the current or last session.
    renewal_task: JoinSet<()>,
}

impl Supervisor {
    fn new(endpoint: Arc<Endpoint>, candidates: Candidates, context: SessionContext) -> Self {
        Self {
            candidates,
            state: watch::Sender::new(State::New),
            endpoint: watch::Sender::new(endpoint),
            context,
            renewal: Arc::default(),
            needed: Arc::default(),
            renewal_task: JoinSet::new(),
        }
    }

    fn start(self, active: Option<ActiveSession>) -> Node {
        if let Some(active) = &active {
            self.state
                .send_replace(State::Up(Arc::clone(&active.session)));
        }
        let (state, endpoint) = (self.state.subscribe(), self.endpoint.subscribe());
        let (renewal, mut task) = (Arc::clone(&self.renewal), JoinSet::new());
        let needed = Arc::clone(&self.needed);
        let roster = self.context.roster.clone();
        let runtime = self.context.runtimes.supervisor.clone();
        task.spawn_on(self.run_with_roster(active).boxed(), &runtime);
        Node {
            state,
            endpoint,
            renewal,
            needed,
            roster,
            _supervisor: task,
        }
    }

    async fn run_with_roster(self, active: Option<ActiveSession>) {
        let (roster, needed) = (self.context.roster.clone(), Arc::clone(&self.needed));
        let readings = OptionFuture::from(roster.as_ref().map(|it| it.supervise(&needed)));
        tokio::select! {
            biased;
            () = self.run(active) => {}
            Some(never) = readings => match never {},
        }
    }

    async fn run(mut self, mut active: Option<ActiveSession>) {
        let mut backoff = ReconnectBackoff::default();
        loop {
            let is_reconnect = active.is_some();
            let server = Arc::clone(&self.endpoint.borrow());
            let mut successor = None;
            if let Some(active) = active.take() {
                backoff.connected();
                self.start_renewals(&active.session);
                let reason;
                (reason, successor) = self.wait_for_loss(&active.session).await;
                if self.state.is_closed() {
                    return;
                }
                ConnectionKind::Commands.disconnected(&server, reason);
                let error = format!("the connection to {server} was lost: {reason}");
                self.state
                    .send_replace(State::Lost(Error::unavailable(error)));
                self.context.on_trouble.notify_one();
            }
            let dialled = match successor {
                Some(dialled) => dialled,
                None => self.redial(&server, &mut backoff, is_reconnect).await,
            };
            // The new connection may reach another server, even at the same address.
            self.stop_renewals();
            let server = Arc::clone(&dialled.endpoint);
            self.endpoint.send_replace(Arc::clone(&server));
            let session = &active
                .insert(Session::start(dialled, &self.context))
                .session;
            let up = State::Up(Arc::clone(session));
            if is_reconnect {
                ConnectionKind::Commands.reconnected(&server);
                self.state.send_replace(up);
                self.context.events.on_event(Event::Reconnected);
                self.context.on_trouble.notify_one();
            } else {
                ConnectionKind::Commands.connected(&server);
                // A new cluster node may have replaced a master that failed. Report that first, so
                // that holds which are acquired on this connection do not become uncertain.
                self.context.events.on_event(Event::Reconnected);
                self.state.send_replace(up);
            }
        }
    }

    fn start_renewals(&mut self, main: &Arc<Session>) {
        if self.context.runtimes.has_renewal_thread() {
            let server = self.endpoint.borrow().clone();
            let context = self.context.for_renewals();
            let task = Arc::clone(&self.renewal).maintain(Arc::clone(main), server, context);
            self.renewal_task.spawn(task.boxed());
        }
    }

    fn stop_renewals(&mut self) {
        self.renewal_task = JoinSet::new();
        self.renewal.close();
    }

    /// Returns `true` if the server of the current or last connection is still a candidate.
    fn is_still_listed(&self) -> bool {
        let (candidates, server) = (self.candidates.borrow(), self.endpoint.borrow());
        candidates.iter().any(|other| other.is_at(&server))
    }

    /// Tries to connect to a master until it succeeds. Meanwhile, the renewal connection stays in
    /// use, unless another server becomes the master.
    async fn redial(
        &mut self,
        last_server: &Endpoint,
        backoff: &mut ReconnectBackoff,
        is_reconnect: bool,
    ) -> Dialled {
        let (mut has_failed, mut must_wait) = (false, is_reconnect);
        let mut idle = IdleBackoff::new(&self.needed);
        loop {
            if std::mem::take(&mut must_wait) {
                let pause = async {
                    backoff.sleep().await;
                    // The node has one receiver, and each waiting request another.
                    let has_waiting_requests = self.state.receiver_count() > 1;
                    let discard_result = || self.state.send_modify(State::discard_result);
                    idle.sleep(has_waiting_requests, discard_result).await;
                };
                tokio::select! {
                    () = pause => {}
                    // The failures of the old master do not count against the new one.
                    Ok(()) = self.candidates.changed() => *backoff = ReconnectBackoff::default(),
                }
            }
            let candidates = self.candidates.borrow_and_update().clone();
            if !self.is_still_listed() {
                self.stop_renewals();
            }
            let began = Clock::Boot.now();
            let attempt = async {
                if is_reconnect && !has_failed {
                    dial_again(&candidates, last_server).await
                } else {
                    dial(&candidates).await
                }
            };
            let error = tokio::select! {
                dialled = attempt => match dialled {
                    Ok(dialled) => return dialled,
                    Err(error) => error,
                },
                dialled = dial_meanwhile(&candidates, self.context.roster.as_deref()) => return dialled,
                // A master that was replaced may not reply until the connect timeout.
                Ok(()) = self.candidates.changed() => continue,
            };
            if !std::mem::replace(&mut has_failed, true) {
                ConnectionKind::Commands.unreachable(last_server, &error);
            }
            self.state.send_replace(State::Down(error, began));
            must_wait = true;
        }
    }

    /// Waits until the connection ends, or closes it once another server is the master. Returns the
    /// reason, and the connection to that server if there is one.
    async fn wait_for_loss(&mut self, session: &Session) -> (&'static str, Option<Dialled>) {
        let connection = &session.connection;
        // A host list has no sentinels to announce a failover, so it polls the server's role.
        let is_host_list = self.candidates.borrow().len() > 1;
        let doubted = self.context.role_doubted.clone();
        let mut demoted = pin!(wait_for_demotion(
            connection,
            (!is_host_list).then_some(&doubted)
        ));
        let server = Arc::clone(&self.endpoint.borrow());
        let search = Search {
            session,
            server: &server,
            candidates: self.candidates.clone(),
        };
        let mut replaced = pin!(search.run());
        let grace = session.grace.as_ref();
        let grace = grace.map(|grace| grace.supervise(session, &server));
        let mut superseded = pin!(OptionFuture::from(grace));
        let silence = &connection.handle.silence;
        let mut successor = None;
        let reason = loop {
            tokio::select! {
                () = connection.closed() => return ("the socket was closed", None),
                // A cluster may replace a silent master before the connection ends.
                () = silence.noticed.notified() => self.context.on_trouble.notify_one(),
                () = &mut demoted => break "the server was demoted to a replica",
                dialled = &mut replaced => {
                    successor = Some(dialled);
                    break "the URL leads to another master";
                }
                Some(()) = &mut superseded => break "the sentinels report another process",
                Ok(()) = self.candidates.changed() => {
                    if !self.is_still_listed() {
                        break "another server became the master";
                    }
                }
            }
        };
        connection.close();
        self.stop_renewals();
        (reason, successor)
    }
}
