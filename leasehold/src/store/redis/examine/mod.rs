//! Looks whether the servers that a URL leads to are safe for locks.
//!
//! Each server is asked on a connection of its own, whether it is a master or not: what a client
//! could not use is what there is to find. What the user may not ask is a finding, too, and never
//! the end of it.

mod following;
mod keeping;
mod needs;
mod rights;
mod sentinels;
mod talk;
mod visit;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::Settings;
use super::cluster;
use super::dial::{Address, Endpoint};
use super::pubsub::Kind;
use super::slots::{SLOTS, Slots, slot_of};
use super::url::Servers;
use crate::error::{Error, Result};
use crate::model::{ClientId, Examined, Finding, Name, Severity, Topic};
use crate::store::url::StoreUrl;

use rights::Trial;
use visit::{Role, Visit};

/// What it means that a server cannot be reached, and how much that matters.
type Missing = (Severity, &'static str);

/// Clients have to get there now.
const NEEDED: Missing = (Severity::Error, "the locks that it has cannot be had");
/// They have to when it has become the master.
const NEXT: Missing = (
    Severity::Warning,
    "if it takes over, this client gets no locks",
);
/// They go there only if the URL comes to name it.
const UNNAMED: Missing = (
    Severity::Note,
    "it is a replica that the URL does not name: whether it could take over was not looked at",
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
                let (about, master) = sentinels::ask(group, self.limit).await?;
                round.visit(vec![master], NEEDED).await?;
                (Way::Told, Some(about))
            }
            Servers::Cluster(seeds) => {
                let (slots, kind) = cluster::look(seeds.clone(), self.limit).await?;
                let about = cluster_itself(&slots, kind);
                let template = seeds
                    .first()
                    .ok_or_else(|| Error::config("no server is named"))?;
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
    worst.unwrap_or_else(|| Error::unavailable("no server is known"))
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
            let mut findings = keeping::findings(visit);
            findings.extend(following::findings(visit, &self.visits, way));
            findings.extend(visit.access.findings(&visit.trial));
            findings.extend(unseen(visit));
            Examined::new(visit.server.to_string(), visit.what(), findings)
        });
        let missed = self.missed.iter().map(|(server, error, (severity, why))| {
            let finding = Finding::new(*severity, Topic::Reach, error.to_string(), *why);
            Examined::new(server.to_string(), "not looked at", vec![finding])
        });
        visits.chain(missed)
    }
}

fn unseen(visit: &Visit) -> Option<Finding> {
    let questions = visit.unseen.join(", ");
    (!questions.is_empty()).then(|| {
        let seen = format!("{questions}: refused");
        let why = "so not all that matters to locks could be looked at";
        let finding = Finding::new(Severity::Note, Topic::Unseen, seen, why);
        finding.cured_by("look again as a user who may ask that")
    })
}

/// What the servers of a cluster are together.
fn cluster_itself(slots: &Slots, kind: Kind) -> Examined {
    let mut findings = vec![];
    let free = (0..SLOTS)
        .filter(|slot| slots.server(*slot).is_none())
        .count();
    if free > 0 {
        let seen = format!("{free} of {SLOTS} slots belong to no server");
        let why = "locks whose names fall there cannot be had";
        let finding = Finding::new(Severity::Error, Topic::Slots, seen, why);
        findings.push(finding.cured_by("redis-cli --cluster fix, or CLUSTER ADDSLOTS"));
    }
    let masters = slots.servers().len();
    if masters < MASTERS {
        let seen = format!("masters with slots: {masters}");
        let why = "when one fails the others are no majority, so that no replica takes over";
        let finding = Finding::new(Severity::Warning, Topic::Slots, seen, why);
        findings.push(finding.cured_by("let three or more masters share the slots"));
    }
    if kind == Kind::Global {
        let seen = "the servers have no sharded channels";
        let why = "each release of a lock is announced to every server of the cluster";
        let finding = Finding::new(Severity::Note, Topic::Announcements, seen, why);
        findings.push(finding.cured_by("use Redis 7.0 or newer, or Valkey"));
    }
    let what = format!(
        "{} servers, {masters} masters with slots",
        slots.known.len()
    );
    Examined::new("the cluster".to_owned(), what, findings)
}

/// The command that changes a setting, and that keeps it over a restart.
fn set(setting: &str) -> String {
    format!("CONFIG SET {setting}, and CONFIG REWRITE to keep it")
}
