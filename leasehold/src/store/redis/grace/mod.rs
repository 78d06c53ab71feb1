//! Applies the [rules of the failover grace](crate::model::grace) to the replies of one master.
//!
//! A request that acquires or renews a lease is followed by a *query* of the master's era, in the
//! same write. If that query is missing or fails, the request sends another one on its connection.
//! Only such a reading makes a reply count. What the client remembers of a grace merely saves
//! requests that could not count.

mod marker;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use self::marker::{QueryArgs, Reading};
use super::connect::identity::Identity;
use super::error::Subject;
use super::io::lanes::Priority;
use super::reply::{info_fields, string};
use super::resp::{Commands, Value, cmd};
use super::script::ScriptMode;
use super::session::connection::Connection;
use super::session::state::Session;
use crate::error::{Error, Result, excerpt};
use crate::model::Timestamp;
use crate::model::grace::{Claim, SLACK, time_until_counted};
use crate::model::witnesses::{Verdict, Witnesses};
use crate::store::Clock;
use crate::sync::Mutex;
use crate::telemetry;

#[derive(Clone, Debug)]
pub(crate) struct GraceSettings {
    pub(crate) longest_lease: Duration,
    /// The prefix of the client's lock names.
    pub(crate) prefix: String,
}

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
    current: Option<(marker::Era, Timestamp)>,
    /// The replication ID of a node without a marker, and when this client first read it.
    unmarked_era: Option<(String, Timestamp)>,
}

impl FailoverGrace {
    pub(crate) fn new(settings: GraceSettings, sentinels: Option<Sentinels>) -> Arc<Self> {
        Arc::new(Self {
            settings,
            sentinels,
            state: Mutex::default(),
        })
    }

