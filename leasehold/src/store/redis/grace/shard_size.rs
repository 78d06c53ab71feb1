//! Watches the number of a master's replicas, on which the grace relies without sentinels.

use std::convert::Infallible;
use std::future::pending;

use super::FailoverGrace;
use crate::model::grace::most_replicas;
use crate::store::Clock;
use crate::store::redis::reply::{info_fields, is_online, links, replica_field};
use crate::store::redis::resp::{Value, cmd};
use crate::store::redis::session::demotion::SUCCESSOR_POLL_INTERVAL;
use crate::store::redis::session::state::Session;
use crate::telemetry;

impl FailoverGrace {
    /// Doubts a master with too few replicas, even if no request waits for them. Warns of too many.
    pub(super) async fn watch_replicas(&self, session: &Session) -> Infallible {
        let required = self.settings.replicas as usize;
        if required == 0 || self.sentinels.is_some() {
            return pending().await;
        }
        let request = cmd(&["INFO", "replication"]);
        loop {
            session.waits_settled().await;
            let info = session.connection.handle.send(&request).await;
            if let Ok(info @ Value::Bytes(_)) = info {
                let (online, responsive) = count_links(&info);
                if responsive < required && session.follows_acknowledgments {
                    session.doubt_role();
                }
                if online > most_replicas(required) && self.settings.size_warnings.admit() {
                    warn_of_size(&session.connection.server, online, required);
                }
            }
            Clock::Boot.sleep(SUCCESSOR_POLL_INTERVAL).await;
        }
    }
}

/// Counts the links that are online, including tools and replicas at one address. Also counts those that have
/// responded since the last poll, because a master lists a silent replica for a minute.
fn count_links(info: &Value) -> (usize, usize) {
    let info = info_fields(info);
    let online = links(&info).filter(|link| replica_field(link, "state").is_some_and(is_online));
    let online = Vec::from_iter(online);
    let is_responsive = |link: &&&str| {
        let lag = replica_field(link, "lag").and_then(|lag| lag.parse::<u64>().ok());
        lag.is_none_or(|secs| secs < SUCCESSOR_POLL_INTERVAL.as_secs())
    };
    (online.len(), online.iter().filter(is_responsive).count())
}

fn warn_of_size(server: &str, links: usize, required: usize) {
    telemetry::config_warning(&format!(
        "{server} lists {links} replicas, but with `replicas` set to {required}, the failover grace \
         keeps locks exclusive only with at most {}; a tool that reads the replication stream counts \
         too, and a replica that has just reconnected can be listed twice; run `leasehold doctor`",
        most_replicas(required)
    ));
}
