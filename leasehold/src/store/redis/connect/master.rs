//! Finds the master in a host list.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::attempt::Handshake;
use super::capabilities::Capabilities;
use super::dial::Endpoint;
use super::handshake::{Peer, handshake};
use super::login_error::combine;
use super::negotiation::RawConnection;
use super::replication_state::ReplicationState;
use super::role::{is_replica, reports_master};
use super::temporary_key::TemporaryKey;
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::join::try_join_all;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::reply::info_fields;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::wait;

/// The delay before retrying a failed host while other hosts are still pending.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A connection that has completed the handshake.
pub(crate) struct Dialled {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) connection: RawConnection,
    pub(crate) capabilities: Capabilities,
    pub(crate) peer: Option<Peer>,
    /// `None` unless the endpoint needs it.
    pub(crate) run_id: Option<String>,
    pub(crate) pushes: mpsc::UnboundedReceiver<Vec<Value>>,
}

impl Dialled {
    pub(crate) async fn replication_state(&self, timeout: Duration) -> Option<ReplicationState> {
        let connection = (&self.connection.handle, self.capabilities.scripts);
        ReplicationState::read(&self.endpoint.failover, connection, timeout).await
    }
}

/// Why a client dials its hosts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    First,
    Reconnect,
    /// The client has a connection, and repeats its search by itself.
    Search,
}

/// Connects to the master among `masters`.
///
/// Fails once every host has failed. Until then, failed hosts are retried, so that an unresponsive
/// host does not delay the discovery of a promoted replica.
///
/// A client's first connection also fails if there are several masters, unless one has replaced the
/// others. So it gives the other hosts a third of the connect timeout to reply. A reconnection does not
/// wait, because leases are expiring and the old master may never reply.
pub(crate) async fn dial(masters: &[Arc<Endpoint>]) -> Result<Dialled> {
    let is_reconnect = masters
        .iter()
        .any(|endpoint| endpoint.was_selected.load(Ordering::Relaxed));
    let occasion = if is_reconnect {
        Occasion::Reconnect
    } else {
        Occasion::First
    };
    dial_all(masters, occasion).await
}

/// Like [`dial`], just after the connection to `last` was lost.
///
/// A client with `replicas` and a failover grace accepts a list that includes a replaced master. That one
/// would report its locks as lost, so the client first tries `last` alone.
pub(crate) async fn dial_again(masters: &[Arc<Endpoint>], last: &Endpoint) -> Result<Dialled> {
    let same = masters.iter().find(|master| master.is_at(last));
    if let Some(same) = same.filter(|it| it.failover.has_both && masters.len() > 1) {
        let attempt = dial_after(Arc::clone(same), Duration::ZERO);
        let deadline = Clock::Boot.now().after(RETRY_DELAY);
        if let Some(Ok(dialled)) = Clock::Boot.timeout_at(deadline, attempt).await {
            return Ok(dialled);
        }
    }
    dial(masters).await
}

/// Like [`dial`] for a client's first connection, but tries each host only once.
pub(crate) async fn dial_unique(masters: &[Arc<Endpoint>]) -> Result<Dialled> {
    dial_all(masters, Occasion::Search).await
}

