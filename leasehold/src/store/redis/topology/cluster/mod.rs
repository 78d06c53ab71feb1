//! Redis Cluster support: one supervised connection per master, and the slot map for routing.
//!
//! A request goes to the last known owner of its slot. A redirect, a lost connection or a late
//! reply triggers a refresh of the slot map, so requests resume as soon as a failover completes.

mod choice;
mod query;
mod refresh;
mod start;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

pub(crate) use self::query::discover;
use super::node::Node;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::redis::address::Address;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::login_error::from_unconfirmed_server;
use crate::store::redis::connect::membership::Membership;
use crate::store::redis::connect::settings::RosterSettings;
use crate::store::redis::connect::settings::{GraceSettings, Runtimes};
use crate::store::redis::error::Redirect;
use crate::store::redis::grace::FailoverGrace;
use crate::store::redis::pubsub::PubSub;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::roster::Roster;
use crate::store::redis::session::state::{Session, SessionContext};
use crate::store::redis::slots::{Slots, slot_of};
use crate::store::{Clock, Event, EventHandler};
use crate::sync::Mutex;

/// The delay between refreshes starts here, and doubles while the slot map is unchanged.
const MIN_REFRESH_DELAY: Duration = Duration::from_millis(50);

/// The longest time for which a redirected request waits for a refresh, which itself waits for slow masters.
const MAX_MAP_WAIT: Duration = Duration::from_secs(1);

/// The connections to a cluster. Dropping it closes them.
pub(crate) struct Cluster {
    shared: Arc<ClusterState>,
    _refresher: JoinSet<()>,
}

/// The kind of URL that has led to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scheme {
    Cluster,
    /// A `redis:` URL. Other clients may use a cluster with one shard as a single server, without
    /// sharded pub/sub.
    Server,
}

struct ClusterState {
    scheme: Scheme,
    /// The connection to a `redis:` URL that has led to the only master. The client prefers it for
    /// the node that it reaches, because announced addresses may be unreachable.
    url_node: Option<Arc<Node>>,
    /// The credentials and TLS settings for every node.
    template: Endpoint,
    /// The hosts of the URL, which may outlast every address that the cluster has announced.
    seeds: Vec<Endpoint>,
    membership: Arc<Membership>,
    runtimes: Runtimes,
    failover_grace: Option<GraceSettings>,
    roster: Option<RosterSettings>,
    /// The user's choice of the pub/sub mode.
    sharded_pubsub: Option<bool>,
    supported_pubsub: PubSubMode,
    events: Arc<dyn EventHandler>,
    routes: watch::Sender<Arc<Routes>>,
    /// The master that each channel is subscribed on, or `None` while its slot has no owner.
    channels: Mutex<HashMap<String, Option<Arc<Master>>>>,
    /// Notified when the slot map may be out of date.
    stale: Arc<Notify>,
    /// When the latest refresh began whose replies were evidence about the cluster.
    refreshed_at: Mutex<Option<Timestamp>>,
}

/// What decides which connections the client needs.
#[derive(Clone, PartialEq, Default)]
struct Layout {
    slots: Slots,
    /// The announced address of the node that the `url_node` has last reached.
    node_at_url: Option<Address>,
    pubsub_mode: PubSubMode,
}

/// A layout and the connections to its masters.
#[derive(Default)]
struct Routes {
    layout: Layout,
    servers: BTreeMap<Address, Arc<Master>>,
}

impl Routes {
    fn uses(&self, node: &Arc<Node>) -> bool {
        self.servers
            .values()
            .any(|server| Arc::ptr_eq(&server.node, node))
    }

    fn server(&self, slot: u16) -> Option<&Arc<Master>> {
        self.servers.get(self.layout.slots.server(slot)?)
    }

    /// Makes the client check in with the successor of each master on which it was active.
    fn inherit_rosters(&self, old: &Self) {
        for slot in old.layout.slots.one_per_master() {
            if let Some((former, current)) = old.server(slot).zip(self.server(slot))
                && !self.uses(&former.node)
                && let Some((former, current)) = former.node.roster().zip(current.node.roster())
            {
                current.succeed(former);
            }
        }
    }

    fn rosters(&self) -> impl Iterator<Item = &Arc<Roster>> {
        self.servers.values().filter_map(|it| it.node.roster())
    }

    fn is_fully_connected(&self) -> bool {
        self.servers
            .values()
            .all(|server| server.node.try_session().is_some())
    }

