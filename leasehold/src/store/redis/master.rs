//! Finds the one of several servers that is the master, and notices when it is none any more.

mod unique;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use redis::Value;
use redis::aio::MultiplexedConnection;
use tokio::task::JoinSet;

use super::connection::Connection;
use super::dial::{Endpoint, RawConnection};
use super::pubsub::Kind;
use super::reply::text;
use super::{error, script};
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::op::Operation;
use crate::op::record::WriteRecord;
use crate::store::{Clock, SharedClientInfo};

/// How soon one of several servers is tried again while another one has not answered yet.
const AGAIN: Duration = Duration::from_millis(250);
/// How often one of several servers is asked whether it still is the master.
const LOOK: Duration = Duration::from_secs(1);
/// How long it has for the answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// What came of dialling.
pub(super) struct Dialled {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) connection: RawConnection,
    pub(super) peer: Option<Peer>,
}

/// How a server knows a connection.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) id: String,
    pub(super) address: String,
}

/// Connects to the one of them that is the master.
///
/// Fails once each of them has failed. Until then who has failed is asked again: one that is silent
/// must not hide for long that another one has become the master.
///
/// A client's first connection also fails if there are several masters, so it gives the other hosts
/// a third of the connect timeout to reply. A reconnection does not wait, because leases are
/// running out and the old master may never reply.
pub(super) async fn dial(masters: &[Arc<Endpoint>]) -> Result<Dialled> {
    let is_reconnect = masters
        .iter()
        .any(|endpoint| endpoint.was_selected.load(Ordering::Relaxed));
    let mut dials = JoinSet::new();
    for endpoint in masters {
        dials.spawn(try_one(Arc::clone(endpoint), Duration::ZERO));
    }
    let mut failed: Vec<(Arc<Endpoint>, Error)> = vec![];
    let (mut candidates, mut deadline) = (vec![], Timestamp::NEVER);
    while candidates.len() + failed.len() < masters.len()
        && let Some(Some(joined)) = Clock::Boot.timeout_at(deadline, dials.join_next()).await
    {
        match joined.map_err(|ended| Error::unavailable(ended.to_string()))? {
            Ok(dialled) if is_reconnect => return Ok(dialled),
            Ok(dialled) => {
                failed.retain(|(other, _)| !Arc::ptr_eq(other, &dialled.endpoint));
                let wait = dialled.endpoint.connect_timeout() / 3;
                deadline = deadline.min(Clock::Boot.now().after(wait));
                candidates.push(dialled);
            }
            Err((endpoint, error)) => {
                failed.retain(|(other, _)| !Arc::ptr_eq(other, &endpoint));
                failed.push((Arc::clone(&endpoint), error));
                dials.spawn(try_one(endpoint, AGAIN));
            }
        }
    }
    drop(dials);
    if !candidates.is_empty() {
        let master = unique::select(candidates).await?;
        master.endpoint.was_selected.store(true, Ordering::Relaxed);
        return Ok(master);
    }
    // What does not pass by itself first.
    failed.sort_by_key(|(_, error)| error.is_retryable());
    let why = |(endpoint, error): &(Arc<Endpoint>, Error)| format!("{endpoint}: {error}");
    Err(match failed.as_slice() {
        [(_, error)] => error.clone(),
        [(_, error), ..] if failed.iter().all(|(_, error)| !error.is_retryable()) => error.clone(),
        all => {
            let why: Vec<_> = all.iter().map(why).collect();
            Error::unavailable(format!("no master is reachable: {}", why.join("; ")))
        }
    })
}

async fn try_one(
    endpoint: Arc<Endpoint>,
    pause: Duration,
) -> Result<Dialled, (Arc<Endpoint>, Error)> {
    Clock::Boot
        .sleep_until(Clock::Boot.now().after(pause))
        .await;
    match endpoint.dial(None, greet).await {
        Ok((connection, peer)) => Ok(Dialled {
            endpoint,
            connection,
            peer,
        }),
        Err(error) => Err((endpoint, error)),
    }
}

/// Returns once the server says that it is no master any more. Its clients may stay connected.
pub(super) async fn demoted(line: Option<Arc<Connection>>) {
    let Some(line) = line else {
        return std::future::pending().await;
    };
    loop {
        let next = Clock::Boot.now().after(LOOK);
        Clock::Boot.sleep_until(next).await;
        let limit = next.after(PATIENCE);
        let role = line.send(&redis::cmd("ROLE"), limit, PATIENCE).await;
        if let Ok(role) = role
            && is_replica(&role)
        {
            return;
        }
    }
}

