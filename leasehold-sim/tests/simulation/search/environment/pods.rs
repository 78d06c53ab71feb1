//! Routine events of an orchestrated deployment, whose clients have a failover grace.

use std::time::Duration;

use leasehold_sim::Client;
use leasehold_sim::sim::dns;
use leasehold_sim::sim::time::{now, sleep};

use super::fault::{Aftermath, REPORT_TIME};
use super::{DEFAULT_TTL, HELD};
use crate::search::draw::{one_in, one_of, some_of, up_to};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::{DEAD_PORT, monitor_again, restart_empty};
use crate::world::link::Scope;
use crate::world::marker::GRACE_SLACK;
use crate::world::runner::fail;
use crate::world::server::Server;
use crate::world::wire;

/// The ports from here on stand for the addresses of pods.
const FIRST_ADDRESS: u16 = 6900;
/// How often a sentinel reads its master's run ID.
const INFO_PERIOD: Duration = Duration::from_secs(10);

fn name_of(sentinel: Server) -> String {
    format!("sentinel-{}.test", sentinel.port)
}

fn first_address_of(sentinel: Server) -> u16 {
    FIRST_ADDRESS + sentinel.port % 10
}

/// Starts sentinels that each have a host name, and returns their URL.
pub(super) async fn deploy_with_names() -> (Deployment, String) {
    let deployment = Deployment::start(Topology::Sentinel, "").await;
    let mut names = vec![];
    for &sentinel in &deployment.sentinels {
        wire::route(first_address_of(sentinel), sentinel.port);
        dns::set_name(&name_of(sentinel), &[first_address_of(sentinel)]);
        names.push(name_of(sentinel));
    }
    let url = format!("redis-sentinel://{}/locks", names.join(","));
    (deployment, url)
}

/// Restarts two sentinels at other addresses, which their names reach late. Then stops the third.
pub(super) async fn restart_sentinels(deployment: &Deployment) {
    let [first, second, third] = some_of(&deployment.sentinels, 3)[..] else {
        unreachable!("a deployment has three sentinels");
    };
    let unused = FIRST_ADDRESS + 10;
    let reused = first_address_of(first);
    let moves = [
        (first, unused),
        (second, if one_in(5) { unused + 1 } else { reused }),
    ];
    for (sentinel, address) in moves {
        sentinel.kill();
        wire::route(first_address_of(sentinel), DEAD_PORT);
        sleep(up_to(REPORT_TIME / 2)).await;
        sentinel.launch(&["--sentinel"]);
        wire::route(address, sentinel.port);
    }
    for (sentinel, address) in some_of(&moves, 2) {
        sleep(REPORT_TIME / 2 + up_to(REPORT_TIME / 2)).await;
        dns::set_name(&name_of(sentinel), &[address]);
    }
    sleep(up_to(REPORT_TIME * 2)).await;
    third.kill();
    sleep(DEFAULT_TTL).await;
    third.launch(&["--sentinel"]);
}

/// Makes all sentinels forget the master for a moment, which resets their epoch.
pub(super) async fn reset_sentinels(deployment: &Deployment, master: Server, replica: Server) {
    if fastrand::bool() {
        deployment.switch_over(master, replica).await;
        deployment.settle().await;
    }
    let (master, _) = deployment.roles(0).await;
    let pause = REPORT_TIME + up_to(REPORT_TIME);
    monitor_again(&deployment.sentinels, master, pause).await;
}

/// Gives the master's address to a new process: for clients first, and later for the sentinels. The
/// old process keeps running, and keeps the connections of clients.
pub(super) async fn replace_process(
    deployment: &mut Deployment,
    old: Server,
    replica: Server,
) -> Aftermath {
    let new = Server::start("").await;
    wire::route(old.port, new.port);
    sleep(up_to(DEFAULT_TTL * 5)).await;
    wire::route_for_servers(old.port, new.port);
    for server in some_of(&[&deployment.sentinels[..], &[replica]].concat(), 4) {
        wire::cut(Scope::Between(server.port, old.port));
        sleep(up_to(one_of(&[REPORT_TIME, DEFAULT_TTL]))).await;
    }
    sleep(INFO_PERIOD + REPORT_TIME).await;
    deployment.shards[0] = vec![new, replica];
    Aftermath::without_data_of(old)
}

/// Restarts the master without its data. The return of its replica changes its ID a second time.
pub(super) async fn restart_master(
    deployment: &Deployment,
    master: Server,
    replica: Server,
    client: &Client,
) {
    let started = now();
    let absence = REPORT_TIME + up_to(INFO_PERIOD);
    replica.set_paused(true);
    restart_empty(master);
    sleep(absence).await;
    replica.set_paused(false);
    let guard = client.mutex("lock:after-restart").lock().await;
    let delay = match deployment.topology {
        Topology::Sentinel => absence.max(INFO_PERIOD),
        _ => absence,
    };
    let pause = now() - started;
    if guard.is_err() || pause > delay + REPORT_TIME + DEFAULT_TTL + GRACE_SLACK {
        fail(&format!(
            "LongPause: {guard:?} after {pause:?}, with a replica that was absent for {absence:?}"
        ));
    }
}

/// Moves the slots of a master's successive markers away, and that of the held lock.
pub(super) async fn drain(deployment: &Deployment) {
    let (master, _) = deployment.masters_by_owner(HELD).await;
    let mut keys = vec![];
    for tag in 0..30 {
        let marker = format!("leasehold:era{{{tag}}}");
        if deployment.masters_by_owner(&marker).await.0 == master {
            keys.push(marker);
        }
    }
    keys.insert(fastrand::usize(..=keys.len()), HELD.to_owned());
    let pause = up_to(GRACE_SLACK / 2);
    for key in keys {
        deployment.migrate(&key, pause).await;
    }
}
