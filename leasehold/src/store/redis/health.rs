//! The health check: can every master serve requests now?

use super::connect::capabilities::PROBE_KEY;
use super::error;
use super::io::lanes::Priority;
use super::resp::{Value, cmd};
use super::session::demotion;
use super::session::state::Session;
use super::topology::discovery::Discovery;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::RequestOptions;
use crate::store::join::try_join_all;

pub(crate) async fn check(discovery: &Discovery, deadline: Timestamp) -> Result<()> {
    let mut options = RequestOptions::new(deadline);
    options.fail_fast = true;
    let topology = discovery.wait(&options).await?;
    if !topology.has_all_slots() {
        topology.mark_stale();
        return Err(Error::unavailable("some cluster slots have no master"));
    }
    let sessions = topology.sessions(&options).await?;
    let pings = sessions
        .iter()
        .map(|session| session.connection.promptly(ping(session, deadline)));
    try_join_all(pings.collect()).await?;
    Ok(())
}

async fn ping(session: &Session, deadline: Timestamp) -> Result<()> {
    let connection = &session.connection;
    let mut command = cmd(&["PING"]);
    if connection.capabilities.may_misroute_keys() {
        // A proxy replies to `PING` itself, even if it can reach no shard.
        command = cmd(&["EXISTS"]);
        command.arg(PROBE_KEY);
    }
    // Locks work without this command, and a redirect shows that a cluster node is up.
    if let Value::ServerError(rejection) = connection
        .send(&command, Priority::Normal, deadline)
        .await?
        && !error::refuses_command(&rejection)
        && error::classify(&rejection, "").redirect.is_none()
    {
        return Err(error::classify(&rejection, "").error);
    }
    demotion::verify(connection, Priority::High, deadline).await
}
