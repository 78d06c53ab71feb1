//! Discovers the master through Redis Sentinel and follows failovers.
//!
//! The client polls and subscribes to every sentinel, since any of them may learn of a failover
//! first. [`choice`] decides which report it follows.

pub(crate) mod choice;
pub(crate) mod query;
mod witness;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use self::choice::{Choice, Master, Report, Tally};
use self::query::{Contact, SentinelConnection};
use super::node::{Candidates, Node};
use crate::error::{Error, Refusal, Result};
use crate::model::Timestamp;
use crate::model::roster::Evidence;
use crate::model::witnesses::{MIN_WITNESSES, Witnesses};
use crate::store::Clock;
use crate::store::redis::address::Address;
use crate::store::redis::connect::backoff::{ReconnectBackoff, idle_delay};
use crate::store::redis::connect::dial::Endpoint;
use crate::store::redis::connect::login_error::{combine_queries, without_sentinels};
use crate::store::redis::connect::probe::discovery_failed;
use crate::store::redis::grace::Sentinels;
use crate::sync::Mutex;
use crate::telemetry;

/// How often the only listed name is dialed again, in case it stands for several sentinels.
const REDIAL_INTERVAL: Duration = Duration::from_secs(10);
/// How long startup waits for the other sentinels once a majority agrees. The leader of a failover
/// knows the new master before they do.
const STARTUP_GRACE_PERIOD: Duration = Duration::from_millis(100);

/// The sentinels of a URL and the master that they monitor.
#[derive(Debug)]
pub(crate) struct Group {
    /// For each sentinel, the logins to try in order.
    pub(crate) sentinels: Vec<Vec<Endpoint>>,
    /// The master name.
    pub(crate) service: String,
    /// The credentials and TLS settings for the monitored servers. Its address is unused.
    pub(crate) server: Endpoint,
    /// Set if the client has a failover grace.
    pub(crate) witnesses: Option<Witnesses>,
}

/// Monitors the sentinels until it is dropped.
pub(crate) struct SentinelMonitor {
    state: Arc<SentinelState>,
    _tasks: JoinSet<()>,
}

