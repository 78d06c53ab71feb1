//! Faults of either command connection, while a client leads, runs a job and holds an upgraded
//! read lock. The master stays healthy, so no lock may be lost.

use std::time::Duration;

use leasehold_sim::Client;
use leasehold_sim::sim::time::sleep;

use super::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology, follow};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::wire;

const TTL: Duration = secs(4);
/// The client's address for the master.
const PORT: u16 = 6000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Cut,
    Impair(Effect),
    /// Cuts a connection, and routes the new renewal connection to a writable copy of the master.
    OldMaster,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    fault: Fault,
    /// The main (0) or the renewal connection (1).
    target: usize,
    is_blocked: bool,
    /// The age of the locks when the fault begins.
    age: Duration,
}

async fn run(case: Case, servers: &Deployment) {
    let [master, copy] = servers.servers()[..] else {
        unreachable!("a host list has two servers");
    };
    follow(copy, master).await;
    servers.settle().await;
    wire::route(PORT, master.port);
    let mut builder = Client::builder().ttl(TTL).prefix("lock:");
    if case.fault == Fault::OldMaster {
        // By default, the client would follow the address to the promoted copy.
        builder = builder.failover_grace_off();
    }
    let app = App::connect(builder, &format!("redis://127.0.0.1:{PORT}")).await;
    let leader = app
        .client
        .election("leader")
        .campaign("value")
        .await
        .unwrap();
    let (_, run) = app.client.job("job", secs(1)).try_start().await.unwrap();
    let reader = app.client.rw_lock("prices").read().await.unwrap();
    let writer = reader.try_upgrade().await.unwrap();
    sleep(case.age).await;

    let () = copy.query(&["REPLICAOF", "NO", "ONE"]).await;
    let block = case.is_blocked.then(|| app.host.block());
    let mut impairment = None;
    match case.fault {
        Fault::Impair(effect) => {
            impairment = Some(wire::impair(app.connection(case.target), effect));
        }
        Fault::Cut | Fault::OldMaster => wire::cut(app.connection(case.target)),
    }
    if case.fault == Fault::OldMaster {
        while case.target == 0 && app.connections_opened() == 2 {
            sleep(Duration::ZERO).await;
        }
        wire::route(PORT, copy.port);
        // The renewal connection may already have followed the main one.
        if let Some(renewal) = wire::connections(app.host).get(3) {
            wire::cut(Scope::Connection(renewal.id));
        }
    }
    sleep(TTL * 3).await;

    for lease in [leader.lease(), run.lease(), reader.lease(), writer.lease()] {
        assert_eq!(lease.loss(), None, "{case:?}");
    }
    let stored = || master.query::<u32>(&["EXISTS", "lock:leader", "lock:job", "lock:prices"]);
    assert_eq!(stored().await, 3, "{case:?}");
    drop((block, impairment, leader, run, writer, reader));
    sleep(millis(500)).await;
    assert_eq!(stored().await, 0, "{case:?}");
    wire::kill(app.host);
}

fn assert_harmless(fault: Fault) {
    simulate(async move {
        let servers = Deployment::start(Topology::HostList, "").await;
        for target in [0, 1] {
            for is_blocked in [false, true] {
                // Just before a renewal, just after it, and between two.
                for age in [1320, 1340, 2000].map(millis) {
                    run(
                        Case {
                            fault,
                            target,
                            is_blocked,
                            age,
                        },
                        &servers,
                    )
                    .await;
                }
            }
        }
    });
}

#[test]
fn cutting_one_connection_loses_no_lock() {
    assert_harmless(Fault::Cut);
}

#[test]
fn stalling_one_connection_loses_no_lock() {
    assert_harmless(Fault::Impair(Effect::Silence));
}

#[test]
fn throttling_one_connection_loses_no_lock() {
    assert_harmless(Fault::Impair(Effect::Rate(20)));
}

#[test]
fn routing_one_connection_to_an_old_master_loses_no_lock() {
    assert_harmless(Fault::OldMaster);
}
