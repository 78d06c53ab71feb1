//! Checks whether the servers behind a URL are configured safely for locks.
//!
//! Each server gets its own connection, so that servers a client would reject, such as replicas,
//! can be diagnosed too. A rejected command becomes a finding and does not abort the other checks.
//! The engine's live check then tests whether locks work through a client.

mod acl;
mod coverage;
mod exclusion;
mod format;
mod grace;
mod nodes;
mod probe;
mod protection;
mod replication;
mod roster;
mod scripts;
mod sentinel;
mod shard;
mod storage;
mod ttl;
mod write_limit;

use std::sync::Arc;
use std::time::Duration;

use super::address::Address;
use super::connect::dial::Endpoint;
use super::connect::settings::Settings;
use super::pubsub_mode::PubSubMode;
use super::slots::{SLOTS, Slots, slot_of};
use super::topology::cluster;
use super::topology::url::Servers;
use crate::error::{Error, Refusal, Result};
use crate::model::{ClientId, Examined, Finding, Name, Severity, Topic};
use crate::store::join::join_all;
use crate::store::redis::connect::probe::{ProbeConnection, query_any};
use crate::store::redis::io::codec::Pushes;
use crate::store::url::StoreUrl;

use acl::{Access, AclProbe};
use coverage::Coverage;
use format::{pluralize, unseen};
use grace::Protection;
use probe::{Role, ServerInfo, most_relevant_error};
use protection::{Deployment, GraceSupport};
use replication::Discovery;
use roster::Detection;
use scripts::Race;
use ttl::FailureTimeout;

