//! Checks that a host list has only one master.
//!
//! Several hosts of a valid list can pass the handshake: two addresses of one server, two proxies
//! in front of it, or a replica whose ACL denies `ROLE`. To tell these from independent masters,
//! the client creates one temporary key through each host in turn. A host that already has the key
//! shares its data with an earlier one.

use redis::{Pipeline, Value};

use super::Dialled;
use crate::error::{Error, Refusal, Result};
use crate::model::ClientId;
use crate::store::Clock;
use crate::store::redis::error;
use crate::store::redis::reply::{lines, text};

/// The lifetime of the temporary key in seconds, in case the client cannot delete it.
const KEY_TTL: u32 = 60;

/// A host that accepts writes, or reports that it is a master.
struct Master {
    dialled: Dialled,
    /// The current replication ID, if the user may run `INFO`.
    id: Option<String>,
    /// The replication ID of the master that this one was promoted from.
    previous_id: Option<String>,
}

/// Returns the connection to the only master among `candidates`.
pub(super) async fn select(mut candidates: Vec<Dialled>) -> Result<Dialled> {
    if candidates.len() == 1 {
        return Ok(candidates.remove(0));
    }
    // The documented ACL allows this prefix, for client records.
    let key = format!("leasehold:client:{}", ClientId::random());
    let mut probe = redis::pipe();
    probe
        .cmd("SET")
        .arg(&key)
        .arg(1)
        .arg("NX")
        .arg("EX")
        .arg(KEY_TTL);
    probe.cmd("ROLE").cmd("INFO").arg("replication");
    let (mut masters, mut undetermined) = (Vec::<Master>::new(), None);
    for mut dialled in candidates {
        let replies = send(&mut dialled, &probe).await;
        let Some([set, role, info]) = replies.as_deref() else {
            continue;
        };
        let is_master = match set {
            Value::Nil => false,
            Value::ServerError(refused) => match error::classify(refused, &key).error {
                Error::Refused(Refusal::ReadOnly(_)) => continue,
                cluster @ Error::Config(_) => return Err(cluster),
                _ => reports_master(role),
            },
            _ => true,
        };
        let mut info = lines(info);
        let id = info.remove("master_replid");
        let previous_id = info.remove("master_replid2");
        let is_known = id.is_some() && masters.iter().any(|master| master.id == id);
        if is_master && !is_known {
            masters.push(Master {
                dialled,
                id,
                previous_id,
            });
        } else {
            undetermined.get_or_insert(dialled);
        }
    }
    for master in &mut masters {
        send(&mut master.dialled, redis::pipe().cmd("DEL").arg(&key)).await;
    }
    if masters.len() > 1 {
        return Err(several_masters(&masters));
    }
    let chosen = masters.pop().map(|master| master.dialled).or(undetermined);
    chosen.ok_or_else(|| Error::unavailable("none of the listed hosts accepts writes"))
}

/// Returns `None` if the connection fails or times out.
async fn send(dialled: &mut Dialled, pipeline: &Pipeline) -> Option<Vec<Value>> {
    let deadline = Clock::Boot.now().after(dialled.endpoint.connect_timeout());
    let handle = &mut dialled.connection.handle;
    let replies = handle.send_packed_commands(pipeline, 0, pipeline.len());
    Clock::Boot.timeout_at(deadline, replies).await?.ok()
}

fn reports_master(role: &Value) -> bool {
    matches!(role, Value::Array(items) if items.first().is_some_and(|role| text(role) == "master"))
}

fn several_masters(masters: &[Master]) -> Error {
    let address = |master: &Master| master.dialled.endpoint.to_string();
    let mut addresses: Vec<_> = masters.iter().map(address).collect();
    addresses.sort();
    let addresses = addresses.join(", ");
    let was_replaced =
        |old: &Master| old.id.is_some() && masters.iter().any(|new| new.previous_id == old.id);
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
