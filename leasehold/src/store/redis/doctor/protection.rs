//! Works out the URL with a failover grace for a deployment, and what that costs.

use std::time::Duration;

use super::coverage::Coverage;
use super::format::settings_fix;
use super::grace::Protection;
use super::nodes::Shard;
use super::probe::{Role, ServerInfo};
use super::storage;
use super::ttl::{self, FailureTimeout};
use crate::error::Result;
use crate::model::finding::priced;
use crate::model::grace::GraceSetting;
use crate::model::grace::{SLACK, marker_key};
use crate::model::{Examined, Finding, Severity, Topic, Ttl};
use crate::store::redis::connect::identity::{Identity, Introduction};
use crate::store::redis::connect::probe::ProbeConnection;
use crate::store::redis::grace::marker;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Value, cmd};
use crate::store::redis::wait;
use crate::store::url::{self, StoreUrl};

/// What one master shows about the failover grace.
#[derive(Clone, Copy, Default)]
pub(super) struct GraceSupport {
    works: bool,
    /// A client with the setting has written its marker.
    is_in_use: bool,
    /// The user may run `WAIT`.
    has_wait: bool,
}

impl GraceSupport {
    /// Runs the checks of a client with the setting, but starts no era. Returns `None` for a cluster node
    /// without a slot for the marker, for example if the prefix has a hash tag of another node.
    pub(super) async fn probe(
        connection: &ProbeConnection,
        server: &ServerInfo,
        prefix: &str,
    ) -> Result<Option<Self>> {
        let dialect = connection.dialect();
        let replies = connection
            .send_pipeline(&Introduction::request(dialect))
            .await?;
        let introduction = Introduction::parse(dialect, &mut replies.into_iter());
        if !introduction.is_ok_and(|it| it.identity() == Identity::Server && !it.is_garnet()) {
            return Ok(Some(Self::default()));
        }
        let key = if server.is_cluster_node() {
            let nodes = connection.send(&cmd(&["CLUSTER", "NODES"])).await?;
            marker::key_in_cluster(marker_key(prefix), &string(&nodes))
        } else {
            Some(marker_key(prefix))
        };
        let Some(key) = key else {
            return Ok(None);
        };
        let eras = connection.send_pipeline(&marker::trial(&key)).await?;
        let id = connection.send(&cmd(&["HGET", &key, "replid"])).await?;
        let mut has_wait = false;
        if server.replica_entries().next().is_some() {
            let count = connection.send(&wait::command(1, Duration::ZERO)).await?;
            has_wait = matches!(count, Value::Int(_));
        }
        Ok(Some(Self {
            works: eras.iter().any(|era| matches!(era, Value::Array(_))),
            is_in_use: matches!(id, Value::Bytes(_)),
            has_wait,
        }))
    }
}

/// What `doctor` has seen of a deployment.
pub(super) struct Deployment<'a> {
    /// The client's URL, with every sentinel that is known. `None` if those are too few for a grace.
    pub(super) url: Option<StoreUrl>,
    pub(super) has_added_sentinels: bool,
    /// The masters that store locks.
    pub(super) masters: Vec<(&'a ServerInfo, GraceSupport)>,
    pub(super) nodes: &'a [&'a ServerInfo],
    pub(super) timeout: Option<&'a FailureTimeout<'a>>,
}

