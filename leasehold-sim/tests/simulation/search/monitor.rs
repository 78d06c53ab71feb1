//! Watches a host's connections from the network's side.

use std::time::Duration;

use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::{now, sleep};

use super::journal::{AnomalyKind, report_for};
use super::plan::{CONNECT_TIMEOUT, Plan};
use crate::world::{ConnectionInfo, wire};

const INTERVAL: Duration = Duration::from_millis(500);
/// For commands, renewals and notifications, one that reads a cluster's slot map, and the further dial of an active client.
const MAX_CONNECTIONS_PER_SERVER: usize = 5;
/// The bytes of as many ordinary requests as a client ever has in flight.
const MAX_WINDOW: usize = 1024 * 300;

/// Runs until it is canceled.
pub(super) async fn watch(plan: &Plan, host: Host) {
    let max_silence = CONNECT_TIMEOUT.max(plan.response_timeout * 2) + Duration::from_secs(1);
    // A renewal and a check of each lock, each perhaps with a copy or a retry.
    let max_backlog = MAX_WINDOW + 4 * plan.renewal_bytes() as usize;
    loop {
        let previous = now();
        let earlier = wire::open_connections(host);
        sleep(INTERVAL).await;
        let mut connections = wire::connections(host);
        connections.retain(|connection| connection.closed_at.is_none_or(|at| at > previous));
        for connection in &connections {
            let report = |kind, since, what: &str| {
                report_for(host, kind, since, format!("#{} {what}", connection.id));
            };
            if connection.closed_at.is_some() && connection.runs_scripts {
                let had_spare = earlier.iter().any(|other| other.is_spare_for(connection));
                report(
                    AnomalyKind::Reconnected { had_spare },
                    previous,
                    "was closed",
                );
            }
            if let Some(since) = connection.unanswered_since
                && previous > since + max_silence
            {
                report(AnomalyKind::KeptDead, since, "is silent and still open");
            }
            if connection.max_backlog > max_backlog {
                report(
                    AnomalyKind::Unbounded,
                    previous,
                    "has too much data in transit",
                );
            }
            let is_parallel = |other: &&ConnectionInfo| {
                other.server == connection.server && other.closed_at.is_none()
            };
            if connections.iter().filter(is_parallel).count() > MAX_CONNECTIONS_PER_SERVER {
                report(
                    AnomalyKind::Unbounded,
                    previous,
                    "is one of too many connections",
                );
            }
        }
    }
}
