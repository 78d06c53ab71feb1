//! A cluster: one supervised connection to each master, and the slots that say which to ask.
//!
//! A call goes to who has its slot as far as is known. A server that says otherwise, cannot be
//! reached or is silent is the reason to ask all others who has which slots. So a call waits as
//! long as the cluster needs to choose another master, and no longer.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::{Pipeline, Value};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::connection::Connection;
use super::dial::{Address, Endpoint};
use super::error::{self, Redirect};
use super::node::Node;
use super::pubsub::{Kind, PubSub};
use super::reply::text;
use super::slots::{Slots, places, slot_of};
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::{Clock, Event, EventHandler};
use crate::sync::{Mutex, MutexGuard};

/// How often the slots are asked for although nothing is wrong.
const SELDOM: Duration = Duration::from_secs(5);
/// The least time between two looks at the slots, and what it grows to while nothing changes.
const OFTEN: Duration = Duration::from_millis(50);
const MOST: Duration = Duration::from_millis(250);

/// A cluster of which this client uses some servers. Dropping it closes all connections.
#[derive(Debug)]
pub(super) struct Cluster {
    shared: Arc<Shared>,
    _refresher: JoinSet<()>,
}

struct Shared {
    /// How to log in to each of the servers.
    template: Endpoint,
    /// The hosts of the URL, which may outlast every address that the cluster has announced.
    seeds: Vec<Endpoint>,
    limit: Duration,
    /// Where the connections live: a call may come from another one, which may end before.
    runtime: Handle,
    /// How releases are announced.
    kind: Kind,
    events: Arc<dyn EventHandler>,
    map: watch::Sender<Arc<Map>>,
    /// Which server is listened to for each channel; none while nobody has its slot.
    channels: Mutex<HashMap<String, Option<Arc<Server>>>>,
    /// Something is wrong with the slots that are known.
    stale: Arc<Notify>,
}

/// Who has which slots, and the connections to them.
#[derive(Debug, Default)]
struct Map {
    slots: Slots,
    servers: BTreeMap<Address, Arc<Server>>,
}

impl Map {
    fn server(&self, slot: u16) -> Option<&Arc<Server>> {
        self.servers.get(self.slots.server(slot)?)
    }

    fn is_connected_to(&self, node: &Endpoint) -> bool {
        let server = node.address().and_then(|at| self.servers.get(&at));
        server.is_some_and(|server| server.node.up().is_some())
    }
}

#[derive(Debug)]
struct Server {
    node: Node,
    pubsub: PubSub,
}