/// What is said first on a connection for commands, all in one piece.
async fn greet(endpoint: &Endpoint, handle: &mut MultiplexedConnection) -> Result<Option<Peer>> {
    let mut hello = redis::pipe();
    hello.cmd("ROLE");
    hello.cmd("CLIENT").arg("INFO");
    hello.cmd("CLIENT").arg("SETNAME").arg(&endpoint.name);
    // Where loading is refused, the first call of a script says why.
    script::load_all(&mut hello);
    let record = endpoint.introduction.record();
    if let Some(record) = &record {
        hello.add_command(script::call(record, Kind::Global)?);
    }
    let replies = handle
        .send_packed_commands(&hello, 0, hello.len())
        .await
        .map_err(|cause| {
            Error::unavailable(format!(
                "the connection to {endpoint} was lost during the handshake: {cause}"
            ))
        })?;
    check_role(replies.first())?;
    if let (Some(_), Some(reply)) = (record, replies.last()) {
        introduced(&endpoint.introduction, reply.clone());
    }
    Ok(replies.get(1).and_then(peer))
}

/// Takes the answer to the record. A user without the rights for it has locks all the same.
fn introduced(introduction: &SharedClientInfo, reply: Value) {
    match script::raw(reply).and_then(WriteRecord::parse) {
        Ok(since) => introduction.written(since),
        Err(error) => tracing::debug!(%error, "cannot write the client record"),
    }
}

/// Whether a server said that it is a replica, when asked for its role.
pub(super) fn is_replica(reply: &Value) -> bool {
    matches!(
        check_role(Some(reply)),
        Err(Error::Refused(Refusal::ReadOnly(_)))
    )
}

/// Only a master may answer: a replica's absence of a lock says nothing.
fn check_role(reply: Option<&Value>) -> Result<()> {
    let role = match reply {
        Some(Value::Array(items)) => items.first().map(text).unwrap_or_default(),
        Some(Value::ServerError(refused)) => {
            // Where the user may not ask, each script's first call finds out.
            return match error::classify(refused, "").error {
                Error::Refused(Refusal::Permission(_) | Refusal::ScriptsDisabled(_)) => Ok(()),
                other => Err(other),
            };
        }
        _ => String::new(),
    };
    match role.as_str() {
        "master" => Ok(()),
        "slave" => Err(Error::Refused(Refusal::ReadOnly(
            "it is a replica; connect to the master".to_owned(),
        ))),
        "sentinel" => Err(Error::protocol(
            "the server is a sentinel, not a master; use a redis-sentinel://host:port/SERVICE URL",
        )),
        other => Err(Error::protocol(format!(
            "expected a master, but ROLE returned {other:?}"
        ))),
    }
}

/// How the server knows this connection. None where the user may not ask.
fn peer(reply: &Value) -> Option<Peer> {
    let info = text(reply);
    let field = |name: &str| {
        let mut fields = info
            .split_whitespace()
            .filter_map(|pair| pair.split_once('='));
        let (_, value) = fields.find(|(key, _)| *key == name)?;
        Some(value.to_owned())
    };
    Some(Peer {
        id: field("id")?,
        address: field("addr")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_tells_who_we_are() {
        let info = Value::VerbatimString {
            format: redis::VerbatimFormat::Text,
            text: "id=7 addr=127.0.0.1:5001 laddr=127.0.0.1:6379 fd=8 name=\n".to_owned(),
        };
        let peer = peer(&info).unwrap();
        assert_eq!(
            (peer.id.as_str(), peer.address.as_str()),
            ("7", "127.0.0.1:5001")
        );
        assert!(super::peer(&Value::Nil).is_none());
    }

    #[test]
    fn only_a_master_will_do() {
        let role = |word: &str| Value::Array(vec![Value::BulkString(word.into()), Value::Int(0)]);
        assert!(check_role(Some(&role("master"))).is_ok());
        let replica = check_role(Some(&role("slave"))).unwrap_err();
        assert!(matches!(replica, Error::Refused(Refusal::ReadOnly(_))));
        assert!(check_role(Some(&role("sentinel"))).is_err());
        assert!(check_role(None).is_err());
    }
}
