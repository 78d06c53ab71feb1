//! What the supervisor of a master does for the roster: it takes the readings, and runs the checks.

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{OptionFuture, join};
use tokio::sync::Notify;

use super::script::{Extras, ROSTER, Reply, TRAILER, Target};
use super::{Departure, Link, Roster, State, admin, listing};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::model::roster::{
    Cause, Checked, EraId, FLOOR, LAPSE, Member, PAUSE_INTERVAL, Question, READING_INTERVAL,
    Reading, USUAL_PAUSE, roster_key,
};
use crate::store::redis::error::{self, Subject};
use crate::store::redis::grace::marker::key_in_cluster;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::resp::{Commands, Value, cmd};
use crate::store::redis::script::{ScriptMode, is_missing};
use crate::store::redis::session::connection::Connection;
use crate::store::redis::slots::own_id;
use crate::store::{Clock, Master};

/// For how long a client does without the roster after the server has first refused it.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(60);

enum Step {
    /// Nothing is due before this time.
    Idle(Timestamp),
    /// An idle client forgets its report if the master still answers.
    Ping(Arc<dyn Link>),
    Sleep(Timestamp),
    Read(Arc<dyn Link>, Question, Action),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Read,
    /// The script also deletes the entry, unless the client has yet to follow a failover, or to check in.
    Leave,
}

/// Why a reading has no result.
enum Failure {
    /// The server has lost the script.
    Unloaded,
    /// The cluster node has no slot for the key, or has lost the one that it had.
    Misplaced,
    Error(Error),
}

impl State {
    fn session(&self) -> Option<Arc<dyn Link>> {
        let sessions = [&self.preferred, &self.main].into_iter();
        sessions
            .flatten()
            .filter_map(Weak::upgrade)
            .find(|it| it.connection().is_open())
    }

    /// Returns `true` if a request has used the client since it began to leave.
    fn stays(&self) -> bool {
        !self.has_departed() && self.member.as_ref().is_some_and(Member::is_used_again)
    }
}

impl Roster {
    /// Serves the client for as long as its node exists. `needed` ends the idle backoff of a reconnect.
    pub(in crate::store::redis) async fn supervise(&self, needed: &Notify) -> Infallible {
        tokio::select! {
            biased;
            never = self.take_readings(needed) => never,
            never = self.run_checks() => never,
        }
    }

    async fn take_readings(&self, needed: &Notify) -> Infallible {
        let mut last_duration = Duration::ZERO;
        loop {
            match self.next_step(needed) {
                Step::Idle(until) => {
                    // A caller may have been waiting for a reading.
                    self.changed.send_replace(());
                    Clock::Boot.timeout_at(until, self.wanted.notified()).await;
                }
                Step::Ping(session) => tokio::select! {
                    biased;
                    () = self.wanted.notified() => {}
                    () = self.expire_report(session.connection()) => {}
                },
                Step::Sleep(until) => {
                    Clock::Boot.timeout_at(until, self.wanted.notified()).await;
                }
                Step::Read(session, question, action) => {
                    let started = Clock::Boot.now();
                    // On a slow link, a fixed time would let requests abandon every reading.
                    let patience = (last_duration * 2).clamp(PAUSE_INTERVAL, USUAL_PAUSE);
                    tokio::select! {
                        biased;
                        () = self.read(&*session, &question, action) => self.changed.send_replace(()),
                        // One connection of a master can be silent while the other works.
                        () = self.prefers_other_than(&session, patience) => self.repeat_reading(),
                    }
                    last_duration = Clock::Boot.now().since(started);
                }
            }
        }
    }

