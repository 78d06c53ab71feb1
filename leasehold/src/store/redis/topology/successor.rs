//! Finds the master that has replaced a connected one, which does not learn that while it is cut off.

use std::future::pending;
use std::sync::Arc;

use futures_util::future::join;
use tokio::sync::watch;

use crate::model::roster::{FLOOR, READING_INTERVAL};
use crate::store::Clock;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::master::{Dialled, dial_unique};
use crate::store::redis::connect::replication_state::ReplicationState;
use crate::store::redis::connect::run_id::RunId;
use crate::store::redis::connect::temporary_key::TemporaryKey;
use crate::store::redis::reply::info_fields;
use crate::store::redis::resp::{Value, cmd};
use crate::store::redis::roster::Roster;
use crate::store::redis::session::demotion::SUCCESSOR_POLL_INTERVAL;
use crate::store::redis::session::state::Session;
use crate::store::redis::wait;

/// Which of the URL's hosts a search dials.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hosts {
    /// The one that has led to the connected master.
    Same,
    Others,
}

/// What has started a search.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    /// The connected master has refused a write, or lists too few replicas.
    Role,
    /// A `WAIT` has counted too few replicas, which may only lag.
    Shortfall,
}

/// The master that a host leads to.
enum Found {
    Successor(Dialled),
    /// The connected one or its predecessor, as far as the client can tell.
    Same,
}

#[derive(Clone)]
struct DoubtReceiver {
    role: watch::Receiver<()>,
    shortfalls: watch::Receiver<()>,
    follows_acknowledgments: bool,
}

impl DoubtReceiver {
    fn new(session: &Session) -> Self {
        Self {
            role: session.doubts(),
            shortfalls: session.shortfalls(),
            follows_acknowledgments: session.follows_acknowledgments,
        }
    }

    async fn next(&mut self) -> Doubt {
        tokio::select! {
            biased;
            _ = self.role.changed() => Doubt::Role,
            _ = self.shortfalls.changed(), if self.follows_acknowledgments => Doubt::Shortfall,
        }
    }
}

/// The search for the successor of the master of `session`.
pub(super) struct Search<'a> {
    pub(super) session: &'a Session,
    pub(super) server: &'a Endpoint,
    pub(super) candidates: watch::Receiver<Vec<Arc<Endpoint>>>,
}