    /// Returns the query that must follow a request with `claim`, unless the marker is unknown.
    ///
    /// Fails for a new hold if its reply could not count. A renewal is still worth sending then,
    /// because it keeps the key alive and may find it missing.
    pub(crate) fn prepare(
        &self,
        connection: &Connection,
        claim: Claim,
    ) -> Result<Option<Arc<Commands>>> {
        self.check_support(connection)?;
        let args = self.query_args(connection);
        if claim == Claim::NewHold {
            self.check_not_in_grace(&connection.server)?;
            self.verdict(&connection.server, args.epoch, Clock::Boot.now())?;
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
        let server = &*session.connection.server;
        let reading = match trailer.and_then(Reading::parse) {
            Some(reading) => self.remember(reading, server, queued_at),
            None => match Box::pin(self.read(session, priority, deadline)).await? {
                Some(reading) => reading,
                None => {
                    return Box::pin(self.confirm_unmarked(session, claim, priority, deadline))
                        .await;
                }
            },
        };
        // An era keeps aging on a replaced master, so the reports must be recent when its age is read.
        let read_at = Clock::Boot.now();
        let Some(era) = reading.era else {
            return Err(self.unconfirmed(server));
        };
        let remaining = time_until_counted(claim, era.age, self.settings.longest_lease);
        match claim {
            _ if remaining.is_zero() => {}
            Claim::NewHold => return Err(Error::in_grace(server, era.cause, remaining)),
            Claim::Renewal => {
                return Err(Error::unavailable(format!(
                    "{server} has begun a failover grace ({}), and renewals succeed again in \
                     {remaining:.1?}",
                    era.cause
                )));
            }
        }
        if self.verdict(server, reading.epoch, read_at)? == Verdict::Pending {
            Box::pin(self.await_witnesses(server, reading.epoch, read_at, deadline)).await?;
        }
        Ok(())
    }

    /// Checks a reply of a cluster node that cannot keep a marker while a slot migrates.
    ///
    /// The age then counts from when this client first read the replication ID. That does not show
    /// a flush, so it suffices only for a renewal, which has found its key.
    async fn confirm_unmarked(
        &self,
        session: &Session,
        claim: Claim,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<()> {
        if claim == Claim::Renewal {
            let queued_at = Clock::Boot.now();
            let request = cmd(&["INFO", "replication"]);
            let key = marker::key(&self.settings.prefix);
            let info = send(session, &request, &key, priority, deadline).await?;
            let id = info_fields(&info).remove("master_replid");
            let id = id.ok_or_else(|| Error::protocol("`INFO` has no `master_replid`"))?;
            let era = &mut self.state.lock().unmarked_era;
            era.take_if(|(known, _)| *known != id);
            let (_, started) = era.get_or_insert_with(|| (id, Clock::Boot.now()));
            let age = queued_at.since(*started);
            if time_until_counted(claim, age, self.settings.longest_lease).is_zero() {
                return Ok(());
            }
        }
        Err(Error::unavailable(format!(
            "{} has no slot for the marker of `failover_grace` until a migration has ended",
            session.connection.server
        )))
    }

    /// Reads the era, and starts it if possible. Fails if the setting cannot work on this server.
    pub(crate) async fn probe(&self, session: &Session) -> Result<()> {
        let reading = self.read(session, Priority::Urgent, Timestamp::NEVER).await;
        reading.map(drop)
    }

    /// Starts each era of `session` as early as the witnesses allow, even if no request needs it yet.
    pub(crate) async fn start_eras(&self, session: &Session) -> Infallible {
        let mut witnesses = (self.sentinels.as_ref()).map(|sentinels| sentinels.witnesses.clone());
        let mut answered = None;
        loop {
            let args = Some(self.query_args(&session.connection));
            // Ignore a failure: the next request reports it.
            if args != answered && self.probe(session).await.is_ok() {
                answered = args;
            }
            let has_changed = match &mut witnesses {
                Some(witnesses) => witnesses.changed().await.is_ok(),
                None => false,
            };
            if !has_changed {
                return std::future::pending().await;
            }
        }
    }

    fn check_support(&self, connection: &Connection) -> Result<()> {
        if connection.capabilities.identity != Identity::Server {
            return Err(Error::config(format!(
                "`failover_grace` needs a direct connection to Redis 6.2 or later, or to Valkey, \
                 but {} may be a proxy; connect to the server itself, and allow `HELLO 3`, `ROLE` \
                 and `CLIENT INFO` there",
                connection.server
            )));
        }
        match &self.sentinels {
            Some(sentinels) => sentinels.witnesses.borrow().check(),
            None => Ok(()),
        }
    }

    fn query_args(&self, connection: &Connection) -> QueryArgs {
        let (epoch, may_start) = self.sentinels.as_ref().map_or((0, true), |sentinels| {
            let witnesses = sentinels.witnesses.borrow();
            let epoch = witnesses.epoch_of(&connection.server);
            (epoch, witnesses.may_start(&connection.server, epoch))
        });
        QueryArgs {
            epoch,
            may_start,
            scripts: connection.capabilities.scripts,
        }
    }

    fn key(&self, connection: &Connection, state: &State) -> Option<String> {
        if connection.capabilities.is_cluster_node {
            state.cluster_key.clone()
        } else {
            Some(marker::key(&self.settings.prefix))
        }
    }

    fn query(&self, connection: &Connection, args: QueryArgs) -> Option<Arc<Commands>> {
        let mut state = self.state.lock();
        if let Some((_, query)) = state.query.as_ref().filter(|(last, _)| *last == args) {
            return Some(Arc::clone(query));
        }
        let query = Arc::new(args.encode(&self.key(connection, &state)?, self.service()));
        state.query = Some((args, Arc::clone(&query)));
        Some(query)
    }

    fn service(&self) -> Option<&str> {
        Some(&self.sentinels.as_ref()?.service)
    }

    /// Reads the era with requests of its own. They find the marker and load the script anew,
    /// because either may be why an earlier query has failed. Returns `None` without a marker.
    async fn read(
        &self,
        session: &Session,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Option<Reading>> {
        let connection = &session.connection;
        let server = &*connection.server;
        self.check_support(connection)?;
        let Some(key) = self.find_key(session, priority, deadline).await? else {
            return Ok(None);
        };
        let args = self.query_args(connection);
        let mut pipeline = Commands::default();
        if args.scripts == ScriptMode::Hash {
            pipeline.append(&marker::source().load());
        }
        pipeline.append(&args.encode(&key, self.service()));
        let queued_at = Clock::Boot.now();
        let reply = send(session, &pipeline, &key, priority, deadline).await?;
        let unexpected = || Error::protocol(format!("the era script returned {}", excerpt(&reply)));
        let reading = Reading::parse(&reply).ok_or_else(unexpected)?;
        Ok(Some(self.remember(reading, server, queued_at)))
    }

    async fn find_key(
        &self,
        session: &Session,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<Option<String>> {
        let prefix = &self.settings.prefix;
        let untagged = marker::key(prefix);
        if !session.connection.capabilities.is_cluster_node {
            return Ok(Some(untagged));
        }
        let request = cmd(&["CLUSTER", "NODES"]);
        let nodes = send(session, &request, &untagged, priority, deadline).await?;
        let key = marker::key_in_cluster(prefix, &string(&nodes));
        let mut state = self.state.lock();
        state.cluster_key.clone_from(&key);
        state.query = None;
        Ok(key)
    }

    /// Records whether `reading` has found a grace, and reports a new one.
    fn remember(&self, reading: Reading, server: &str, queued_at: Timestamp) -> Reading {
        let Some(era) = reading.era else {
            return reading;
        };
        let remaining = time_until_counted(Claim::NewHold, era.age, self.settings.longest_lease);
        let grace = (!remaining.is_zero()).then(|| {
            // A caller that reads its reply late must not delay the others.
            let executed_at = Clock::Boot.now().min(queued_at.after(SLACK / 4));
            (era, executed_at.after(remaining))
        });
        let previous = {
            let mut state = self.state.lock();
            if state.queried_at > Some(queued_at) {
                return reading;
            }
            state.queried_at = Some(queued_at);
            std::mem::replace(&mut state.current, grace)
        };
        if grace.is_some() && previous.is_none_or(|(previous, _)| previous.start != era.start) {
            telemetry::failover_grace(server, era.cause, remaining);
        }
        reading
    }

    /// Returns the witnesses' verdict, or an error if that is a refusal.
    fn verdict(&self, server: &str, epoch: u64, read_at: Timestamp) -> Result<Verdict> {
        let verdict = match &self.sentinels {
            Some(sentinels) => sentinels.witnesses.borrow().verdict(server, epoch, read_at),
            None => Verdict::Confirmed,
        };
        if verdict == Verdict::Refused {
            return Err(self.unconfirmed(server));
        }
        Ok(verdict)
    }

    /// Waits for the reports that a slow link has delayed.
    async fn await_witnesses(
        &self,
        server: &str,
        epoch: u64,
        read_at: Timestamp,
        deadline: Timestamp,
    ) -> Result<()> {
        if let Some(sentinels) = &self.sentinels {
            let mut witnesses = sentinels.witnesses.clone();
            let is_decided =
                |all: &Witnesses| all.verdict(server, epoch, read_at) != Verdict::Pending;
            let decided = async { witnesses.wait_for(is_decided).await.is_ok() };
            Clock::Boot.timeout_at(deadline, decided).await;
        }
        match self.verdict(server, epoch, read_at)? {
            Verdict::Confirmed => Ok(()),
            Verdict::Pending | Verdict::Refused => Err(self.unconfirmed(server)),
        }
    }

    fn unconfirmed(&self, server: &str) -> Error {
        let states = (self.sentinels.as_ref()).map(|it| it.witnesses.borrow().describe());
        Error::unavailable(format!(
            "too few sentinels confirm that {server} is the master, which `failover_grace` requires: \
             {}",
            states.unwrap_or_default()
        ))
    }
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
