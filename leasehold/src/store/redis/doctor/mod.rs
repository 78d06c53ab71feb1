//! Checks whether the servers behind a URL are configured safely for locks.
//!
//! Each server gets its own connection, so that servers a client would reject, such as replicas,
//! can be diagnosed too. A rejected command becomes a finding and does not abort the other checks.

mod acl;
mod needs;
mod probe;
mod replication;
mod sentinel;
mod storage;
mod talk;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::Settings;
use super::cluster;
use super::dial::{Address, Endpoint};
use super::pubsub::Kind;
use super::slots::{SLOTS, Slots, slot_of};
use super::url::Servers;
use crate::error::{Error, Refusal, Result};
use crate::model::{ClientId, Examined, Finding, Name, Severity, Topic};
use crate::store::url::StoreUrl;

use acl::Trial;
use probe::{Role, Visit};

/// The severity and impact of a server being unreachable.
type Missing = (Severity, &'static str);

/// A master, which clients need now.
const NEEDED: Missing = (Severity::Error, "locks on this master cannot be acquired");
/// A server that clients need after a failover.
const NEXT: Missing = (
    Severity::Warning,
    "this client cannot acquire locks while this server is the master",
);
/// A replica that is not in the host list, so clients never connect to it.
const UNNAMED: Missing = (
    Severity::Note,
    "this replica was not checked; it is not in the URL, so the client does not use it",
);

/// With fewer masters, the others are no majority when one fails.
const MASTERS: usize = 3;
/// So many names are tried until one belongs to a server.
const NAMES: u32 = 1000;

/// How clients find the master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    /// It stands in the URL.
    Listed,
    /// Others say it.
    Told,
}

/// What a URL leads to, to be looked at.
#[derive(Clone, Debug)]
pub(super) struct Examiner {
    servers: Arc<Servers>,
    limit: Duration,
}

impl Examiner {
    pub(super) fn new(url: &StoreUrl, settings: &Settings) -> Result<Self> {
        Ok(Self {
            servers: Arc::new(Servers::new(url, settings)?),
            limit: settings.response_timeout,
        })
    }

    /// Looks at every server there is, for a client whose names begin with `prefix`.
    ///
    /// An error if none can be reached.
    pub(super) async fn examine(&self, prefix: &str) -> Result<Vec<Examined>> {
        let mut round = Round {
            prefix,
            limit: self.limit,
            slots: None,
            visits: vec![],
            missed: vec![],
        };
        let (way, about) = match &*self.servers {
            Servers::Listed(servers) => {
                round.visit(servers.clone(), NEXT).await?;
                (Way::Listed, None)
            }
            Servers::Watched(group) => {
                let (about, master) = sentinel::ask(group, self.limit).await?;
                round.visit(vec![master], NEEDED).await?;
                (Way::Told, Some(about))
            }
            Servers::Cluster(seeds) => {
                let (slots, kind) = cluster::look(seeds.clone(), self.limit).await?;
                let about = cluster_itself(&slots, kind);
                let template = seeds
                    .first()
                    .ok_or_else(|| Error::config("the cluster URL has no host"))?;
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
                round.slots = Some((slots, kind));
                round.visit(masters, NEEDED).await?;
                round.visit(replicas, NEXT).await?;
                (Way::Told, Some(about))
            }
        };
        if round.visits.is_empty() && about.is_none() {
            return Err(worst(round.missed.into_iter().map(|(_, error, _)| error)));
        }
        round.follow(way).await?;
        Ok(about.into_iter().chain(round.told(way)).collect())
    }
}

/// The error that says most: what does not pass by itself.
fn worst(errors: impl Iterator<Item = Error>) -> Error {
    let worst = errors.min_by_key(Error::is_retryable);
    worst.unwrap_or_else(|| Error::unavailable("found no server to check"))
}

/// The servers that were looked at so far.
struct Round<'a> {
    prefix: &'a str,
    limit: Duration,
    /// In a cluster, who has which slots, and how releases are announced.
    slots: Option<(Slots, Kind)>,
    visits: Vec<Visit>,
    missed: Vec<(Endpoint, Error, Missing)>,
}

