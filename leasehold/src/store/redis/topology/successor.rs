//! Finds the master that has replaced a connected one, which does not learn that while it is cut off.

use std::future::pending;
use std::sync::Arc;

use futures_util::future::join;
use tokio::sync::watch;

use crate::store::Clock;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::master::{Dialled, dial_unique};
use crate::store::redis::connect::replication_state::ReplicationState;
use crate::store::redis::connect::temporary_key::TemporaryKey;
use crate::store::redis::resp::Value;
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
        tokio::select! {
            dialled = self.dial_after_doubts(Hosts::Same) => dialled,
            dialled = self.dial_after_doubts(Hosts::Others), if may_leave_host => dialled,
        }
    }

    async fn dial_after_doubts(&self, which: Hosts) -> Dialled {
        let mut doubts = self.session.doubts();
        loop {
            let _ = doubts.changed().await;
            let next_at = Clock::Boot.now().after(SUCCESSOR_POLL_INTERVAL);
            let mut hosts = self.candidates.borrow().clone();
            hosts.retain(|host| host.is_at(self.server) == (which == Hosts::Same));
            // A server that the client rejects must not become the last address of its host.
            let copies = Vec::from_iter(hosts.iter().map(|it| Arc::new(it.with_own_history())));
            if let Ok(new) = dial_unique(&copies).await
                && self.is_successor(&new, which).await == Some(true)
                && let Some(endpoint) = hosts.into_iter().find(|it| it.is_at(&new.endpoint))
            {
                endpoint.adopt_history(&new.endpoint);
                return Dialled { endpoint, ..new };
            }
            Clock::Boot.sleep_until(next_at).await;
        }
    }

    /// Returns `None` if either connection fails.
    ///
    /// Each test asks the connected master last. Otherwise the end of its fault would look like a failover.
    async fn is_successor(&self, dialled: &Dialled, which: Hosts) -> Option<bool> {
        let (new, old) = (&dialled.connection.handle, &self.session.connection.handle);
        // This key never exists. A real write on the old connection would restart its callers' wait for replicas.
        let empty_write = TemporaryKey::new(None).delete();
        let accepts_writes = matches!(new.send(&empty_write).await.ok()?, Value::Int(_));
        let is_refusal = |reply: &Value| {
            accepts_writes && which == Hosts::Same && matches!(reply, Value::ServerError(_))
        };
        if !self.session.follows_acknowledgments {
            return Some(accepts_writes && is_refusal(&old.send(&empty_write).await.ok()?));
        }
        let key = TemporaryKey::new(None);
        new.send(&key.create()).await.ok()?;
        let mut tests = key.exists();
        tests.append(&empty_write);
        // Each request to the old master can wait behind a caller's `WAIT`, so all tests run together.
        let (replies, has_replicas) = join(
            old.send_pipeline(&tests),
            self.has_taken_replicas(dialled, which),
        )
        .await;
        new.send(&key.delete()).await.ok()?;
        let replies = replies.ok()?;
        let is_same_server = replies == [Value::Int(1), Value::Int(0)];
        Some(is_refusal(replies.last()?) || (has_replicas? && !is_same_server))
    }

    /// Returns `true` if the replicas and the histories of both masters show a failover.
    async fn has_taken_replicas(&self, dialled: &Dialled, which: Hosts) -> Option<bool> {
        let timeout = wait::max_timeout(self.server.response_timeout);
        let new = dialled.replication_state(timeout).await?;
        if !new.is_acknowledged {
            return Some(false);
        }
        let (client, old) = (&self.server.failover, &self.session.connection);
        let old = (&old.handle, old.capabilities.scripts);
        // The old master has already missed an acknowledgment, and the client's leases are expiring.
        let old = ReplicationState::read(client, old, timeout / 4).await?;
        Some(match which {
            Hosts::Same => new.replaces_at_address(&old, client),
            Hosts::Others => new.replaces_listed(&old),
        })
    }
}
