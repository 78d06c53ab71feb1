//! Applies the [rules of the roster](crate::model::roster) to the requests for one master.
//!
//! This file has what requests call. They compare their replies with the latest reading, and ask for a new
//! one if that does not decide. The master's supervisor runs [`readings`] and the checks.

mod admin;
mod eras;
mod failover;
mod listing;
mod readings;
mod report;
mod script;

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Notify, watch};

use super::connect::settings::RosterSettings;
use super::resp::{Commands, Value};
use super::session::connection::Connection;
use crate::error::{Error, PauseKind, Result};
use crate::model::roster::{
    FLOOR, Grant, Lease, LossVerdict, Member, Standing, USUAL_PAUSE, Verdict, roster_key,
};
use crate::model::{Timestamp, Unlocked};
use crate::store::{Clock, EventHandler, InFlight};
use crate::sync::Mutex;

pub(super) use admin::{has_entry, note_force_unlock, read_pause, silent_clients, trials};
#[cfg(feature = "__test-util")]
pub(crate) use script::{HAS_OPENED_SCRIPT, ROSTER_SCRIPT};

/// What the roster needs of a session with its master.
pub(crate) trait Link: Send + Sync + 'static {
    fn connection(&self) -> &Connection;

    /// Waits until a command is unlikely to come between a `WAIT` and its repetition.
    fn waits_settled(&self) -> BoxFuture<'_, ()>;

    /// Asks the supervisor to check that the server is still a master.
    fn doubt_role(&self);

    /// Makes the server report each flush. Returns `false` if it cannot.
    fn track_flushes(&self) -> bool;
}

/// What the sessions of one node share.
pub(crate) struct Roster {
    settings: RosterSettings,
    events: Arc<dyn EventHandler>,
    state: Mutex<State>,
    /// Notified when a reading may be due earlier than planned.
    wanted: Notify,
    /// Changes after each reading and check, and with each connection.
    changed: watch::Sender<()>,
    /// Each request shares this while its reply waits for a decision or for the replicas.
    delayed: Arc<()>,
}

#[derive(Default)]
struct State {
    /// `None` while the client is idle.
    member: Option<Member>,
    /// What an idle client needs if a new connection leads to a server that has missed its leave.
    former: Option<Member>,
    standing: Standing,
    main: Option<Weak<dyn Link>>,
    /// The connection of the request that has last needed a reading.
    preferred: Option<Weak<dyn Link>>,
    server: ServerState,
    /// Why the latest reading has failed, and when it was sent.
    failure: Option<(Error, Timestamp)>,
    reports: report::Reports,
    /// The holds that the latest reading has listed as force-unlocked.
    unlocked: Arc<[Unlocked]>,
    departure: Option<Departure>,
    /// A handshake has listed a replica.
    has_had_replicas: bool,
    /// The total time from each `WAIT` until its reply.
    waited: Duration,
    /// Each era that a caller is using shares this.
    watch: Arc<()>,
}

/// Why a client deletes its entry without being idle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::store::redis) enum Departure {
    /// The main thread is ending. Other threads can still use the client, and any use ends this departure.
    Exit,
    Close,
}

/// What the client has learned of a server, or done to it, since its main connection was opened.
#[derive(Default)]
struct ServerState {
    /// `None` on a cluster node until the first reading, and when the key's slot has moved.
    key: Option<String>,
    /// The ID of a cluster node, and when the client has last chosen the key from its slots.
    node: String,
    located_at: Option<Timestamp>,
    trailer: Option<Arc<Commands>>,
    /// The replication IDs of the master and of its predecessor.
    history: [String; 2],
    has_scripts: bool,
    lacks_info: bool,
    lacks_wait: bool,
    is_named: bool,
    listing: listing::Listing,
    /// The server cannot keep a roster, so every reply counts until the next attempt.
    off_until: Option<Timestamp>,
}

impl ServerState {
    fn set_key(&mut self, key: Option<String>) {
        self.trailer = key
            .as_deref()
            .map(|key| Arc::new(script::plain_trailer(key)));
        self.key = key;
    }
}

