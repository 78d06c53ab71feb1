//! The task that keeps the slot map up to date.

use std::sync::Arc;
use std::time::Duration;

use super::choice::{Contact, Source, View};
use super::query::{Replies, Round};
use super::{ClusterState, Layout, MIN_REFRESH_DELAY, Routes};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::backoff::idle_delay;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::telemetry::log;

/// How often the slot map is refreshed while the cluster is healthy.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const MAX_REFRESH_DELAY: Duration = Duration::from_millis(250);

/// Up to this many masters are all asked for their maps, because digests would save little.
const FEW_MASTERS: usize = 3;

pub(super) struct Refresher {
    cluster: Arc<ClusterState>,
    contact: Contact,
    /// When a request or a connection last marked the map as stale.
    needed_at: Timestamp,
    /// The latest refresh found no map to follow. Only one particular master can show that the
    /// highest epoch has fallen, so another one with the same digest cannot reply in its place.
    needs_every_map: bool,
}

impl Refresher {
    pub(super) fn new(cluster: Arc<ClusterState>) -> Self {
        Self {
            cluster,
            contact: Contact::Replying,
            needed_at: Clock::Boot.now(),
            needs_every_map: false,
        }
    }

    /// Refreshes the slot map periodically, and whenever it is marked stale.
    pub(super) async fn run(mut self) {
        let mut delay = MIN_REFRESH_DELAY;
        loop {
            let routes = self.cluster.routes();
            self.cluster
                .wake_waiters_on_migrating_slots(&routes.layout.slots);
            self.wait_until_due(&routes).await;
            self.refresh().await;
            let has_changed = !Arc::ptr_eq(&routes, &self.cluster.routes());
            delay = if has_changed {
                MIN_REFRESH_DELAY
            } else {
                (delay * 2).min(MAX_REFRESH_DELAY)
            };
            Clock::Boot.sleep(delay).await;
        }
    }

    /// The cluster does not notify clients of a failover or migration, so this waits less while one
    /// may be in progress.
    async fn wait_until_due(&mut self, routes: &Routes) {
        let interval = if !routes.layout.slots.migrating.is_empty() {
            MAX_REFRESH_DELAY
        } else if routes.is_fully_connected() {
            REFRESH_INTERVAL
        } else {
            MAX_REFRESH_DELAY + idle_delay(self.needed_at)
        };
        tokio::select! {
            biased;
            () = self.cluster.stale.notified() => self.needed_at = Clock::Boot.now(),
            () = Clock::Boot.sleep(interval) => {}
        }
    }

    pub(super) async fn refresh(&mut self) {
        let routes = self.cluster.routes();
        let started_at = Clock::Boot.now();
        let replies = self.query(&routes).await;
        let views = &replies.views;
        let chosen = self
            .contact
            .choose(&routes.layout.slots, views, Clock::Boot.now());
        self.needs_every_map = chosen.is_none();
        let apply = |layout: &mut Layout| {
            match chosen {
                Some(slots) => layout.slots = slots,
                None => layout.slots.silent.clear(),
            }
            if let Some(view) = views.iter().find(|view| view.source == Source::Url) {
                let member = view
                    .myself
                    .as_ref()
                    .filter(|_| view.describes(&layout.slots));
                layout.node_at_url = member.map(|myself| myself.announced.clone());
            } else if views.iter().any(|view| {
                view.source == Source::Seed && view.slots.is_outdated(&layout.slots, &view.myself)
            }) {
                layout.node_at_url = None;
            }
            layout.pubsub_mode = self.cluster.pubsub_mode_for(&layout.slots);
        };
        if let Err(error) = self.cluster.update_layout(apply, None) {
            log!(warn, node_unusable, "cannot use a cluster node", error);
        }
        if replies.has_evidence(&routes.layout.slots) {
            *self.cluster.refreshed_at.lock() = Some(started_at);
        }
        for View {
            address,
            slots,
            source,
            ..
        } in views
        {
            // A node can be reset and join another cluster without closing its connections.
            if self.cluster.membership.check(address, slots).is_err()
                && *source == Source::Connected
                && let Some(master) = routes.servers.get(address)
            {
                master.node.reconnect();
            }
        }
    }

    fn asks_for_every_map(&self, routes: &Routes) -> bool {
        // The flag of the digest's script is as new as sharded pub/sub. An older server blocks even
        // the attempt to load a script while it pauses writes.
        let may_lack_flags = self.cluster.supported_pubsub == PubSubMode::Global;
        self.needs_every_map || may_lack_flags || routes.servers.len() <= FEW_MASTERS
    }

    /// Asks the connected masters, and if that is not enough, the seeds and every known node.
    async fn query(&self, routes: &Routes) -> Replies {
        let seeds = &self.cluster.seeds;
        let mut round = Round::default();
        let asks_for_every_map = self.asks_for_every_map(routes);
        for (address, master) in &routes.servers {
            if routes.layout.node_at_url.as_ref() != Some(address)
                && let Some(session) = master.node.try_session()
            {
                if asks_for_every_map {
                    round.ask(address.clone(), session, Source::Connected);
                } else {
                    round.ask_if_distinct(address.clone(), session);
                }
            }
        }
        if let Some(node) = &self.cluster.url_node
            && let Some(session) = node.try_session()
            && let Some(address) = node.endpoint().borrow().address()
        {
            round.ask(address, session, Source::Url);
        }
        let is_healthy = routes.is_fully_connected() && routes.layout.slots.is_complete();
        // A replaced master that has forgotten its successor reports nothing unusual.
        let needs_second_opinion = routes.layout.slots.is_one_shard() && seeds.len() > 1;
        let expects_second_round = !round.is_pending() || routes.layout.slots.may_hide_takeover();
        if (!is_healthy || needs_second_opinion) && !expects_second_round {
            // The connected nodes may no longer be part of the cluster.
            for seed in seeds.iter().filter(|seed| !routes.is_connected_to(seed)) {
                round.dial(seed.clone(), Source::Seed);
            }
        }
        let first = round.finish(&routes.layout.slots).await;
        if first
            .views
            .iter()
            .any(|view| view.is_conclusive(&routes.layout.slots))
        {
            return first;
        }
        let mut views = first.views;
        views.retain(|view| matches!(view.source, Source::Url | Source::Connected));
        let mut round = Round::default();
        for seed in seeds {
            round.dial(seed.clone(), Source::Seed);
        }
        for address in &routes.layout.slots.known {
            if let Ok(node) = self.cluster.template.at(address)
                && routes.layout.node_at_url.as_ref() != Some(address)
                && !seeds.iter().any(|seed| seed.is_at(&node))
            {
                round.dial(node, Source::Announced);
            }
        }
        let mut second = round.finish(&routes.layout.slots).await;
        second.views.splice(..0, views);
        second
    }
}
