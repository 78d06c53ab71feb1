//! Finds the master in a host list, and runs the handshake of a command connection.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::attempt::Handshake;
use super::capabilities::Capabilities;
use super::dial::Endpoint;
use super::identity::Identity;
use super::login_error::combine;
use super::membership::Expected;
use super::negotiation::RawConnection;
use super::temporary_key::temporary_key;
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::op::Operation;
use crate::op::record::WriteRecord;
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::reply::{info_fields, string};
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::script;
use crate::store::redis::script::ScriptMode;
use crate::store::{Clock, SharedClientInfo};
use crate::telemetry::log;

/// The delay before retrying a failed host while other hosts are still pending.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A connection that has completed the handshake.
pub(crate) struct Dialled {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) connection: RawConnection,
    pub(crate) capabilities: Capabilities,
    pub(crate) peer: Option<Peer>,
    pub(crate) pushes: mpsc::UnboundedReceiver<Vec<Value>>,
}

/// A connection's identity at the server, from `CLIENT INFO`.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) id: String,
    pub(crate) address: String,
}

/// Connects to the master among `masters`.
///
/// Fails once every host has failed. Until then, failed hosts are retried, so that an unresponsive
/// host does not delay the discovery of a promoted replica.
///
/// A client's first connection also fails if there are several masters, so it gives the other hosts
/// a third of the connect timeout to reply. A reconnection does not wait, because leases are
/// expiring and the old master may never reply.
pub(crate) async fn dial(masters: &[Arc<Endpoint>]) -> Result<Dialled> {
    let is_reconnect = masters
        .iter()
        .any(|endpoint| endpoint.was_selected.load(Ordering::Relaxed));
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
            Ok(dialled) if is_reconnect => return Ok(dialled),
            Ok(dialled) => {
                failed.retain(|(other, _)| !Arc::ptr_eq(other, &dialled.endpoint));
                let wait = dialled.endpoint.connect_timeout / 3;
                deadline = deadline.min(Clock::Boot.now().after(wait));
                candidates.push(dialled);
            }
            Err((endpoint, error)) => {
                failed.retain(|(other, _)| !Arc::ptr_eq(other, &endpoint));
                failed.push((Arc::clone(&endpoint), error));
                dials.spawn(dial_after(endpoint, RETRY_DELAY));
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
    let handshake: Handshake<_> = |endpoint, handle| Box::pin(handshake(endpoint, handle));
    match endpoint.dial(Pushes::Resp3(sender), handshake).await {
        Ok((connection, (capabilities, peer))) => Ok(Dialled {
            capabilities,
            endpoint,
            connection,
            peer,
            pushes,
        }),
        Err(error) => Err((endpoint, error)),
    }
}

/// Runs the handshake of a command connection. On Redis, it is one pipeline.
async fn handshake(endpoint: &Endpoint, handle: &Handle) -> Result<(Capabilities, Option<Peer>)> {
    let lost = |cause| {
        Error::unavailable(format!(
            "the connection to {endpoint} was lost during the handshake: {cause}"
        ))
    };
    let mut pipeline = Commands::default();
    if !matches!(endpoint.expected, Expected::AnyMaster) {
        pipeline.cmd(&["CLUSTER", "NODES"]);
    }
    pipeline.cmd(&["CLIENT", "SETNAME", &endpoint.name]);
    let record = endpoint.client_info.record();
    if let Some(record) = &record {
        pipeline.append(&script::source(WriteRecord::SCRIPT).load());
        script::call(record, ScriptMode::Hash, PubSubMode::Global, &mut pipeline);
    }
    let (capabilities, server, mut replies) = Capabilities::probe(handle, &pipeline, lost).await?;
    if let (Some(address), Some(nodes)) = (endpoint.address(), replies.first()) {
        endpoint
            .expected
            .check(&address, capabilities.is_cluster_node, nodes)?;
    }
    // A proxy has no role to report while one of its shards is down.
    if capabilities.identity != Identity::Proxy || server.role != Value::Nil {
        check_role(Some(&server.role), endpoint, capabilities.is_cluster_node)?;
    }
    if let Some(record) = &record {
        let reply = match capabilities.scripts {
            ScriptMode::Hash => replies.pop().unwrap_or_default(),
            mode => {
                let mut call = Commands::default();
                script::call(record, mode, PubSubMode::Global, &mut call);
                handle.send(&call).await.map_err(lost)?
            }
        };
        on_record_reply(&endpoint.client_info, reply);
    }
    Ok((capabilities, parse_peer(&server.client_info)))
}

/// Handles the reply to writing the client record. A failure is only logged, because locks work
/// without the record.
fn on_record_reply(client_info: &SharedClientInfo, reply: Value) {
    match script::raw(reply).and_then(WriteRecord::parse) {
        Ok(since) => client_info.written(since),
        Err(error) => log!(
            debug,
            client_record_failed,
            "cannot write the client record",
            error
        ),
    }
}

/// Rejects any server but a master: a replica may be missing locks that are held.
pub(crate) fn check_role(
    reply: Option<&Value>,
    server: impl Display,
    is_cluster_node: bool,
) -> Result<()> {
    let role = match reply {
        // A KeyDB replica of several masters replies with one array for each.
        Some(Value::Array(items)) => match items.first() {
            Some(Value::Array(link)) => link.first().map(string).unwrap_or_default(),
            role => role.map(string).unwrap_or_default(),
        },
        // Without `ROLE`, a script's first write detects a replica instead.
        Some(Value::ServerError(rejection)) if error::refuses_command(rejection) => return Ok(()),
        Some(Value::ServerError(rejection)) => return Err(error::classify(rejection, "").error),
        _ => String::new(),
    };
    let replica = |advice| Error::Refused(Refusal::ReadOnly(format!("it is a replica; {advice}")));
    match role.as_str() {
        "master" => Ok(()),
        "slave" if is_cluster_node => Err(replica(format!("use the URL redis-cluster://{server}"))),
        "slave" => Err(replica("connect to the master".to_owned())),
        "sentinel" => Err(Error::protocol(format!(
            "the server is a sentinel, not a master; use the URL \
             redis-sentinel://{server}/SERVICE, where SERVICE is a name from SENTINEL MASTERS"
        ))),
        "active-replica" => Err(Error::protocol(
            "the server is an active replica, and its peers would each grant the same lock; use a \
             deployment with one master",
        )),
        other => Err(Error::protocol(format!(
            "expected a master, but ROLE returned {other:?}"
        ))),
    }
}

/// Parses the reply to `CLIENT INFO`. Returns `None` if the server rejected the command, or if the
/// reply does not identify the connection across a restart.
pub(crate) fn parse_peer(reply: &Value) -> Option<Peer> {
    let info = string(reply);
    let field = |name: &str| {
        let mut fields = info
            .split_whitespace()
            .filter_map(|pair| pair.split_once('='));
        let (_, value) = fields.find(|(key, _)| *key == name)?;
        Some(value.to_owned())
    };
    Some(Peer {
        id: field("id")?,
        // A restarted server reuses IDs, and all clients of a Unix socket have the address `PATH:0`.
        address: field("addr").filter(|address| !address.ends_with(":0"))?,
    })
}

/// A host that accepts writes, or reports that it is a master.
struct WritableHost {
    dialled: Dialled,
    /// The current replication ID, if the user may run `INFO`.
    id: Option<String>,
    /// The replication ID of the master that this one was promoted from.
    previous_id: Option<String>,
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
    let (mut probe, delete) = temporary_key(None);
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
            });
        } else {
            undetermined.get_or_insert(dialled);
        }
    }
    for master in &masters {
        send_probe(&master.dialled, &delete).await;
    }
    if masters.len() > 1 {
        return Err(several_masters(&masters));
    }
    let chosen = masters.pop().map(|master| master.dialled).or(undetermined);
    chosen.ok_or_else(|| Error::unavailable("none of the listed hosts accepts writes"))
}

