//! Kills a client's earlier connections at the server.
//!
//! Closing a socket does not recall the bytes that a proxy or the network still has. The server
//! could execute them long after their retry succeeded, and acquire a lock that nobody releases.

use std::collections::BTreeMap;

use super::connection::Connection;
use crate::error::Result;
use crate::model::Timestamp;
use crate::store::redis::connect::handshake::Peer;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::resp::{Commands, Value};
use crate::sync::Mutex;

/// The maximum number of connections to track. The oldest is evicted first.
const MAX_PEERS: usize = 256;

/// The client id and address of each connection to one node, by connection ID.
#[derive(Debug, Default)]
pub(crate) struct Peers(Mutex<BTreeMap<u64, Peer>>);

impl Peers {
    pub(crate) fn insert(&self, id: u64, peer: Peer) {
        let mut peers = self.0.lock();
        peers.insert(id, peer);
        if peers.len() > MAX_PEERS {
            peers.pop_first();
        }
    }

    /// Kills the connections from `oldest` up to, but excluding, `connection`: each may carry a
    /// retry.
    ///
    /// Fails if the server does not reply. A rejection is not an error, because the permission for
    /// `CLIENT KILL` is optional.
    pub(crate) async fn kill_since(
        &self,
        oldest: u64,
        connection: &Connection,
        priority: Priority,
        deadline: Timestamp,
    ) -> Result<()> {
        let (mut kills, mut ids) = (Commands::default(), vec![]);
        for (id, peer) in self
            .0
            .lock()
            .range(oldest.min(connection.id)..connection.id)
        {
            // A restarted server reuses client ids, so match the address too.
            let kill = kills.cmd(&["CLIENT", "KILL"]);
            kill.arg("ID").arg(&peer.id).arg("ADDR").arg(&peer.address);
            ids.push(*id);
        }
        if ids.is_empty() {
            return Ok(());
        }
        let replies = connection.send_pipeline(&kills, priority, deadline).await?;
        for (id, reply) in ids.iter().zip(replies) {
            if matches!(reply, Value::Int(_)) {
                self.0.lock().remove(id);
            }
        }
        Ok(())
    }
}