async fn dial_all(masters: &[Arc<Endpoint>], occasion: Occasion) -> Result<Dialled> {
    let mut dials = JoinSet::new();
    for endpoint in masters {
        dials.spawn(dial_after(Arc::clone(endpoint), Duration::ZERO));
    }
    let mut failed: Vec<(Arc<Endpoint>, Error)> = vec![];
    let (mut candidates, mut deadline) = (vec![], Timestamp::NEVER);
    while candidates.len() + failed.len() < masters.len()
        && let Some(Some(joined)) = Clock::Boot.timeout_at(deadline, dials.join_next()).await
    {
        match joined.map_err(|join_error| Error::unavailable(join_error.to_string()))? {
            Ok(dialled) if occasion == Occasion::Reconnect => return Ok(dialled),
            Ok(dialled) => {
                failed.retain(|(other, _)| !Arc::ptr_eq(other, &dialled.endpoint));
                let wait = dialled.endpoint.connect_timeout / 3;
                deadline = deadline.min(Clock::Boot.now().after(wait));
                candidates.push(dialled);
            }
            Err((endpoint, error)) => {
                failed.retain(|(other, _)| !Arc::ptr_eq(other, &endpoint));
                failed.push((Arc::clone(&endpoint), error));
                if occasion != Occasion::Search {
                    dials.spawn(dial_after(endpoint, RETRY_DELAY));
                }
            }
        }
    }
    drop(dials);
    if !candidates.is_empty() {
        let master = select_unique(candidates).await?;
        master.endpoint.was_selected.store(true, Ordering::Relaxed);
        return Ok(master);
    }
    // Report errors that are not retryable first.
    failed.sort_by_key(|(_, error)| error.is_retryable());
    let named = |(endpoint, error): (Arc<Endpoint>, _)| (endpoint.to_string(), error);
    let errors: Vec<_> = failed.into_iter().map(named).collect();
    Err(combine("no master is reachable", &errors))
}

async fn dial_after(
    endpoint: Arc<Endpoint>,
    delay: Duration,
) -> Result<Dialled, (Arc<Endpoint>, Error)> {
    Clock::Boot.sleep(delay).await;
    let (sender, pushes) = mpsc::unbounded_channel();
    // An error would make the client try the other addresses of the host name.
    let handshake: Handshake<_> = |endpoint, handle| {
        Box::pin(async {
            if endpoint.excluded.is_reported_by(handle).await {
                return Ok(None);
            }
            handshake(endpoint, handle).await.map(Some)
        })
    };
    match endpoint.dial(Pushes::Resp3(sender), handshake).await {
        Ok((connection, Some(greeting))) => Ok(Dialled {
            capabilities: greeting.capabilities,
            endpoint,
            connection,
            peer: greeting.peer,
            run_id: greeting.run_id,
            pushes,
        }),
        Ok((_, None)) => Err((
            endpoint,
            Error::unavailable("the client already uses this server"),
        )),
        Err(error) => Err((endpoint, error)),
    }
}

/// A host that accepts writes, or reports that it is a master.
struct WritableHost {
    dialled: Dialled,
    /// The current replication ID, if the user may run `INFO`.
    id: Option<String>,
    /// The replication ID of the master that this one was promoted from.
    previous_id: Option<String>,
    /// The number of its replication links.
    links: Option<u32>,
}

impl WritableHost {
    async fn replication_state(&self) -> Result<ReplicationState> {
        let server = &self.dialled.endpoint;
        // Every new client would otherwise wait for a master that has been abandoned.
        let timeout = match self.links {
            Some(0) => Duration::ZERO,
            _ => wait::max_timeout(server.response_timeout).min(server.connect_timeout),
        };
        let state = self.dialled.replication_state(timeout).await;
        state.ok_or_else(|| Error::unavailable(format!("the connection to {server} was lost")))
    }
}

