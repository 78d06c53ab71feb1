//! Asks one sentinel for the master.

use std::time::Duration;

use tokio::sync::mpsc;

use super::choice::Report;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::probe::{ProbeConnection, query_any};
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::reply::{pairs, string};
use crate::store::redis::resp::{Commands, Value, cmd};

/// How often each sentinel is polled, in case a notification is missed.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The failover channels. Every sentinel publishes `+switch-master`; the failover leader publishes
/// `+promoted-slave` before that.
const FAILOVER_CHANNELS: [&str; 2] = ["+switch-master", "+promoted-slave"];

pub(super) struct SentinelConnection {
    connection: ProbeConnection,
    /// `None` with RESP2, whose subscribers cannot poll.
    notifications: Option<mpsc::UnboundedReceiver<Vec<Value>>>,
}

/// What a sentinel hears from the master that it names.
pub(super) struct Contact {
    pub(super) run_id: Option<String>,
    /// The sentinel's pings fail, or have not been answered lately.
    pub(super) is_silent: bool,
    /// The sentinel has no run ID because it cannot reach the master, so none is about to arrive.
    pub(super) is_unidentified: bool,
    /// The master has answered one of them at this time or later.
    pub(super) heard_at: Timestamp,
    pub(super) asked_at: Timestamp,
}

impl Contact {
    /// Parses the reply to a `SENTINEL MASTER` that was sent at `asked_at`.
    fn parse(reply: &Value, master: &Address, asked_at: Timestamp) -> Self {
        let fields = pairs(reply);
        let age = |name| Some(Duration::from_millis(fields.get(name)?.parse().ok()?));
        let last_success = age("last-ok-ping-reply");
        // A sentinel also pings once per second.
        let is_overdue = last_success.is_some_and(|age| age > POLL_INTERVAL * 2);
        let last_reply = age("last-ping-reply");
        let is_last_reply_an_error =
            last_success.is_some_and(|success| last_reply.is_none_or(|reply| success > reply));
        let is_silent = is_overdue
            || is_last_reply_an_error
            || fields
                .get("flags")
                .is_some_and(|flags| flags.contains("disconnected"));
        Self {
            run_id: parse_run_id(reply, master),
            asked_at,
            is_unidentified: is_overdue && fields.get("runid").is_some_and(String::is_empty),
            is_silent,
            heard_at: asked_at.before(last_success.unwrap_or_default()),
        }
    }
}

/// Extracts the run ID of `master` from the reply to `SENTINEL MASTER`. It identifies that process,
/// whichever name or address leads to it.
pub(crate) fn parse_run_id(reply: &Value, master: &Address) -> Option<String> {
    let mut fields = pairs(reply);
    // The leader of a failover names the new master while this reply describes the old one.
    let is_named = fields.get("ip") == Some(&master.host)
        && fields.get("port") == Some(&master.port.to_string());
    let run_id = fields.remove("runid");
    run_id.filter(|id| is_named && !id.is_empty())
}

impl SentinelConnection {
    /// Connects to an address of `sentinel` that monitors `service`, and subscribes to failovers.
    pub(super) async fn open(sentinel: &Endpoint, service: &str) -> Result<Self> {
        let (sender, pushes) = mpsc::unbounded_channel();
        let prepare = |connection: ProbeConnection| async move {
            tokio::try_join!(subscribe(&connection), query_master(&connection, service))?;
            Ok(connection)
        };
        let connection = query_any(sentinel, Pushes::Resp3(sender), prepare, |_| true).await?;
        Ok(Self {
            notifications: (connection.dialect() == Dialect::Resp3).then_some(pushes),
            connection,
        })
    }

    pub(super) async fn report(&self, service: &str) -> Result<(Report, Contact)> {
        let asked_at = Clock::Boot.now();
        let (state, master) = query_master(&self.connection, service).await?;
        let epoch = parse_epoch(&state);
        let contact = Contact::parse(&state, &master, asked_at);
        Ok((Report { epoch, master }, contact))
    }

    pub(super) fn server(&self) -> &str {
        &self.connection.server
    }

    pub(super) async fn id(&self) -> Result<String> {
        query_id(&self.connection).await
    }

    /// Waits for a notification, or until the next poll is due.
    pub(super) async fn wait_for_change(&mut self) -> Result<()> {
        let next = Clock::Boot.now().after(POLL_INTERVAL);
        let Some(notifications) = &mut self.notifications else {
            Clock::Boot.sleep_until(next).await;
            return Ok(());
        };
        if Clock::Boot.timeout_at(next, notifications.recv()).await == Some(None) {
            return Err(Error::unavailable(format!(
                "sentinel {} closed the connection",
                self.connection.server
            )));
        }
        Ok(())
    }
}

