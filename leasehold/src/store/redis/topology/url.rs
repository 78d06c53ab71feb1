//! Converts a URL into the endpoints of a host list, a Sentinel deployment or a cluster.

use std::collections::BTreeSet;

use super::sentinel::Group;
use crate::error::{Error, Result};
use crate::model::witnesses::Witnesses;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::settings::{FailoverSettings, Settings};
use crate::store::url::{Host, StoreUrl, Target};

/// How the client finds the master.
#[derive(Debug)]
pub(crate) enum Servers {
    /// A host list that contains the master.
    Listed(Vec<Endpoint>),
    /// Sentinels that report the master.
    Sentinel(Box<Group>),
    /// The seed nodes of a cluster.
    Cluster(Vec<Endpoint>),
}

impl Servers {
    pub(crate) fn new(url: &StoreUrl, settings: &Settings) -> Result<Self> {
        let endpoints = |hosts: &[Host]| -> Result<Vec<_>> {
            hosts
                .iter()
                .map(|host| Endpoint::tcp(host, url, settings))
                .collect()
        };
        let listed = |mut servers: Vec<Endpoint>| {
            let failover = FailoverSettings::new(settings, servers.len() > 1);
            for server in &mut servers {
                server.failover = failover.clone();
            }
            Self::Listed(servers)
        };
        Ok(match &url.target {
            Target::Local(_) | Target::Memory(_) => return Err(no_server()),
            Target::Socket(path) => listed(vec![Endpoint::unix(path, url, settings)?]),
            Target::Hosts(hosts) => listed(endpoints(hosts)?),
            Target::Cluster(hosts) => Self::Cluster(endpoints(hosts)?),
            Target::Sentinels(hosts, service) => {
                let mut sentinels = endpoints(hosts)?;
                // A sentinel that is listed twice has only one vote.
                let mut listed = BTreeSet::new();
                sentinels.retain(|sentinel| listed.insert(sentinel.address()));
                let names = sentinels.iter().map(Endpoint::to_string);
                let witnesses = settings
                    .failover_grace
                    .as_ref()
                    .map(|_| Witnesses::new(names));
                let witnesses = witnesses.transpose()?;
                let mut server = sentinels.first().ok_or_else(no_server)?.clone();
                server.needs_run_id = witnesses.is_some();
                Self::Sentinel(Box::new(Group {
                    witnesses,
                    sentinels: sentinels
                        .iter()
                        .map(|sentinel| logins(sentinel, settings))
                        .collect(),
                    service: service.clone(),
                    server,
                }))
            }
        })
    }
}

/// Returns the logins to try at a sentinel: its own credentials if there are any; otherwise no
/// credentials, and then those of the servers.
fn logins(sentinel: &Endpoint, settings: &Settings) -> Vec<Endpoint> {
    let (own, servers) = (&settings.sentinel_login, &settings.login);
    let mut logins = vec![sentinel.to_sentinel(own)];
    if own.is_empty() && !servers.is_empty() {
        logins.push(sentinel.to_sentinel(servers));
    }
    logins
}

fn no_server() -> Error {
    Error::invalid(&["url"], "the URL does not specify a Redis server")
}