impl State {
    fn has_departed(&self) -> bool {
        self.departure.is_some()
    }

    fn on_use(&mut self) {
        self.departure.take_if(|it| *it == Departure::Exit);
    }

    /// Returns the member, unless the client is idle or does without the roster.
    fn member(&mut self, now: Timestamp) -> Option<&mut Member> {
        let is_off = self.server.off_until.is_some_and(|until| now < until);
        self.member.as_mut().filter(|_| !is_off)
    }

    fn judge(&mut self, grant: &Grant<'_>, lease: Lease, now: Timestamp) -> Verdict {
        self.on_use();
        // The engine itself rolls back a grant that has expired, or whose client is closed.
        if self.has_departed() || now >= grant.queued_at.after(lease.length) {
            return Verdict::Counts;
        }
        self.activate(now);
        let Some(member) = self.member(now) else {
            return Verdict::Counts;
        };
        let verdict = if lease.is_new {
            member.judge(grant)
        } else {
            Verdict::Counts
        };
        // A long lease must be recorded before the reading that the member waits for, so that a `WAIT` follows it.
        let times = (grant.queued_at, grant.read_at.unwrap_or(now));
        let standing = self.standing.judge(lease, times, now);
        if verdict == Verdict::Counts {
            standing
        } else {
            verdict
        }
    }

    /// Returns the end of the known pause for a new hold with this `lease`.
    fn paused_until(&mut self, lease: Duration, now: Timestamp) -> Option<Timestamp> {
        let of_era = self.member(now)?.paused_until();
        of_era
            .max(self.standing.paused_until(lease))
            .filter(|&end| now < end)
    }
}

/// A reply that has started or extended a lease.
#[derive(Clone, Copy)]
pub(super) struct GrantReply<'a> {
    pub(super) lease: Lease,
    pub(super) queued_at: Timestamp,
    pub(super) trailer: Option<&'a Value>,
}

impl<'a> GrantReply<'a> {
    fn grant(self) -> Grant<'a> {
        Grant {
            queued_at: self.queued_at,
            read_at: None,
            trailer: script::parse_trailer(self.trailer),
            is_vetted: false,
        }
    }
}

