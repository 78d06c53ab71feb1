//! The manual's steps and recipes, for clients that get their protection from the URL.

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Error, OptionalExtension, StoreUrl};

use super::{builder, shard_of_lock};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology, follow};
use crate::world::environment::restart_empty;
use crate::world::marker::GRACE_SLACK;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::count_warnings;
use crate::world::wire;

async fn deploy(topology: Topology) -> Deployment {
    match topology {
        Topology::Standalone | Topology::Sentinel => Deployment::start(topology, "").await,
        _ => Deployment::with_three_nodes(topology).await,
    }
}

/// Runs the checks twice, waits for the first grace, and returns the advised URL.
async fn follow_the_steps(servers: &Deployment) -> String {
    let advised_url = async |url: &str| {
        let reports = Client::builder().examine(url).await.unwrap();
        let mut findings = reports.iter().flat_map(|report| &report.findings);
        let url = findings.find_map(|it| it.seen.strip_prefix("the URL with protection is "));
        url.unwrap().to_owned()
    };
    let url = advised_url(&format!("{}?failover_grace=30s", servers.urls()[0])).await;
    assert_eq!(advised_url(&url).await, url);
    let grace = url.parse::<StoreUrl>().unwrap().failover_grace();
    sleep(grace.unwrap() + GRACE_SLACK).await;
    url
}

/// Returns `true` if a rival gets a lock while its holder still has it, after a crash that loses it.
async fn has_two_holders(topology: Topology, is_protected: bool) -> bool {
    let servers = deploy(topology).await;
    let mut url = servers.urls().remove(0);
    if is_protected {
        url = follow_the_steps(&servers).await;
    } else {
        url += "?failover_grace=off";
    }
    let holder = App::connect(Client::builder(), &url).await;
    let rival = App::connect(Client::builder(), &url).await;
    let (master, replica) = shard_of_lock(&servers).await;
    let held = holder.client.mutex("lock:x").try_lock().await.unwrap();
    let valid_until = now() + held.lease().remaining();
    // The holder would otherwise notice the loss.
    wire::kill(holder.host);
    match replica {
        Some(replica) => {
            // This stands for a lock that has not reached the replica that is promoted.
            let () = master.query(&["DEL", "lock:x"]).await;
            sleep(millis(10)).await;
            master.kill();
            servers.promote(replica).await;
        }
        None => restart_empty(master),
    }
    let mutex = rival.client.mutex("lock:x").outage(secs(90));
    let _taken = mutex.lock().await.unwrap();
    std::mem::forget(held);
    servers.servers().into_iter().for_each(Server::kill);
    servers.sentinels.iter().copied().for_each(Server::kill);
    now() < valid_until
}

fn assert_protects(topology: Topology) {
    simulate(async move {
        assert!(!has_two_holders(topology, true).await);
        assert!(has_two_holders(topology, false).await);
    });
}

#[test]
fn the_advised_url_protects_one_server() {
    assert_protects(Topology::Standalone);
}

#[test]
fn the_advised_url_protects_a_master_with_sentinels() {
    assert_protects(Topology::Sentinel);
}

#[test]
fn the_advised_url_protects_a_cluster() {
    assert_protects(Topology::Cluster);
}

#[test]
fn the_advised_url_protects_an_endpoint() {
    assert_protects(Topology::MovingAddress);
}

/// Waits until another node than `old` is the master of its shard, and has a replica or needs none.
async fn wait_for_successor(servers: &Deployment, old: Server) {
    loop {
        for node in servers.others_in_shard(old) {
            let has_replica = node.info("replication", "slave0").await.contains("online");
            let is_master = node.info("replication", "role").await == "master";
            if is_master && (has_replica || servers.topology == Topology::Sentinel) {
                return;
            }
        }
        sleep(millis(20)).await;
    }
}

async fn assert_short_locks_resume(topology: Topology, is_planned: bool) {
    let servers = deploy(topology).await;
    let url = follow_the_steps(&servers).await;
    let short = secs(5);
    let requests = Client::builder()
        .prefix("request:")
        .ttl(short)
        .failover_grace(short);
    let requests = App::connect(requests, &url).await;
    let service = App::connect(Client::builder(), &url).await;
    let leader = service
        .client
        .election("lock:x")
        .campaign("")
        .await
        .unwrap();
    let mutex = requests.client.mutex("{lock:x}");
    drop(mutex.lock().await.unwrap());
    sleep(secs(1)).await;
    let (old, replica) = shard_of_lock(&servers).await;
    let replica = replica.unwrap();
    match topology {
        Topology::MovingAddress if is_planned => {
            servers.promote(replica).await;
            follow(old, replica).await;
        }
        _ if is_planned => servers.switch_over(old, replica).await,
        _ => {
            old.kill();
            servers.promote(replica).await;
        }
    }
    wait_for_successor(&servers, old).await;
    for sentinel in &servers.sentinels {
        while sentinel
            .info("sentinel", "master0")
            .await
            .contains(&old.address())
        {
            sleep(millis(20)).await;
        }
    }
    let reached_at = now();
    drop(mutex.lock().await.unwrap());
    let pause = now() - reached_at;
    assert!(
        (short..=secs(8)).contains(&pause),
        "{topology:?}: {pause:?}"
    );
    let long = service
        .client
        .mutex("{lock:x}:free")
        .try_lock()
        .await
        .optional();
    assert!(long.unwrap_err().grace_remaining() > Some(secs(20)));
    sleep(secs(60)).await;
    assert!(leader.lease().is_held());
}