/// Returns the connection to the only master among `candidates`.
///
/// Several hosts of a valid list can pass the handshake: two addresses of one server, two proxies
/// in front of it, or a replica whose ACL denies `ROLE`. To tell these from independent masters,
/// the client creates one temporary key through each host in turn. A host that already has the key
/// shares its data with an earlier one.
async fn select_unique(mut candidates: Vec<Dialled>) -> Result<Dialled> {
    if candidates.len() == 1 {
        return Ok(candidates.remove(0));
    }
    let key = TemporaryKey::new(None);
    let (mut probe, delete) = (key.create(), key.delete());
    probe.cmd(&["ROLE"]).cmd(&["INFO", "replication"]);
    let (mut masters, mut undetermined) = (Vec::<WritableHost>::new(), None);
    for dialled in candidates {
        let replies = send_probe(&dialled, &probe).await;
        let Some([set, role, info]) = replies.as_deref() else {
            continue;
        };
        let is_master = match set {
            Value::Nil => false,
            Value::ServerError(rejection) => match error::classify(rejection, "").error {
                Error::Refused(Refusal::ReadOnly(_)) => continue,
                // A cluster node that was demoted after its handshake redirects the write.
                Error::Config(_) if is_replica(role) => continue,
                cluster @ Error::Config(_) => return Err(cluster),
                _ => reports_master(role),
            },
            _ => true,
        };
        let mut info = info_fields(info);
        let id = info.remove("master_replid");
        let previous_id = info.remove("master_replid2");
        let is_known = id.is_some() && masters.iter().any(|master| master.id == id);
        if is_master && !is_known {
            masters.push(WritableHost {
                dialled,
                id,
                previous_id,
                links: info.get("connected_slaves").and_then(|it| it.parse().ok()),
            });
        } else {
            undetermined.get_or_insert(dialled);
        }
    }
    for master in &masters {
        send_probe(&master.dialled, &delete).await;
    }
    if masters.len() > 1 {
        return match find_current(&masters).await? {
            Some(index) => Ok(masters.swap_remove(index).dialled),
            None => Err(several_masters(&masters)),
        };
    }
    let chosen = masters.pop().map(|master| master.dialled).or(undetermined);
    chosen.ok_or_else(|| Error::unavailable("none of the listed hosts accepts writes"))
}

/// Returns the index of the master that has replaced all others, if the client has evidence of that.
///
/// That evidence relies on the eras of a failover grace. A client that only reads or releases locks
/// lacks that setting, and chooses as the clients that have it.
async fn find_current(masters: &[WritableHost]) -> Result<Option<usize>> {
    let may_ask_replicas = |WritableHost { dialled, .. }: &WritableHost| {
        dialled.endpoint.failover.replicas > 0 && !dialled.capabilities.is_cluster_node
    };
    if !masters.iter().all(may_ask_replicas) {
        return Ok(None);
    }
    let mut others = try_join_all(
        masters
            .iter()
            .map(WritableHost::replication_state)
            .collect(),
    )
    .await?;
    let Some(index) = others.iter().position(|it| it.is_acknowledged) else {
        return Ok(None);
    };
    let current = others.swap_remove(index);
    let has_eras =
        masters[index].dialled.endpoint.failover.has_both || current.has_protected_clients;
    let replaces_all = others.iter().all(|other| current.replaces_listed(other));
    Ok((has_eras && replaces_all).then_some(index))
}

/// Returns `None` if the connection fails or times out.
async fn send_probe(dialled: &Dialled, pipeline: &Commands) -> Option<Vec<Value>> {
    let deadline = Clock::Boot.now().after(dialled.endpoint.connect_timeout);
    let handle = &dialled.connection.handle;
    let replies = handle.send_pipeline(pipeline);
    Clock::Boot.timeout_at(deadline, replies).await?.ok()
}

fn several_masters(masters: &[WritableHost]) -> Error {
    let address = |master: &WritableHost| master.dialled.endpoint.to_string();
    let mut addresses: Vec<_> = masters.iter().map(address).collect();
    addresses.sort();
    let addresses = addresses.join(", ");
    let was_replaced = |old: &WritableHost| {
        old.id.is_some() && masters.iter().any(|new| new.previous_id == old.id)
    };
    if masters.iter().any(was_replaced) {
        return Error::unavailable(format!(
            "the URL lists several masters ({addresses}) because a failover is incomplete; \
             stop the old master or make it a replica"
        ));
    }
    Error::invalid(
        &["url"],
        format!(
            "the URL lists independent masters ({addresses}), which would each grant the same \
             lock; list one master and its replicas, or use a RedLock with one client (or one \
             --url) for each server"
        ),
    )
}