/// The severity and impact of a server being unreachable.
type Impact = (Severity, &'static str);

/// A master, which clients need now.
const CURRENT_MASTER: Impact = (Severity::Error, "locks on this master cannot be acquired");
/// A server that clients need after a failover.
const FAILOVER_CANDIDATE: Impact = (
    Severity::Warning,
    "this client cannot acquire locks while this server is the master",
);
/// A replica that is not in the host list, so clients never connect to it.
const UNLISTED_REPLICA: Impact = (
    Severity::Note,
    "this replica was not checked; it is not in the URL, so the client does not use it",
);

/// With fewer masters, no majority remains when one fails.
const MIN_MASTERS: usize = 3;
/// How many names are generated to find one in a given master's slots.
const MAX_NAME_ATTEMPTS: u32 = 1000;

/// Diagnoses the servers behind a URL.
#[derive(Clone)]
pub(super) struct Doctor {
    url: StoreUrl,
    servers: Arc<Servers>,
    skips_tls_verification: bool,
    restores_locks: bool,
    protection: Protection,
}

impl Doctor {
    pub(super) fn new(url: &StoreUrl, settings: &Settings) -> Result<Self> {
        let servers = Servers::new(url, settings)?;
        Ok(Self {
            protection: Protection {
                longest_lease: settings.failover_grace.as_ref().map(|it| it.longest_lease),
                ttl: settings.default_ttl,
                has_sentinels: matches!(servers, Servers::Sentinel(_)),
                replicas: settings.replicas,
            },
            url: url.clone(),
            servers: Arc::new(servers),
            skips_tls_verification: settings.tls.is_insecure(),
            restores_locks: settings.roster.is_some(),
        })
    }

    /// Describes the client's failover grace, if it has one.
    pub(super) fn grace_coverage(&self, remaining: Option<Duration>) -> Option<Finding> {
        let coverage = || grace::coverage(self.protection, remaining);
        self.protection.has_grace().then(coverage)
    }

    /// Checks every server, for a client whose lock names start with `prefix`.
    ///
    /// Fails if no server is reachable.
    pub(super) async fn examine(&self, prefix: &str) -> Result<Vec<Examined>> {
        let mut diagnosis = Diagnosis {
            prefix,
            restores_locks: self.restores_locks,
            replicas_per_era: self.protection.replicas_per_era() as usize,
            slots: None,
            probed: vec![],
            failed: vec![],
        };
        let (mut sentinel_timeout, mut complete_url) = (None, Some(self.url.clone()));
        let (discovery, summary) = match &*self.servers {
            Servers::Listed(servers) => {
                diagnosis
                    .probe_all(servers.clone(), FAILOVER_CANDIDATE)
                    .await?;
                (Discovery::Listed, None)
            }
            Servers::Sentinel(group) => {
                let checked = sentinel::check(group, &self.url).await?;
                (sentinel_timeout, complete_url) = (checked.timeout, checked.complete_url);
                diagnosis
                    .probe_all(vec![checked.master], CURRENT_MASTER)
                    .await?;
                (Discovery::Reported, Some(checked.summary))
            }
            Servers::Cluster(seeds) => {
                let summary = diagnosis.probe_cluster(seeds).await?;
                (Discovery::Reported, Some(summary))
            }
        };
        if diagnosis.probed.is_empty() && summary.is_none() {
            return Err(most_relevant_error(
                diagnosis.failed.into_iter().map(|(_, error, _)| error),
            ));
        }
        diagnosis.probe_replicas(discovery).await?;
        let reports = summary.into_iter().chain(diagnosis.reports(discovery));
        let mut reports: Vec<_> = reports.collect();
        let mut detections = diagnosis.probed.iter().filter_map(|it| it.detection);
        let nodes = Vec::from_iter(diagnosis.infos());
        let mut default = None;
        if self.restores_locks && detections.all(|it| it == Detection::Everything) {
            roster::adapt_findings(&mut reports);
            default = self.default_coverage(&nodes, complete_url.as_ref());
        }
        match default {
            Some(default) => default.adapt_findings(&mut reports),
            None => grace::adapt_findings(&mut reports, self.protection),
        }
        let timeout = sentinel_timeout.or_else(|| FailureTimeout::of_cluster(&nodes));
        let timeout = timeout.as_ref();
        let deployment = Deployment {
            has_added_sentinels: complete_url.as_ref() != Some(&self.url),
            url: complete_url,
            masters: diagnosis.masters(),
            nodes: &nodes,
            timeout,
        };
        let advice = deployment.findings(self.protection, default, &reports);
        if let Some(first) = reports.first_mut() {
            first.extend(self.skips_tls_verification.then(unverified_tls));
            first.extend(grace::missing_run_id(self.protection, &nodes));
            first.extend(timeout.map(|timeout| timeout.finding(self.protection, &nodes)));
            first.extend(advice);
        }
        Ok(reports)
    }

    /// Returns `None` for a client with a failover grace.
    fn default_coverage(
        &self,
        nodes: &[&ServerInfo],
        complete_url: Option<&StoreUrl>,
    ) -> Option<Coverage> {
        let sentinels = match &*self.servers {
            Servers::Sentinel(_) if complete_url != Some(&self.url) => Some(0),
            Servers::Sentinel(group) => Some(group.sentinels.len()),
            Servers::Listed(_) | Servers::Cluster(_) => None,
        };
        (!self.protection.has_grace()).then(|| Coverage::new(sentinels, nodes))
    }
}

/// Everything that was collected from one reachable server.
struct ProbedServer {
    info: ServerInfo,
    probe: AclProbe,
    access: Access,
    /// `None` if the race was not attempted.
    race: Option<Race>,
    /// `None` unless the server stores locks.
    grace: Option<GraceSupport>,
    /// `None` unless the server stores locks, and the client restores them.
    detection: Option<Detection>,
}

impl ProbedServer {
    /// Runs all probes. Writes only one temporary key, and deletes it again.
    async fn collect(
        server: &Endpoint,
        probe: AclProbe,
        prefix: &str,
        restores_locks: bool,
    ) -> Result<Self> {
        let query = |connection| async move {
            let info = ServerInfo::collect(&connection, server.clone()).await?;
            Ok((connection, info))
        };
        let is_usable = |(_, info): &(_, ServerInfo)| !matches!(info.role, Role::Replica(_));
        let (connection, info) = query_any(server, Pushes::Ignored, query, is_usable).await?;
        let server = &connection.pin(server);
        let stores_locks = !matches!(info.role, Role::Replica(_)) && !probe.has_no_slots;
        let (mut grace, mut detection) = (None, None);
        if stores_locks && restores_locks {
            detection = Detection::probe(&connection, &info, prefix).await?;
        }
        if stores_locks {
            grace = GraceSupport::probe(&connection, &info, prefix).await?;
        }
        let mut access = Access::probe(&connection, &probe).await?;
        if info.is_envoy {
            access.record_unusable("scan", "Envoy may send it to only some of its shards");
        }
        drop(connection);
        let connect = || ProbeConnection::connect(server, Pushes::Ignored);
        let race = match access.write_script_mode().filter(|_| stores_locks) {
            Some(mode) => Some(scripts::race(connect, mode, probe.name.as_str()).await),
            None => None,
        };
        Ok(Self {
            info,
            probe,
            access,
            race,
            grace,
            detection,
        })
    }

    /// Returns the findings for this server, which is one of `all`.
    fn findings(&self, all: &[&ServerInfo], discovery: Discovery, prefix: &str) -> Vec<Finding> {
        let (info, has_no_slots) = (&self.info, self.probe.has_no_slots);
        if info.is_sentinel() {
            return vec![sentinel_as_server()];
        }
        let mut findings = exclusion::findings(info, self.race.as_ref());
        findings.extend(storage::findings(info, self.access.write_error.as_deref()));
        findings.extend(self.detection.and_then(|it| it.finding(prefix)));
        findings.extend(replication::findings(info, all, discovery, has_no_slots));
        findings.extend(self.access.findings(&self.probe));
        findings.extend(skipped_checks(info, &self.access, discovery));
        findings
    }
}

/// The results of one run so far.
struct Diagnosis<'a> {
    prefix: &'a str,
    restores_locks: bool,
    replicas_per_era: usize,
    /// The slot map and pub/sub mode, if the servers form a cluster.
    slots: Option<(Slots, PubSubMode)>,
    probed: Vec<ProbedServer>,
    failed: Vec<(Endpoint, Error, Impact)>,
}