    fn next_step(&self, needed: &Notify) -> Step {
        let has_holds = self.events.holder().is_some_and(|it| it.has_holds());
        let (state, now) = (&mut *self.state.lock(), Clock::Boot.now());
        state.keep_watch(now);
        // A hold may have been granted since the exit began.
        let has_departed = state
            .departure
            .is_some_and(|it| it == Departure::Close || !has_holds);
        let session = state
            .session()
            .filter(|_| state.server.off_until.is_none_or(|it| it <= now));
        let Some(member) = &mut state.member else {
            let former = state.former.as_ref().filter(|_| !has_departed);
            return match session.zip(former.and_then(Member::report_expires_at)) {
                Some((session, at)) if at <= now => Step::Ping(session),
                Some((_, at)) => Step::Idle(at),
                // The connection may end meanwhile.
                None if state.is_watching() => Step::Idle(now.after(READING_INTERVAL)),
                None => Step::Idle(Timestamp::NEVER),
            };
        };
        let is_failing = session.is_none() || state.failure.is_some();
        let is_obsolete = has_departed || member.is_obsolete(has_holds, now);
        if (is_failing && is_obsolete && !state.standing.may_be_awaited(now))
            || (has_departed && !member.has_asked())
        {
            state.become_idle();
            return Step::Idle(Timestamp::NEVER);
        }
        let Some(session) = session else {
            needed.notify_one();
            return Step::Sleep(now.after(READING_INTERVAL));
        };
        let retry_at = state
            .failure
            .as_ref()
            .map(|(_, at)| at.after(PAUSE_INTERVAL));
        let due = member.next_reading().max(retry_at.unwrap_or(now));
        if now < due {
            return Step::Sleep(due);
        }
        // A new entry would wait for that replica again.
        let keeps_entry = state.standing.has_lagging_replica() && !member.has_left();
        let leaves = has_departed || (member.is_idle(has_holds, now) && !keeps_entry);
        let question = member.ask(now);
        if leaves {
            member.on_leaving();
        }
        let action = if leaves { Action::Leave } else { Action::Read };
        Step::Read(session, question, action)
    }

    async fn expire_report(&self, connection: &Connection) {
        let ping = cmd(&["PING"]);
        // Any reply suffices. Without one, the connection ends.
        let reply = connection.send(&ping, Priority::Urgent, Timestamp::NEVER);
        if reply.await.is_err() {
            return connection.handle.driver.stopped().await;
        }
        if let Some(former) = &mut self.state.lock().former {
            former.forget_report();
        }
    }

    /// Completes once `session` has been silent for `patience`, and a request prefers another one. A `WAIT` gets its
    /// time in addition.
    async fn prefers_other_than(&self, session: &Arc<dyn Link>, patience: Duration) {
        let connection = session.connection();
        loop {
            connection.handle.silence.lasts(patience).await;
            while self
                .state
                .lock()
                .session()
                .is_none_or(|it| Arc::ptr_eq(&it, session))
            {
                self.wanted.notified().await;
            }
            // Abandoning a `WAIT` would repeat the reading, and so start the pause for a lagging replica later.
            let since = Clock::Boot.now().before(patience);
            let delay = connection.blocking.delay_since(since);
            if delay.is_zero() {
                return;
            }
            Clock::Boot.sleep(delay).await;
        }
    }

    pub(super) fn repeat_reading(&self) {
        if let Some(member) = &mut self.state.lock().member {
            member.repeat_reading();
        }
        self.wanted.notify_one();
    }

    async fn read(&self, session: &dyn Link, question: &Question, action: Action) {
        // A reading writes, so a `WAIT` that is repeated after it would require a later offset.
        let limit = Clock::Boot.now().after(FLOOR * 2);
        Clock::Boot.timeout_at(limit, session.waits_settled()).await;
        let sent_at = Clock::Boot.now();
        let result = match self.send(session, question, action).await {
            Err(Failure::Unloaded | Failure::Misplaced) => {
                self.send(session, question, action).await
            }
            result => result,
        };
        // The reply of a replaced server says nothing about the next one.
        let result = result.and_then(|reply| {
            let lost = || Error::unavailable("the connection to the master was lost");
            let is_open = session.connection().is_open();
            is_open
                .then_some(reply)
                .ok_or_else(|| Failure::Error(lost()))
        });
        match result {
            Ok(reply) if reply.has_left => {
                self.on_left(session.connection(), reply.reading, sent_at)
                    .await;
            }
            Ok(reply) => {
                if let Some(replicas) = self.on_reply(session, question, reply, sent_at) {
                    self.changed.send_replace(());
                    self.wait_for_replicas(session.connection(), replicas).await;
                }
            }
            Err(failure) => self.on_failure(session, failure, sent_at),
        }
    }

