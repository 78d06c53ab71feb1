//! The search for a wrong master: a seed chooses a fault of the environment, and then which servers
//! and name servers the clients can reach.
//!
//! One client holds a lock throughout, and another waits for it. The clients have a failover grace
//! if the fault needs one, and in a third of the other seeds whose fault allows one. With three
//! nodes, the running clients must follow the new master before any link is cut.
//!
//! The violations are:
//!
//! - `WrongMaster`: a server has granted a lock, although the client had received better evidence
//!   against that server.
//! - `LeftBehind`: a running client does not share the locks of a new one 20 s after the links have
//!   recovered, or the waiter does not get the released lock.
//! - `Lost`: the lock was lost, although its master was reachable and kept its data.
//! - `Overlap`: a new client has acquired the held lock, although the failover grace covers the
//!   fault.
//! - `LongPause`: after a restart, the first grant came more than one grace and 3 s after the
//!   replica and the sentinels had caught up.
//! - `Permanent`: a call has returned an error that is not retryable, or the wait has ended with an
//!   error.
//! - `Unreachable`: a new client does not work while the links are healthy.

mod fault;
mod pods;
mod three_nodes;

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_sim::sim::Host;
use leasehold_sim::sim::dns::{self, Behavior};
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, ClientBuilder, Lease, Loss, OptionalExtension, testing};

use super::draw::{any_scale, one_in, one_of, up_to};
use crate::world::link::{Effect, Scope};
use crate::world::runner::fail;
use crate::world::server::Server;
use crate::world::timeline::note;
use crate::world::wire;
use fault::Aftermath;
pub(super) use fault::Fault;

/// The host name of a deployment with one address.
const NAME: &str = "locks.test";
/// The lock that one client holds throughout, and for which another waits.
const HELD: &str = "lock:held";
/// How long a running client may lag behind a new one.
const CATCH_UP: Duration = Duration::from_secs(20);
const DEFAULT_TTL: Duration = Duration::from_secs(30);
/// Longer than any run.
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Debug)]
struct Plan {
    fault: Fault,
    resolver: Behavior,
    /// Whether links become slow or silent, besides being cut.
    impairs_links: bool,
    renewal_thread: bool,
    /// Whether the clients have a failover grace.
    has_grace: bool,
    ttl: Duration,
}

impl Plan {
    fn new(fault: Fault) -> Self {
        let seconds = Duration::from_secs;
        Self {
            fault,
            resolver: one_of(&[
                Behavior::HEALTHY,
                Behavior::AnswersAfter(up_to(seconds(6))),
                Behavior::AnswersAfter(seconds(5)),
                Behavior::FailsAfter(one_of(&[seconds(0), seconds(20)])),
                Behavior::NoThread,
            ]),
            impairs_links: fastrand::bool(),
            renewal_thread: !one_in(4),
            has_grace: fault.needs_grace() || (fault.allows_grace() && one_in(3)),
            // A drain takes only seconds.
            ttl: if fault == Fault::Drain {
                seconds(6)
            } else {
                DEFAULT_TTL
            },
        }
    }

    /// Fails if `lease` has ended, unless the fault or the resolver explains that.
    fn check_not_lost(&self, lease: &Lease, aftermath: &Aftermath) {
        let lookups_fail = !matches!(self.resolver, Behavior::AnswersAfter(_));
        let lacks_addresses = match self.fault {
            Fault::MovedName => lookups_fail,
            // The new master lacks a replica, so by default only a new lookup shows that it is still the master.
            Fault::Demotion => {
                lookups_fail && !self.has_grace && lease.loss() == Some(Loss::Expired)
            }
            Fault::RestartedSentinels => self.resolver != Behavior::HEALTHY,
            _ => false,
        };
        if let Some(loss) = lease.loss()
            && !aftermath.has_lost_data
            && !lacks_addresses
        {
            self.fail(&format!("Lost: {loss}"));
        }
    }

    fn fail(&self, violation: &str) -> ! {
        fail(&format!("{self:?}\n{violation}"))
    }

    async fn connect(&self, host: Host, url: &str) -> Option<Client> {
        let builder = match self.fault {
            Fault::ThreeNodes(_) => protected(self.ttl),
            _ if self.has_grace => Client::builder().ttl(self.ttl).failover_grace(self.ttl),
            _ => Client::builder(),
        };
        let builder = builder.renewal_thread(self.renewal_thread);
        let url = url.to_owned();
        let connected = host.spawn(async move { builder.connect(&url).await });
        connected.await.unwrap().ok()
    }
}

/// Returns the settings of a client of three nodes.
fn protected(ttl: Duration) -> ClientBuilder {
    Client::builder().ttl(ttl).failover_grace(ttl).replicas(1)
}