impl Diagnosis<'_> {
    /// Probes `servers` concurrently, and records the results in the given order.
    async fn probe_all(&mut self, servers: Vec<Endpoint>, impact: Impact) -> Result<()> {
        let mut probes = vec![];
        for server in &servers {
            probes.push(ProbedServer::collect(
                server,
                self.acl_probe(server)?,
                self.prefix,
                self.restores_locks,
            ));
        }
        let results = join_all(probes).await;
        for (server, result) in servers.into_iter().zip(results) {
            match result {
                Ok(probed) if !self.is_duplicate(&probed.info) => self.probed.push(probed),
                Ok(_) => {}
                Err(error) => self.failed.push((server, error, impact)),
            }
        }
        Ok(())
    }

    /// Probes every node, and returns the report on the cluster as a whole.
    async fn probe_cluster(&mut self, seeds: &[Endpoint]) -> Result<Examined> {
        let (slots, kind) = cluster::discover(seeds.to_vec()).await?;
        let summary = check_cluster(&slots, kind);
        let template = seeds
            .first()
            .ok_or_else(|| Error::invalid(&["url"], "the cluster URL has no host"))?;
        let all = slots.known.iter();
        let (masters, replicas): (Vec<_>, Vec<_>) =
            all.partition(|address| slots.servers().contains(address));
        let at = |addresses: Vec<&Address>| -> Result<Vec<_>> {
            addresses
                .into_iter()
                .map(|address| template.at(address))
                .collect()
        };
        let (masters, replicas) = (at(masters)?, at(replicas)?);
        self.slots = Some((slots, kind));
        self.probe_all(masters, CURRENT_MASTER).await?;
        self.probe_all(replicas, FAILOVER_CANDIDATE).await?;
        Ok(summary)
    }

    /// Returns the masters that store locks.
    fn masters(&self) -> Vec<(&ServerInfo, GraceSupport)> {
        let probed = self.probed.iter();
        probed
            .filter_map(|it| Some((&it.info, it.grace?)))
            .collect()
    }

    fn infos(&self) -> impl Iterator<Item = &ServerInfo> {
        self.probed.iter().map(|probed| &probed.info)
    }

    /// Returns `true` if this server was already probed, possibly at another address.
    fn is_duplicate(&self, info: &ServerInfo) -> bool {
        let id = info.field("run_id");
        id.is_some() && self.infos().any(|known| known.field("run_id") == id)
    }

    /// Probes the replicas that the masters report, since a failover may promote any of them.
    async fn probe_replicas(&mut self, discovery: Discovery) -> Result<()> {
        let mut pending: Vec<Endpoint> = vec![];
        for master in self.infos() {
            let Role::Master(Some(replicas)) = &master.role else {
                continue;
            };
            for replica in replicas {
                let replica = master.server.at(replica)?;
                let probed = self.infos().map(|info| &info.server);
                let mut known = probed.chain(self.failed.iter().map(|(server, ..)| server));
                if !known.any(|known| known.is_at(&replica)) {
                    pending.push(replica);
                }
            }
        }
        let impact = if discovery == Discovery::Listed {
            UNLISTED_REPLICA
        } else {
            FAILOVER_CANDIDATE
        };
        self.probe_all(pending, impact).await
    }

    /// Builds the ACL probe for `server`, with an unused name in one of its slots.
    fn acl_probe(&self, server: &Endpoint) -> Result<AclProbe> {
        let id = ClientId::random();
        let name = |index| {
            let name = id.hold(index);
            Name::new(&format!(
                "{}leasehold-doctor-{}",
                self.prefix,
                name.as_str()
            ))
        };
        // With an address map, the advertised address differs from the one that is dialled.
        let slots = self.slots.as_ref().map(|(slots, _)| slots);
        let advertised = slots.map(|slots| {
            let mut all = slots.servers().into_iter();
            all.find(|advertised| {
                server
                    .at(advertised)
                    .is_ok_and(|advertised| advertised.is_at(server))
            })
        });
        let is_local = |name: &Name| {
            let owner = slots.map(|slots| slots.server(slot_of(name.as_str())));
            owner == advertised
        };
        let mut names = (0..MAX_NAME_ATTEMPTS).flat_map(|index| name(index.into()));
        Ok(AclProbe {
            name: match names.find(is_local) {
                Some(name) => name,
                None => name(0)?,
            },
            wildcard: Name::new(&format!("{}*", self.prefix))?,
            kind: self
                .slots
                .as_ref()
                .map_or(PubSubMode::Global, |(_, kind)| *kind),
            in_cluster: self.slots.is_some(),
            has_no_slots: advertised == Some(None),
        })
    }

    /// Returns one report per server.
    fn reports(&self, discovery: Discovery) -> impl Iterator<Item = Examined> {
        let all: Vec<_> = self.infos().collect();
        let probed = self.probed.iter().map(move |probed| {
            let (info, mut findings) =
                (&probed.info, probed.findings(&all, discovery, self.prefix));
            if self.replicas_per_era > 0 && !(info.is_master() && probed.probe.has_no_slots) {
                shard::adapt_findings(&mut findings, info, &all, self.replicas_per_era);
            }
            Examined {
                is_replica: matches!(info.role, Role::Replica(_)),
                ..Examined::new(info.server.to_string(), info.description(), findings)
            }
        });
        let failed = self.failed.iter().map(|(server, error, (severity, why))| {
            let finding = Finding::new(
                "unreachable",
                *severity,
                Topic::Reach,
                error.to_string(),
                *why,
            );
            let mut findings = vec![finding.with_fix(connection_fix(error))];
            if self.replicas_per_era > 0 && !matches!(error, Error::Refused(_)) {
                findings.push(shard::missing_node());
            }
            Examined::new(server.to_string(), "not checked", findings)
        });
        probed.chain(failed)
    }
}