    async fn send(
        &self,
        session: &dyn Link,
        question: &Question,
        action: Action,
    ) -> Result<Reply, Failure> {
        let connection = session.connection();
        let key = self.state.lock().server.key.clone();
        let key = match key {
            Some(key) => key,
            None => self.locate(session).await?,
        };
        let listed = self.list_clients(session).await;
        let pipeline = self.encode(connection, &key, (question, action), listed);
        let reply = connection.send(&pipeline, Priority::Urgent, Timestamp::NEVER);
        // A new slot can change the key that new clients choose, and causes no redirect.
        let located_at = self.state.lock().server.located_at;
        let is_old = located_at.is_some_and(|at| !Clock::Boot.is_before(at.after(LAPSE)));
        let current = OptionFuture::from(is_old.then(|| self.locate(session)));
        let (reply, current) = join(reply, current).await;
        if current.transpose()?.is_some_and(|it| it != key) {
            return Err(Failure::Misplaced);
        }
        match reply.map_err(Failure::Error)? {
            reply if is_missing(&reply) => {
                self.state.lock().server.has_scripts = false;
                Err(Failure::Unloaded)
            }
            Value::ServerError(rejection) => {
                let class = error::classify(&rejection, &key);
                match class.subject {
                    // The first reading can precede a request, which must get its own definite reply.
                    _ if question.checked.is_none() => {}
                    Subject::Connection => connection.close(),
                    Subject::Server => session.doubt_role(),
                    Subject::Request | Subject::Unknown => {}
                }
                if class.redirect.is_none() {
                    return Err(Failure::Error(class.error));
                }
                // A cluster master that has become a replica redirects too.
                session.doubt_role();
                self.state.lock().server.set_key(None);
                Err(Failure::Misplaced)
            }
            reply => Reply::parse(&reply).map_err(Failure::Error),
        }
    }

    /// Returns the commands of a reading.
    fn encode(
        &self,
        connection: &Connection,
        key: &str,
        (question, action): (&Question, Action),
        listed: Option<(EraId, Vec<String>)>,
    ) -> Commands {
        let holder = self.events.holder();
        let owed = holder
            .map(|it| it.missing_holds_in_use_for())
            .unwrap_or_default();
        let (mut pipeline, scripts) = (Commands::default(), connection.capabilities.scripts);
        let state = &mut *self.state.lock();
        let is_listed = self.awaits_flush(state) || action == Action::Read;
        self.set_name(state, is_listed);
        let extras = Extras {
            owed,
            listed,
            replicas: state.standing.expected_replicas(),
            is_confirmed: state.standing.is_confirmed(Clock::Boot.now()),
            has_grace: !state.standing.applies(),
        };
        let server = &mut state.server;
        if !std::mem::replace(&mut server.has_scripts, true) && scripts == ScriptMode::Hash {
            pipeline.append(&ROSTER.source().load());
            pipeline.append(&TRAILER.source().load());
        }
        let target = Target {
            key,
            scripts,
            has_info: !server.lacks_info,
        };

        let client = self.settings.client.to_string();
        pipeline.append(&target.ask(
            match action {
                Action::Read => "read",
                Action::Leave => "leave",
            },
            (&client, &server.node),
            question,
            &extras,
        ));
        pipeline
    }

    /// Chooses the roster's key from the slots of a cluster node.
    async fn locate(&self, session: &dyn Link) -> Result<String, Failure> {
        let nodes = admin::cluster_nodes(session.connection(), Timestamp::NEVER).await;
        let nodes = nodes.map_err(Failure::Error)?;
        let key = key_in_cluster(roster_key(&self.settings.prefix), &nodes);
        let server = &mut self.state.lock().server;
        if server.key != key {
            server.set_key(key.clone());
        }
        own_id(&nodes)
            .unwrap_or_default()
            .clone_into(&mut server.node);
        server.located_at = Some(Clock::Boot.now());
        key.ok_or(Failure::Misplaced)
    }

    async fn on_left(&self, connection: &Connection, reading: Reading, sent_at: Timestamp) {
        let replicas = {
            let state = &mut *self.state.lock();
            if let Some(member) = &mut state.member {
                let now = Clock::Boot.now();
                member.on_left(reading, sent_at, now);
                member.may_be_remembered_for(state.standing.entry_reach(), now);
            }
            let replicas = state.standing.awaited_on_leaving(state.has_departed());
            // The replicas must acknowledge the next entry of a client that stays, and the deletion precedes that.
            replicas.filter(|_| !state.stays())
        };
        // A replica that lacks the deletion may have been promoted, and the next reading would then show a doubt.
        let wait = OptionFuture::from(replicas.map(|it| self.wait_for_replicas(connection, it)));
        let is_replicated = wait.await.unwrap_or(true);
        let state = &mut *self.state.lock();
        state.failure = None;
        if is_replicated && !state.stays() {
            state.become_idle();
        }
    }

