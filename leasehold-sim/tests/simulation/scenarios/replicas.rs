//! What waiting for every replica protects against, and what it does not.

use leasehold_sim::sim::time::sleep;
use leasehold_sim::{Client, ClientBuilder, Mutex, MutexGuard, OptionalExtension};

use super::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::cut_off;
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// The master is frozen until it has been replaced, and then resumes.
    Hang,
    /// Only the holder reaches the old master.
    CutOff,
}

/// A deployment with two clients, whose locks are all in the slot of `x`.
struct Contest {
    servers: Deployment,
    holder: App,
    rival: App,
}

impl Contest {
    /// Configures the holder with `builder`.
    async fn start(topology: Topology, builder: ClientBuilder) -> Self {
        let servers = Deployment::start(topology, "").await;
        let url = &servers.urls()[0];
        Self {
            holder: App::connect(builder, url).await,
            // A new master has no replica to wait for.
            rival: App::connect(Client::builder(), url).await,
            servers,
        }
    }

    /// Returns the master that serves the locks, and its replica.
    async fn shard(&self) -> (Server, Server) {
        for shard in 0..self.servers.shards.len() {
            let (master, replica) = self.servers.roles(shard).await;
            if master.try_query::<()>(&["EXISTS", "x"]).await.is_ok() {
                return (master, replica.unwrap());
            }
        }
        panic!("no master serves the locks");
    }

    fn stop(self) {
        wire::kill(self.holder.host);
        wire::kill(self.rival.host);
        let all = [self.servers.servers(), self.servers.sentinels].concat();
        all.into_iter().for_each(Server::kill);
    }
}

/// Returns a mutex whose lease outlasts a scenario.
fn fixed(app: &App, name: &str) -> Mutex {
    app.client
        .mutex(name)
        .fixed_lease(secs(300))
        .outage(secs(60))
}

/// Waits for the lock of `held`. Returns `true` if the rival acquires it while that is valid.
async fn overlaps(rival: &App, held: &MutexGuard) -> bool {
    let taken = fixed(rival, held.name())
        .try_lock_for(secs(45))
        .await
        .optional();
    if taken.unwrap().is_none() {
        assert!(held.is_held(), "nobody holds the lock");
        return false;
    }
    !held.lease().remaining().is_zero()
}

/// Returns `true` if any lock has two holders when a master that keeps running is replaced.
async fn has_two_holders(topology: Topology, fault: Fault, builder: ClientBuilder) -> bool {
    let contest = Contest::start(topology, builder.key_tracking(false)).await;
    let Contest {
        servers,
        holder,
        rival,
    } = &contest;
    let (old, new) = contest.shard().await;
    let renewed = holder.client.mutex("x").ttl(secs(15)).lock().await.unwrap();
    let impairments = match fault {
        Fault::Hang => vec![wire::impair(
            Scope::Between(old.port, new.port),
            Effect::Silence,
        )],
        Fault::CutOff => cut_off(servers, &[old], holder.host, &[rival.host]),
    };
    // The replica receives neither lock. A master that hangs reads the second request afterwards.
    let acquire = async |name, delay| {
        sleep(millis(delay)).await;
        fixed(holder, name)
            .try_lock()
            .await
            .optional()
            .ok()
            .flatten()
    };
    let take_over = async {
        sleep(millis(100)).await;
        old.set_paused(fault == Fault::Hang);
        servers.promote(new).await;
        let take = async |name| {
            fixed(rival, name)
                .try_lock_for(secs(20))
                .await
                .optional()
                .unwrap()
        };
        let take_both = async {
            let taken = tokio::join!(take("{x}:early"), take("{x}:late"));
            old.set_paused(false);
            taken
        };
        tokio::join!(take_both, overlaps(rival, &renewed))
    };
    let (early, late, (taken, is_shared)) =
        tokio::join!(acquire("{x}:early", 0), acquire("{x}:late", 200), take_over);
    assert!(
        early.is_some() || taken.0.is_some(),
        "nobody acquired the lock"
    );
    // Either guard means that its call succeeded, and no lease has expired since.
    let is_shared = is_shared || early.and(taken.0).is_some() || late.and(taken.1).is_some();
    contest.stop();
    drop(impairments);
    is_shared
}

fn assert_replicas_prevent_two_holders(topology: Topology) {
    simulate(async move {
        for fault in [Fault::Hang, Fault::CutOff] {
            let without = Client::builder().failover_grace_off();
            let with = without.clone().replicas(1);
            assert!(has_two_holders(topology, fault, without).await, "{fault:?}");
            assert!(!has_two_holders(topology, fault, with).await, "{fault:?}");
        }
    });
}

#[test]
fn replicas_protect_against_a_hung_or_cut_off_master_in_a_host_list() {
    assert_replicas_prevent_two_holders(Topology::HostList);
}

#[test]
fn replicas_protect_against_a_hung_or_cut_off_sentinel_master() {
    assert_replicas_prevent_two_holders(Topology::Sentinel);
}

#[test]
fn replicas_protect_against_a_hung_or_cut_off_cluster_master() {
    assert_replicas_prevent_two_holders(Topology::Cluster);
}

#[test]
fn a_master_that_restarts_empty_before_a_failover_loses_replicated_locks() {
    simulate(async {
        for topology in [Topology::HostList, Topology::Sentinel, Topology::Cluster] {
            let contest = Contest::start(topology, Client::builder().replicas(1)).await;
            let (master, replica) = contest.shard().await;
            let held = fixed(&contest.holder, "x").lock().await.unwrap();
            assert!(replica.has_key("x").await);
            let _silence = contest.holder.impair(Effect::Silence);
            master.kill();
            master.launch(&[]);
            contest.servers.settle().await;
            assert!(!replica.has_key("x").await, "{topology:?}");
            assert!(overlaps(&contest.rival, &held).await, "{topology:?}");
            contest.stop();
        }
    });
}

#[test]
fn a_master_that_crashes_after_an_import_loses_a_replicated_lock() {
    simulate(async {
        let contest = Contest::start(Topology::Cluster, Client::builder().replicas(1)).await;
        let held = fixed(&contest.holder, "x").lock().await.unwrap();
        let _silence = contest.holder.impair(Effect::Silence);
        // Stop replication, but not the cluster bus.
        for shard in &contest.servers.shards {
            shard[1].set_config("masterauth", "wrong").await;
            let () = shard[0].query(&["CLIENT", "KILL", "TYPE", "replica"]).await;
        }
        contest.servers.migrate("x", millis(100)).await;
        sleep(secs(3)).await;
        let (target, replica) = contest.shard().await;
        assert!(target.has_key("x").await);
        target.kill();
        contest.servers.promote(replica).await;
        assert!(overlaps(&contest.rival, &held).await);
    });
}