impl SentinelMonitor {
    /// Starts monitoring, and chooses the first master. Fails if all sentinels do.
    pub(crate) async fn start(group: Group, runtime: &Handle) -> Result<Self> {
        let (startup, mut outcomes) = mpsc::unbounded_channel();
        // The other hosts of a host list get the same time.
        let majority_timeout = group.server.connect_timeout / 3;
        let state = Arc::new(SentinelState {
            service: group.service,
            server: group.server,
            view: Mutex::new(View {
                tally: Tally::new(group.sentinels.len()),
                contacts: BTreeMap::new(),
                reachable_since: None,
                rejecting: HashSet::new(),
                choice: None,
                node: Weak::new(),
                logged_disagreement: BTreeSet::new(),
            }),
            masters: watch::Sender::default(),
            witnesses: group.witnesses.map(watch::Sender::new),
        });
        let mut tasks = JoinSet::new();
        for (index, logins) in group.sentinels.into_iter().enumerate() {
            let monitor = Arc::clone(&state).monitor(index, logins, startup.clone());
            tasks.spawn_on(monitor.boxed(), runtime);
        }
        drop(startup);
        let mut errors = BTreeMap::new();
        let mut deadline = Timestamp::NEVER;
        while let Some(Some(outcome)) = Clock::Boot.timeout_at(deadline, outcomes.recv()).await {
            let wait = match outcome {
                Ok(()) if state.view.lock().tally.has_majority() => STARTUP_GRACE_PERIOD,
                Ok(()) => majority_timeout,
                Err((index, error)) => {
                    errors.insert(index, error);
                    continue;
                }
            };
            deadline = deadline.min(Clock::Boot.now().after(wait));
        }
        let mut view = state.view.lock();
        let choice = Choice::new(&view.tally, Clock::Boot.now()).ok_or_else(|| {
            let errors: Vec<_> = errors.into_values().collect();
            without_sentinels(combine_queries("no sentinel is reachable", &errors))
        })?;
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

    /// Returns the name of the service, and the epoch of the chosen master.
    pub(crate) fn epoch(&self) -> (&str, u64) {
        let epoch = self.state.view.lock().choice.as_ref().map(Choice::epoch);
        (&self.state.service, epoch.unwrap_or(0))
    }

    /// Returns what the sentinels can show for the rules of the roster.
    pub(crate) fn evidence(&self) -> Evidence {
        if self.state.view.lock().tally.listed() >= MIN_WITNESSES {
            Evidence::Sentinels
        } else {
            Evidence::Unavailable
        }
    }

    pub(crate) fn witnesses(&self) -> Option<Sentinels> {
        Some(Sentinels {
            service: self.state.service.clone(),
            witnesses: self.state.witnesses.as_ref()?.subscribe(),
        })
    }

    /// Returns `true` if most reachable sentinels that name the master are in contact with it, and
    /// have heard from it since it began to reject this client. The latest rejection must be from a time
    /// in which a sentinel was reachable, because the address may have led to another server before.
    ///
    /// Also returns `true` if every sentinel rejects the client, because its credentials are then
    /// wrong for the whole deployment.
    pub(crate) fn confirm_master(&self) -> bool {
        let view = self.state.view.lock();
        let node = view.node.upgrade();
        let rejects_since = node.as_ref().and_then(|node| node.rejects_since());
        let is_current = node.is_none_or(|node| node.failed_attempt_at() > view.reachable_since);
        let chosen = view.choice.as_ref().map(Choice::master);
        let contacts = view.contacts.values();
        let contacts = contacts.filter(|(master, _)| Some(master) == chosen);
        let doubts = contacts
            .clone()
            .filter(|(_, it)| {
                it.is_silent || rejects_since.is_some_and(|since| it.heard_at <= since)
            })
            .count();
        (is_current && doubts * 2 < contacts.count()) || view.rejecting.len() == view.tally.listed()
    }

    /// Lets the choice depend on whether `node`, which follows it, is connected.
    pub(crate) fn observe(&self, node: &Arc<Node>) {
        self.state.view.lock().node = Arc::downgrade(node);
    }
}

/// Receives the result of each sentinel's first query. An error has its position in the URL.
type StartupSender = mpsc::UnboundedSender<Result<(), (usize, (String, Error))>>;

/// The state shared by the per-sentinel tasks.
struct SentinelState {
    service: String,
    server: Endpoint,
    view: Mutex<View>,
    masters: watch::Sender<Vec<Arc<Endpoint>>>,
    witnesses: Option<watch::Sender<Witnesses>>,
}

struct View {
    tally: Tally,
    /// The master of each reachable sentinel, and what that sentinel hears from it.
    contacts: BTreeMap<usize, (Address, Contact)>,
    /// When the latest time without a reachable sentinel has ended.
    reachable_since: Option<Timestamp>,
    /// The sentinels whose latest connection has ended with a permanent rejection.
    rejecting: HashSet<usize>,
    /// `None` during startup.
    choice: Option<Choice>,
    node: Weak<Node>,
    /// The masters of the latest warning.
    logged_disagreement: BTreeSet<Address>,
}

impl View {
    fn on_failure(&mut self, index: usize, error: &Error) {
        self.contacts.remove(&index);
        self.rejecting.remove(&index);
        if matches!(error, Error::Refused(_)) && !error.is_retryable() {
            self.rejecting.insert(index);
        }
    }

    /// Returns `true` if the sentinels reach the same process at each of `addresses`.
    fn is_one_server(&self, addresses: &BTreeSet<Address>) -> bool {
        let run_id = |address| {
            let (_, contact) = self.contacts.values().find(|(at, _)| at == address)?;
            contact.run_id.as_ref()
        };
        let mut run_ids = addresses.iter().map(run_id);
        let first = run_ids.next().flatten();
        first.is_some() && run_ids.all(|other| other == first)
    }

    /// Returns a time since which at least half of the sentinels have been asked, and have named the server at `address`.
    ///
    /// A failover needs a majority, so one of them would have taken part in it.
    fn confirmed_at(&self, address: &Address) -> Option<Timestamp> {
        let names_it = |named: &Address| {
            named == address
                || self.is_one_server(&BTreeSet::from([named.clone(), address.clone()]))
        };
        let contacts = self.contacts.values().filter(|(named, _)| names_it(named));
        let mut times = Vec::from_iter(contacts.map(|(_, contact)| contact.asked_at));
        times.sort_unstable();
        times
            .into_iter()
            .nth_back(self.tally.listed().div_ceil(2) - 1)
    }