    /// Returns the number of replicas that must acknowledge the reading, if any.
    fn on_reply(
        &self,
        session: &dyn Link,
        question: &Question,
        mut reply: Reply,
        sent_at: Timestamp,
    ) -> Option<u32> {
        reply
            .awaited
            .retain(|it| *it != self.settings.client.to_string());
        if let Some(holder) = self.events.holder() {
            if !reply.unlocked.is_empty() {
                holder.on_force_unlock(&reply.unlocked);
            }
            if reply.replicas.expected > 0 {
                holder.on_replica();
            }
        }
        let (state, connection) = (&mut *self.state.lock(), session.connection());
        state.failure = None;
        state.unlocked = Arc::clone(&reply.unlocked);
        state
            .reports
            .on_reading(&connection.server, question, &reply);
        // After the next flush, this client then checks in at once, even if it has no hold.
        if self.settings.key_tracking && reply.reading.clients > 1 {
            session.track_flushes();
        }
        let server = &mut state.server;
        server.lacks_info = !reply.has_info;
        server.history.clone_from(&reply.history);
        let has_new_listing = listing::on_reading(&mut server.listing, connection, &reply);
        if let Some(key) = &server.key {
            let scripts = connection.capabilities.scripts;
            let target = Target {
                key,
                scripts,
                has_info: reply.has_info,
            };
            server.trailer = Some(Arc::new(target.trailer(reply.reading.evictions.is_some())));
        }
        let (member, now) = (state.member.as_mut()?, Clock::Boot.now());
        // Only the reply to the reading that has created an entry reports it as new.
        reply.replicas.is_new_entry |=
            member.may_have_missed_new_entry(&reply.reading, reply.last_seen);
        let is_new_era = member
            .reading()
            .is_some_and(|it| it.era != reply.reading.era);
        reply.replicas.follows_data_loss = is_new_era && reply.reading.cause != Cause::RemovedLock;
        member.on_reading(question, reply.reading, sent_at, now);
        if has_new_listing {
            member.repeat_reading();
        }
        let (standing, lease) = (&mut state.standing, question.longest_lease);
        let replicas = standing.on_reading(reply.replicas, lease, (sent_at, now));
        state.report_admission(&connection.server, lease, now);
        replicas
    }

    fn on_failure(&self, session: &dyn Link, failure: Failure, sent_at: Timestamp) {
        self.repeat_reading();
        let (state, connection) = (&mut *self.state.lock(), session.connection());
        let error = match failure {
            _ if !connection.is_open() => return,
            Failure::Error(error) if error.is_retryable() => {
                state.failure = Some((error, sent_at));
                return;
            }
            Failure::Error(error) => Some(error),
            Failure::Unloaded => Some(Error::unavailable("the server does not keep the script")),
            Failure::Misplaced => None,
        };
        // The refusal of a server that has kept a roster, and a migration, are likely to end soon.
        let is_lasting =
            error.is_some() && state.member.as_ref().and_then(Member::reading).is_none();
        let interval = if is_lasting {
            REFUSAL_INTERVAL
        } else {
            READING_INTERVAL
        };
        state.server.off_until = Some(Clock::Boot.now().after(interval));
        state.failure = None;
        if let Some(error) = error {
            state.reports.on_refusal(&connection.server, &error);
        }
    }

    async fn run_checks(&self) -> Infallible {
        let mut changed = self.changed.subscribe();
        loop {
            let _ = changed.changed().await;
            let (check, main) = {
                let mut state = self.state.lock();
                (
                    state.member.as_mut().and_then(Member::start_check),
                    state.main.clone(),
                )
            };
            let Some(check) = check else { continue };
            let run = async {
                let Some(holder) = self.events.holder() else {
                    return Checked::default();
                };
                let master = Master(Some(self));
                let mut found = holder
                    .check(master, check.restore, check.may_follow_restart())
                    .await;
                if check.is_new_era && !found.is_incomplete {
                    found.is_incomplete = !holder.on_new_era(master, check.era.clone()).await;
                }
                if check.has_new_master {
                    holder.repeat_releases(master).await;
                }
                found
            };
            let outdated = changed.wait_for(|()| self.is_check_outdated(main.as_ref()));
            let found = tokio::select! {
                biased;
                // Only a reading shows whether the next server or era allows a restore.
                () = async { drop(outdated.await) } => Checked { is_incomplete: true, ..Checked::default() },
                found = run => found,
            };
            if let Some(member) = &mut self.state.lock().member {
                member.on_checked(check, found, Clock::Boot.now());
            }
            self.wanted.notify_one();
            self.changed.send_replace(());
        }
    }

    /// `session` was the main connection at the start of the check.
    fn is_check_outdated(&self, session: Option<&Weak<dyn Link>>) -> bool {
        let state = self.state.lock();
        let sessions = state.main.as_ref().zip(session);
        sessions.is_none_or(|(main, session)| !main.ptr_eq(session))
            || state.member.as_ref().is_some_and(Member::ends_era)
    }
}