/// Returns the fix for a server that could not be checked because of `error`.
fn connection_fix(error: &Error) -> &'static str {
    match error {
        Error::Refused(Refusal::Auth(_)) => {
            "configure the URL's user and password on this server; ACLs are not replicated"
        }
        Error::Refused(Refusal::Tls(_)) => {
            "check this server's certificate; set a private CA with `ca_certificate`, and a \
             client certificate with `client_certificate`"
        }
        _ => {
            "check that the server is running and reachable from this host; if it announces an \
             address behind NAT, use `map_addresses`"
        }
    }
}

fn unverified_tls() -> Finding {
    let seen = "TLS certificate verification is disabled";
    let why = "anyone who can intercept the connection can read the password and grant locks";
    Finding::new("unverified_tls", Severity::Warning, Topic::Tls, seen, why).with_fix(
        "turn off the insecure option, and trust the server's certificate or its CA with \
         `ca_certificate`",
    )
}

fn sentinel_as_server() -> Finding {
    let seen = "the server is a sentinel, but the URL is for a standalone server";
    let why = "a sentinel stores no locks";
    let finding = Finding::new(
        "sentinel_as_server",
        Severity::Error,
        Topic::Role,
        seen,
        why,
    )
    .predicted();
    finding.with_fix("use a redis-sentinel://host:port/SERVICE URL")
}