impl Round<'_> {
    /// Looks at all of these at a time. They are told in this order.
    async fn visit(&mut self, servers: Vec<Endpoint>, missing: Missing) -> Result<()> {
        let mut visits = JoinSet::new();
        for (number, server) in servers.into_iter().enumerate() {
            let (trial, limit) = (self.trial(&server)?, self.limit);
            visits.spawn(async move {
                let visit = Visit::pay(server.clone(), trial, limit).await;
                (number, visit.map_err(|error| (server, error)))
            });
        }
        let mut done = vec![];
        while let Some(visit) = visits.join_next().await {
            done.push(visit.map_err(|ended| Error::unavailable(ended.to_string()))?);
        }
        done.sort_by_key(|(number, _)| *number);
        for (_, visit) in done {
            match visit {
                Ok(visit) if !self.knows(&visit) => self.visits.push(visit),
                Ok(_) => {}
                Err((server, error)) => self.missed.push((server, error, missing)),
            }
        }
        Ok(())
    }

    /// Whether it is one of those that were looked at, under another name.
    fn knows(&self, visit: &Visit) -> bool {
        let id = visit.info("run_id");
        id.is_some() && self.visits.iter().any(|known| known.info("run_id") == id)
    }

    /// Looks at the replicas, too: any may take over.
    async fn follow(&mut self, way: Way) -> Result<()> {
        let mut more: Vec<Endpoint> = vec![];
        for master in &self.visits {
            let Role::Master(replicas) = &master.role else {
                continue;
            };
            for replica in replicas {
                let replica = master.server.at(replica)?;
                let visited = self.visits.iter().map(|visit| &visit.server);
                let mut known = visited.chain(self.missed.iter().map(|(server, ..)| server));
                if !known.any(|known| known.is_at(&replica)) {
                    more.push(replica);
                }
            }
        }
        let missing = if way == Way::Listed { UNNAMED } else { NEXT };
        self.visit(more, missing).await
    }

    /// What is tried at a server, with a name that nobody uses and whose slot it has.
    fn trial(&self, server: &Endpoint) -> Result<Trial> {
        let id = ClientId::random();
        let name = |number| {
            let name = id.hold(number);
            Name::new(&format!(
                "{}leasehold-doctor-{}",
                self.prefix,
                name.as_str()
            ))
        };
        // Where it says that it is, which may be elsewhere than where it is reached.
        let slots = self.slots.as_ref().map(|(slots, _)| slots);
        let said = slots.map(|slots| {
            let mut all = slots.servers().into_iter();
            all.find(|said| server.at(said).is_ok_and(|said| said.is_at(server)))
        });
        let is_here = |name: &Name| {
            let has = slots.map(|slots| slots.server(slot_of(name.as_str())));
            has == said
        };
        let mut names = (0..NAMES).flat_map(|number| name(number.into()));
        Ok(Trial {
            name: match names.find(is_here) {
                Some(name) => name,
                None => name(0)?,
            },
            all: Name::new(&format!("{}*", self.prefix))?,
            kind: self.slots.as_ref().map_or(Kind::Global, |(_, kind)| *kind),
            in_cluster: self.slots.is_some(),
            is_idle: said == Some(None),
        })
    }

    /// What was found of each.
    fn told(&self, way: Way) -> impl Iterator<Item = Examined> {
        let visits = self.visits.iter().map(move |visit| {
            let mut findings = storage::findings(visit);
            findings.extend(replication::findings(visit, &self.visits, way));
            findings.extend(visit.access.findings(&visit.trial));
            findings.extend(unseen(visit));
            Examined::new(visit.server.to_string(), visit.what(), findings)
        });
        let missed = self.missed.iter().map(|(server, error, (severity, why))| {
            let finding = Finding::new(*severity, Topic::Reach, error.to_string(), *why);
            let finding = finding.cured_by(connection_fix(error));
            Examined::new(server.to_string(), "not checked", vec![finding])
        });
        visits.chain(missed)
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

fn unseen(visit: &Visit) -> Option<Finding> {
    let commands = visit.unseen.join(", ");
    (!commands.is_empty()).then(|| {
        let seen = format!("the server rejected {commands}");
        let why = "some checks were skipped, so this report may be incomplete";
        Finding::new(Severity::Note, Topic::Unseen, seen, why).cured_by(format!(
            "repeat the check as a user who may run {commands}; on managed Redis, review the \
             provider's eviction and persistence settings instead"
        ))
    })
}

/// What the servers of a cluster are together.
fn cluster_itself(slots: &Slots, kind: Kind) -> Examined {
    let mut findings = vec![];
    let free = (0..SLOTS)
        .filter(|slot| slots.server(*slot).is_none())
        .count();
    if free > 0 {
        let seen = format!("no master is assigned to {free} of {SLOTS} hash slots");
        let why = "locks in these slots cannot be acquired; with cluster-require-full-coverage \
                   yes, no lock can";
        let finding = Finding::new(Severity::Error, Topic::Slots, seen, why);
        let fix = "assign the slots with redis-cli --cluster fix or CLUSTER ADDSLOTS";
        findings.push(finding.cured_by(fix));
    }
    let masters = slots.servers().len();
    if masters < MASTERS {
        let seen = format!("the cluster has {} with slots", count(masters, "master"));
        let why = "if a master fails, no majority of masters remains to promote a replica";
        let finding = Finding::new(Severity::Warning, Topic::Slots, seen, why);
        findings.push(finding.cured_by("distribute the slots over at least three masters"));
    }
    if kind == Kind::Global {
        let seen = "sharded pub/sub is unavailable: the cluster rejected PUBSUB SHARDNUMSUB";
        let why = "every release notification is broadcast to all nodes of the cluster";
        let finding = Finding::new(Severity::Note, Topic::Announcements, seen, why);
        let fix = "use Redis 7.0 or later, or Valkey, and grant the user +pubsub|shardnumsub";
        findings.push(finding.cured_by(fix));
    }
    let what = format!(
        "{}, {} with slots",
        count(slots.known.len(), "node"),
        count(masters, "master")
    );
    Examined::new("the cluster".to_owned(), what, findings)
}

/// Returns the fix that applies `setting` now and keeps it across restarts.
fn set(setting: &str) -> String {
    // Not `CONFIG REWRITE`, which fails on a server that was started without a config file.
    format!("CONFIG SET {setting}, then update redis.conf (managed Redis: use provider settings)")
}

/// Formats a number with its noun, as in "1 node" or "3 nodes".
fn count(number: usize, noun: &str) -> String {
    let suffix = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{suffix}")
}