    fn master(&self) -> Master {
        match self.node.upgrade() {
            Some(node) if node.try_session().is_some() => Master::Connected,
            Some(node) if node.is_replica() => Master::Demoted,
            _ => Master::Disconnected,
        }
    }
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
        let mut needed_at = Clock::Boot.now();
        let mut rejected = 0;
        while let Some(sentinel) = logins.first().cloned() {
            let Err(error) = self
                .run_connection(index, &sentinel, &mut startup, &mut backoff)
                .await;
            self.view.lock().on_failure(index, &error);
            if matches!(error, Error::Refused(Refusal::Auth(_))) {
                // The login stays listed, because another server may have had the address.
                logins.rotate_left(1);
                rejected += 1;
                if rejected < logins.len() {
                    continue;
                }
            }
            rejected = 0;
            let error = discovery_failed(format_args!("sentinel {sentinel}"), error);
            telemetry::sentinel_lost(&sentinel, &error);
            self.record(index, Err(error.clone()));
            if let Some(startup) = startup.take() {
                let _ = startup.send(Err((index, (sentinel.to_string(), error))));
            }
            let was_reachable = self.view.lock().tally.on_failure(index);
            backoff.sleep().await;
            // A majority includes a participant of any failover, but a witness may be needed at once.
            if was_reachable || self.witnesses.is_some() || !self.view.lock().tally.has_majority() {
                needed_at = Clock::Boot.now();
            }
            Clock::Boot.sleep(idle_delay(needed_at)).await;
        }
    }

    /// Connects, and polls until a connection fails.
    async fn run_connection(
        &self,
        index: usize,
        sentinel: &Endpoint,
        startup: &mut Option<StartupSender>,
        backoff: &mut ReconnectBackoff,
    ) -> Result<Infallible> {
        let mut connection = SentinelConnection::open(sentinel, &self.service).await?;
        backoff.connected();
        let is_only_name = self.view.lock().tally.listed() == 1;
        loop {
            connection = tokio::select! {
                biased;
                failed = self.poll(index, connection, startup) => return failed,
                better = self.find_better(sentinel), if is_only_name => better,
                other = self.find_other_witness(index, sentinel) => other,
            };
        }
    }

    async fn poll(
        &self,
        index: usize,
        mut connection: SentinelConnection,
        startup: &mut Option<StartupSender>,
    ) -> Result<Infallible> {
        loop {
            let (report, contact) = self.ask(index, &connection).await?;
            self.on_report(index, report, contact)?;
            if let Some(startup) = startup.take() {
                let _ = startup.send(Ok(()));
            }
            connection.wait_for_change().await?;
        }
    }

    /// Dials each address of `name` in turn, until one has a higher epoch than the connected sentinel.
    async fn find_better(&self, name: &Endpoint) -> SentinelConnection {
        let mut turn = 0_usize;
        loop {
            Clock::Boot.sleep(REDIAL_INTERVAL).await;
            turn = turn.wrapping_add(1);
            if let Ok(connection) =
                SentinelConnection::open(&name.starting_at(turn), &self.service).await
                && let Ok((report, _)) = connection.report(&self.service).await
                && let Some(known) = self.view.lock().tally.leading()
                && report.epoch > known.epoch
            {
                return connection;
            }
        }
    }

    /// Updates the choice. The polls also drive the rules that depend on time.
    fn on_report(&self, index: usize, report: Report, contact: Contact) -> Result<()> {
        let view = &mut *self.view.lock();
        let now = Clock::Boot.now();
        if view.contacts.is_empty() {
            view.reachable_since = Some(now);
        }
        view.contacts
            .insert(index, (report.master.clone(), contact));
        view.rejecting.remove(&index);
        view.tally.on_report(index, report, now);
        let master = view.master();
        let Some(choice) = &mut view.choice else {
            return Ok(());
        };
        choice.update(&view.tally, master, now);
        let (chosen, named) = (
            choice.master().clone(),
            choice.disagreement(&view.tally, now),
        );
        if let Some(named) = named
            && named != view.logged_disagreement
            && !view.is_one_server(&named)
        {
            let masters: Vec<_> = named.iter().map(ToString::to_string).collect();
            telemetry::config_warning(&format!(
                "the sentinels disagree on the master of {:?} ({}); this client uses {}; \
                 `leasehold doctor` shows what each sentinel reports",
                self.service,
                masters.join(", "),
                chosen,
            ));
            view.logged_disagreement = named;
        }
        if let Some(node) = view.node.upgrade()
            && let Some((roster, asked_at)) = node.roster().zip(view.confirmed_at(&chosen))
        {
            roster.on_evidence(&self.server.at(&chosen)?.to_string(), asked_at);
        }
        self.publish(&chosen)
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
