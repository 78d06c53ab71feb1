//! Writes of data on a master whose replica is slow.

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, JobOutcome, RunOutcome};

use super::{LOCK, Shard, assert_at_most, lock, on_topologies, time_to_lock};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::{Topology, follow};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

const COUNTER: &str = "counter:{x}";

async fn time_to_add(app: &App) -> std::time::Duration {
    let started = now();
    app.client.counter(COUNTER).fetch_add(1).await.unwrap();
    now() - started
}

/// Crashes the master and `app` at once, so that neither the link nor the client saves a write.
async fn crash_with(shard: &Shard, app: &App) -> App {
    wire::kill(app.host);
    let _lost = shard.impair_replication(Effect::Silence);
    shard.crash().await;
    shard.try_connect().await
}

on_topologies!(each_addition_outlasts_a_lagging_master);
async fn each_addition_outlasts_a_lagging_master(topology: Topology, replicas: usize) {
    let shard = Shard::start(topology, replicas).await;
    let app = shard.connect().await;
    let _lag = shard.impair_replication(Effect::Delay(secs(1)));
    for _ in 0..5 {
        assert_at_most(time_to_add(&app).await, secs(3));
    }
    let reader = crash_with(&shard, &app).await;
    assert_eq!(reader.client.counter(COUNTER).load().await.unwrap(), 5);
}

#[test]
fn an_addition_is_undone_without_the_protection() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard
            .connect_with(Client::builder().failover_grace_off())
            .await;
        let _lag = shard.impair_replication(Effect::Delay(secs(1)));
        time_to_add(&app).await;
        let reader = crash_with(&shard, &app).await;
        assert_eq!(reader.client.counter(COUNTER).load().await.unwrap(), 0);
    });
}

#[test]
fn a_commit_outlasts_a_lagging_master() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let _lag = shard.impair_replication(Effect::Delay(secs(1)));
        let guard = app.client.value_mutex(LOCK).lock().await.unwrap();
        guard.commit(b"new".to_vec()).await.unwrap();
        let reader = crash_with(&shard, &app).await;
        let value = reader.client.value_mutex(LOCK).get().await.unwrap();
        assert_eq!(value.as_deref(), Some(&b"new"[..]));
    });
}

#[test]
fn a_claim_outlasts_a_lagging_master() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let job = |app: &App| app.client.job(LOCK, secs(100 * 365 * 24 * 3600));
        let _lag = shard.impair_replication(Effect::Delay(secs(1)));
        let _run = job(&app).try_start().await.unwrap();
        let rival = crash_with(&shard, &app).await;
        let outcome = job(&rival).try_run(async |_, _| ()).await.unwrap();
        assert!(
            matches!(outcome, JobOutcome::AlreadyClaimed { .. }),
            "{outcome:?}"
        );
    });
}

#[test]
fn latches_semaphores_and_outcomes_outlast_a_lagging_master() {
    // A later write would wait for the replica on behalf of an earlier one, so each has its own crash.
    for write in ["latch", "semaphore", "total", "outcome"] {
        simulate(async move {
            let shard = Shard::start(Topology::HostList, 1).await;
            let app = shard.connect().await;
            let job = |app: &App| app.client.job(LOCK, secs(100 * 365 * 24 * 3600));
            let (run, _guard) = job(&app).try_start().await.unwrap();
            let _lag = shard.impair_replication(Effect::Delay(secs(1)));
            let client = &app.client;
            match write {
                "latch" => assert!(client.latch(COUNTER).try_set(3).await.unwrap()),
                "semaphore" => client
                    .counting_semaphore(COUNTER)
                    .add_permits(3)
                    .await
                    .unwrap(),
                "total" => client
                    .permit_semaphore(COUNTER)
                    .set_permits(3)
                    .await
                    .unwrap(),
                _ => run.finish(RunOutcome::Succeeded).await.unwrap(),
            }
            let reader = crash_with(&shard, &app).await;
            if write == "outcome" {
                assert!(job(&reader).status().await.unwrap().last_success.is_some());
            } else {
                assert_eq!(
                    reader.client.counter(COUNTER).load().await.unwrap(),
                    3,
                    "{write}"
                );
            }
        });
    }
}

#[test]
fn a_replica_that_is_silent_or_far_behind_delays_one_write() {
    for effect in [Effect::Silence, Effect::Delay(secs(8))] {
        simulate(async move {
            let shard = Shard::start(Topology::HostList, 1).await;
            let app = shard.connect().await;
            assert_at_most(time_to_add(&app).await, millis(10));
            let _fault = shard.impair_replication(effect);
            let mut total = secs(0);
            for _ in 0..40 {
                total += time_to_add(&app).await;
                sleep(millis(500)).await;
            }
            assert_at_most(total, secs(7));
        });
    }
}