    fn is_connected_to(&self, node: &Endpoint) -> bool {
        let server = node.address().and_then(|at| self.servers.get(&at));
        server.is_some_and(|server| server.node.try_session().is_some())
    }
}

struct Master {
    node: Arc<Node>,
    pubsub: PubSub,
}

impl Cluster {
    pub(crate) fn pubsub_mode(&self) -> PubSubMode {
        self.shared.routes.borrow().layout.pubsub_mode
    }

    /// Calls `read` with the master of `slot`, if it has one.
    pub(crate) fn with_node<T>(&self, slot: u16, read: impl FnOnce(&Node) -> T) -> Option<T> {
        Some(read(&self.shared.routes.borrow().server(slot)?.node))
    }

    /// Waits until `deadline` for a connection to the slot's master.
    pub(crate) async fn session(&self, slot: u16, deadline: Timestamp) -> Result<Arc<Session>> {
        let mut routes = self.shared.routes.subscribe();
        loop {
            let now = Clock::Boot.now();
            let retry_at = now.after(MIN_REFRESH_DELAY).min(deadline);
            let session = routes
                .borrow_and_update()
                .server(slot)
                .map(|master| Self::wait_for_master(master, retry_at));
            let error = match session {
                Some(session) => match session.await {
                    Ok(connection) => return Ok(connection),
                    Err(error) if !self.shared.confirms_master(slot) => {
                        let evidence =
                            format!("the cluster does not confirm the master of slot {slot}");
                        from_unconfirmed_server(error, &evidence)
                    }
                    Err(error) => error,
                },
                None => Error::unavailable(format!("no cluster node serves slot {slot}")),
            };
            if !error.is_retryable() || Clock::Boot.now() >= deadline {
                return Err(error);
            }
            self.shared.stale.notify_one();
            if let Some(node) = &self.shared.url_node {
                node.end_idle_backoff();
            }
            let _ = Clock::Boot.timeout_at(retry_at, routes.changed()).await;
        }
    }

    /// The future does not own `master`. A caller that is no longer polled would otherwise keep the
    /// connections of a node that the cluster has replaced.
    fn wait_for_master(
        master: &Master,
        deadline: Timestamp,
    ) -> impl Future<Output = Result<Arc<Session>>> + use<> {
        let node = Arc::downgrade(&master.node);
        master
            .node
            .session(deadline)
            .map(move |result| match result {
                Err(Error::Closed(_)) if node.strong_count() == 0 => Err(topology_is_changing()),
                result => result,
            })
    }

    /// Returns one slot of each master.
    pub(crate) fn one_slot_per_master(&self) -> Vec<u16> {
        self.shared.routes.borrow().layout.slots.one_per_master()
    }

    /// Returns the open connection to the master, if there is only one.
    pub(crate) fn only_session(&self) -> Option<Arc<Session>> {
        let servers = &self.shared.routes.borrow().servers;
        let master = servers.values().next().filter(|_| servers.len() == 1)?;
        master.node.try_session()
    }

    /// Returns the roster of the master that is importing `slot`.
    pub(crate) fn importing_roster(&self, slot: u16) -> Option<Arc<Roster>> {
        let routes = self.shared.routes.borrow();
        let target = routes.layout.slots.migrating.get(&slot)?.as_ref()?;
        routes.servers.get(target)?.node.roster().cloned()
    }

    pub(crate) fn has_all_slots(&self) -> bool {
        self.shared.routes.borrow().layout.slots.is_complete()
    }

    /// Returns the connections to the masters that are currently connected.
    pub(crate) fn open_sessions(&self) -> Vec<Arc<Session>> {
        let routes = self.shared.routes.borrow();
        routes
            .servers
            .values()
            .filter_map(|server| server.node.try_session())
            .collect()
    }

    pub(crate) fn rosters(&self) -> Vec<Arc<Roster>> {
        self.shared.routes.borrow().rosters().cloned().collect()
    }

    /// Follows a redirect received on `source`, and returns the connection to its target.
    pub(crate) async fn redirect(
        &self,
        source: &Session,
        redirect: &Redirect,
        deadline: Timestamp,
    ) -> Result<Arc<Session>> {
        self.shared.stale.notify_one();
        let (Redirect::Moved(slot, address) | Redirect::Ask(slot, address)) = redirect;
        let address = self.shared.resolve_host(address, source);
        match redirect {
            Redirect::Moved(..) => {
                if source.roster.as_ref().is_some_and(|it| it.is_active()) {
                    self.await_map_with(&address, deadline).await;
                }
                let apply = |layout: &mut Layout| layout.slots.apply_moved(*slot, &address);
                self.shared.update_layout(apply, Some(&address))?;
                self.session(*slot, deadline).await
            }
            Redirect::Ask(..) => self.follow_ask(*slot, &address, deadline).await,
        }
    }