impl Roster {
    pub(crate) fn new(settings: RosterSettings, events: &Arc<dyn EventHandler>) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                standing: Standing::new(settings.evidence, settings.replicas),
                ..State::default()
            }),
            settings,
            events: Arc::clone(events),
            wanted: Notify::new(),
            changed: watch::Sender::new(()),
            delayed: Arc::default(),
        })
    }

    /// Records the new main connection, before any request can use it.
    pub(super) fn on_connect(&self, main: &Arc<impl Link>) {
        let mut state = self.state.lock();
        (state.main, state.preferred) = (Some(downgrade(main)), None);
        (state.server, state.failure) = (ServerState::default(), None);
        let is_cluster_node = main.connection().capabilities.is_cluster_node;
        state.standing.on_reconnect(is_cluster_node);
        if !is_cluster_node {
            state
                .server
                .set_key(Some(roster_key(&self.settings.prefix)));
        }
        state.resume(Clock::Boot.now());
        if let Some(member) = &mut state.member {
            member.on_reconnect();
        }
        drop(state);
        self.wanted.notify_one();
        self.changed.send_replace(());
    }

    /// Looks for the roster's key again if the cluster master has had no slot for it.
    pub(super) fn on_new_slot_map(&self) {
        let server = &mut self.state.lock().server;
        if server.key.is_none() && server.off_until.take().is_some() {
            self.wanted.notify_one();
        }
    }

    /// Makes the client active, and returns the trailer for a request that asks for `lease`.
    ///
    /// Fails for a new hold if the era is known to be closed.
    pub(super) fn prepare(
        self: &Arc<Self>,
        session: &Arc<impl Link>,
        lease: Lease,
        now: Timestamp,
    ) -> Result<Option<Arc<Commands>>> {
        let mut state = self.state.lock();
        state.on_use();
        let member = state.activate(now);
        let is_inherited = !lease.is_new && member.on_existing_hold();
        if member.on_request(lease.length, now) || is_inherited {
            self.wanted.notify_one();
        } else if !lease.is_new && member.is_overdue(now) {
            // Renewals use the master's other connection if one is silent.
            state.preferred = Some(downgrade(session));
            self.wanted.notify_one();
        }
        if !lease.is_new || state.member(now).is_none() {
            return Ok(None);
        }
        match state.paused_until(lease.length, now) {
            Some(end) => Err(self.pause_error(&state, session.connection(), lease, end)),
            None => Ok(state.server.trailer.clone()),
        }
    }

    /// Returns `true` if `reply` counts without a further reading.
    pub(super) fn counts_at_once(&self, reply: GrantReply<'_>) -> bool {
        let mut state = self.state.lock();
        // Only the rules for replicas depend on when the reply is read.
        let has_replicas = state.standing.expected_replicas() > 0;
        let now = if has_replicas {
            Clock::Boot.now()
        } else {
            reply.queued_at
        };
        state.judge(&reply.grant(), reply.lease, now) == Verdict::Counts
    }

    /// Checks that a `reply` on `session` counts. `in_flight` belongs to its hold.
    pub(super) async fn confirm(
        self: &Arc<Self>,
        session: &Arc<impl Link>,
        reply: GrantReply<'_>,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Result<()> {
        let read_at = Clock::Boot.now();
        if let Some(Value::ServerError(_)) = reply.trailer {
            self.state.lock().server.has_scripts = false;
        }
        let decide = |state: &mut State, now: Timestamp| {
            let grant = Grant {
                read_at: Some(read_at),
                is_vetted: in_flight
                    .vetted_at()
                    .is_some_and(|at| now < at.after(FLOOR)),
                ..reply.grant()
            };
            match state.judge(&grant, reply.lease, now) {
                Verdict::Counts => Some(Ok(())),
                Verdict::Undecided => None,
                Verdict::Paused(end) => Some(Err(self.pause_error(
                    state,
                    session.connection(),
                    reply.lease,
                    end,
                ))),
                Verdict::Tentative(until) => {
                    in_flight.mark_tentative(until.max(now));
                    let server = &session.connection().server;
                    Some(Err(state.reports.tentative(server, until.since(now))))
                }
            }
        };
        self.await_decision(session, read_at, deadline, decide)
            .await?
    }

    /// Asks for the reading that [`Self::explain_loss`] will need.
    pub(super) fn on_missing_hold(&self, session: &Arc<impl Link>, now: Timestamp) {
        let mut state = self.state.lock();
        if state.member(now).is_some() {
            self.want_reading(&mut state, session, now);
        }
    }

    /// Decides about a request from `submitted_at`, whose reply from `read_at` has not found its hold.
    pub(super) async fn explain_loss(
        &self,
        session: &Arc<impl Link>,
        (submitted_at, read_at): (Timestamp, Timestamp),
        deadline: Timestamp,
    ) -> Result<LossVerdict> {
        let decide = |state: &mut State, now| match state.member(now) {
            Some(member) => member.judge_loss(submitted_at, read_at),
            None => Some(LossVerdict::Lost),
        };
        self.await_decision(session, read_at, deadline, decide)
            .await
    }

    pub(super) fn unlocked(&self) -> Arc<[Unlocked]> {
        Arc::clone(&self.state.lock().unlocked)
    }

    /// Calls `decide` until it has a result, and meanwhile asks for a reading from `read_at` or later.
    ///
    /// Each `WAIT` postpones the `deadline`. Those that have ended add at most the usual pause.
    async fn await_decision<T>(
        &self,
        session: &Arc<impl Link>,
        read_at: Timestamp,
        deadline: Timestamp,
        decide: impl Fn(&mut State, Timestamp) -> Option<T>,
    ) -> Result<T> {
        let connection = session.connection();
        let mut changed = self.changed.subscribe();
        let _delay = self.begin_delay();
        let waited_before = self.state.lock().waited;
        loop {
            let waited = {
                let (mut state, now) = (self.state.lock(), Clock::Boot.now());
                if let Some(result) = decide(&mut state, now) {
                    return Ok(result);
                }
                if let Some((error, _)) = state.failure.as_ref().filter(|it| it.1 >= read_at) {
                    return Err(error.clone());
                }
                self.want_reading(&mut state, session, read_at);
                state.waited.saturating_sub(waited_before).min(USUAL_PAUSE)
            };
            let expiry = async {
                // A caller that has allowed no time must not wait at all.
                if read_at < deadline {
                    let deadline = deadline.after(waited);
                    connection.blocking.expiry(read_at, deadline).await;
                }
            };
            tokio::select! {
                biased;
                _ = changed.changed() => {}
                () = connection.handle.driver.stopped() => {}
                () = expiry => {
                    let cause = self.state.lock().explain_wait(&connection.server);
                    return Err(cause.unwrap_or_else(|| connection.timeout(deadline.since(read_at))));
                }
            }
            if !connection.is_open() {
                let server = &connection.server;
                return Err(Error::unavailable(format!(
                    "the connection to {server} was lost"
                )));
            }
        }
    }

    /// Records that a request has its reply but cannot return yet, until the result is dropped.
    pub(super) fn begin_delay(&self) -> Arc<()> {
        Arc::clone(&self.delayed)
    }

    /// Returns `true` if any request has its reply but cannot return yet, or if a `WAIT` has delayed requests since this time.
    pub(super) fn has_delayed(&self, since: Timestamp) -> bool {
        let main = self.state.lock().main.as_ref().and_then(Weak::upgrade);
        Arc::strong_count(&self.delayed) > 1
            || main.is_some_and(|it| !it.connection().blocking.delay_since(since).is_zero())
    }

    fn want_reading(&self, state: &mut State, session: &Arc<impl Link>, from: Timestamp) {
        state.preferred = Some(downgrade(session));
        if let Some(member) = &mut state.member {
            member.want_reading(from);
        }
        self.wanted.notify_one();
    }

    /// Keeps this master closed until the client has restored a hold with this `lease`.
    pub(super) fn on_restore_needed(&self, lease: Duration) {
        let now = Clock::Boot.now();
        self.state
            .lock()
            .activate(now)
            .on_restore_needed(lease, now);
        self.wanted.notify_one();
        self.changed.send_replace(());
    }

    /// Returns for how long the master is known to grant no lock.
    pub(super) fn remaining_pause(&self) -> Option<Duration> {
        let (state, now) = (&mut *self.state.lock(), Clock::Boot.now());
        let lease = state.member.as_ref()?.longest_lease();
        Some(state.paused_until(lease, now)?.since(now))
    }

    fn pause_error(
        self: &Arc<Self>,
        state: &State,
        connection: &Connection,
        lease: Lease,
        end: Timestamp,
    ) -> Error {
        let (roster, changed) = (Arc::downgrade(self), self.changed.subscribe());
        let is_over = move || {
            roster.upgrade().is_none_or(|it| {
                it.state
                    .lock()
                    .paused_until(lease.length, Clock::Boot.now())
                    .is_none()
            })
        };
        let early_end = move || {
            let (mut changed, is_over) = (changed.clone(), is_over.clone());
            Box::pin(async move {
                while !is_over() {
                    if changed.changed().await.is_err() {
                        pending::<()>().await;
                    }
                }
            }) as _
        };
        let remaining = end.since(Clock::Boot.now());
        let message = if state.standing.paused_until(lease.length) == Some(end) {
            format!(
                "a replica of {} does not answer, and may have replaced it; a new client gets no lock for up to \
                 {remaining:.1?}",
                connection.server
            )
        } else {
            state.reports.describe_pause(remaining)
        };
        Error::paused(message, PauseKind::Restoring, remaining, early_end)
    }
}

fn downgrade<T: Link>(session: &Arc<T>) -> Weak<dyn Link> {
    Arc::<T>::downgrade(session)
}
