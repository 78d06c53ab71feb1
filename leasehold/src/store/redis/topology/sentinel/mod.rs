//! Discovers the master through Redis Sentinel and follows failovers.
//!
//! The client polls and subscribes to every sentinel, since any of them may learn of a failover
//! first. [`choice`] decides which report it follows.

pub(crate) mod choice;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use self::choice::{Choice, Master, Report, Tally};
use super::node::{Candidates, Node};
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
/// How long startup waits for the other sentinels once a majority agrees. The leader of a failover
/// knows the new master before they do.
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
pub(crate) struct SentinelMonitor {
    state: Arc<SentinelState>,
    _tasks: JoinSet<()>,
}

impl SentinelMonitor {
    /// Starts monitoring, and chooses the first master. If all sentinels fail, returns the last
    /// error.
    pub(crate) async fn start(group: Group, runtime: &Handle) -> Result<Self> {
        let (startup, mut outcomes) = mpsc::unbounded_channel();
        // The other hosts of a host list get the same time.
        let majority_timeout = group.server.connect_timeout / 3;
        let state = Arc::new(SentinelState {
            service: group.service,
            server: group.server,
            view: Mutex::new(View {
                tally: Tally::new(group.sentinels.len()),
                choice: None,
                node: Weak::new(),
                logged_disagreement: BTreeSet::new(),
            }),
            masters: watch::Sender::default(),
        });
        let mut tasks = JoinSet::new();
        for (index, logins) in group.sentinels.into_iter().enumerate() {
            let monitor = Arc::clone(&state).monitor(index, logins, startup.clone());
            tasks.spawn_on(monitor, runtime);
        }
        drop(startup);
        let mut last_error = Error::unavailable("the connections to the sentinels were lost");
        let mut deadline = Timestamp::NEVER;
        while let Some(Some(outcome)) = Clock::Boot.timeout_at(deadline, outcomes.recv()).await {
            let wait = match outcome {
                Ok(()) if state.view.lock().tally.has_majority() => STARTUP_GRACE_PERIOD,
                Ok(()) => majority_timeout,
                Err(error) => {
                    last_error = error;
                    continue;
                }
            };
            deadline = deadline.min(Clock::Boot.now().after(wait));
        }
        let mut view = state.view.lock();
        let choice = Choice::new(&view.tally, Clock::Boot.now()).ok_or(last_error)?;
        state.publish(view.choice.insert(choice).master())?;
        drop(view);
        Ok(Self {
            state,
            _tasks: tasks,
        })
    }

    pub(crate) fn masters(&self) -> Candidates {
        self.state.masters.subscribe()
    }

    /// Lets the choice depend on whether `node`, which follows it, is connected.
    pub(crate) fn observe(&self, node: &Arc<Node>) {
        self.state.view.lock().node = Arc::downgrade(node);
    }
}

/// Receives the result of each sentinel's first query.
type StartupSender = mpsc::UnboundedSender<Result<()>>;

/// The state shared by the per-sentinel tasks.
struct SentinelState {
    service: String,
    server: Endpoint,
    view: Mutex<View>,
    masters: watch::Sender<Vec<Arc<Endpoint>>>,
}

struct View {
    tally: Tally,
    /// `None` during startup.
    choice: Option<Choice>,
    node: Weak<Node>,
    /// The masters of the latest warning.
    logged_disagreement: BTreeSet<Address>,
}

impl SentinelState {
    /// Monitors one sentinel, reconnecting after every failure.
    async fn monitor(
        self: Arc<Self>,
        index: usize,
        mut logins: Vec<Endpoint>,
        startup: StartupSender,
    ) {
        let (mut startup, mut backoff) = (Some(startup), ReconnectBackoff::default());
        while let Some(sentinel) = logins.first().cloned() {
            let Err(error) = self
                .run_connection(index, &sentinel, &mut startup, &mut backoff)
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
            self.view.lock().tally.on_failure(index);
            backoff.sleep().await;
        }
    }

    /// Subscribes and polls over one connection until it fails.
    async fn run_connection(
        &self,
        index: usize,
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
            let epoch = parse_epoch(&state);
            self.on_report(index, Report { epoch, master })?;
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

    /// Updates the choice. The polls also drive the rules that depend on time.
    fn on_report(&self, index: usize, report: Report) -> Result<()> {
        let view = &mut *self.view.lock();
        let now = Clock::Boot.now();
        view.tally.on_report(index, report, now);
        let Some(choice) = &mut view.choice else {
            return Ok(());
        };
        let master = match view.node.upgrade() {
            Some(node) if node.try_session().is_some() => Master::Connected,
            Some(node) if node.is_replica() => Master::Demoted,
            _ => Master::Disconnected,
        };
        choice.update(&view.tally, master, now);
        if let Some(named) = choice.disagreement(&view.tally, now)
            && named != view.logged_disagreement
        {
            let masters: Vec<_> = named.iter().map(ToString::to_string).collect();
            telemetry::config_warning(&format!(
                "the sentinels disagree on the master of {:?} ({}); this client uses {}; \
                 `leasehold doctor` shows what each sentinel reports",
                self.service,
                masters.join(", "),
                choice.master(),
            ));
            view.logged_disagreement = named;
        }
        self.publish(choice.master())
    }

    fn publish(&self, address: &Address) -> Result<()> {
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
