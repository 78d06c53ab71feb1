//! Applies the [rules of the failover grace](crate::model::grace) to the replies of one master.
//!
//! A request that acquires or renews a lease is followed by a *query* of the master's era, in the
//! same write. If that query is missing or fails, the request sends another one on its connection.
//! Only such a reading makes a reply count. What the client remembers of a grace merely saves
//! requests that could not count.

pub(super) mod marker;
mod report;
mod shard_size;
mod supervision;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};

use self::marker::{Era, QueryArgs, Reply, Scope};
use super::connect::identity::Identity;
use super::connect::settings::GraceSettings;
use super::error::Subject;
use super::io::lanes::Priority;
use super::reply::string;
use super::resp::{Commands, Value, cmd};
use super::script::ScriptMode;
use super::session::connection::Connection;
use super::session::state::Session;
use crate::error::{Error, Result, excerpt};
use crate::model::Timestamp;
use crate::model::grace::{Claim, SLACK, marker_key, time_until_counted};
use crate::model::witnesses::{Master, Verdict, Witnesses};
use crate::store::Clock;
use crate::sync::Mutex;
use crate::telemetry;

/// The sentinels of a master, as their monitor sees them.
pub(crate) struct Sentinels {
    pub(crate) service: String,
    pub(crate) witnesses: watch::Receiver<Witnesses>,
}

/// What the sessions of one node share.
pub(crate) struct FailoverGrace {
    settings: GraceSettings,
    sentinels: Option<Sentinels>,
    state: Mutex<State>,
    /// Notified when a reading finds a new grace, or too few replicas.
    pause_found: Notify,
}

#[derive(Default)]
struct State {
    /// The marker, if the server is a cluster node and its slots are known.
    cluster_key: Option<String>,
    /// The latest query. Most requests have the same arguments.
    query: Option<(QueryArgs, Arc<Commands>)>,
    /// When the query of the latest reading was queued.
    queried_at: Option<Timestamp>,
    /// The grace that this reading has found, and the time at which it ends.
    current: Option<(Era, Timestamp)>,
    /// That reading has found too few replicas for an era.
    awaits_replicas: bool,
    /// The replication ID of a cluster node, and when this client first read it.
    known_id: Option<(Vec<u8>, Timestamp)>,
}

impl State {
    /// Returns a lower bound for the age of the replication ID `id`, which a query has just returned.
    ///
    /// The bound runs from the arrival of the first reply with that ID until `queued_at`, when the
    /// client queued this query. It is zero for a new ID.
    fn age_of_id(&mut self, id: &[u8], queued_at: Timestamp) -> Duration {
        self.known_id.take_if(|(known, _)| known != id);
        let (_, since) = self
            .known_id
            .get_or_insert_with(|| (id.to_vec(), Clock::Boot.now()));
        queued_at.since(*since)
    }
}

/// The result of a query.
struct Reading {
    epoch: u64,
    era: Option<Era>,
    too_few_replicas: Option<i64>,
    /// For how long the client had known the replication ID, if the server is a cluster node. Unlike
    /// the era's age, that does not start again when the marker's slot migrates.
    age_of_id: Option<Duration>,
}

impl FailoverGrace {
    pub(crate) fn new(settings: GraceSettings, sentinels: Option<Sentinels>) -> Arc<Self> {
        Arc::new(Self {
            settings,
            sentinels,
            state: Mutex::default(),
            pause_found: Notify::new(),
        })
    }

    /// Returns the query that must follow a request with `claim`, unless the marker is unknown.
    ///
    /// Fails for a new hold if its reply could not count. A renewal is still worth sending then,
    /// because it keeps the key alive and may find it missing.
    pub(crate) fn prepare(&self, session: &Session, claim: Claim) -> Result<Option<Arc<Commands>>> {
        let connection = &session.connection;
        self.check_support(connection)?;
        let args = self.query_args(session);
        if claim == Claim::NewHold {
            self.check_not_in_grace(&connection.server)?;
            self.verdict(session.master(), args.epoch, Clock::Boot.now())?;
        }
        Ok(self.query(connection, args))
    }