/// Subscriptions only speed up detection, so this ignores a rejection.
async fn subscribe(connection: &ProbeConnection) -> Result<()> {
    if connection.dialect() == Dialect::Resp3 {
        let mut commands = Commands::default();
        for channel in FAILOVER_CHANNELS {
            commands.cmd(&["SUBSCRIBE", channel]);
        }
        connection.send_pipeline(&commands).await?;
    }
    Ok(())
}

/// Asks a sentinel for the state and the address of the master of `service`.
pub(crate) async fn query_master(
    connection: &ProbeConnection,
    service: &str,
) -> Result<(Value, Address)> {
    // Pipeline both commands so that they see the same state. During a failover, the leader's
    // `SENTINEL MASTER` pairs the new epoch with the old address, so take the address from
    // `GET-MASTER-ADDR-BY-NAME`.
    let mut pipeline = Commands::default();
    for subcommand in ["MASTER", "GET-MASTER-ADDR-BY-NAME"] {
        pipeline.cmd(&["SENTINEL", subcommand, service]);
    }
    let mut replies = connection.send_pipeline(&pipeline).await?.into_iter();
    let mut next = || match replies.next().unwrap_or_default() {
        Value::ServerError(rejection) if rejection.details().contains("No such master") => {
            Err(Error::invalid(
                &["url"],
                format!(
                    "sentinel {} monitors no master named {service:?}; check the name in the URL",
                    connection.server
                ),
            ))
        }
        Value::ServerError(rejection) => Err(error::classify(&rejection, "").error),
        reply => Ok(reply),
    };
    Ok((next()?, parse_address(&next()?)?))
}

/// Asks a sentinel for its ID, by which the failover grace tells it from the others.
pub(crate) async fn query_id(connection: &ProbeConnection) -> Result<String> {
    match connection.send(&cmd(&["SENTINEL", "MYID"])).await? {
        Value::ServerError(rejection) => Err(Error::invalid(
            &["failover_grace"],
            format!(
                "`failover_grace` needs `SENTINEL MYID`, which sentinel {} refuses ({}); use Redis \
                 6.2 or later there, and allow that command",
                connection.server,
                error::server_message(&rejection)
            ),
        )),
        id => Ok(string(&id)),
    }
}

/// Parses the reply to `SENTINEL GET-MASTER-ADDR-BY-NAME`.
pub(crate) fn parse_address(reply: &Value) -> Result<Address> {
    if let Value::Array(items) = reply
        && let [host, port] = items.as_slice()
        && let Ok(port) = string(port).parse()
    {
        let host = string(host);
        return Ok(Address { host, port });
    }
    Err(Error::protocol(
        "a sentinel did not return the address of the master",
    ))
}

/// Extracts `config-epoch` from the reply to `SENTINEL MASTER`, defaulting to 0.
pub(crate) fn parse_epoch(reply: &Value) -> u64 {
    let fields = pairs(reply);
    let epoch = fields
        .get("config-epoch")
        .and_then(|epoch| epoch.parse().ok());
    epoch.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk_strings(all: &[&str]) -> Vec<Value> {
        let bulk = |text: &&str| Value::Bytes(text.as_bytes().to_vec());
        all.iter().map(bulk).collect()
    }

    #[test]
    fn parses_the_epoch_from_an_array_or_a_map() {
        let fields = bulk_strings(&["name", "m", "port", "7000", "config-epoch", "3"]);
        let pairs = fields
            .chunks_exact(2)
            .map(|pair| (pair[0].clone(), pair[1].clone()));
        assert_eq!(parse_epoch(&Value::Map(pairs.collect())), 3);
        assert_eq!(parse_epoch(&Value::Array(fields)), 3);
        assert_eq!(parse_epoch(&Value::Nil), 0);
    }

    #[test]
    fn parses_the_master_address() {
        let Address { host, port } =
            parse_address(&Value::Array(bulk_strings(&["::1", "7000"]))).unwrap();
        assert_eq!((host.as_str(), port), ("::1", 7000));
        for bad in [Value::Nil, Value::Array(bulk_strings(&["::1"]))] {
            assert!(parse_address(&bad).is_err(), "{bad:?}");
        }
    }
}
