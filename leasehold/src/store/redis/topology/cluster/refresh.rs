//! The task that keeps the slot map up to date.

use std::sync::Arc;
use std::time::Duration;

use super::choice::{Contact, Source, View};
use super::query::Round;
use super::{ClusterState, MIN_REFRESH_DELAY, Routes, Scheme};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::backoff::idle_delay;
use crate::telemetry::log;

/// How often the slot map is refreshed while the cluster is healthy.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const MAX_REFRESH_DELAY: Duration = Duration::from_millis(250);

pub(super) struct Refresher {
    cluster: Arc<ClusterState>,
    contact: Contact,
    /// When a request or a connection last marked the map as stale.
    needed_at: Timestamp,
}

impl Refresher {
    pub(super) fn new(cluster: Arc<ClusterState>) -> Self {
        Self {
            cluster,
            contact: Contact::Replying,
            needed_at: Clock::Boot.now(),
        }
    }

    /// Refreshes the slot map periodically, and whenever it is marked stale.
    pub(super) async fn run(mut self) {
        let mut delay = MIN_REFRESH_DELAY;
        loop {
            let routes = self.cluster.routes();
            self.cluster.wake_waiters_on_migrating_slots(&routes.slots);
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
        let interval = if !routes.slots.migrating.is_empty() {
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

    async fn refresh(&mut self) {
        let routes = self.cluster.routes();
        let mut views = self.query(&routes).await;
        if self.cluster.scheme == Scheme::Server {
            for view in &mut views {
                view.keep_address(&routes.slots);
            }
        }
        if let Some(slots) = self
            .contact
            .choose(&routes.slots, &views, Clock::Boot.now())
            && let Err(error) = self.cluster.update_slots(|known| *known = slots, None)
        {
            log!(warn, node_unusable, "cannot use a cluster node", error);
        }
        for View {
            address,
            slots,
            source,
            ..
        } in &views
        {
            // A node can be reset and join another cluster without closing its connections.
            if self
                .cluster
                .membership
                .check(address, &slots.node_ids)
                .is_err()
                && *source == Source::Connected
                && let Some(master) = routes.servers.get(address)
            {
                master.node.reconnect();
            }
        }
    }

    /// Asks the connected masters, and if that is not enough, the seeds and every known node.
    async fn query(&self, routes: &Routes) -> Vec<View> {
        let seeds = &self.cluster.seeds;
        let mut round = Round::default();
        for (address, master) in &routes.servers {
            if let Some(session) = master.node.try_session() {
                round.ask(address.clone(), session);
            }
        }
        let is_healthy = routes.is_fully_connected() && routes.slots.is_complete();
        if !is_healthy && round.is_pending() {
            // The connected nodes may no longer be part of the cluster.
            for seed in seeds.iter().filter(|seed| !routes.is_connected_to(seed)) {
                round.dial(seed.clone(), Source::Seed);
            }
        }
        let mut views = round.finish(&routes.slots).await;
        if views.iter().any(|view| view.confirms(&routes.slots)) {
            return views;
        }
        views.retain(|view| view.source == Source::Connected);
        let mut round = Round::default();
        for seed in seeds {
            round.dial(seed.clone(), Source::Seed);
        }
        for address in &routes.slots.known {
            if let Ok(node) = self.cluster.endpoint_at(address)
                && !seeds.iter().any(|seed| seed.is_at(&node))
            {
                round.dial(node, Source::Announced);
            }
        }
        views.extend(round.finish(&routes.slots).await);
        views
    }
}
