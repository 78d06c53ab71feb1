//! What the engine may ask about the connections of a Redis store.

use super::RedisStore;
use super::topology::node::Node;
use super::topology::router::Topology;
use crate::model::{Name, ServerEpoch, Timestamp};
use crate::store::Clock;
use crate::store::closable::Closable;

/// The connections of a Redis store. A store that has disconnected has none.
#[derive(Clone, Copy)]
pub(crate) struct Connections<'a>(pub(in crate::store) &'a Closable<RedisStore>);

impl Connections<'_> {
    /// Wakes each caller whose response [relies on that](crate::store::Response::is_woken_by_close).
    /// No request fails, because releases and rollbacks still need their connections.
    pub(crate) fn announce_close(self) {
        if let Ok(store) = self.0.get() {
            let _ = store.closed.set(());
        }
    }

    /// Returns `true` if a server has replied with an unknown error since `time`, or since the start
    /// of a failed attempt to connect whose error the requests for `name` still get.
    pub(crate) fn has_unknown_error_since(self, name: &Name, time: Timestamp) -> bool {
        let Ok(store) = self.0.get() else {
            return false;
        };
        let failed_attempt = store.discovery.get().and_then(|topology| {
            let slot = topology.route(|| Some(name.as_str()));
            topology.with_node(slot, Node::failed_attempt_at)?
        });
        let since = failed_attempt.map_or(time, |began| began.min(time));
        store.unknown_errors.any_since(since)
    }

    /// Reconnects to the server of `name` if the handshake may have taken an unknown error for a
    /// missing feature. That counts as a new unknown error.
    pub(crate) fn replace_if_misjudged(self, name: &Name) {
        if let Ok(store) = self.0.get()
            && let Some(topology) = store.discovery.get()
            && store
                .open_session(name)
                .is_some_and(|it| it.may_be_misjudged)
        {
            // The handshake may have been long ago, but it caused the errors on this connection.
            store.unknown_errors.record(Clock::Boot.now());
            topology.with_node(topology.route(|| Some(name.as_str())), Node::reconnect);
        }
    }

    /// Returns `true` if a reconnect or an error since `time` may have moved a request behind later
    /// ones.
    pub(crate) fn may_have_reordered_since(self, time: Timestamp) -> bool {
        let store = self.0.get().ok();
        let sessions = store.and_then(|store| Some(store.discovery.get()?.open_sessions()));
        let sessions = sessions.unwrap_or_default();
        let mut connections = sessions.iter().map(|session| &session.connection);
        sessions.is_empty()
            || connections.any(|connection| {
                connection.opened_at >= time || connection.handle.has_error_since(time)
            })
    }

    /// Returns `true` if the connection for `name` is newer than `time`, or closed. Its server may
    /// then have restarted or been replaced.
    pub(crate) fn has_reconnected_since(self, name: &Name, time: Timestamp) -> bool {
        let session = self.0.get().ok().and_then(|store| store.open_session(name));
        session.is_none_or(|session| session.connection.opened_at > time)
    }

    /// Makes renewals avoid the `connection` on which one for `name` is overdue. Returns `true` if
    /// they have another one, on which a copy could be faster.
    pub(crate) fn divert_renewals(self, name: &Name, connection: u64) -> bool {
        let Ok(store) = self.0.get() else {
            return false;
        };
        store.discovery.get().is_some_and(|topology| {
            let slot = topology.route(|| Some(name.as_str()));
            let divert = |node: &Node| node.divert_renewals(name.as_str(), connection);
            topology.with_node(slot, divert) == Some(true)
        })
    }

    /// Returns the [epoch](crate::store::Store::epoch) of a single master, if it is cached.
    pub(crate) fn cached_epoch(self) -> Option<ServerEpoch> {
        let epoch = self.0.with(|store| match &**store.discovery.get()? {
            Topology::Single { node, .. } => node.try_session()?.cached_epoch(),
            Topology::Cluster(cluster) => cluster.only_session()?.cached_epoch(),
        });
        epoch.ok()?
    }
}