impl Cluster {
    /// Asks the servers of the URL for all others, and how releases are announced unless `kind`
    /// says it.
    pub(super) async fn connect(
        seeds: Vec<Endpoint>,
        kind: Option<Kind>,
        limit: Duration,
        events: Arc<dyn EventHandler>,
    ) -> Result<Self> {
        let template = seeds.first().cloned();
        let template =
            template.ok_or_else(|| Error::config("the URL does not specify a server"))?;
        let (slots, known) = look(seeds.clone(), limit).await?;
        let shared = Arc::new(Shared {
            template,
            seeds,
            limit,
            runtime: Handle::current(),
            kind: kind.unwrap_or(known),
            events,
            map: watch::Sender::default(),
            channels: Mutex::default(),
            stale: Arc::default(),
        });
        shared.adopt(|known| *known = slots, None)?;
        let map = Arc::clone(&shared.map.borrow());
        let all = async {
            for server in map.servers.values() {
                server.node.tried().await;
            }
        };
        // One that is silent does not hold up the others.
        let _ = Clock::Boot
            .timeout_at(Clock::Boot.now().after(limit), all)
            .await;
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&shared).refresh());
        Ok(Self {
            shared,
            _refresher: tasks,
        })
    }

    pub(super) fn kind(&self) -> Kind {
        self.shared.kind
    }

    /// Returns the connection to the slot's master, if it is connected.
    pub(super) fn up(&self, slot: u16) -> Option<Arc<Connection>> {
        self.shared.up(slot)
    }

    /// The connection to who has the slot, waited for until `until`.
    pub(super) async fn line(&self, slot: u16, deadline: Timestamp) -> Result<Arc<Connection>> {
        if let Some(line) = self.shared.up(slot) {
            return Ok(line);
        }
        let mut map = self.shared.map.subscribe();
        loop {
            let server = {
                let map = map.borrow_and_update();
                map.server(slot).cloned()
            };
            let now = Clock::Boot.now();
            let soon = now.after(OFTEN).min(deadline);
            let down = match server {
                Some(server) => match server.node.line(soon).await {
                    Ok(line) => return Ok(line),
                    Err(error) => error,
                },
                None => Error::unavailable(format!("no cluster node serves slot {slot}")),
            };
            if !down.is_retryable() || Clock::Boot.now() >= deadline {
                return Err(down);
            }
            self.shared.stale.notify_one();
            let _ = Clock::Boot.timeout_at(soon, map.changed()).await;
        }
    }

    /// The connections to all masters.
    pub(super) async fn lines(&self, deadline: Timestamp) -> Result<Vec<Arc<Connection>>> {
        let slots = self.shared.map.borrow().slots.samples();
        let mut lines = vec![];
        for slot in slots {
            // Another one may take over meanwhile.
            lines.push(self.line(slot, deadline).await?);
        }
        Ok(lines)
    }

    /// The connections to those masters that are there now.
    pub(super) fn present(&self) -> Vec<Arc<Connection>> {
        let map = self.shared.map.borrow();
        map.servers
            .values()
            .filter_map(|server| server.node.up())
            .collect()
    }

    /// Takes a server at its word that another one has the slot. The connection to whom.
    pub(super) async fn redirect(
        &self,
        by: &Connection,
        word: &Redirect,
        deadline: Timestamp,
    ) -> Result<Arc<Connection>> {
        self.shared.stale.notify_one();
        let (Redirect::Moved(slot, address) | Redirect::Ask(slot, address)) = word;
        let address = self.shared.whole(address, by);
        match word {
            Redirect::Moved(..) => self.moved(*slot, &address, deadline).await,
            Redirect::Ask(..) => self.asked(*slot, &address, deadline).await,
        }
    }

    /// The slot is there from now on.
    async fn moved(&self, slot: u16, to: &Address, deadline: Timestamp) -> Result<Arc<Connection>> {
        self.shared.adopt(|slots| slots.moved(slot, to), Some(to))?;
        self.line(slot, deadline).await
    }

    /// One key is there, and its slot on the way.
    async fn asked(&self, slot: u16, at: &Address, deadline: Timestamp) -> Result<Arc<Connection>> {
        let mut is_new = false;
        let open = |slots: &mut Slots| is_new = slots.open.insert(slot);
        self.shared.adopt(open, Some(at))?;
        if is_new {
            // From then on the refresher sees to it, now and then.
            let map = Arc::clone(&self.shared.map.borrow());
            self.shared.look_where_slots_are_open(&map.slots);
        }
        let map = Arc::clone(&self.shared.map.borrow());
        match map.servers.get(at) {
            Some(server) => server.node.line(deadline).await,
            None => Err(Error::unavailable("the cluster topology is changing")),
        }
    }

    /// Something went wrong that another master may be the answer to.
    pub(super) fn doubt(&self) {
        self.shared.stale.notify_one();
    }

    pub(super) fn subscribe(&self, channel: &str) {
        let mut channels = self.shared.channels();
        let server = self.shared.server_of(channel);
        if let Some(server) = &server {
            server.pubsub.subscribe(channel);
        }
        channels.insert(channel.to_owned(), server);
    }

    pub(super) fn unsubscribe(&self, channel: &str) {
        let mut channels = self.shared.channels();
        if let Some(Some(server)) = channels.remove(channel) {
            server.pubsub.unsubscribe(channel);
        }
    }
}

