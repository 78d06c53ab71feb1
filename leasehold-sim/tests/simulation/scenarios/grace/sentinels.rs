//! A reply counts only while enough sentinels name its master.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::testing::deadline;
use leasehold_sim::{ClientBuilder, Error, Loss, OptionalExtension};

use super::{builder, connect};
use crate::scenarios::support::{App, count_lost, eventually, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::{cut_off, partition};
use crate::world::link::{Effect, Scope};
use crate::world::marker::GRACE_SLACK;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire::{self, Impairment};

const TTL: Duration = secs(9);

async fn start(builder: ClientBuilder) -> (Deployment, App) {
    let servers = Deployment::start(Topology::Sentinel, "").await;
    let app = connect(builder, &servers.urls()[0]).await;
    (servers, app)
}

fn impair_links(app: &App, servers: &[Server], effect: Effect) -> Vec<Impairment> {
    let impair = |server: &Server| wire::impair(Scope::Link(app.host, server.port), effect);
    servers.iter().map(impair).collect()
}

/// Acquires and releases a free lock at varying points of the sentinels' polls, for longer than a TTL.
async fn assert_grants(app: &App) {
    let end = now() + TTL + secs(3);
    while now() < end {
        let guard = app
            .client
            .mutex("lock:x")
            .try_lock()
            .await
            .optional()
            .unwrap();
        guard.unwrap().release().await.unwrap();
        sleep(millis(370)).await;
    }
}

fn assert_blames_sentinels(error: &Error) {
    let message = error.to_string();
    assert!(message.contains("too few sentinels confirm"), "{message}");
    assert!(error.is_retryable() && error.grace_remaining().is_none());
}

#[test]
fn slow_links_to_the_sentinels_and_the_master_lose_no_lock() {
    simulate(async {
        let (servers, app) = start(builder(TTL)).await;
        let guards = app.hold(3).await;
        let all = [servers.servers(), servers.sentinels.clone()].concat();
        for slow in [&servers.sentinels, &servers.servers(), &all] {
            for round_trip in [1000, 1500] {
                let _slow = impair_links(&app, slow, Effect::Delay(millis(round_trip)));
                assert_grants(&app).await;
                assert_eq!(count_lost(&guards), 0, "{round_trip} ms to {slow:?}");
            }
        }
    });
}

#[test]
fn one_dead_or_silent_sentinel_loses_no_lock() {
    simulate(async {
        let (servers, app) = start(builder(TTL)).await;
        let guards = app.hold(3).await;
        let check = async || {
            for round_trip in [0, 1500] {
                let _slow = app.impair(Effect::Delay(millis(round_trip)));
                assert_grants(&app).await;
                assert_eq!(count_lost(&guards), 0, "{round_trip} ms");
            }
        };
        let silence = impair_links(&app, &servers.sentinels[..1], Effect::Silence);
        check().await;
        drop(silence);
        servers.sentinels[0].kill();
        check().await;
    });
}

/// Checks a client that has just lost two sentinels, and waits until `absence` has passed.
async fn assert_stops(app: &App, lost: &[Server], absence: Duration) {
    let (since, guards) = (now(), app.hold(1).await);
    let lease = guards[0].lease();
    timeout(TTL + GRACE_SLACK, lease.lost()).await.unwrap();
    assert_eq!(lease.loss(), Some(Loss::Expired));
    let mutex = app.client.mutex("lock:x").outage(secs(1));
    let errors = [
        lease.renewal_error().unwrap(),
        mutex.try_lock().await.optional().unwrap_err(),
        mutex.lock().await.unwrap_err(),
    ];
    for error in errors {
        assert_blames_sentinels(&error);
        let is_named = |sentinel: &Server| error.to_string().contains(&sentinel.address());
        assert!(lost.iter().all(is_named), "{error}");
    }
    sleep(since + absence - now()).await;
}

async fn assert_recovers(app: &App) {
    let is_granted = async || {
        matches!(
            app.client.mutex("lock:x").try_lock().await.optional(),
            Ok(Some(_))
        )
    };
    let returned_at = now();
    eventually(secs(2), "a lock is granted", is_granted).await;
    assert!(now() - returned_at < secs(2));
    let guards = app.hold(1).await;
    sleep(TTL).await;
    assert_eq!(count_lost(&guards), 0);
}

#[test]
fn two_dead_sentinels_stop_all_locks_until_one_returns() {
    simulate(async {
        let (servers, app) = start(builder(TTL)).await;
        let lost = &servers.sentinels[..2];
        for absence in [secs(15), secs(60), secs(62)] {
            lost.iter().for_each(|sentinel| sentinel.kill());
            assert_stops(&app, lost, absence).await;
            lost[0].launch(&["--sentinel"]);
            assert_recovers(&app).await;
        }
    });
}

#[test]
fn two_silent_sentinels_stop_all_locks_until_one_returns() {
    simulate(async {
        let (servers, app) = start(builder(TTL)).await;
        let lost = &servers.sentinels[..2];
        let _second = impair_links(&app, &lost[1..], Effect::Silence);
        for absence in [secs(15), secs(60)] {
            let first = impair_links(&app, &lost[..1], Effect::Silence);
            assert_stops(&app, lost, absence).await;
            drop(first);
            assert_recovers(&app).await;
        }
    });
}

#[test]
fn the_replies_of_a_cut_off_master_stop_counting_within_two_seconds() {
    simulate(async {
        let (servers, app) = start(builder(TTL)).await;
        let (master, _) = servers.roles(0).await;
        let guard = app.hold(1).await.remove(0);
        let _cut = cut_off(&servers, &[master, servers.sentinels[0]], app.host, &[]);
        let last_renewal = now() + GRACE_SLACK;
        sleep(GRACE_SLACK).await;
        while now() < last_renewal + TTL {
            let result = app.client.mutex("lock:x").try_lock().await.optional();
            assert_blames_sentinels(&result.unwrap_err());
            assert!(deadline(&guard.lease()) < last_renewal + TTL);
            sleep(millis(100)).await;
        }
        assert_eq!(guard.lease().loss(), Some(Loss::Expired));
    });
}

#[test]
fn a_reply_that_a_paused_client_reads_after_a_failover_does_not_count() {
    simulate(async {
        // No timeout may end the calls, and no lease may end by itself.
        let (lease, patience) = (secs(30), secs(20));
        let builder = builder(lease).response_timeout(patience);
        let (servers, app) = start(builder.call_timeout(patience)).await;
        let (master, replica) = servers.roles(0).await;
        let _slow = impair_links(&app, &[master], Effect::Delay(millis(200)));
        for has_failover in [false, true] {
            let mutex = |name| app.client.mutex(&format!("lock:{name}:{has_failover}"));
            let (new, held) = (mutex("new"), mutex("held").fixed_lease(lease));
            // Both scripts are loaded before the pause.
            let held = held.lock().await.unwrap();
            held.extend(lease).await.unwrap();
            let before = deadline(&held.lease());
            let calls = app.host.spawn(async move {
                let (acquired, extended) =
                    tokio::join!(new.try_lock_for(patience), held.extend(lease));
                (
                    acquired.optional().map(|guard| guard.is_some()),
                    extended,
                    deadline(&held.lease()),
                )
            });
            sleep(millis(150)).await;
            assert!(master.has_key(&format!("lock:new:{has_failover}")).await);
            let pause = app.host.pause();
            let _cut = has_failover.then(|| cut_off(&servers, &[master], app.host, &[]));
            sleep(secs(8)).await;
            let role = replica.unwrap().info("replication", "role").await;
            assert_eq!(role == "master", has_failover);
            drop(pause);
            let (acquired, extended, after) = calls.await.unwrap();
            if has_failover {
                assert!(
                    acquired.is_err() && extended.is_err(),
                    "{acquired:?}, {extended:?}"
                );
                assert_eq!(after, before);
            } else {
                assert!(acquired.unwrap() && extended.is_ok() && after > before);
            }
        }
    });
}

#[test]
fn sentinels_that_restart_and_cannot_reach_the_master_confirm_no_process() {
    simulate(async {
        let (servers, app) = start(builder(TTL)).await;
        let (master, replica) = servers.roles(0).await;
        let _cut = partition(&servers, &[master]);
        // Without a replica, the sentinels keep naming the master.
        replica.unwrap().kill();
        for sentinel in &servers.sentinels {
            sentinel.kill();
            sentinel.launch(&["--sentinel"]);
        }
        sleep(GRACE_SLACK * 3).await;
        let error = app
            .client
            .mutex("lock:x")
            .try_lock()
            .await
            .optional()
            .unwrap_err();
        assert_blames_sentinels(&error);
        assert!(error.to_string().contains("to read its run ID"), "{error}");
    });
}

#[test]
fn sentinels_that_refuse_their_ids_cause_an_error_that_names_the_fix() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        for sentinel in &servers.sentinels {
            let deny = ["ACL", "SETUSER", "default", "-sentinel|myid"];
            let () = sentinel.query(&deny).await;
        }
        let error = builder(TTL).connect(&servers.urls()[0]).await.unwrap_err();
        assert!(matches!(error, Error::Config(_)), "{error}");
        let fix = "use Redis 6.2 or later there, and allow that command";
        assert!(error.to_string().contains(fix), "{error}");
    });
}
