//! The handshake of a command connection, which checks the server and writes the client record.

use super::capabilities::Capabilities;
use super::dial::Endpoint;
use super::identity::Identity;
use super::membership::Expected;
use super::role::check_role;
use super::run_id;
use crate::error::{Error, Refusal, Result};
use crate::op::Operation;
use crate::op::record::WriteRecord;
use crate::store::SharedClientInfo;
use crate::store::redis::error;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::pubsub_mode::PubSubMode;
use crate::store::redis::reply::string;
use crate::store::redis::resp::{Commands, Value};
use crate::store::redis::script;
use crate::store::redis::script::ScriptMode;
use crate::telemetry::log;

/// A connection's identity at the server, from `CLIENT INFO`.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) id: String,
    pub(crate) address: String,
}

/// What the handshake has found out.
pub(super) struct Greeting {
    pub(super) capabilities: Capabilities,
    pub(super) peer: Option<Peer>,
    /// `None` unless the endpoint needs it, and the server reports one.
    pub(super) run_id: Option<String>,
}

/// Runs the handshake of a command connection. On Redis, it is one pipeline.
pub(super) async fn handshake(endpoint: &Endpoint, handle: &Handle) -> Result<Greeting> {
    let lost = |cause| {
        Error::unavailable(format!(
            "the connection to {endpoint} was lost during the handshake: {cause}"
        ))
    };
    let mut pipeline = Commands::default();
    if !matches!(endpoint.expected, Expected::AnyMaster) {
        pipeline.cmd(&["CLUSTER", "NODES"]);
    }
    let run_id_at = pipeline.count();
    if endpoint.needs_run_id {
        pipeline.cmd(&["INFO", "server"]);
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
    let run_id = match replies.get(run_id_at) {
        Some(info) if endpoint.needs_run_id => parse_run_id(info, endpoint)?,
        _ => None,
    };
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
    Ok(Greeting {
        capabilities,
        peer: parse_peer(&server.client_info),
        run_id,
    })
}

fn parse_run_id(info: &Value, server: &Endpoint) -> Result<Option<String>> {
    let Value::ServerError(rejection) = info else {
        return Ok(run_id::from_info(info));
    };
    let refused = format!(
        "`failover_grace` needs the run ID of {server} ({}); allow the command INFO",
        error::server_message(rejection)
    );
    Err(match error::classify(rejection, "").error {
        error if error.is_retryable() => error,
        Error::Refused(Refusal::Permission(_)) => Error::Refused(Refusal::Permission(refused)),
        _ => Error::invalid(&["failover_grace"], refused),
    })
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
}
