//! The address at which a host name last worked, and the evidence that it still has the same store.
//!
//! Without that evidence, the client could grant a lock on a server that other clients do not use.

use std::net::{IpAddr, SocketAddr};

use super::dial::{Destination, Endpoint};
use super::master::temporary_key;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::io::handle::Handle;
use crate::store::redis::reply::info_fields;
use crate::store::redis::resp::{Value, cmd};

#[derive(Clone, Debug)]
pub(super) struct LastAddress {
    pub(super) address: SocketAddr,
    /// `None` if the server does not reveal it.
    run_id: Option<String>,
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
        // Each denied `INFO` is an entry in the server's ACL log.
        let was_refused = endpoint
            .last_address()
            .is_some_and(|last| last.run_id.is_none());
        let is_useful = endpoint.cluster.is_none() && handle.dialect == Dialect::Resp3;
        let run_id = if is_useful && !was_refused {
            read_run_id(handle).await
        } else {
            None
        };
        Some(Self { address, run_id })
    }

    /// Returns `true` if `handle` reaches a server that has this client's record, or the same
    /// process as before. The record exists for as long as the client has any hold.
    pub(super) async fn has_same_store(&self, endpoint: &Endpoint, handle: &Handle) -> bool {
        // Every use of an announced node checks its node IDs.
        if endpoint.cluster.is_some() {
            return true;
        }
        if self.is_same_process(handle).await {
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
        if self.is_same_process(other).await {
            return self.is_same_process(own).await;
        }
        let (create, delete) = temporary_key(None);
        own.send(&create).await.is_ok() && matches!(other.send(&delete).await, Ok(Value::Int(1)))
    }

    async fn is_same_process(&self, handle: &Handle) -> bool {
        self.run_id.is_some() && read_run_id(handle).await == self.run_id
    }
}

async fn read_run_id(handle: &Handle) -> Option<String> {
    let info = handle.send(&cmd(&["INFO", "server"])).await.ok()?;
    info_fields(&info).remove("run_id")
}