    /// Fails if the latest reading has found a grace that is not over yet.
    pub(crate) fn check_not_in_grace(&self, server: &str) -> Result<()> {
        let Some((era, end)) = self.state.lock().current else {
            return Ok(());
        };
        match end.since(Clock::Boot.now()) {
            Duration::ZERO => Ok(()),
            remaining => Err(Error::in_grace(server, era.cause, remaining)),
        }
    }

    /// Checks that a reply on `session` counts for `claim`. `trailer` is the reply to the query that
    /// has followed its request, which was queued at `queued_at`.
    pub(crate) async fn confirm(
        &self,
        session: &Session,
        claim: Claim,
        (trailer, queued_at): (Option<&Value>, Timestamp),
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<()> {
        let reading = trailer.and_then(|reply| self.remember(reply, session, queued_at));
        let reading = match reading {
            Some(reading) => reading,
            None => Box::pin(self.read(session, priority, deadline)).await?,
        };
        // An era keeps aging on a replaced master, so the reports must be recent when its age is read.
        let read_at = Clock::Boot.now();
        self.check_age(session, claim, &reading)?;
        let master = session.master();
        if self.verdict(master, reading.epoch, read_at)? == Verdict::Pending {
            Box::pin(self.await_witnesses(master, reading.epoch, read_at, deadline)).await?;
        }
        Ok(())
    }

    fn check_age(&self, session: &Session, claim: Claim, reading: &Reading) -> Result<()> {
        let server = &*session.connection.server;
        let age_of_id = reading.age_of_id.filter(|_| claim == Claim::Renewal);
        let age = reading.era.map(|era| era.age).max(age_of_id);
        let remaining = age.map(|age| time_until_counted(claim, age, self.settings.longest_lease));
        Err(match (remaining, reading.era) {
            (Some(Duration::ZERO), _) => return Ok(()),
            (Some(remaining), Some(era)) => match claim {
                Claim::NewHold => Error::in_grace(server, era.cause, remaining),
                Claim::Renewal => Error::unavailable(format!(
                    "{server} has begun a failover grace ({}), and renewals succeed again in \
                     {remaining:.1?}",
                    era.cause
                )),
            },
            _ => self.not_started(session, reading),
        })
    }

    fn not_started(&self, session: &Session, reading: &Reading) -> Error {
        let server = &session.connection.server;
        match reading.too_few_replicas {
            Some(online) => Error::unavailable(self.describe_wait(server, online)),
            None if self.sentinels.is_some() => self.unconfirmed(session.master()),
            None => Error::unavailable(format!(
                "{server} has no slot for the marker of `failover_grace` until a migration has ended"
            )),
        }
    }

    fn describe_wait(&self, server: &str, online: i64) -> String {
        format!(
            "{server} is waiting for replicas before it starts its failover grace: {online} of the \
             {} required are online at distinct addresses",
            self.settings.replicas
        )
    }

    /// Reads the era, and starts it if possible. Fails if the setting cannot work on this server.
    pub(crate) async fn probe(&self, session: &Session) -> Result<()> {
        let reading = self.read(session, Priority::Urgent, Timestamp::NEVER).await;
        reading.map(drop)
    }

    fn check_support(&self, connection: &Connection) -> Result<()> {
        let server = &connection.server;
        if connection.capabilities.identity != Identity::Server {
            return Err(Error::invalid(
                &["failover_grace"],
                format!(
                    "`failover_grace` needs a direct connection to Redis 6.2 or later, or to \
                     Valkey, but {server} may be a proxy; if you run the server, connect to it \
                     directly, and allow `HELLO 3`, `ROLE` and `CLIENT INFO`; a service that lacks \
                     one of them cannot support the setting, so use fencing tokens there instead"
                ),
            ));
        }
        // In cluster mode, it reloads its replication ID, which no probe can show without a restart.
        if connection.capabilities.is_garnet {
            return Err(Error::invalid(
                &["failover_grace"],
                format!(
                    "`failover_grace` cannot detect a restart of {server}, because Garnet keeps \
                     its replication ID; use fencing tokens there instead"
                ),
            ));
        }
        match &self.sentinels {
            Some(sentinels) => sentinels.witnesses.borrow().check(),
            None => Ok(()),
        }
    }

    fn query_args(&self, session: &Session) -> QueryArgs {
        let (epoch, may_start) = self.sentinels.as_ref().map_or((0, true), |sentinels| {
            let witnesses = sentinels.witnesses.borrow();
            let epoch = witnesses.epoch_of(session.master());
            (epoch, witnesses.may_start(session.master(), epoch))
        });
        QueryArgs {
            epoch,
            may_start,
            scripts: session.connection.capabilities.scripts,
        }
    }

    fn key(&self, connection: &Connection, state: &State) -> Option<String> {
        if connection.capabilities.is_cluster_node {
            state.cluster_key.clone()
        } else {
            Some(marker_key(&self.settings.prefix))
        }
    }

    fn query(&self, connection: &Connection, args: QueryArgs) -> Option<Arc<Commands>> {
        let mut state = self.state.lock();
        if let Some((_, query)) = state.query.as_ref().filter(|(last, _)| *last == args) {
            return Some(Arc::clone(query));
        }
        let key = self.key(connection, &state)?;
        let query = Arc::new(args.encode(Some(&key), self.scope()));
        state.query = Some((args, Arc::clone(&query)));
        Some(query)
    }

    fn scope(&self) -> Scope<'_> {
        let replicas = self.settings.replicas;
        match &self.sentinels {
            Some(Sentinels { service, .. }) => Scope::Sentinel { service },
            None => Scope::Direct { replicas },
        }
    }