/// Reports the commands that the server rejected, and the values that it did not report.
fn skipped_checks(info: &ServerInfo, access: &Access, discovery: Discovery) -> Option<Finding> {
    let mut commands = info.rejected_commands.clone();
    commands.extend(
        access
            .is_script_only
            .then_some("data commands outside scripts"),
    );
    let mut unknown = storage::unknown_values(info);
    unknown.extend(replication::unknown_values(info, discovery));
    let mut seen = vec![];
    if info.is_envoy {
        seen.push("the server is Envoy, which may report on only some of its shards".to_owned());
    }
    if !commands.is_empty() {
        seen.push(format!("the server rejected {}", commands.join(", ")));
    }
    if !unknown.is_empty() {
        seen.push(format!("these values are unknown: {}", unknown.join(", ")));
    }
    if seen.is_empty() {
        return None;
    }
    let safe_settings = [
        ("maxmemory-policy", "noeviction"),
        ("appendonly", "yes"),
        ("appendfsync", "always"),
    ];
    let to_confirm: Vec<_> = safe_settings
        .iter()
        .filter(|(setting, _)| unknown.contains(setting))
        .map(|(setting, value)| format!("{setting} is {value}"))
        .collect();
    let mut fix = if info.is_envoy {
        "check each server behind Envoy directly"
    } else if commands.is_empty() {
        "check again without any proxy, or consult the server's documentation"
    } else {
        "check again without any proxy, as a user who may run these commands"
    }
    .to_owned();
    if !to_confirm.is_empty() && !info.is_envoy {
        fix = format!(
            "confirm in the provider's console or parameter group that {}; or {fix}",
            to_confirm.join(" and ")
        );
    }
    Some(unseen(seen.join("; ")).with_fix(fix))
}

/// Checks the cluster as a whole.
fn check_cluster(slots: &Slots, kind: PubSubMode) -> Examined {
    let mut findings = vec![];
    let unassigned = (0..SLOTS)
        .filter(|slot| slots.server(*slot).is_none())
        .count();
    if unassigned > 0 {
        let seen = format!("no master is assigned to {unassigned} of {SLOTS} hash slots");
        let why = "locks in these slots cannot be acquired; with cluster-require-full-coverage \
                   yes, no lock can";
        let finding = Finding::new("unassigned_slots", Severity::Error, Topic::Slots, seen, why);
        findings.push(finding.with_costly_fix(
            "if their master cannot return, assign the slots with redis-cli --cluster fix, or \
             run CLUSTER ADDSLOTS on the master that should serve them",
            "the keys and locks that it had in those slots are lost",
        ));
    }
    let masters = slots.servers().len();
    if masters < MIN_MASTERS {
        let seen = format!(
            "the cluster has {} with slots",
            pluralize(masters, "master")
        );
        let why = "if a master fails, no majority of masters remains to promote a replica";
        let finding = Finding::new(
            "too_few_masters",
            Severity::Warning,
            Topic::Slots,
            seen,
            why,
        );
        findings.push(finding.with_costly_fix(
            "distribute the slots over at least three masters",
            "more servers, and requests for a slot can be delayed while its keys move",
        ));
    }
    if kind == PubSubMode::Global {
        let seen = "sharded pub/sub is unavailable: the cluster rejected PUBSUB SHARDNUMSUB";
        let why = "every release notification is broadcast to all nodes of the cluster";
        let finding = Finding::new(
            "no_sharded_pubsub",
            Severity::Note,
            Topic::Announcements,
            seen,
            why,
        );
        let fix = "use Redis 7.0 or later, or Valkey, and grant the user +pubsub|shardnumsub";
        findings.push(finding.with_costly_fix(fix, "an upgrade restarts every node"));
    }
    let what = format!(
        "{}, {} with slots",
        pluralize(slots.known.len(), "node"),
        pluralize(masters, "master")
    );
    Examined::new("the cluster".to_owned(), what, findings)
}