#[test]
fn short_locks_resume_soon_after_a_planned_failover_and_a_leader_stays() {
    simulate(async {
        for topology in [
            Topology::Sentinel,
            Topology::Cluster,
            Topology::MovingAddress,
        ] {
            assert_short_locks_resume(topology, true).await;
        }
    });
}

#[test]
fn short_locks_resume_soon_after_a_crash_and_a_leader_stays() {
    simulate(async {
        for topology in [
            Topology::Sentinel,
            Topology::Cluster,
            Topology::MovingAddress,
        ] {
            assert_short_locks_resume(topology, false).await;
        }
    });
}

/// Returns `true` if a committed value is lost when the replica that was cut off is promoted.
async fn loses_a_value(replicas: u32) -> bool {
    let servers = deploy(Topology::MovingAddress).await;
    let url = follow_the_steps(&servers).await;
    let locks = App::connect(Client::builder(), &url).await;
    let data = App::connect(Client::builder().replicas(replicas), &url).await;
    let value = data.client.value_mutex("lock:value");
    value
        .lock()
        .await
        .unwrap()
        .commit("old".into())
        .await
        .unwrap();
    sleep(secs(1)).await;

    let (master, behind) = shard_of_lock(&servers).await;
    let behind = behind.unwrap();
    let guard = value.lock().await.unwrap();
    let () = behind.query(&["REPLICAOF", "127.0.0.1", "1"]).await;
    let is_committed = guard.commit("new".into()).await.is_ok();
    drop(locks.client.mutex("lock:x").lock().await.unwrap());
    master.kill();
    servers.promote(behind).await;
    sleep(secs(5)).await;
    let stored = value.get().await.unwrap().unwrap();
    servers.servers().into_iter().for_each(Server::kill);
    is_committed && stored != b"new"
}

#[test]
fn a_second_client_that_waits_for_both_replicas_loses_no_committed_value() {
    simulate(async {
        assert!(!loses_a_value(2).await);
        assert!(loses_a_value(1).await);
    });
}

#[test]
fn the_advised_backlog_keeps_a_master_from_changing_its_id_after_a_replica_has_left() {
    simulate(async {
        for follows_advice in [false, true] {
            let (master, backup) = (
                Server::start("repl-backlog-ttl 60").await,
                Server::start("").await,
            );
            let reports = builder(secs(30)).examine(&master.url()).await.unwrap();
            let mut findings = reports.iter().flat_map(|report| &report.findings);
            let advice = findings.find(|it| it.seen.starts_with("repl-backlog-ttl"));
            let command = advice.unwrap().cure.as_ref().unwrap().split(',').next();
            if follows_advice {
                let () = master
                    .query(&Vec::from_iter(command.unwrap().split(' ')))
                    .await;
            }
            follow(backup, master).await;
            sleep(secs(5)).await;
            backup.kill();
            let id = master.info("replication", "master_replid").await;
            sleep(secs(70)).await;
            let is_same = master.info("replication", "master_replid").await == id;
            assert_eq!(is_same, follows_advice);
        }
    });
}

#[test]
fn a_client_warns_if_its_default_ttl_exceeds_its_grace() {
    simulate(async {
        let server = Server::start("").await;
        let warnings = || count_warnings("the default TTL (30s) exceeds");
        let url = format!("{}?failover_grace=10s", server.url());
        App::connect(Client::builder().ttl(secs(10)), &url).await;
        App::connect(Client::builder(), &format!("{url}&lock_ttl=10s")).await;
        assert_eq!(warnings(), 0);
        App::connect(Client::builder(), &url).await;
        Client::builder().connect_lazy(&url).unwrap();
        assert_eq!(warnings(), 2);
    });
}

#[test]
fn either_advised_fix_for_a_default_ttl_above_the_grace_makes_locks_work() {
    simulate(async {
        let server = Server::start("").await;
        let advice = async |url: &str| {
            let reports = Client::builder().examine(url).await.unwrap();
            let mut findings = reports.iter().flat_map(|report| &report.findings);
            let finding = findings.find(|it| it.seen.starts_with("the default TTL"));
            finding.map(|it| it.cure.clone().unwrap())
        };
        let lock = async |url: &str| {
            let app = App::connect(Client::builder(), url).await;
            app.client.mutex("x").lock().await?.release().await
        };
        let url = format!("{}?failover_grace=10s", server.url());
        assert!(matches!(lock(&url).await, Err(Error::Config(_))));
        let cure = advice(&url).await.unwrap();
        assert_eq!(cure.matches("cost:").count(), 2, "{cure}");
        for (fix, parameters) in [
            ("set lock_ttl in the URL", "failover_grace=10s&lock_ttl=10s"),
            ("raise `failover_grace` to that TTL", "failover_grace=30s"),
        ] {
            assert!(cure.contains(fix), "{cure}");
            let url = format!("{}?{parameters}", server.url());
            assert_eq!(advice(&url).await, None);
            lock(&url).await.unwrap();
        }
    });
}