impl Deployment<'_> {
    /// Returns the advice that follows the other `reports`.
    /// `default` is set if the default protection applies in full.
    pub(super) fn findings(
        &self,
        client: Protection,
        default: Option<Coverage>,
        reports: &[Examined],
    ) -> Vec<Finding> {
        let supports = || self.masters.iter().map(|(_, support)| support);
        let has = |topic| {
            reports
                .iter()
                .flat_map(|it| &it.findings)
                .any(|it| it.topic == topic)
        };
        let may_lose_locks = self.masters.iter().any(|(master, _)| {
            !storage::is_known_to_be_durable(master) || master.role == Role::Master(None)
        });
        let is_in_use = supports().any(|it| it.is_in_use);
        // One server that keeps every write needs no protection, unless it hides that.
        let is_useful = has(Topic::Failover) || may_lose_locks || client.has_grace() || is_in_use;
        let works = !self.masters.is_empty() && supports().all(|it| it.works) && !has(Topic::Role);
        if let Some(default) = default.filter(|_| is_useful && !is_in_use) {
            let masters = Vec::from_iter(self.masters.iter().map(|(master, _)| *master));
            let lacks_wait = !supports().any(|it| it.has_wait);
            return vec![default.finding(client, &masters, self.timeout, (works, lacks_wait))];
        }
        let Some(url) = self.url.as_ref().filter(|_| is_useful && works) else {
            return vec![];
        };
        let is_missing = is_in_use && !client.has_grace();
        let mut findings = Vec::from_iter(is_missing.then(missing_setting));
        findings.extend(check_default_ttl(client));
        findings.push(self.advise_url(url, client, is_in_use));
        findings.extend(self.check_backlog());
        findings
    }

    fn advise_url(&self, url: &StoreUrl, client: Protection, is_in_use: bool) -> Finding {
        let has_three_nodes = |(master, support): &(&ServerInfo, GraceSupport)| {
            let shard = Shard::of(master, self.nodes);
            support.has_wait && shard.replicas() == 2 && shard.links().len() == 2
        };
        let is_three_nodes = !client.has_sentinels && self.masters.iter().all(has_three_nodes);
        let least = self
            .timeout
            .map_or(Duration::ZERO, FailureTimeout::least_ttl);
        // A longer setting may cover the leases of other clients.
        let lock_ttl = least.max(client.ttl).max(Ttl::DEFAULT.as_duration());
        let grace = lock_ttl.max(client.longest_lease.unwrap_or_default());
        let url = url.with_protection(url::Protection {
            failover_grace: Some(GraceSetting::Explicit(grace)),
            lock_ttl: Some(lock_ttl),
            replicas: Some(client.replicas.max(is_three_nodes.into())).filter(|&count| count > 0),
        });
        // A shell would end the URL at an `&`, and the parser ignores the quotation marks.
        let seen = format!("the URL with protection is '{url}'");
        let why = self.describe(client, is_three_nodes, grace, lock_ttl);
        let steps = match client.longest_lease {
            None if is_in_use => {
                "do not deploy it without comparing it with the URL of the other clients, whose \
                 failover_grace and lock_ttl may have to be longer"
            }
            None => {
                "if two holders would do harm, raise its failover_grace to your longest lease and \
                 check again with it, which starts the first grace; once that has ended, give the \
                 URL to every client"
            }
            Some(own) if own < grace => {
                "a shorter failover_grace is safe too if it covers every lease, but its holders \
                 outlast less; to change, first raise only failover_grace in every client"
            }
            Some(_) => "once the first grace has ended, give every client these settings",
        };
        Finding::new("protected_url", Severity::Note, Topic::Failover, seen, why).with_fix(steps)
    }

    /// Says what the settings cover, and what they cost.
    fn describe(
        &self,
        client: Protection,
        is_three_nodes: bool,
        grace: Duration,
        lock_ttl: Duration,
    ) -> String {
        let covered = if client.has_sentinels || is_three_nodes {
            "a restart, a flush and a failover"
        } else {
            "a restart and a flush, but through a failover only if the old master stops"
        };
        let pause = (grace + SLACK).as_secs();
        let crash = match self.timeout {
            Some(timeout) => format!("about {}s", pause + timeout.failover_secs()),
            None => format!("{pause}s more than the outage"),
        };
        let mut parts = vec![
            format!("locks then stay exclusive through {covered}"),
            format!("new locks pause for {pause}s at first use and after a planned failover"),
            format!("after a crash, they pause for {crash}"),
            format!(
                "a holder outlasts an outage of {}s",
                ttl::outlasted_secs(lock_ttl)
            ),
            format!("a lease above {}s is an error", grace.as_secs()),
        ];
        if is_three_nodes {
            let replicas = "each acquire and renewal waits for a replica, and an outage lasts \
                            until one has resynchronized";
            parts.push(replicas.to_owned());
        }
        if self.has_added_sentinels {
            let added = "the URL adds sentinels at the addresses that they announce, so replace \
                         any that is not a stable name";
            parts.push(added.to_owned());
        }
        parts.join("; ")
    }

    fn check_backlog(&self) -> Option<Finding> {
        let masters = self.masters.iter().map(|(master, _)| master);
        let mut alone = masters.filter(|master| master.replica_entries().next().is_none());
        let (node, ttl) = alone.find_map(|node| {
            let ttl = node.setting("repl-backlog-ttl").filter(|ttl| *ttl != "0")?;
            Some((node, ttl))
        })?;
        let seen = format!("repl-backlog-ttl is {ttl}");
        let why = "a master without replicas changes its replication ID when a backup with \
                   redis-cli --rdb begins, and again after that many seconds; with a failover \
                   grace, each change pauses all locks";
        let fix = settings_fix(node, &[("repl-backlog-ttl", "0")]);
        Some(Finding::new("backlog_ttl", Severity::Note, Topic::Failover, seen, why).with_fix(priced(
            &fix,
            "a server never frees its replication backlog, and its first backup still causes a pause",
        )))
    }
}

fn check_default_ttl(client: Protection) -> Option<Finding> {
    let grace = client.longest_lease.filter(|&grace| grace < client.ttl)?;
    let seen = format!(
        "the default TTL ({:?}) exceeds `failover_grace` ({grace:?}), so locks with that TTL fail",
        client.ttl
    );
    let why = "only a lock with a shorter TTL of its own can be acquired";
    let fixes = [
        priced(
            "raise `failover_grace` to that TTL in every client",
            "each grace lasts longer",
        ),
        priced(
            "set lock_ttl in the URL to at most the grace",
            "holders outlast only a shorter outage",
        ),
    ];
    Some(
        Finding::new(
            "ttl_exceeds_grace",
            Severity::Note,
            Topic::Failover,
            seen,
            why,
        )
        .with_fix(fixes.join("; or ")),
    )
}

fn missing_setting() -> Finding {
    let seen = "a client has used a failover grace with this prefix, but these settings lack it";
    let why = "a client with these settings acquires locks during a grace, although a former \
               holder may still have them";
    Finding::new("grace_not_set", Severity::Note, Topic::Failover, seen, why).with_fix(priced(
        "if other clients still have that setting, use their URL",
        "this client then pauses with them",
    ))
}
