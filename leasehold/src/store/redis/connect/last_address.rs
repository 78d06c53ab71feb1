//! The address at which a host name last worked, and the evidence that it still has the same store.
//!
//! Without that evidence, the client could grant a lock on a server that other clients do not use.

use std::net::{IpAddr, SocketAddr};

use super::dial::{Destination, Endpoint};
use super::run_id::RunId;
use super::temporary_key::TemporaryKey;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::resp::{Value, cmd};

#[derive(Clone, Debug)]
pub(super) struct LastAddress {
    pub(super) address: SocketAddr,
    run_id: RunId,
}

impl LastAddress {
    /// Describes a new connection. Returns `None` if `endpoint` needs no lookup.
    pub(super) async fn read(
        endpoint: &Endpoint,
        destination: Destination<'_>,
        handle: &Handle,
    ) -> Option<Self> {
        let Destination::Tcp(address) = destination else {
            return None;
        };
        if endpoint.address()?.host.parse::<IpAddr>().is_ok() {
            return None;
        }
        let is_useful = !endpoint.expected.is_node() && handle.dialect == Dialect::Resp3;
        let run_id = match endpoint.last_address().map(|last| last.run_id) {
            // Asking again would add another entry to the ACL log.
            Some(RunId::Refused) => RunId::Refused,
            _ if is_useful => RunId::read(handle).await,
            _ => RunId::Unknown,
        };
        Some(Self { address, run_id })
    }

    /// Returns `true` if `handle` reaches a server that has this client's record, or the same
    /// process as before. The record exists for as long as the client has any hold.
    pub(super) async fn has_same_store(&self, endpoint: &Endpoint, handle: &Handle) -> bool {
        // Every use of an announced node checks its node IDs.
        if endpoint.expected.is_node() {
            return true;
        }
        if self.run_id.is_reported_by(handle).await {
            return true;
        }
        let Some(record) = &endpoint.record_key else {
            return false;
        };
        matches!(
            handle.send(&cmd(&["EXISTS", record])).await,
            Ok(Value::Int(1))
        )
    }

    /// Returns `true` if `other` reaches the same server as `own`, a connection to this address.
    /// A former replica also has the client record, so this uses a new key instead.
    pub(super) async fn is_same_server(&self, own: &Handle, other: &Handle) -> bool {
        if self.run_id.is_reported_by(other).await {
            return self.run_id.is_reported_by(own).await;
        }
        let key = TemporaryKey::new(None);
        let (create, delete) = (key.create(), key.delete());
        own.send(&create).await.is_ok() && matches!(other.send(&delete).await, Ok(Value::Int(1)))
    }
}