    /// Waits briefly for a slot map that has the master at `address`. Only a whole map shows that it has replaced
    /// another one, whose roster it must inherit.
    async fn await_map_with(&self, address: &Address, deadline: Timestamp) {
        let mut routes = self.shared.routes.subscribe();
        let is_known = async {
            while !routes.borrow_and_update().servers.contains_key(address) {
                let _ = routes.changed().await;
            }
        };
        // The request needs time too.
        let now = Clock::Boot.now();
        let limit = now.after(MAX_MAP_WAIT.min(deadline.since(now) / 2));
        Clock::Boot.timeout_at(limit, is_known).await;
    }

    /// Marks the slot as migrating and returns the connection to the importing node.
    async fn follow_ask(
        &self,
        slot: u16,
        at: &Address,
        deadline: Timestamp,
    ) -> Result<Arc<Session>> {
        let mut is_new = false;
        let mark_migrating = |layout: &mut Layout| {
            is_new = layout
                .slots
                .migrating
                .insert(slot, Some(at.clone()))
                .is_none();
        };
        self.shared.update_layout(mark_migrating, Some(at))?;
        if is_new {
            // The refresh task repeats this until the migration ends.
            let routes = self.shared.routes();
            self.shared
                .wake_waiters_on_migrating_slots(&routes.layout.slots);
        }
        let session = self
            .shared
            .routes()
            .servers
            .get(at)
            .map(|master| Self::wait_for_master(master, deadline));
        session.ok_or_else(topology_is_changing)?.await
    }

    /// Requests a refresh of the slot map, after a failure that may indicate a failover.
    pub(crate) fn mark_stale(&self) {
        self.shared.stale.notify_one();
    }

    pub(crate) fn subscribe(&self, channel: &str) {
        let mut channels = self.shared.channels.lock();
        let server = self.shared.master_for_channel(channel);
        if let Some(server) = &server {
            server.pubsub.subscribe(channel);
        }
        channels.insert(channel.to_owned(), server);
    }

    pub(crate) fn unsubscribe(&self, channel: &str) {
        let mut channels = self.shared.channels.lock();
        if let Some(Some(server)) = channels.remove(channel) {
            server.pubsub.unsubscribe(channel);
        }
    }
}

fn topology_is_changing() -> Error {
    Error::unavailable("the cluster topology is changing")
}

impl ClusterState {
    fn routes(&self) -> Arc<Routes> {
        Arc::clone(&self.routes.borrow())
    }

    /// Returns `false` if the cluster has lost contact with the master of `slot`, or has not
    /// replied since that master began to reject this client.
    fn confirms_master(&self, slot: u16) -> bool {
        // A refresh publishes its routes first, so they are at least as new as this time.
        let refreshed_at = *self.refreshed_at.lock();
        let routes = self.routes();
        let slots = &routes.layout.slots;
        let is_silent = slots
            .server(slot)
            .is_some_and(|at| slots.silent.contains_key(at));
        let rejects_since = routes.server(slot).and_then(|it| it.node.rejects_since());
        !is_silent && (rejects_since.is_none() || rejects_since < refreshed_at)
    }

    fn master_for_channel(&self, channel: &str) -> Option<Arc<Master>> {
        let routes = self.routes.borrow();
        routes.server(slot_of(channel)).cloned()
    }

    /// Makes the waiters on migrating slots poll. They are still subscribed on the old master, so
    /// they miss notifications published on the new one.
    fn wake_waiters_on_migrating_slots(&self, slots: &Slots) {
        if slots.migrating.is_empty() {
            return;
        }
        let channels = self.channels.lock();
        let is_migrating = |channel: &&String| slots.migrating.contains_key(&slot_of(channel));
        for channel in channels.keys().filter(is_migrating) {
            self.events.on_event(Event::Lagged(channel));
        }
    }

