//! A link that is slow but healthy loses no lock, and causes no reconnect.

use futures_util::future::try_join_all;
use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, Error, OptionalExtension};

use super::support::{App, count_lost, eventually, millis, queue_up, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire::{self, Impairment};

#[test]
fn many_renewals_on_a_narrow_link_are_sent_once() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let guards = app.hold(1500).await;
        let bytes_in_a_minute = async || {
            let before = app.bytes_sent();
            sleep(secs(60)).await;
            app.bytes_sent() - before
        };
        let normal = bytes_in_a_minute().await;
        for effect in [Effect::Rate(25_000), Effect::SharedRate(25_000)] {
            let _link = app.impair(effect);
            let sent = bytes_in_a_minute().await;
            assert_eq!(count_lost(&guards), 0, "{effect:?}");
            assert_eq!(app.connections_opened(), 2, "{effect:?}");
            assert!(
                sent < normal + normal / 10,
                "{effect:?}: {sent} bytes, normally {normal}"
            );
        }
    });
}

#[test]
fn renewals_avoid_a_throttled_connection_that_keeps_replying() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().ttl(secs(6)), &server.url()).await;
        // With names of this length, each batch exceeds 16 kB.
        let locks = (0..2000).map(|index| app.client.rw_lock(&format!("lock:{index:025}")));
        let locks: Vec<_> = locks.collect();
        let guards = try_join_all(locks.iter().map(|lock| lock.read()))
            .await
            .unwrap();
        sleep(secs(1)).await;
        let _link = wire::impair(app.connection(1), Effect::Rate(25_000));
        sleep(secs(30)).await;
        assert_eq!(count_lost(&guards), 0);
        assert_eq!(app.connections_opened(), 2);
    });
}

#[test]
fn a_lease_tolerates_a_round_trip_of_almost_half_its_ttl() {
    simulate(async {
        let server = Server::start("").await;
        for renewal_thread in [true, false] {
            for round_trip in [millis(1100), millis(1450)] {
                let builder = Client::builder()
                    .ttl(secs(3))
                    .renewal_thread(renewal_thread);
                let app = App::connect(builder, &server.url()).await;
                let _link = app.impair(Effect::Delay(round_trip));
                let guards = app.hold(1).await;
                sleep(secs(30)).await;
                assert_eq!(count_lost(&guards), 0, "{round_trip:?}, {renewal_thread}");
            }
        }
    });
}

#[test]
fn a_grace_period_of_a_third_of_the_ttl_leaves_45_percent_of_the_rest_for_a_round_trip() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().ttl(secs(3)), &server.url()).await;
        let _link = app.impair(Effect::Delay(millis(900)));
        let guard = app.client.mutex("lock:a").lock().await.unwrap();
        let lease = guard.lease();
        let stopped = timeout(secs(30), lease.ends_within(secs(1))).await;
        assert!(stopped.is_none());
    });
}

#[test]
fn a_reply_that_takes_longer_than_the_response_timeout_counts() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let _link = app.impair(Effect::Delay(secs(3)));
        let started = now();
        drop(app.client.mutex("lock:a").try_lock().await.unwrap());
        assert!(now() - started < millis(3100));
    });
}

#[test]
fn fair_waiters_keep_their_places_while_replies_are_slow() {
    assert_places_are_kept(0, |app| app.impair(Effect::Delay(millis(1900))));
}

#[test]
fn fair_waiters_keep_their_places_if_their_only_connection_stalls() {
    assert_places_are_kept(0, |app| wire::impair(app.connection(0), Effect::Silence));
}

#[test]
fn fair_waiters_keep_their_places_if_one_of_two_connections_stalls() {
    assert_places_are_kept(1, |app| wire::impair(app.connection(0), Effect::Silence));
}

/// With other `holds`, the waiters' client has a renewal connection.
fn assert_places_are_kept(holds: usize, fault: fn(&App) -> Impairment) {
    simulate(async move {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let other = App::connect(Client::builder(), &server.url()).await;
        let guard = other.client.fair_mutex("lock:a").lock().await.unwrap();
        let waiters = [&app, &app, &app, &app, &other];
        let served_in_order = queue_up(&waiters, |client| client.fair_mutex("lock:a")).await;
        let _guards = app.hold(holds).await;
        let _link = fault(&app);
        sleep(secs(60)).await;
        guard.release().await.unwrap();
        served_in_order.await;
    });
}

#[test]
fn the_wait_of_a_renewal_passes_a_backlog_without_the_renewal_thread() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let builder = Client::builder()
            .ttl(secs(6))
            .renewal_thread(false)
            .replicas(1);
        let app = App::connect(builder, &servers.urls()[0]).await;
        let guards = app.hold(1).await;
        let _link = app.impair(Effect::Rate(50_000));
        for _ in 0..2500 {
            let mutex = app.client.mutex("lock:queried");
            app.host.spawn(async move {
                loop {
                    let _ = mutex.is_locked().await;
                }
            });
        }
        sleep(secs(20)).await;
        assert_eq!(
            count_lost(&guards),
            0,
            "{:?}",
            guards[0].lease().renewal_error()
        );
    });
}

