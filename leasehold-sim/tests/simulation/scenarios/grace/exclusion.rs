//! Each fault gives a lock two holders without the setting, and only one with it.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, ClientBuilder};

use super::{builder, connect, grace_end, shard_of_lock};
use crate::scenarios::support::{App, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::cut_off;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire::{self, Impairment};

/// Longer than any failover takes.
const TTL: Duration = secs(12);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Restart,
    Flush,
    Crash,
    /// The master is frozen until the sentinels have replaced it, and then resumes.
    Hang,
    /// The sentinels replace a master that works, and the holder reaches none of them.
    Switchover,
    /// Only the holder reaches the old master.
    CutOff,
}

struct Outcome {
    /// What was left of the holder's lease when its rival acquired the lock.
    overlap: Duration,
    granted_at: Duration,
    /// When the grace of the new master ended, if it had one.
    grace_end: Option<Duration>,
}

fn assert_grace_prevents_two_holders(topology: Topology, fault: Fault) {
    simulate(async move {
        let without = lose_lock(
            Client::builder().ttl(TTL).failover_grace_off(),
            topology,
            fault,
        )
        .await;
        assert!(without.overlap > secs(1), "{:?}", without.overlap);
        let with = lose_lock(builder(TTL), topology, fault).await;
        assert_eq!(with.overlap, Duration::ZERO);
        let (at, end) = (with.granted_at, with.grace_end.unwrap());
        assert!((end..end + secs(1)).contains(&at), "{at:?}, {end:?}");
    });
}

/// Makes the servers lose a lock without its holder noticing, and lets a rival acquire it.
async fn lose_lock(builder: ClientBuilder, topology: Topology, fault: Fault) -> Outcome {
    let servers = Deployment::start(topology, "").await;
    let url = &servers.urls()[0];
    let (holder, rival) = (connect(builder.clone(), url), connect(builder, url));
    let (holder, rival) = tokio::join!(holder, rival);
    let (old, replica) = shard_of_lock(&servers).await;
    let lag = replica.map(|it| wire::impair(Scope::Between(old.port, it.port), Effect::Silence));
    let mutex = |app: &App| app.client.mutex("lock:x").fenced().outage(secs(60));
    let held = mutex(&holder).lock().await.unwrap();
    let impairments = inject(fault, &servers, &holder, &rival).await;
    let new = replica.unwrap_or(old);
    if let Some(replica) = replica {
        servers.promote(replica).await;
        if fault == Fault::Hang {
            old.set_paused(false);
        }
        // The rival learns of the new master.
        sleep(secs(2)).await;
    }
    let taken = mutex(&rival).lock().await.unwrap();
    assert!(taken.token().unwrap() > held.token().unwrap());
    let outcome = Outcome {
        overlap: held.lease().remaining(),
        granted_at: now(),
        grace_end: match new.has_key("leasehold:era*").await {
            true => Some(grace_end(new, TTL).await),
            false => None,
        },
    };
    wire::kill(holder.host);
    wire::kill(rival.host);
    let all = [servers.servers(), servers.sentinels].concat();
    all.into_iter().for_each(Server::kill);
    drop((lag, impairments));
    outcome
}

async fn inject(fault: Fault, servers: &Deployment, holder: &App, rival: &App) -> Vec<Impairment> {
    let (master, replica) = shard_of_lock(servers).await;
    match fault {
        Fault::CutOff => return cut_off(servers, &[master], holder.host, &[rival.host]),
        Fault::Switchover => {
            let silence =
                |it: &Server| wire::impair(Scope::Link(holder.host, it.port), Effect::Silence);
            let impairments = servers.sentinels.iter().map(silence).collect();
            servers.switch_over(master, replica.unwrap()).await;
            return impairments;
        }
        Fault::Restart | Fault::Flush | Fault::Crash | Fault::Hang => {}
    }
    let silence = holder.impair(Effect::Silence);
    match fault {
        Fault::Flush => master.query(&["FLUSHALL"]).await,
        Fault::Hang => master.set_paused(true),
        _ => master.kill(),
    }
    if fault == Fault::Restart {
        master.launch(&[]);
    }
    vec![silence]
}

#[test]
fn a_restart_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Standalone, Fault::Restart);
}

#[test]
fn a_flush_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Standalone, Fault::Flush);
}

#[test]
fn a_failover_in_a_host_list_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::HostList, Fault::Crash);
}

#[test]
fn a_failover_behind_one_address_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::MovingAddress, Fault::Crash);
}

#[test]
fn a_sentinel_failover_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Sentinel, Fault::Crash);
}

#[test]
fn a_hung_sentinel_master_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Sentinel, Fault::Hang);
}

#[test]
fn a_planned_sentinel_failover_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Sentinel, Fault::Switchover);
}

#[test]
fn a_cut_off_sentinel_master_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Sentinel, Fault::CutOff);
}

#[test]
fn a_cluster_failover_gives_two_holders_only_without_the_grace() {
    assert_grace_prevents_two_holders(Topology::Cluster, Fault::Crash);
}