impl Shared {
    fn channels(&self) -> MutexGuard<'_, HashMap<String, Option<Arc<Server>>>> {
        self.channels.lock()
    }

    fn server_of(&self, channel: &str) -> Option<Arc<Server>> {
        let map = self.map.borrow();
        map.server(slot_of(channel)).cloned()
    }

    /// The connection to who has the slot, if there is one.
    fn up(&self, slot: u16) -> Option<Arc<Connection>> {
        self.map.borrow().server(slot)?.node.up()
    }

    /// Has everybody look who waits for a key in a slot that is on its way: what is announced at
    /// its next master is not heard at this one, where the slot is still listened to.
    fn look_where_slots_are_open(&self, slots: &Slots) {
        if slots.open.is_empty() {
            return;
        }
        let channels = self.channels();
        let is_open = |channel: &&String| slots.open.contains(&slot_of(channel));
        for channel in channels.keys().filter(is_open) {
            self.events.on_event(Event::Lagged(channel));
        }
    }

    /// An address without a host is where the server is that says it.
    fn whole(&self, address: &Address, by: &Connection) -> Address {
        let mut address = address.clone();
        if address.host.is_empty() {
            let map = self.map.borrow();
            let is_it = |server: &Server| {
                let line = server.node.up();
                line.is_some_and(|line| line.number == by.number)
            };
            let mut servers = map.servers.iter();
            let found = servers.find(|(_, server)| is_it(server));
            let found = found
                .map(|(at, _)| at.clone())
                .or_else(|| self.template.address());
            address.host = found.map(|at| at.host).unwrap_or_default();
        }
        address
    }

    /// Looks at the slots whenever something may have changed.
    async fn refresh(self: Arc<Self>) {
        let mut pause = OFTEN;
        loop {
            let map = Arc::clone(&self.map.borrow());
            self.look_where_slots_are_open(&map.slots);
            // Another one may take over, and nobody tells.
            let is_whole = map.slots.open.is_empty()
                && map
                    .servers
                    .values()
                    .all(|server| server.node.up().is_some());
            let next = if is_whole { SELDOM } else { MOST };
            let next = Clock::Boot.now().after(next);
            let _ = Clock::Boot.timeout_at(next, self.stale.notified()).await;
            if let Some(slots) = self.send_pipeline().await
                && let Err(error) = self.adopt(|known| *known = slots, None)
            {
                tracing::warn!(%error, "cannot use a cluster node");
            }
            let has_changed = !Arc::ptr_eq(&map, &self.map.borrow());
            pause = match has_changed {
                true => OFTEN,
                false => (pause * 2).min(MOST),
            };
            let next = Clock::Boot.now().after(pause);
            Clock::Boot.sleep_until(next).await;
        }
    }

    /// What all servers say together that can be asked; none if nobody answers.
    async fn send_pipeline(&self) -> Option<Slots> {
        let map = Arc::clone(&self.map.borrow());
        let mut asking = JoinSet::new();
        for (address, server) in &map.servers {
            if let Some(line) = server.node.up() {
                let (address, limit) = (address.clone(), self.limit);
                asking.spawn(async move {
                    let deadline = Clock::Boot.now().after(limit);
                    let replies = line
                        .send_pipeline(&questions(), deadline, limit)
                        .await
                        .ok()?;
                    Some((Source::Connected, read(&replies, &address).ok()?))
                });
            }
        }
        if !asking.is_empty() {
            if asking.len() < map.servers.len() || !map.slots.is_complete() {
                // The connected nodes may no longer be part of the cluster.
                let seeds = self.seeds.iter().filter(|seed| !map.is_connected_to(seed));
                self.dial_each(seeds.cloned(), &mut asking);
            }
            if let Some(slots) = merge_replies(&mut asking).await {
                return Some(slots);
            }
        }
        // Replicas know, too.
        let known = map.slots.known.iter();
        let known = known.filter_map(|address| self.template.at(address).ok());
        let known = known.filter(|node| !self.seeds.iter().any(|seed| seed.is_at(node)));
        self.dial_each(self.seeds.iter().cloned().chain(known), &mut asking);
        merge_replies(&mut asking).await
    }

    /// Requests the slot map from each node over a new connection.
    fn dial_each(&self, nodes: impl Iterator<Item = Endpoint>, requests: &mut SlotRequests) {
        for node in nodes {
            let request = look(vec![node], self.limit);
            requests.spawn(async move { Some((Source::Dialled, request.await.ok()?.0)) });
        }
    }

    /// Goes by the changed slots from now on: connects to who is new, leaves who has none any
    /// more, and moves what is listened to. One more server may get its first slot just now.
    fn adopt(&self, change: impl FnOnce(&mut Slots), also: Option<&Address>) -> Result<()> {
        // Held all the time, so that of two changes none undoes the other.
        let mut channels = self.channels();
        let old = Arc::clone(&self.map.borrow());
        let mut slots = old.slots.clone();
        change(&mut slots);
        if old.slots == slots && also.is_none_or(|also| old.servers.contains_key(also)) {
            return Ok(());
        }
        let mut servers = BTreeMap::new();
        for address in slots.servers().into_iter().chain(also) {
            let server = match old.servers.get(address) {
                Some(server) => Arc::clone(server),
                None => Arc::new(self.server(address)?),
            };
            servers.insert(address.clone(), server);
        }
        self.map.send_replace(Arc::new(Map { slots, servers }));
        for (channel, server) in channels.iter_mut() {
            let now = self.server_of(channel);
            if server.as_ref().map(Arc::as_ptr) != now.as_ref().map(Arc::as_ptr) {
                if let Some(server) = server {
                    server.pubsub.unsubscribe(channel);
                }
                self.events.on_event(Event::Interrupted(channel));
                if let Some(now) = &now {
                    now.pubsub.subscribe(channel);
                }
                *server = now;
            }
        }
        Ok(())
    }

    fn server(&self, address: &Address) -> Result<Server> {
        let endpoint = self.template.at(address)?;
        let _inside = self.runtime.enter();
        let endpoint = Arc::new(endpoint);
        let alone = watch::channel(vec![Arc::clone(&endpoint)]).1;
        let (events, doubt) = (Arc::clone(&self.events), Arc::clone(&self.stale));
        let node = Node::lazy(endpoint, alone, events, doubt);
        let events = Arc::clone(&self.events);
        let doubt = Arc::clone(&self.stale);
        let pubsub = PubSub::start(node.server(), self.limit, events, (self.kind, doubt));
        Ok(Server { node, pubsub })
    }
}