#[test]
fn a_client_never_reports_its_own_released_lock_as_busy() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let lock = app.client.rw_lock("lock:a");
        lock.write().await.unwrap().release().await.unwrap();
        let () = server.query(&["SCRIPT", "FLUSH"]).await;
        // This loads the script of the acquire again, but not that of the release.
        let guard = lock.write().await.unwrap();
        let _link = app.impair(Effect::Delay(millis(600)));
        drop(guard);
        let result = lock.try_write_for(secs(0)).await.optional();
        assert!(
            matches!(result, Ok(Some(_)) | Err(Error::Timeout(_))),
            "{result:?}"
        );
    });
}

#[test]
fn a_lease_that_waits_for_a_replica_tolerates_a_round_trip_of_15_percent_of_its_ttl() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let builder = Client::builder().ttl(secs(4)).replicas(1);
        let app = App::connect(builder, &servers.urls()[0]).await;
        let _link = app.impair(Effect::Delay(millis(600)));
        let mut guards = vec![];
        // The renewals start at different times, so that one `WAIT` delays the next.
        for index in 0..5 {
            guards.push(
                app.client
                    .mutex(&format!("lock:{index}"))
                    .lock()
                    .await
                    .unwrap(),
            );
        }
        sleep(secs(30)).await;
        assert_eq!(count_lost(&guards), 0);
    });
}

#[test]
fn a_round_trip_of_a_fifth_or_tenth_of_the_ttl_leaves_time_for_a_role_check_or_a_reload() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let master = servers.servers()[0];
        for (replicas, round_trip) in [(0, millis(1200)), (1, millis(600))] {
            let builder = Client::builder()
                .ttl(secs(6))
                .replicas(replicas)
                .key_tracking(false);
            let app = App::connect(builder, &master.url()).await;
            let guards = app.hold(3).await;
            let _link = app.impair(Effect::Delay(round_trip));
            sleep(secs(10)).await;
            let () = master.query(&["DEL", guards[0].name()]).await;
            sleep(secs(10)).await;
            let () = master.query(&["SCRIPT", "FLUSH"]).await;
            sleep(secs(10)).await;
            assert_eq!(count_lost(&guards), 1, "{replicas}");
        }
    });
}

#[test]
fn a_replica_that_returns_late_in_a_lease_costs_neither_the_lock_nor_a_connection() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let app = App::connect(Client::builder().replicas(1), &servers.urls()[0]).await;
        let guards = app.hold(1).await;
        let opened = app.connections_opened();
        let lag = wire::impair(Scope::BetweenServers, Effect::Silence);
        while guards[0].lease().remaining() > secs(3) {
            let started = now();
            assert!(!app.client.mutex("lock:free").is_locked().await.unwrap());
            assert!(
                now() - started < secs(2),
                "a call waited for more than one `WAIT`"
            );
            sleep(millis(100)).await;
        }
        drop(lag);
        sleep(secs(10)).await;
        assert_eq!(count_lost(&guards), 0);
        assert_eq!(app.connections_opened(), opened);
    });
}

#[test]
fn a_deletion_is_reported_while_a_renewal_waits_for_a_slow_replica() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let server = servers.servers()[0];
        let app = App::connect(Client::builder().replicas(1), &server.url()).await;
        let guard = app.client.mutex("lock:a").lock().await.unwrap();
        // Until the first renewal, the main connection tracks the key too.
        sleep(secs(13)).await;
        let _lag = wire::impair(Scope::BetweenServers, Effect::Delay(millis(500)));
        let is_waiting = async || server.info("clients", "blocked_clients").await == "1";
        eventually(secs(10), "the renewal waits", is_waiting).await;
        let () = server.query(&["DEL", "lock:a"]).await;
        sleep(secs(1)).await;
        assert_eq!(count_lost(&[guard]), 1);
    });
}

#[test]
fn the_requests_in_flight_share_one_load_of_a_flushed_script() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let _link = app.impair(Effect::Delay(millis(50)));
        let counter = app.client.counter("count");
        counter.fetch_add(1).await.unwrap();
        let () = server.query(&["SCRIPT", "FLUSH"]).await;
        let () = server.query(&["CONFIG", "RESETSTAT"]).await;
        try_join_all((0..50).map(|_| counter.fetch_add(1)))
            .await
            .unwrap();
        let loads = server.info("commandstats", "cmdstat_script|load").await;
        assert!(loads.starts_with("calls=1,"), "{loads}");
        assert_eq!(server.query::<u32>(&["GET", "count"]).await, 51);
    });
}

#[test]
fn the_renewals_on_a_cluster_share_the_load_of_a_flushed_script() {
    simulate(async {
        let servers = Deployment::start(Topology::Cluster, "").await;
        let app = App::connect(Client::builder().ttl(secs(6)), &servers.urls()[0]).await;
        let guards = app.hold(200).await;
        let _link = app.impair(Effect::Delay(millis(50)));
        sleep(secs(3)).await;
        let (master, _) = servers.roles(0).await;
        let () = master.query(&["SCRIPT", "FLUSH"]).await;
        let () = master.query(&["CONFIG", "RESETSTAT"]).await;
        sleep(secs(6)).await;
        let stats = master.info("commandstats", "cmdstat_script|load").await;
        let loads: u32 = stats.split(['=', ',']).nth(1).unwrap().parse().unwrap();
        assert!(loads <= 4, "{stats}");
        assert_eq!(count_lost(&guards), 0);
    });
}

