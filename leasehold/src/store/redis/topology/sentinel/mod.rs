//! Discovers the master through Redis Sentinel and follows failovers.
//!
//! The client polls and subscribes to every sentinel, since any of them may learn of a failover
//! first. The report with the highest configuration epoch wins, so a partitioned sentinel cannot
//! override the others.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::store::redis::connect::backoff::ReconnectBackoff;
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::probe::{ProbeConnection, discovery_failed};
use crate::store::redis::error;
use crate::store::redis::io::codec::Pushes;
use crate::store::redis::io::dialect::Dialect;
use crate::store::redis::reply::{pairs, string};
use crate::store::redis::resp::{Commands, Value};
use crate::sync::Mutex;
use crate::telemetry;

/// How often each sentinel is polled, in case a notification is missed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long startup waits for the other sentinels after the first one has replied.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_millis(100);
/// The failover channels. Every sentinel publishes `+switch-master`; the failover leader publishes
/// `+promoted-slave` before that.
const FAILOVER_CHANNELS: [&str; 2] = ["+switch-master", "+promoted-slave"];

/// The sentinels of a URL and the master that they monitor.
#[derive(Debug)]
pub(crate) struct Group {
    /// For each sentinel, the logins to try in order.
    pub(crate) sentinels: Vec<Vec<Endpoint>>,
    /// The master name.
    pub(crate) service: String,
    /// The credentials and TLS settings for the monitored servers. Its address is unused.
    pub(crate) server: Endpoint,
}

/// Monitors the sentinels until it is dropped.
#[derive(Debug)]
pub(crate) struct SentinelMonitor {
    pub(crate) masters: watch::Receiver<Vec<Arc<Endpoint>>>,
    _tasks: JoinSet<()>,
}

impl SentinelMonitor {
    /// Starts monitoring, and waits until a sentinel has reported the master and the others have
    /// had time to reply. If all fail, returns the last error.
    pub(crate) async fn start(group: Group, runtime: &Handle) -> Result<Self> {
        let (sender, masters) = watch::channel(vec![]);
        let (startup, mut outcomes) = mpsc::unbounded_channel();
        let state = Arc::new(SentinelState {
            service: group.service,
            server: group.server,
            reports: Mutex::default(),
            masters: sender,
        });
        let mut tasks = JoinSet::new();
        for sentinel in group.sentinels {
            tasks.spawn_on(
                Arc::clone(&state).monitor(sentinel, startup.clone()),
                runtime,
            );
        }
        drop(startup);
        let mut last_error = Error::config("the URL does not specify a sentinel");
        let (mut known, mut deadline) = (false, Timestamp::NEVER);
        while let Some(Some(outcome)) = Clock::Boot.timeout_at(deadline, outcomes.recv()).await {
            match outcome {
                Err(error) => last_error = error,
                // The first reply may be stale, so wait briefly for the others.
                Ok(()) if !known => {
                    (known, deadline) = (true, Clock::Boot.now().after(STARTUP_GRACE_PERIOD));
                }
                Ok(()) => {}
            }
        }
        if !known {
            return Err(last_error);
        }
        Ok(Self {
            masters,
            _tasks: tasks,
        })
    }
}

/// A sentinel's configuration epoch and the master address that it reports.
type MasterReport = (u64, Address);

/// Receives the result of each sentinel's first query.
type StartupSender = mpsc::UnboundedSender<Result<()>>;

/// The state shared by the per-sentinel tasks.
struct SentinelState {
    service: String,
    server: Endpoint,
    /// The latest report of each sentinel, by its address.
    reports: Mutex<BTreeMap<String, MasterReport>>,
    masters: watch::Sender<Vec<Arc<Endpoint>>>,
}

impl SentinelState {
    /// Monitors one sentinel, reconnecting after every failure.
    async fn monitor(self: Arc<Self>, mut logins: Vec<Endpoint>, startup: StartupSender) {
        let (mut startup, mut backoff) = (Some(startup), ReconnectBackoff::default());
        while let Some(sentinel) = logins.first().cloned() {
            let Err(error) = self
                .run_connection(&sentinel, &mut startup, &mut backoff)
                .await;
            if matches!(error, Error::Refused(Refusal::Auth(_))) && logins.len() > 1 {
                logins.remove(0);
                continue;
            }
            let error = discovery_failed(format_args!("sentinel {sentinel}"), error);
            telemetry::sentinel_lost(&sentinel, &error);
            if let Some(startup) = startup.take() {
                let _ = startup.send(Err(error));
            }
            self.discard_report(&sentinel);
            backoff.sleep().await;
        }
    }

    /// Subscribes and polls over one connection until it fails.
    async fn run_connection(
        &self,
        sentinel: &Endpoint,
        startup: &mut Option<StartupSender>,
        backoff: &mut ReconnectBackoff,
    ) -> Result<Infallible> {
        let (sender, mut pushes) = mpsc::unbounded_channel();
        let connection = ProbeConnection::connect(sentinel, Pushes::Resp3(sender)).await?;
        backoff.connected();
        // A RESP2 subscriber could not poll.
        let is_subscribed = connection.dialect() == Dialect::Resp3;
        if is_subscribed {
            let mut subscribe = Commands::default();
            for channel in FAILOVER_CHANNELS {
                subscribe.cmd(&["SUBSCRIBE", channel]);
            }
            // Subscriptions only speed up detection, so a rejection is ignored.
            connection.send_pipeline(&subscribe).await?;
        }
        loop {
            let (state, master) = query(&connection, &self.service).await?;
            self.record_report(sentinel, (parse_epoch(&state), master))?;
            if let Some(startup) = startup.take() {
                let _ = startup.send(Ok(()));
            }
            let next = Clock::Boot.now().after(POLL_INTERVAL);
            if !is_subscribed {
                Clock::Boot.sleep_until(next).await;
            } else if Clock::Boot.timeout_at(next, pushes.recv()).await == Some(None) {
                return Err(Error::unavailable(format!(
                    "sentinel {sentinel} closed the connection"
                )));
            }
        }
    }

    /// Stores a sentinel's report, and publishes the master with the highest epoch.
    fn record_report(&self, sentinel: &Endpoint, report: MasterReport) -> Result<()> {
        let mut reports = self.reports.lock();
        reports.insert(sentinel.to_string(), report);
        let newest = reports.values().max_by_key(|(epoch, _)| *epoch);
        let Some((_, address)) = newest else {
            return Ok(());
        };
        let master = self.server.at(address)?;
        self.masters.send_if_modified(|known| {
            let is_new = !known.first().is_some_and(|known| known.is_at(&master));
            if is_new {
                *known = vec![Arc::new(master)];
            }
            is_new
        });
        Ok(())
    }

    /// Discards a sentinel's report, unless it is the only one.
    fn discard_report(&self, sentinel: &Endpoint) {
        let mut reports = self.reports.lock();
        if reports.len() > 1 {
            reports.remove(&sentinel.to_string());
        }
    }
}

/// Asks a sentinel for the state and the address of the master of `service`.
pub(crate) async fn query(connection: &ProbeConnection, service: &str) -> Result<(Value, Address)> {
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
            Err(Error::config(format!(
                "sentinel {} monitors no master named {service:?}; check the name in the URL",
                connection.server
            )))
        }
        Value::ServerError(rejection) => Err(error::classify(&rejection, "").error),
        reply => Ok(reply),
    };
    Ok((next()?, parse_address(&next()?)?))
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
