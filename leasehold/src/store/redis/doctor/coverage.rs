//! Says what the default protection covers on a deployment, and what it does not.

use super::grace::Protection;
use super::probe::ServerInfo;
use super::ttl::{self, FailureTimeout};
use crate::model::finding::priced;
use crate::model::witnesses::MIN_WITNESSES;
use crate::model::{Examined, Finding, Severity, Topic};

/// The longest node timeout with which a cluster master stops before it admits a new client.
const MAX_NODE_TIMEOUT_MILLIS: u64 = 15_000;

/// What ends the work of a master that has been replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// The sentinels, or the cluster's node timeout.
    Partitions,
    FewSentinels,
    SlowCluster,
    /// Only a change of the server to which the URL leads.
    Address,
}

impl Coverage {
    /// `sentinels` is the number that the URL lists, or 0 if it omits any.
    pub(super) fn new(sentinels: Option<usize>, nodes: &[&ServerInfo]) -> Self {
        let is_slow = |node: &&ServerInfo| {
            let millis = node
                .setting("cluster-node-timeout")
                .and_then(|it| it.parse().ok());
            millis.is_none_or(|millis: u64| millis > MAX_NODE_TIMEOUT_MILLIS)
        };
        match sentinels {
            Some(MIN_WITNESSES..) => Self::Partitions,
            Some(_) => Self::FewSentinels,
            None if !nodes.iter().any(|node| node.is_cluster_node()) => Self::Address,
            None if nodes.iter().any(is_slow) => Self::SlowCluster,
            None => Self::Partitions,
        }
    }

    /// Corrects what the `reports` say about failovers.
    pub(super) fn adapt_findings(self, reports: &mut [Examined]) {
        for finding in reports.iter_mut().flat_map(|it| &mut it.findings) {
            let why = match finding.code {
                "no_write_limit" | "write_limit_ignored" if self != Self::Partitions => {
                    "a master that is partitioned from its replicas keeps granting locks to the clients \
                     that still reach it, while a promoted replica grants the same ones"
                }
                "no_write_limit" | "write_limit_ignored" | "asynchronous_replication" => {
                    finding.severity = Severity::Note;
                    "replication is asynchronous, so a failover can lose recent values, claims of jobs \
                     and locks of other libraries; Leasehold's holders restore theirs"
                }
                _ => continue,
            };
            why.clone_into(&mut finding.why);
        }
    }

    pub(super) fn finding(
        self,
        client: Protection,
        masters: &[&ServerInfo],
        timeout: Option<&FailureTimeout<'_>>,
        (supports_grace, lacks_wait): (bool, bool),
    ) -> Finding {
        let has_replicas = masters
            .iter()
            .any(|it| it.replica_entries().next().is_some());
        let covered = match self {
            _ if !has_replicas => "a restart, a flush and eviction",
            Self::Partitions => "a restart, a flush, eviction, a failover and a partition",
            _ => "a restart, a flush, eviction and a failover",
        };
        let seen = format!("by default, locks stay exclusive through {covered}");
        let (uncovered, fix) = match self {
            _ if !has_replicas => ("a holder that is cut off while its server loses data", None),
            Self::Partitions => ("a holder that is cut off while its server loses data", None),
            Self::FewSentinels => (
                "a partition, because the URL omits a sentinel or has fewer than three",
                Some(priced(
                    "run at least three sentinels, and list them all in the URL",
                    "no lock is granted or renewed while a replica and most sentinels are down",
                )),
            ),
            Self::SlowCluster => (
                "a client that starts in a partition, because cluster-node-timeout exceeds 15000 or cannot be read",
                Some(priced(
                    "set cluster-node-timeout to at most 15000 on every node",
                    "a master that stalls for that long is replaced",
                )),
            ),
            Self::Address => (
                "a replaced master that accepts writes while the URL still leads some clients to it",
                supports_grace.then(|| {
                    priced(
                        "if that can happen, give the master exactly two replicas, and check again with \
                         failover_grace=30s in the URL to get the settings that cover it",
                        "each acquire and renewal waits for a replica, and each failover pauses new \
                         locks for the longest lease",
                    )
                }),
            ),
        };
        let without_wait = if has_replicas && lacks_wait {
            "a client that starts just before a crash, because it may not run WAIT, "
        } else {
            ""
        };
        let ttl = match timeout {
            Some(timeout) => format!(
                "a TTL of {}s outlasts a failover",
                timeout.least_ttl_by_default().as_secs()
            ),
            None => format!(
                "a holder with this client's TTL outlasts an outage of {}s",
                ttl::outlasted_secs(client.ttl)
            ),
        };
        let why = format!(
            "new locks then usually pause for 2s, or for up to the longest lease plus 10s if a client \
             does not return; {ttl}; not covered are other libraries, releases before 0.2, {without_wait}and {uncovered}"
        );
        let finding = Finding::new(
            "default_coverage",
            Severity::Note,
            Topic::Failover,
            seen,
            why,
        );
        match fix {
            Some(fix) => finding.with_fix(fix),
            None => finding,
        }
    }
}