pub(super) async fn run(fault: Fault) {
    let plan = Plan::new(fault);
    note!("{plan:?}");
    let (mut deployment, url) = plan.fault.deploy().await;
    let host = Host::start();
    let holder = plan.connect(host, &url).await.unwrap();
    let waiter = plan.connect(host, &url).await.unwrap();
    testing::set_slow_poll(&waiter, true);
    let guard = holder.mutex(HELD).lock().await;
    let guard = guard.unwrap_or_else(|error| plan.fail(&format!("Unreachable: {error}")));
    let mutex = waiter.mutex(HELD).outage(HOUR);
    let waiting = host.spawn(async move { mutex.lock().await });
    sleep(Duration::from_secs(1) + up_to(CATCH_UP)).await;

    let wrong = Mutex::default();
    let faults = async {
        dns::set_behavior(plan.resolver);
        let aftermath = plan.fault.inject(&mut deployment, &holder).await;
        plan.check_not_lost(&guard.lease(), &aftermath);
        *wrong.lock().unwrap() = aftermath.wrong.clone();
        // A cut link would make the clients dial again, so they must follow without one first.
        if matches!(fault, Fault::ThreeNodes(_)) {
            sleep(CATCH_UP).await;
            compare_with_new_client(&plan, &url, [&holder, &waiter], &[]).await;
            plan.check_not_lost(&guard.lease(), &aftermath);
        }
        let mut servers = [deployment.servers(), deployment.sentinels.clone()].concat();
        servers.retain(|server| Some(*server) != aftermath.witness);
        disturb_links(&plan, host, &servers).await;
        dns::set_behavior(Behavior::HEALTHY);
        sleep(CATCH_UP).await;
        aftermath
    };
    let is_covered = plan.has_grace && plan.fault.is_covered_by_grace();
    let aftermath = tokio::select! {
        biased;
        aftermath = faults => aftermath,
        never = keep_acquiring(&plan, &holder, &wrong) => match never {},
        never = keep_contending(&plan, &url, guard.lease()), if is_covered => match never {},
    };

    if !plan.impairs_links {
        plan.check_not_lost(&guard.lease(), &aftermath);
    }
    compare_with_new_client(&plan, &url, [&holder, &waiter], &aftermath.wrong).await;
    drop(guard);
    match timeout(CATCH_UP * 2, waiting).await.map(Result::unwrap) {
        Some(Ok(_)) => {}
        Some(Err(error)) => plan.fail(&format!("Permanent: the wait ended with: {error}")),
        None => plan.fail("LeftBehind: the waiter does not get the free lock"),
    }
}

/// Changes several times which of `servers` the host can reach.
async fn disturb_links(plan: &Plan, host: Host, servers: &[Server]) {
    let has_cuts = !one_in(4);
    for _ in 0..5 {
        let mut impairments = vec![];
        for server in servers.iter().filter(|_| plan.impairs_links && !one_in(3)) {
            let delay = Effect::Delay(any_scale(Duration::from_millis(500), 4));
            let effect = one_of(&[Effect::Silence, Effect::Silence, delay]);
            impairments.push(wire::impair(Scope::Link(host, server.port), effect));
        }
        if has_cuts && one_in(2) {
            wire::cut(Scope::Host(host));
        }
        sleep(up_to(CATCH_UP)).await;
    }
}

/// Acquires new locks, and checks that none is granted by a server that was known to be `wrong`.
async fn keep_acquiring(plan: &Plan, client: &Client, wrong: &Mutex<Vec<Server>>) -> Infallible {
    loop {
        let wrong = wrong.lock().unwrap().clone();
        let name = format!("lock:{}", now().as_nanos());
        match client.mutex(&name).try_lock().await.optional() {
            Ok(_guard) if is_on_any(&wrong, &name).await => {
                plan.fail(&format!("WrongMaster: one of {wrong:?} has granted {name}"));
            }
            Err(error) if !error.is_retryable() => plan.fail(&format!("Permanent: {error}")),
            _ => {}
        }
        sleep(up_to(Duration::from_secs(2))).await;
    }
}

/// Lets one new client after another wait for [`HELD`], and checks that none gets it during `lease`.
async fn keep_contending(plan: &Plan, url: &str, lease: Lease) -> Infallible {
    let host = Host::start();
    loop {
        if let Some(client) = plan.connect(host, url).await {
            let result = client
                .mutex(HELD)
                .try_lock_for(plan.ttl * 3 / 2)
                .await
                .optional();
            if matches!(result, Ok(Some(_))) && lease.is_held() {
                plan.fail("Overlap: a new client has acquired the held lock");
            }
            client.close().await;
        }
        sleep(up_to(Duration::from_secs(2))).await;
    }
}

/// Checks that the `running` clients see the locks of a new one, unless they know that it is wrong.
async fn compare_with_new_client(plan: &Plan, url: &str, running: [&Client; 2], wrong: &[Server]) {
    let Some(new) = plan.connect(Host::start(), url).await else {
        plan.fail("Unreachable: a new client cannot connect");
    };
    // These are on different shards of a cluster.
    for name in ["a", "b", "c"] {
        let _guard = match new.mutex(name).lock().await {
            Ok(guard) => guard,
            Err(error) => plan.fail(&format!("Unreachable: a new client gets: {error}")),
        };
        if is_on_any(wrong, name).await {
            return;
        }
        for client in running {
            let result = client.mutex(name).try_lock().await.optional();
            if !matches!(result, Ok(None)) {
                plan.fail(&format!("LeftBehind: a new client's lock gives {result:?}"));
            }
        }
    }
}

async fn is_on_any(servers: &[Server], key: &str) -> bool {
    for server in servers {
        if server.has_key(key).await {
            return true;
        }
    }
    false
}