/// This can fail only on Valkey, which reads 16 KiB at a time.
#[test]
fn a_request_that_is_partly_read_with_wait_gets_its_reply() {
    simulate(async {
        let servers = Deployment::start(Topology::HostList, "").await;
        let url = servers.servers()[0].url();
        let app = App::connect(Client::builder().replicas(1), &url).await;
        let _lag = wire::impair(Scope::BetweenServers, Effect::Delay(millis(100)));
        let (short, long) = (app.client.mutex("a"), app.client.mutex(&"b".repeat(20_000)));
        let behind_wait = async {
            // The grant is on its way back. The pause makes the next two writes arrive together.
            sleep(millis(15)).await;
            let server = servers.servers()[0];
            server.set_paused(true);
            sleep(millis(10)).await;
            let resume = async {
                sleep(millis(20)).await;
                server.set_paused(false);
            };
            tokio::join!(timeout(millis(500), long.is_locked()), resume).0
        };
        let _link = app.impair(Effect::Delay(millis(20)));
        let (guard, is_locked) = tokio::join!(short.lock(), behind_wait);
        assert!(guard.is_ok() && !is_locked.unwrap().unwrap());
    });
}

#[test]
fn a_release_is_confirmed_although_its_reply_outlasts_the_lease() {
    simulate(async {
        let server = Server::start("").await;
        for round_trip in [millis(1200), millis(2800), millis(3800)] {
            for has_reader in [false, true] {
                let app = App::connect(Client::builder(), &server.url()).await;
                let lock = app.client.rw_lock(&format!("lock:{}", app.host));
                let lock = lock.owner(&app.client.owner());
                let writer = lock.clone().ttl(secs(1)).write().await.unwrap();
                // While a reader exists, the client does not leave a write hold to its TTL.
                let mut reader = None;
                if has_reader {
                    reader = Some(lock.read().await.unwrap());
                }
                sleep(millis(1500)).await;
                let link = app.impair(Effect::Delay(round_trip));
                drop(writer);
                sleep(secs(30)).await;
                let report = app.client.close().await;
                assert_eq!(report.unreleased, 0, "{round_trip:?}, {has_reader}");
                drop((link, reader));
            }
        }
    });
}

#[test]
fn a_failed_decrement_does_not_count_as_a_release() {
    simulate(async {
        let server = Server::start("").await;
        // The decrement times out after the outer guard is dropped, or before.
        for outer_lasts in [millis(10), secs(2)] {
            let app = App::connect(Client::builder().ttl(secs(1)), &server.url()).await;
            let mutex = app.client.mutex("lock:x").owner(&app.client.owner());
            let outer = mutex.lock().await.unwrap();
            let inner = mutex.lock().await.unwrap();
            // Renewals then have their own connection, so the hold outlasts the delay.
            sleep(millis(950)).await;
            let _link = wire::impair(app.connection(0), Effect::Delay(millis(1400)));
            drop(inner);
            sleep(outer_lasts).await;
            drop(outer);
            sleep(secs(30)).await;
            let report = app.client.close().await;
            assert_eq!((report.released, report.unreleased), (1, 0));
            assert!(!server.query::<bool>(&["EXISTS", "lock:x"]).await);
        }
    });
}

#[test]
fn a_huge_foreign_value_delays_no_renewal() {
    const STORE: &str = "return redis.call('hset', KEYS[1], 'value', string.rep('1', 8e6))";
    for age in [millis(0), millis(100), secs(5)] {
        simulate(async move {
            let server = Server::start("").await;
            let app = App::connect(Client::builder().ttl(secs(6)), &server.url()).await;
            let value = app.client.value_mutex("v");
            let read = || value.get_or_compute(async |_| Ok::<_, ()>(vec![7]));
            for _ in 0..2 {
                assert_eq!(read().await.unwrap(), Ok(vec![7]));
            }
            let store = ["EVAL", STORE, "1", "{v}:leasehold_value"];
            server.query::<u32>(&store).await;
            let _link = app.impair(Effect::Rate(500_000));
            let guard = app.client.mutex("lock:x").lock().await.unwrap();
            sleep(age).await;
            read().await.unwrap_err();
            sleep(secs(30)).await;
            guard.release().await.unwrap();
        });
    }
}

#[test]
fn a_long_round_trip_is_rarely_taken_for_a_silence() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let guard = app.client.mutex("lock:x").lock().await.unwrap();
        sleep(secs(2)).await;
        let _link = app.impair(Effect::Delay(millis(1500)));
        let opened = app.connections_opened();
        sleep(secs(60)).await;
        // The start of the delay looks like one, and so does a reading that changes its connection.
        assert!(app.connections_opened() <= opened + 3);
        guard.release().await.unwrap();
    });
}