/// Returns `None` if the connection fails or times out.
async fn send_probe(dialled: &Dialled, pipeline: &Commands) -> Option<Vec<Value>> {
    let deadline = Clock::Boot.now().after(dialled.endpoint.connect_timeout);
    let handle = &dialled.connection.handle;
    let replies = handle.send_pipeline(pipeline);
    Clock::Boot.timeout_at(deadline, replies).await?.ok()
}

fn reports_master(role: &Value) -> bool {
    matches!(role, Value::Array(items) if items.first().map(string).as_deref() == Some("master"))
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
    Error::config(format!(
        "the URL lists independent masters ({addresses}), which would each grant the same lock; \
         list one master and its replicas, or use a RedLock with one client (or one --url) \
         for each server"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_peer_from_client_info() {
        let info = Value::Bytes("id=7 addr=127.0.0.1:5001 laddr=127.0.0.1:6379 fd=8\n".into());
        let peer = parse_peer(&info).unwrap();
        assert_eq!(
            (peer.id.as_str(), peer.address.as_str()),
            ("7", "127.0.0.1:5001")
        );
        assert!(parse_peer(&Value::Nil).is_none());
    }

    #[test]
    fn the_role_check_accepts_only_a_master() {
        let check_role = |reply: Option<&Value>| check_role(reply, "host:1", false);
        let role = |name: &str| Value::Array(vec![Value::Bytes(name.into()), Value::Int(0)]);
        assert!(check_role(Some(&role("master"))).is_ok());
        let replica = check_role(Some(&role("slave"))).unwrap_err();
        assert!(matches!(replica, Error::Refused(Refusal::ReadOnly(_))));
        assert!(check_role(Some(&role("sentinel"))).is_err());
        assert!(check_role(None).is_err());
        let error = |text: &str| Some(crate::store::redis::resp::parse(&format!("-{text}")));
        assert!(check_role(error("ERR Command is not available: 'ROLE'").as_ref()).is_ok());
        assert!(check_role(error("LOADING the dataset").as_ref()).is_err());
    }
}