impl Search<'_> {
    /// Returns the connection that has proved a successor. Another one could reach another server.
    pub(super) async fn run(self) -> Dialled {
        // A cluster announces its new master.
        if self.server.expected.is_node() {
            return pending().await;
        }
        let may_leave_host =
            self.session.follows_acknowledgments && self.candidates.borrow().len() > 1;
        let doubts = DoubtReceiver::new(self.session);
        // The search reads this in advance, because a later request could restart a caller's wait for replicas.
        // It asks on every connection, because a later server may allow what an earlier one has denied.
        let run_id = if self.session.follows_acknowledgments {
            RunId::read(&self.session.connection.handle).await
        } else {
            RunId::Unknown
        };
        tokio::select! {
            dialled = self.dial_after_doubts(Hosts::Same, &run_id, doubts.clone()) => dialled,
            dialled = self.dial_after_doubts(Hosts::Others, &run_id, doubts), if may_leave_host => dialled,
            dialled = self.dial_for_roster() => dialled,
        }
    }

    async fn dial_for_roster(&self) -> Dialled {
        let Some(roster) = &self.session.roster else {
            return pending().await;
        };
        tokio::select! {
            dialled = self.dial_for_missing_replica(roster) => dialled,
            dialled = self.dial_beside_silence(roster), if self.server.failover.replicas == 0 => dialled,
        }
    }

    /// Checks where the address leads while the master lacks a replica, which may have replaced it.
    async fn dial_for_missing_replica(&self, roster: &Roster) -> Dialled {
        loop {
            roster.needs_dial().await;
            let asked_at = Clock::Boot.now();
            match self.probe(roster).await {
                Some(Found::Successor(dialled)) => return dialled,
                Some(Found::Same) => roster.on_evidence(&self.session.connection.server, asked_at),
                None => {}
            }
            Clock::Boot.sleep_until(asked_at.after(FLOOR)).await;
        }
    }

    /// Checks where the address leads while an active client's master is silent. The floor of a new master would
    /// otherwise end before the connection does.
    async fn dial_beside_silence(&self, roster: &Roster) -> Dialled {
        let mut is_silent = false;
        loop {
            let silence = async {
                roster.follows_url().await;
                let silence = &self.session.connection.handle.silence;
                silence.lasts(READING_INTERVAL).await;
                roster.misses_reading().await
            };
            // Each round replaces the last, which may be waiting for an address that the name has left.
            tokio::select! {
                biased;
                Some(Found::Successor(dialled)) = self.probe(roster), if is_silent => return dialled,
                is_overdue = silence => is_silent = is_overdue,
            }
        }
    }

    /// Dials the connected host with a new lookup. Returns `None` if that leads to no master.
    async fn probe(&self, roster: &Roster) -> Option<Found> {
        let hosts = self.candidates.borrow().clone();
        let endpoint = hosts.into_iter().find(|host| host.is_at(self.server))?;
        let new = dial_unique(&[Arc::new(endpoint.without_history())])
            .await
            .ok()?;
        let info = new
            .connection
            .handle
            .send(&cmd(&["INFO", "replication"]))
            .await
            .ok()?;
        // A stale name must not lead the client back to a replaced master.
        let id = info_fields(&info).remove("master_replid");
        if !id.is_some_and(|id| roster.is_other_master(&id)) {
            return Some(Found::Same);
        }
        endpoint.adopt_history(&new.endpoint);
        Some(Found::Successor(Dialled { endpoint, ..new }))
    }

    /// `run_id` is that of the connected master.
    async fn dial_after_doubts(
        &self,
        which: Hosts,
        run_id: &RunId,
        mut doubts: DoubtReceiver,
    ) -> Dialled {
        loop {
            let doubt = doubts.next().await;
            let next_at = Clock::Boot.now().after(SUCCESSOR_POLL_INTERVAL);
            let mut hosts = self.candidates.borrow().clone();
            hosts.retain(|host| host.is_at(self.server) == (which == Hosts::Same));
            let copies = hosts.iter().map(|host| {
                // A server that the client rejects must not become the last address of its host.
                let mut copy = host.with_own_history();
                // On Redis 7.0 or earlier, a write on any connection can restart a caller's wait for replicas.
                if doubt == Doubt::Shortfall {
                    copy.excluded = run_id.clone();
                }
                Arc::new(copy)
            });
            let copies = Vec::from_iter(copies);
            if let Ok(new) = dial_unique(&copies).await
                && self.is_successor(&new, which, doubt).await == Some(true)
                && let Some(endpoint) = hosts.into_iter().find(|it| it.is_at(&new.endpoint))
            {
                endpoint.adopt_history(&new.endpoint);
                return Dialled { endpoint, ..new };
            }
            Clock::Boot.sleep_until(next_at).await;
        }
    }

    /// Returns whether `dialled` has replaced the connected master, or `None` if a failed request has interrupted the tests.
    ///
    /// Each test asks the new master before the connected one. Otherwise the end of a fault would look like a failover.
    async fn is_successor(&self, dialled: &Dialled, which: Hosts, doubt: Doubt) -> Option<bool> {
        let (new, old) = (&dialled.connection.handle, &self.session.connection.handle);
        let state = self.state_if_acknowledged(dialled).await;
        // On Redis 7.0 or earlier, even a read on the old connection would restart its callers' wait for replicas.
        if state.is_none() && doubt == Doubt::Shortfall {
            return Some(false);
        }
        // This key never exists. A real write on the old connection would restart that wait on any server.
        let empty_write = TemporaryKey::new(None).delete();
        let accepts_writes = async || matches!(new.send(&empty_write).await, Ok(Value::Int(_)));
        let may_replace = which == Hosts::Same && accepts_writes().await;
        // The second write rules out a refusal that has begun since the first.
        let is_refusal = async |reply: &Value| {
            may_replace && matches!(reply, Value::ServerError(_)) && accepts_writes().await
        };
        let Some(state) = state else {
            return Some(may_replace && is_refusal(&old.send(&empty_write).await.ok()?).await);
        };
        let key = TemporaryKey::new(None);
        new.send(&key.create()).await.ok()?;
        let mut tests = key.exists();
        tests.append(&empty_write);
        // Each request to the old master can wait behind a caller's `WAIT`, so all tests run together.
        let (replies, has_replicas) = join(
            old.send_pipeline(&tests),
            self.has_taken_replicas(&state, which),
        )
        .await;
        new.send(&key.delete()).await.ok()?;
        let replies = replies.ok()?;
        let is_same_server = replies == [Value::Int(1), Value::Int(0)];
        Some(is_refusal(replies.last()?).await || (has_replicas? && !is_same_server))
    }

    /// Returns `None` unless the client follows acknowledgments, and the `dialled` master gets them.
    async fn state_if_acknowledged(&self, dialled: &Dialled) -> Option<ReplicationState> {
        if !self.session.follows_acknowledgments {
            return None;
        }
        let timeout = wait::max_timeout(self.server.response_timeout);
        let state = dialled.replication_state(timeout).await?;
        state.is_acknowledged.then_some(state)
    }

    /// Returns `true` if the replicas and the histories of both masters show a failover.
    async fn has_taken_replicas(&self, new: &ReplicationState, which: Hosts) -> Option<bool> {
        let (client, old) = (&self.server.failover, &self.session.connection);
        let old = (&old.handle, old.capabilities.scripts);
        // The old master has already missed an acknowledgment, and the client's leases are expiring.
        let timeout = wait::max_timeout(self.server.response_timeout) / 4;
        let old = ReplicationState::read(client, old, timeout).await?;
        Some(match which {
            Hosts::Same => new.replaces_at_address(&old, client),
            Hosts::Others => new.replaces_listed(&old),
        })
    }
}
