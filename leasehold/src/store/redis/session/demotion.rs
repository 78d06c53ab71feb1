//! Detects that a connection's master has become a replica, or has been replaced at its address.

use std::time::Duration;

use tokio::sync::watch;

use super::connection::Connection;
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::probe::ProbeConnection;
use crate::store::redis::connect::role::check_role;
use crate::store::redis::connect::temporary_key::temporary_key;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::lanes::Priority;
use crate::store::redis::resp::{Value, cmd};

/// The minimum time between two checks with `ROLE`.
const ROLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time between two new connections to the address of a master that refuses writes.
const SUCCESSOR_POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Notifies its receivers of each reply that suggests that the server is no longer the master.
pub(crate) type Doubts = watch::Sender<()>;

/// Completes once the server reports that it is a replica. A demotion does not always close client
/// connections.
///
/// Checks after each notification of `doubted`, or else periodically.
pub(crate) async fn wait_for_demotion(connection: &Connection, doubted: Option<&Doubts>) {
    let mut doubts = doubted.map(Doubts::subscribe);
    let mut checked_at = connection.opened_at;
    loop {
        if let Some(doubts) = &mut doubts {
            let _ = doubts.changed().await;
        }
        Clock::Boot
            .sleep_until(checked_at.after(ROLE_POLL_INTERVAL))
            .await;
        let role = connection
            .send(&cmd(&["ROLE"]), Priority::Urgent, Timestamp::NEVER)
            .await;
        if role.is_ok_and(|role| is_replica(&role)) {
            return;
        }
        checked_at = Clock::Boot.now();
    }
}

/// Completes once `connection` refuses writes while a new connection to its `endpoint` accepts them.
/// A master that is cut off from its replicas does not learn that it was replaced.
pub(crate) async fn wait_for_successor(
    connection: &Connection,
    endpoint: &Endpoint,
    doubted: &Doubts,
) {
    let mut doubts = doubted.subscribe();
    let (_, write) = temporary_key(None);
    loop {
        let _ = doubts.changed().await;
        // In the other order, the end of a refusal would look like another server.
        if let Ok(new) =
            ProbeConnection::connect(&endpoint.with_own_history(), Pushes::Ignored).await
            && let Ok(Value::Int(_)) = new.send(&write).await
            && let Ok(Value::ServerError(_)) = connection
                .send(&write, Priority::Urgent, Timestamp::NEVER)
                .await
        {
            return;
        }
        Clock::Boot.sleep(SUCCESSOR_POLL_INTERVAL).await;
    }
}

/// Checks that the server is still a master, and closes the connection if it is not. A writable
/// replica executes scripts too, but a key that it lacks may exist on the master.
pub(crate) async fn verify(
    connection: &Connection,
    priority: Priority,
    deadline: Timestamp,
) -> Result<()> {
    if is_replica(&connection.send(&cmd(&["ROLE"]), priority, deadline).await?) {
        connection.close();
        return Err(Error::unavailable(format!(
            "{} was demoted to a replica during the request",
            connection.server
        )));
    }
    Ok(())
}

/// Returns `true` if a reply to `ROLE` comes from a replica.
fn is_replica(reply: &Value) -> bool {
    matches!(
        check_role(Some(reply), "", false),
        Err(Error::Refused(Refusal::ReadOnly(_)))
    )
}
