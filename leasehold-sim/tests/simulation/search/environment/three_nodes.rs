//! Failovers in a shard of three nodes, behind one address or on a host list. The clients have a failover
//! grace, and wait for one replica.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_sim::sim::Host;
use leasehold_sim::sim::time::sleep;

use super::fault::Aftermath;
use super::{DEFAULT_TTL, protected};
use crate::search::draw::{any_scale, one_in, some_of, up_to};
use crate::world::deployment::{Deployment, Topology, follow};
use crate::world::environment::{Refusal, partition, restart_empty};
use crate::world::link::{Effect, Scope};
use crate::world::runner::fail;
use crate::world::server::Server;
use crate::world::wire;

/// The longest time between two steps of a failover controller.
const STEP: Duration = Duration::from_secs(3);

/// What becomes of the old master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OldMaster {
    /// It keeps running, and keeps its clients' connections.
    StaysAlive(Topology),
    /// It crashes, and restarts as a master without replicas.
    Returns(Topology),
    /// It hands over with `FAILOVER` several times, while new clients start.
    HandsOver,
}

impl OldMaster {
    pub(super) const ALL: [Self; 5] = [
        Self::StaysAlive(Topology::MovingAddress),
        Self::StaysAlive(Topology::HostList),
        Self::Returns(Topology::HostList),
        Self::HandsOver,
        Self::Returns(Topology::MovingAddress),
    ];

    pub(super) async fn deploy(self) -> (Deployment, String) {
        let topology = match self {
            Self::StaysAlive(topology) | Self::Returns(topology) => topology,
            Self::HandsOver => Topology::HostList,
        };
        let deployment = Deployment::with_three_nodes(topology).await;
        let url = deployment.urls().remove(0);
        (deployment, url)
    }

    pub(super) async fn inject(self, deployment: &Deployment, old: Server) -> Aftermath {
        match self {
            Self::StaysAlive(_) => abandon(deployment, old).await,
            Self::Returns(_) => crash_and_return(deployment, old).await,
            Self::HandsOver => hand_over(deployment).await,
        }
    }
}

/// Promotes one replica, and then makes the other follow it.
async fn replace(deployment: &Deployment, old: Server) {
    let replicas = some_of(&deployment.others_in_shard(old), 2);
    deployment.promote_alone(replicas[0]).await;
    sleep(up_to(STEP)).await;
    follow(replicas[1], replicas[0]).await;
}

async fn abandon(deployment: &Deployment, old: Server) -> Aftermath {
    // A master that is cut off keeps listing its replicas for a minute.
    let partition = one_in(2).then(|| partition(deployment, &[old]));
    replace(deployment, old).await;
    if one_in(4) {
        Refusal::NoReplicas.begin(old).await;
    }
    Aftermath::during(partition.unwrap_or_default())
}

async fn crash_and_return(deployment: &Deployment, old: Server) -> Aftermath {
    let keeps_data = one_in(2);
    if keeps_data {
        let () = old.query(&["SAVE"]).await;
    }
    old.kill();
    replace(deployment, old).await;
    sleep(up_to(STEP)).await;
    if keeps_data {
        old.launch(&[]);
    } else {
        restart_empty(old);
    }
    // A client that reconnects to the old master can find its lock missing there.
    let mut aftermath = Aftermath::default();
    aftermath.has_lost_data = deployment.topology == Topology::HostList;
    aftermath
}

async fn hand_over(deployment: &Deployment) -> Aftermath {
    let url = &deployment.urls()[0];
    for _ in 0..3 {
        let lag = any_scale(Duration::from_millis(400), 4);
        let _lag = wire::impair(Scope::BetweenServers, Effect::Delay(lag));
        let (master, replica) = deployment.roles(0).await;
        let fail_over = async {
            sleep(lag).await;
            // The replicas must first catch up with this. If the previous failover is still
            // waiting for them, it blocks the write, and then refuses it.
            if let Err(error) = master.try_query::<()>(&["SET", "data", "1"]).await {
                assert!(error.contains("read only replica"), "{error}");
            }
            deployment.switch_over(master, replica.unwrap()).await;
        };
        let clients = (0..4).map(|_| start_client(url, up_to(lag * 3)));
        tokio::join!(fail_over, join_all(clients));
        deployment.settle().await;
    }
    Aftermath::default()
}

async fn start_client(url: &str, delay: Duration) {
    sleep(delay).await;
    let url = url.to_owned();
    let connect = async move { protected(DEFAULT_TTL).connect(&url).await.map(drop) };
    if let Err(error) = Host::start().spawn(connect).await.unwrap()
        && !error.is_retryable()
    {
        fail(&format!("Permanent: a new client gets: {error}"));
    }
}