    /// Reads the era with requests of its own.
    async fn read(
        &self,
        session: &Session,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Reading> {
        let query = |key: Option<&str>| self.query_args(session).encode(key, self.scope());
        let (reply, queued_at) = self.send_query(session, query, priority, deadline).await?;
        self.remember(&reply, session, queued_at)
            .ok_or_else(|| unexpected_reply(&reply))
    }

    /// Returns the reply to the `query` for the marker, and when that was queued.
    ///
    /// This finds the marker and loads the script anew, because either may be why an earlier query has failed.
    async fn send_query(
        &self,
        session: &Session,
        query: impl FnOnce(Option<&str>) -> Commands,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<(Value, Timestamp)> {
        self.check_support(&session.connection)?;
        let key = self.find_key(session, priority, deadline).await?;
        let mut pipeline = Commands::default();
        if session.connection.capabilities.scripts == ScriptMode::Hash {
            pipeline.append(&marker::source().load());
        }
        pipeline.append(&query(key.as_deref()));
        let key = key.unwrap_or_else(|| marker_key(&self.settings.prefix));
        let queued_at = Clock::Boot.now();
        let reply = send(session, &pipeline, &key, priority, deadline).await?;
        Ok((reply, queued_at))
    }

    async fn find_key(
        &self,
        session: &Session,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Option<String>> {
        let prefix = &self.settings.prefix;
        let untagged = marker_key(prefix);
        if !session.connection.capabilities.is_cluster_node {
            return Ok(Some(untagged));
        }
        let request = cmd(&["CLUSTER", "NODES"]);
        let nodes = send(session, &request, &untagged, priority, deadline).await?;
        let key = marker::key_in_cluster(untagged, &string(&nodes));
        let mut state = self.state.lock();
        state.cluster_key.clone_from(&key);
        state.query = None;
        Ok(key)
    }

    /// Parses the `reply` to a query, and records what it shows. Returns `None` if the query has failed.
    fn remember(&self, reply: &Value, session: &Session, queued_at: Timestamp) -> Option<Reading> {
        let reply = Reply::parse(reply)?;
        let connection = &session.connection;
        self.remember_pause(&reply, &connection.server, queued_at);
        let age_of_id = || self.state.lock().age_of_id(reply.replication_id, queued_at);
        Some(Reading {
            epoch: reply.epoch,
            era: reply.era,
            too_few_replicas: reply.too_few_replicas,
            age_of_id: connection.capabilities.is_cluster_node.then(age_of_id),
        })
    }

    /// Records whether the master grants no lock for now, and reports a new grace.
    fn remember_pause(&self, reply: &Reply<'_>, server: &str, queued_at: Timestamp) {
        let mut state = self.state.lock();
        if state.queried_at.is_some_and(|at| at > queued_at) {
            return;
        }
        state.queried_at = Some(queued_at);
        let has_waited = state.awaits_replicas;
        state.awaits_replicas = reply.too_few_replicas.is_some();
        if let Some(online) = reply.too_few_replicas.filter(|_| !has_waited) {
            state.current = None;
            drop(state);
            telemetry::config_warning(&self.describe_wait(server, online));
            return self.pause_found.notify_one();
        }
        let Some(era) = reply.era else { return };
        let remaining = time_until_counted(Claim::NewHold, era.age, self.settings.longest_lease);
        let grace = (!remaining.is_zero()).then(|| {
            // A caller that reads its reply late must not delay the others.
            let executed_at = Clock::Boot.now().min(queued_at.after(SLACK / 4));
            (era, executed_at.after(remaining))
        });
        let previous = std::mem::replace(&mut state.current, grace);
        drop(state);
        if grace.is_some() && previous.is_none_or(|(previous, _)| previous.start != era.start) {
            telemetry::failover_grace(server, era.cause, remaining);
            self.pause_found.notify_one();
        }
    }

    /// Returns the witnesses' verdict, or an error if that is a refusal.
    fn verdict(&self, master: Master<'_>, epoch: u64, read_at: Timestamp) -> Result<Verdict> {
        let verdict = match &self.sentinels {
            Some(sentinels) => sentinels.witnesses.borrow().verdict(master, epoch, read_at),
            None => Verdict::Confirmed,
        };
        if verdict == Verdict::Refused {
            return Err(self.unconfirmed(master));
        }
        Ok(verdict)
    }

    /// Waits for the reports that a slow link has delayed.
    async fn await_witnesses(
        &self,
        master: Master<'_>,
        epoch: u64,
        read_at: Timestamp,
        deadline: Timestamp,
    ) -> Result<()> {
        if let Some(sentinels) = &self.sentinels {
            let mut witnesses = sentinels.witnesses.clone();
            let is_decided =
                |all: &Witnesses| all.verdict(master, epoch, read_at) != Verdict::Pending;
            let decided = async { witnesses.wait_for(is_decided).await.is_ok() };
            Clock::Boot.timeout_at(deadline, decided).await;
        }
        match self.verdict(master, epoch, read_at)? {
            Verdict::Confirmed => Ok(()),
            Verdict::Pending | Verdict::Refused => Err(self.unconfirmed(master)),
        }
    }

    fn unconfirmed(&self, Master { name, run_id }: Master<'_>) -> Error {
        let states = self
            .sentinels
            .as_ref()
            .map(|it| it.witnesses.borrow().describe());
        let run_id = run_id.unwrap_or("unknown");
        Error::unavailable(format!(
            "too few sentinels confirm that {name} (run ID {run_id:.8}) is the master, which \
             `failover_grace` requires: {}",
            states.unwrap_or_default()
        ))
    }
}

fn unexpected_reply(reply: &Value) -> Error {
    Error::protocol(format!("the era script returned {}", excerpt(reply)))
}

/// Sends `commands` for the marker `key`, and returns the last reply unless it is an error.
async fn send(
    session: &Session,
    commands: &Commands,
    key: &str,
    priority: Priority,
    deadline: Timestamp,
) -> Result<Value> {
    let connection = &session.connection;
    let rejection = match connection.send(commands, priority, deadline).await? {
        Value::ServerError(rejection) => marker::refused(&rejection, &connection.server, key),
        reply => return Ok(reply),
    };
    match rejection.subject {
        Subject::Connection => connection.close(),
        Subject::Server => session.doubt_role(),
        Subject::Request | Subject::Unknown => {}
    }
    Err(rejection.error)
}
