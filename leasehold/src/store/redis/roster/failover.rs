//! What a roster needs for a failover: its entry on the replicas, evidence for its master, and a client that leaves
//! only the current master.

use std::time::Duration;

use super::{Departure, Roster, State};
use crate::error::Error;
use crate::model::Timestamp;
use crate::model::roster::{Evidence, FLOOR, Member, READING_INTERVAL};
use crate::store::Clock;
use crate::store::redis::connect::capabilities::Capabilities;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::session::connection::Connection;
use crate::store::redis::session::demotion;
use crate::store::redis::wait;

impl State {
    pub(super) fn become_idle(&mut self) {
        self.former = self.member.take();
        self.standing.on_idle();
    }

    /// Makes an idle client active again if another process of its master may be waiting for it, or if it watches.
    pub(super) fn resume(&mut self, now: Timestamp) {
        let is_watching = self.is_watching();
        let is_needed = |it: &Member| it.may_be_remembered(now) || is_watching;
        let former = self
            .former
            .take()
            .filter(|it| !self.has_departed() && is_needed(it));
        self.member = self.member.take().or(former);
    }

    pub(super) fn report_admission(&mut self, server: &str, lease: Duration, now: Timestamp) {
        let end = self.standing.paused_until(lease).filter(|&end| now < end);
        self.reports.on_admission(server, end, now);
    }

    /// Says why no reply of `server` counts, if a failover may be the reason.
    pub(super) fn explain_wait(&self, server: &str) -> Option<Error> {
        let (standing, now) = (&self.standing, Clock::Boot.now());
        if standing.is_contested(now) {
            return Some(Error::unavailable(format!(
                "{server} has just been promoted, and a client may still be using the old master"
            )));
        }
        let missing = match standing.evidence() {
            Evidence::Sentinels => "too few sentinels confirm that it is still the master",
            _ => "no new connection to its URL has reached it",
        };
        (standing.is_in_doubt() && !standing.is_confirmed(now)).then(|| {
            Error::unavailable(format!(
                "{server} has lost a replica, which may have replaced it, and {missing}"
            ))
        })
    }
}

impl Roster {
    /// Waits briefly until `replicas` replicas have the reading that has just been taken on `connection`. Returns
    /// `true` if they have.
    pub(super) async fn wait_for_replicas(&self, connection: &Connection, replicas: u32) -> bool {
        let (mut has_succeeded, started) = (true, Clock::Boot.now());
        if !self.state.lock().server.lacks_wait {
            // `WAIT` blocks the connection, and so delays the other calls and the next reading.
            let timeout =
                wait::max_timeout(connection.response_timeout()).min(READING_INTERVAL / 2);
            let request = wait::command(replicas, timeout);
            let reply = connection.send(&request, Priority::Urgent, Timestamp::NEVER);
            let reply = connection.blocking.during(timeout, reply).await;
            let mut count = reply.and_then(|reply| wait::finish(&connection.handle, reply));
            if let Err(Error::Protocol(_)) = count {
                // A server that has become a replica rejects or interrupts `WAIT`.
                let role = demotion::verify(connection, Priority::Urgent, Timestamp::NEVER);
                count = role.await.and(count);
            }
            match count {
                _ if !connection.is_open() => return false,
                Ok(count) => has_succeeded = count >= replicas.into(),
                Err(error) if error.is_retryable() => has_succeeded = false,
                Err(error) => {
                    let state = &mut *self.state.lock();
                    state.server.lacks_wait = true;
                    state.reports.on_refused_wait(&connection.server, &error);
                }
            }
        }
        let state = &mut *self.state.lock();
        let now = Clock::Boot.now();
        state.waited += now.since(started);
        state.standing.on_wait(has_succeeded);
        let lease = state.member.as_ref().map(Member::longest_lease);
        state.report_admission(&connection.server, lease.unwrap_or_default(), now);
        has_succeeded
    }

    /// Returns `true` if a new connection with these `capabilities` leads to a master that has replicas, or is likely
    /// to get them back. A new master usually has none at first.
    pub(in crate::store::redis) fn expects_replicas(&self, capabilities: Capabilities) -> bool {
        let mut state = self.state.lock();
        state.has_had_replicas |= capabilities.has_replicas;
        let has_sentinels = matches!(
            self.settings.evidence,
            Evidence::Sentinels | Evidence::Unavailable
        );
        state.has_had_replicas || has_sentinels || capabilities.is_cluster_node
    }