#[test]
fn writes_wait_again_once_a_long_lag_has_ended() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let lag = shard.impair_replication(Effect::Delay(secs(5)));
        sleep(secs(8)).await;
        for _ in 0..2 {
            time_to_add(&app).await;
        }
        drop(lag);
        sleep(secs(10)).await;
        let _lag = shard.impair_replication(Effect::Delay(secs(1)));
        time_to_add(&app).await;
        let reader = crash_with(&shard, &app).await;
        assert_eq!(reader.client.counter(COUNTER).load().await.unwrap(), 3);
    });
}

#[test]
fn writes_skip_a_replica_that_keeps_lagging_for_a_minute_at_a_time() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let _lag = shard.impair_replication(Effect::Delay(secs(5)));
        sleep(secs(8)).await;
        let mut delayed_at = vec![];
        for _ in 0..150 {
            if time_to_add(&app).await > secs(1) {
                delayed_at.push(now());
            }
            sleep(secs(1)).await;
        }
        assert_eq!(delayed_at.len(), 3, "{delayed_at:?}");
        let gap = delayed_at[1] - delayed_at[0];
        assert!((secs(60)..secs(65)).contains(&gap), "{gap:?}");
    });
}

#[test]
fn a_client_without_locks_notices_the_first_replica_within_a_minute() {
    simulate(async {
        let (master, replica) = (Server::start("").await, Server::start_unused("").await);
        let app = App::connect(Client::builder(), &master.url()).await;
        time_to_add(&app).await;
        follow(replica, master).await;
        sleep(secs(60)).await;
        let link = Scope::Between(master.port, replica.port);
        let _lag = wire::impair(link, Effect::Delay(secs(1)));
        time_to_add(&app).await;
        assert_eq!(replica.query::<u32>(&["GET", COUNTER]).await, 2);
    });
}

#[test]
fn writes_that_wait_for_a_lagging_replica_hardly_delay_locks() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        let _held = lock(&app, LOCK).await;
        let _lag = shard.impair_replication(Effect::Delay(secs(1)));
        let writes = futures_util::future::join_all((0..50).map(|_| time_to_add(&app)));
        let locks = async {
            for _ in 0..100 {
                assert_at_most(time_to_lock(&app).await, millis(160));
                sleep(millis(20)).await;
            }
        };
        tokio::join!(writes, locks);
    });
}

#[test]
fn the_cycles_of_an_active_client_send_no_wait() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        time_to_lock(&app).await;
        time_to_add(&app).await;
        let () = shard.master.query(&["CONFIG", "RESETSTAT"]).await;
        for _ in 0..20 {
            time_to_lock(&app).await;
            sleep(millis(200)).await;
        }
        let stats: String = shard.master.query(&["INFO", "commandstats"]).await;
        assert!(
            stats.contains("cmdstat_evalsha") && !stats.contains("cmdstat_wait"),
            "{stats}"
        );
    });
}

#[test]
fn writes_wait_for_the_replica_that_a_new_master_gets() {
    simulate(async {
        let mut shard = Shard::start(Topology::HostList, 1).await;
        let app = shard.connect().await;
        shard.crash().await;
        sleep(secs(2)).await;
        time_to_add(&app).await;
        std::mem::swap(&mut shard.master, &mut shard.replicas[0]);
        shard.servers.rejoin(shard.replicas[0], shard.master);
        shard.servers.settle().await;
        sleep(secs(2)).await;
        let _lag = shard.impair_replication(Effect::Delay(secs(1)));
        time_to_add(&app).await;
        let reader = crash_with(&shard, &app).await;
        assert_eq!(reader.client.counter(COUNTER).load().await.unwrap(), 2);
    });
}

#[test]
fn a_latch_opens_although_a_failover_loses_the_last_readings_of_its_waiter() {
    simulate(async {
        let shard = Shard::start(Topology::HostList, 1).await;
        let (waiter, worker) = (shard.connect().await, shard.connect().await);
        leasehold_sim::testing::set_slow_poll(&waiter.client, true);
        let _held = lock(&waiter, LOCK).await;
        assert!(worker.client.latch(COUNTER).try_set(1).await.unwrap());
        let work = async {
            sleep(secs(5)).await;
            let _lag = shard.impair_replication(Effect::Silence);
            sleep(secs(5)).await;
            let _late = waiter.impair(Effect::Silence);
            shard.crash().await;
            worker.client.latch(COUNTER).count_down().await
        };
        let latch = waiter.client.latch(COUNTER);
        tokio::try_join!(latch.wait(), work).unwrap();
    });
}