/// Where a slot map came from. Between equal epochs, a connected node wins: a seed may know the
/// same master by another name, and switching would drop a healthy connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Connected,
    Dialled,
}

type SlotRequests = JoinSet<Option<(Source, Slots)>>;

/// Merges the first slot map that assigns any slot with those that arrive soon after it.
async fn merge_replies(requests: &mut SlotRequests) -> Option<Slots> {
    let mut replies = vec![];
    let begun = Clock::Boot.now();
    let mut end = Timestamp::NEVER;
    while let Some(Some(reply)) = Clock::Boot.timeout_at(end, requests.join_next()).await {
        let Ok(Some((source, slots))) = reply else {
            continue;
        };
        // A node that was reset, or a new one at a reused address, knows nothing of the cluster.
        if slots.servers().is_empty() {
            continue;
        }
        // An unresponsive node must not delay the discovery of a new master.
        let now = Clock::Boot.now();
        end = end.min(now.after(MOST + now.since(begun) * 4));
        replies.push((source, slots));
    }
    replies.sort_by_key(|(source, _)| *source);
    let mut maps = replies.into_iter().map(|(_, slots)| slots);
    let mut merged = maps.next()?;
    maps.for_each(|slots| merged.merge(&slots));
    Some(merged)
}

/// Who has which slots by which claim, and where clients are to go for them.
fn questions() -> Pipeline {
    let mut questions = redis::pipe();
    questions.cmd("CLUSTER").arg("NODES");
    questions.cmd("CLUSTER").arg("SLOTS");
    questions
}

/// Reads the answers of a server that was found at `asked`.
fn read(replies: &[Value], asked: &Address) -> Result<Slots> {
    match replies {
        [Value::ServerError(refused), ..] => {
            let error = error::classify(refused, "").error;
            Err(
                match error::words(refused).contains("cluster support disabled") {
                    true => Error::config(format!(
                        "{}:{} is not in cluster mode; use a redis:// URL",
                        asked.host, asked.port
                    )),
                    false => error,
                },
            )
        }
        [nodes, slots, ..] => Ok(Slots::read(&text(nodes), &places(slots), asked)),
        _ => Err(Error::protocol("no reply to CLUSTER NODES")),
    }
}

/// Asks several servers at once; the first good answer counts. Also whether channels have slots.
pub(super) async fn look(servers: Vec<Endpoint>, limit: Duration) -> Result<(Slots, Kind)> {
    let mut asking = JoinSet::new();
    for server in servers {
        asking.spawn(async move {
            let (mut connection, ()) = server.dial(None, async |_, _| Ok(())).await?;
            let end = Clock::Boot.now().after(limit);
            let answer = Clock::Boot.timeout_at(end, ask(&mut connection.handle));
            let silent = || Error::unavailable(format!("{server} did not reply within {limit:?}"));
            let replies = answer.await.ok_or_else(silent)??;
            let asked = server.address().ok_or_else(silent)?;
            let kind = match replies.last() {
                Some(Value::ServerError(_)) | None => Kind::Global,
                Some(_) => Kind::Sharded,
            };
            Ok((read(&replies, &asked)?, kind))
        });
    }
    let mut last = Error::unavailable("no cluster nodes are known");
    while let Some(answer) = asking.join_next().await {
        match answer {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => last = error,
            Err(ended) => last = Error::unavailable(ended.to_string()),
        }
    }
    Err(last)
}

async fn ask(handle: &mut MultiplexedConnection) -> Result<Vec<Value>> {
    let mut questions = questions();
    // Only a server that knows it has channels with slots.
    questions.cmd("PUBSUB").arg("SHARDNUMSUB").arg("0");
    let replies = handle.send_packed_commands(&questions, 0, questions.len());
    let replies = replies.await;
    replies.map_err(|cause| Error::unavailable(cause.to_string()))
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}