    /// Returns whether the master has a fresh replica, if the client is active.
    pub(in crate::store::redis) fn has_replicas(&self, now: Timestamp) -> Option<bool> {
        self.state.lock().standing.has_replicas(now)
    }

    /// Records that a query from `asked_at` has confirmed the master `server`.
    pub(in crate::store::redis) fn on_evidence(&self, server: &str, asked_at: Timestamp) {
        let mut state = self.state.lock();
        let main = state.main.as_ref().and_then(std::sync::Weak::upgrade);
        if main.is_some_and(|it| *it.connection().server == *server) {
            state.standing.on_evidence(asked_at);
            let is_awaited = state.standing.is_in_doubt();
            // A receiver locks the state while it holds the lock of this channel.
            drop(state);
            if is_awaited {
                self.changed.send_replace(());
            }
        }
    }

    /// Completes once the replies of the master count only with the evidence of a new connection.
    pub(in crate::store::redis) async fn needs_dial(&self) {
        self.until(|| {
            let standing = &self.state.lock().standing;
            standing.evidence() == Evidence::Dial && standing.is_in_doubt()
        })
        .await;
    }

    /// Completes while the client is active, and only its URL can lead it to a new master.
    pub(in crate::store::redis) async fn follows_url(&self) {
        self.until(|| self.settings.evidence == Evidence::Dial && self.is_active())
            .await;
    }

    /// Waits until the latest reply to a reading is as old as the floor. Returns `true` if none has followed it.
    pub(in crate::store::redis) async fn misses_reading(&self) -> bool {
        let latest = || self.state.lock().member(Clock::Boot.now())?.answered_at();
        let Some(at) = latest() else { return false };
        Clock::Boot.sleep_until(at.after(FLOOR)).await;
        latest() == Some(at)
    }

    /// Returns `true` if a reading has shown that neither the master nor its predecessor has this replication ID.
    pub(in crate::store::redis) fn is_other_master(&self, id: &str) -> bool {
        let [own, predecessor] = &self.state.lock().server.history;
        !own.is_empty() && own != id && predecessor != id
    }

    /// Continues the activity of the client on the cluster master that has replaced the one of `old`.
    pub(in crate::store::redis) fn succeed(&self, old: &Self) {
        let (member, standing, departure, watch) = {
            let old = &mut *old.state.lock();
            old.resume(Clock::Boot.now());
            let taken = (
                old.member.take(),
                old.standing.clone(),
                old.departure,
                std::mem::take(&mut old.watch),
            );
            old.become_idle();
            taken
        };
        let mut state = self.state.lock();
        state.departure = state.departure.max(departure);
        if let Some(mut member) = member.filter(|_| state.member.is_none()) {
            member.on_reconnect();
            (state.member, state.standing, state.watch) = (Some(member), standing, watch);
            state.standing.on_reconnect(true);
        }
        drop(state);
        self.wanted.notify_one();
        old.changed.send_replace(());
    }

    pub(in crate::store::redis) fn is_active(&self) -> bool {
        let (state, now) = (&mut *self.state.lock(), Clock::Boot.now());
        state.member(now).is_some() || state.standing.may_be_awaited(now)
    }

    /// Deletes the entry of a client that is closing or exiting, and ends its readings.
    ///
    /// The entry lapses anyway, but a promoted replica would wait for it. The client therefore allows the time of a
    /// planned failover if the master has a replica.
    pub(in crate::store::redis) async fn depart(&self, departure: Departure, deadline: Timestamp) {
        let now = Clock::Boot.now();
        let patience = {
            let state = &mut *self.state.lock();
            state.departure = state.departure.max(Some(departure));
            if let Some(member) = &mut state.member {
                member.repeat_reading();
            }
            if state.standing.may_be_awaited(now) {
                FLOOR * 2
            } else {
                READING_INTERVAL
            }
        };
        self.wanted.notify_one();
        let has_left = self.until(|| !self.is_active() || !self.state.lock().has_departed());
        Clock::Boot
            .timeout_at(deadline.min(now.after(patience)), has_left)
            .await;
    }

    /// Waits until a `condition` holds that depends on the state.
    async fn until(&self, condition: impl Fn() -> bool) {
        let mut changed = self.changed.subscribe();
        while !condition() {
            let _ = changed.changed().await;
        }
    }
}