    /// Fills in an empty host, which means the host of the node that sent the redirect.
    fn resolve_host(&self, address: &Address, source: &Session) -> Address {
        let mut address = address.clone();
        if address.host.is_empty() {
            let routes = self.routes.borrow();
            let is_source = |server: &Master| {
                let session = server.node.try_session();
                session.is_some_and(|session| session.connection.id == source.connection.id)
            };
            let mut servers = routes.servers.iter();
            let found = servers.find(|(_, server)| is_source(server));
            let found = found
                .map(|(at, _)| at.clone())
                .or_else(|| self.template.address());
            address.host = found.map(|at| at.host).unwrap_or_default();
        }
        address
    }

    /// Applies `change` to the layout: connects to new masters, drops those without slots, and
    /// moves subscriptions.
    ///
    /// Also connects to `target`, which may be importing its first slot.
    fn update_layout(
        &self,
        change: impl FnOnce(&mut Layout),
        target: Option<&Address>,
    ) -> Result<()> {
        // Holding this lock throughout serializes updates, so that none is lost.
        let mut channels = self.channels.lock();
        let old = self.routes();
        let mut layout = old.layout.clone();
        change(&mut layout);
        if old.layout == layout && target.is_none_or(|target| old.servers.contains_key(target)) {
            return Ok(());
        }
        self.membership.update(&layout.slots);
        let mut servers = BTreeMap::new();
        for address in layout.slots.servers().into_iter().chain(target) {
            servers.insert(address.clone(), self.master_at(address, &layout, &old)?);
        }
        // Both steps share one lock. A successor must inherit its roster before any request reaches it, and the
        // callers that this wakes must find the new routes.
        self.routes.send_modify(|routes| {
            *routes = Arc::new(Routes { layout, servers });
            routes.inherit_rosters(&old);
            routes.rosters().for_each(|it| it.on_new_slot_map());
        });
        if let Some(node) = &self.url_node {
            // Do what dropping or starting a node does.
            match (old.uses(node), self.routes().uses(node)) {
                (true, false) => node.reconnect(),
                (false, true) if !old.servers.is_empty() => {
                    self.events.on_event(Event::Reconnected);
                }
                _ => {}
            }
        }
        for (channel, server) in channels.iter_mut() {
            let owner = self.master_for_channel(channel);
            if server.as_ref().map(Arc::as_ptr) != owner.as_ref().map(Arc::as_ptr) {
                if let Some(server) = server {
                    server.pubsub.unsubscribe(channel);
                }
                self.events.on_event(Event::Interrupted(channel));
                if let Some(owner) = &owner {
                    owner.pubsub.subscribe(channel);
                }
                *server = owner;
            }
        }
        Ok(())
    }

    fn pubsub_mode_for(&self, slots: &Slots) -> PubSubMode {
        match self.sharded_pubsub {
            _ if self.scheme == Scheme::Server && slots.is_one_shard() => PubSubMode::Global,
            Some(true) => PubSubMode::Sharded,
            Some(false) => PubSubMode::Global,
            None => self.supported_pubsub,
        }
    }

    /// Returns the connections to `address`, and reuses as much of the `old` ones as still applies.
    fn master_at(&self, address: &Address, layout: &Layout, old: &Routes) -> Result<Arc<Master>> {
        let _runtime = self.runtimes.client.enter();
        let is_at_url = |layout: &Layout| layout.node_at_url.as_ref() == Some(address);
        let existing = old
            .servers
            .get(address)
            .filter(|_| is_at_url(layout) == is_at_url(&old.layout));
        let node = match (existing, &self.url_node) {
            (Some(master), _) if layout.pubsub_mode == old.layout.pubsub_mode => {
                return Ok(Arc::clone(master));
            }
            (Some(master), _) => Arc::clone(&master.node),
            (None, Some(node)) if is_at_url(layout) => Arc::clone(node),
            (None, _) => self.start_node(address)?,
        };
        let events = Arc::clone(&self.events);
        let stale = Arc::clone(&self.stale);
        let pubsub = PubSub::start(node.endpoint(), events, (layout.pubsub_mode, stale));
        Ok(Arc::new(Master { node, pubsub }))
    }

    fn start_node(&self, address: &Address) -> Result<Arc<Node>> {
        let endpoint = Arc::new(self.template.at(address)?);
        let masters = watch::channel(vec![Arc::clone(&endpoint)]).1;
        let grace = self
            .failover_grace
            .clone()
            .map(|grace| FailoverGrace::new(grace, None));
        let stale = Arc::clone(&self.stale);
        let context = SessionContext::new(
            &self.runtimes,
            &self.events,
            stale,
            grace,
            self.roster.as_ref(),
        );
        Ok(Arc::new(Node::lazy(endpoint, masters, context)))
    }
}
