//! When a client gives up on a silent connection or server, and when it must not.

use leasehold_sim::sim::time::{now, sleep, timeout};
use leasehold_sim::{Client, Error};

use super::support::{App, count_lost, millis, queue_up, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::trap::{Point, Trap};
use crate::world::wire;

#[test]
fn a_silent_connection_is_replaced_however_impatient_the_callers_are() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let mutex = app.client.mutex("lock:a");
        for patience in [millis(5), secs(1), secs(60)] {
            let _silence = wire::impair(app.connection(0), Effect::Silence);
            let started = now();
            while !matches!(timeout(patience, mutex.is_locked()).await, Some(Ok(false))) {
                assert!(now() - started < secs(5), "{patience:?}");
            }
            let took = now() - started;
            assert!(
                (secs(4)..millis(4300)).contains(&took),
                "{patience:?}: {took:?}"
            );
        }
    });
}

#[test]
fn a_call_that_cannot_be_retried_fails_after_one_response_timeout() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        server.set_paused(true);
        let started = now();
        let result = app.client.mutex("lock:a").force_unlock().await;
        assert!(matches!(result, Err(Error::Timeout(_))), "{result:?}");
        assert!((secs(2)..millis(2050)).contains(&(now() - started)));
    });
}

#[test]
fn a_pause_of_the_client_does_not_count_as_silence() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let mutex = app.client.mutex("lock:a");
        server.set_paused(true);
        assert!(timeout(millis(10), mutex.is_locked()).await.is_none());
        let pause = app.host.pause();
        sleep(secs(60)).await;
        drop(pause);
        sleep(secs(1)).await;
        server.set_paused(false);
        assert!(!mutex.is_locked().await.unwrap());
        assert_eq!(app.connections_opened(), 1);
    });
}

#[test]
fn a_call_that_cannot_be_retried_gets_its_reply_after_a_pause_of_the_client() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let counter = app.client.counter("count");
        server.set_paused(true);
        let call = app.host.spawn(async move { counter.fetch_add(1).await });
        sleep(millis(10)).await;
        let pause = app.host.pause();
        sleep(secs(3)).await;
        drop(pause);
        sleep(millis(10)).await;
        server.set_paused(false);
        assert_eq!(call.await.unwrap().unwrap(), 0);
    });
}

#[test]
fn the_only_connection_is_replaced_in_time_for_a_short_lease() {
    simulate(async {
        let server = Server::start("").await;
        for is_blocked in [false, true] {
            let app = App::connect(Client::builder().ttl(secs(2)), &server.url()).await;
            let guard = app
                .client
                .mutex(&format!("lock:{is_blocked}"))
                .lock()
                .await
                .unwrap();
            let _silence = wire::impair(app.connection(0), Effect::Silence);
            let _block = is_blocked.then(|| app.host.block());
            sleep(secs(10)).await;
            assert_eq!(count_lost(&[guard]), 0, "{is_blocked}");
        }
    });
}

#[test]
fn a_silent_renewal_connection_leaves_a_third_of_the_ttl_for_the_grace_period() {
    simulate(async {
        let server = Server::start("").await;
        for ttl in [3, 6, 10, 30].map(secs) {
            let app = App::connect(Client::builder().ttl(ttl), &server.url()).await;
            let guards = app.hold(1).await;
            sleep(secs(1)).await;
            let _silence = wire::impair(app.connection(1), Effect::Silence);
            let lease = guards[0].lease();
            let grace_period = timeout(ttl * 2, lease.ends_within(ttl / 3)).await;
            assert!(grace_period.is_none(), "{ttl:?}");
        }
    });
}

#[test]
fn a_lease_of_four_response_timeouts_outlasts_a_silent_connection_without_the_renewal_thread() {
    simulate(async {
        let server = Server::start("").await;
        let builder = Client::builder().ttl(secs(8)).renewal_thread(false);
        let app = App::connect(builder, &server.url()).await;
        let guards = app.hold(1).await;
        let _silence = wire::impair(app.connection(0), Effect::Silence);
        sleep(secs(20)).await;
        assert_eq!(count_lost(&guards), 0);
    });
}

#[test]
fn a_waiter_ttl_of_four_response_timeouts_keeps_a_turn_that_comes_during_a_stall() {
    simulate(async {
        let server = Server::start("").await;
        let other = App::connect(Client::builder(), &server.url()).await;
        for delay in [0, 1, 2, 3].map(secs) {
            let app = App::connect(Client::builder(), &server.url()).await;
            let _guards = app.hold(1).await;
            let guard = other.client.fair_mutex("lock:a").lock().await.unwrap();
            let mutex = |client: &Client| client.fair_mutex("lock:a").keep_place(secs(8));
            let served_in_order = queue_up(&[&app, &other], mutex).await;
            let _silence = wire::impair(app.connection(0), Effect::Silence);
            sleep(delay).await;
            guard.release().await.unwrap();
            served_in_order.await;
        }
    });
}

#[test]
fn a_fair_waiter_reports_an_unresponsive_server_as_soon_as_any_other() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let _mutex = app
            .client
            .mutex("lock:a")
            .fixed_lease(secs(600))
            .lock()
            .await
            .unwrap();
        let _fair = app
            .client
            .fair_mutex("lock:b")
            .fixed_lease(secs(600))
            .lock()
            .await
            .unwrap();
        // After 1.1 s, the connection of each subscription has just had the reply to its ping.
        let phases = [
            (millis(1100), false),
            (millis(1100), true),
            (secs(20), false),
        ];
        let cases = [1, 3, 10].map(|outage| phases.map(|phase| (outage, phase)));
        for (outage, (healthy_time, answers_pings)) in cases.concat() {
            let outage = secs(outage);
            // On one client, the requests of each waiter would reveal the outage to the other.
            let first = App::connect(Client::builder(), &server.url()).await;
            let second = App::connect(Client::builder(), &server.url()).await;
            let mutex = first.client.mutex("lock:a").outage(outage);
            let fair = second.client.fair_mutex("lock:b").outage(outage);
            let calls = [
                first
                    .host
                    .spawn(async move { (mutex.lock().await.unwrap_err(), now()) }),
                second
                    .host
                    .spawn(async move { (fair.lock().await.unwrap_err(), now()) }),
            ];
            sleep(healthy_time).await;
            let () = server.query(&["CLIENT", "PAUSE", "60000", "WRITE"]).await;
            server.set_paused(!answers_pings);
            let paused_at = now();
            for call in calls {
                let (error, failed_at) = call.await.unwrap();
                // The first request follows within 2 s. The last backoff is skipped.
                let expected = paused_at + outage * 3 / 4..paused_at + outage + millis(2050);
                assert!(
                    expected.contains(&failed_at),
                    "{failed_at:?}, {expected:?}: {error}"
                );
            }
            server.set_paused(false);
            let () = server.query(&["CLIENT", "UNPAUSE"]).await;
        }
    });
}

#[test]
fn the_response_timeout_holds_while_the_runtime_of_the_client_is_blocked() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let _block = app.host.block();
        let started = now();
        let error = app.client.counter("count").fetch_add(1).await.unwrap_err();
        assert!(error.to_string().contains("blocked"), "{error}");
        assert!(now() - started < millis(2200));
    });
}

#[test]
fn the_outcome_of_a_job_is_stored_in_time_despite_a_silent_main_connection() {
    simulate(async {
        let server = Server::start("").await;
        let observer = Client::connect(&server.url()).await.unwrap();
        // The renewal connection is open only in the longer runs.
        for (length, is_blocked) in [(10, false), (10, true), (1900, false), (1900, true)] {
            let app = App::connect(Client::builder().ttl(secs(3)), &server.url()).await;
            let name = format!("lock:{length}:{is_blocked}");
            let job = |client: &Client| client.job(&name, secs(86_400)).attempts(2);
            let (run, guard) = job(&app.client).try_start().await.unwrap();
            leasehold_sim::testing::set_outcome(run, leasehold_sim::RunOutcome::Finished);
            sleep(millis(length)).await;
            let _link = wire::impair(app.connection(0), Effect::Silence);
            let _block = is_blocked.then(|| app.host.block());
            let remaining = guard.lease().remaining();
            drop(guard);
            sleep(remaining).await;
            assert!(
                job(&observer)
                    .status()
                    .await
                    .unwrap()
                    .last_success
                    .is_some(),
                "{name}"
            );
        }
    });
}

#[test]
fn a_lost_heartbeat_is_no_outage_for_a_fair_waiter() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let holder = Client::connect(&server.url()).await.unwrap();
        let guard = holder.fair_mutex("lock:a").lock().await.unwrap();
        let mutex = app.client.fair_mutex("lock:a").outage(secs(1));
        let waiter = app.host.spawn(async move { mutex.lock().await.map(drop) });
        sleep(millis(1100)).await;
        wire::set(Trap::new(app.connection(0), vec![], Point::BeforeExecution)).await;
        wire::cut(app.connection(0));
        sleep(secs(5)).await;
        guard.release().await.unwrap();
        waiter.await.unwrap().unwrap();
    });
}

#[test]
fn the_response_timeout_limits_a_health_check_and_the_minimum_request_time() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().min_request_time(secs(5)), &server.url()).await;
        let _link = app.impair(Effect::Silence);
        let started = now();
        let mutex = app.client.mutex("lock:a");
        let (health, guard, free) = tokio::join!(
            app.client.check_health(),
            mutex.try_lock_for(secs(0)),
            app.client.wait_until_free("lock:a", secs(0))
        );
        assert!(health.is_err() && guard.is_err() && free.is_err());
        assert!(now() - started < millis(2200));
    });
}

#[test]
fn a_stalled_role_check_for_a_lost_lock_loses_no_other_lock_of_its_batch() {
    simulate(async {
        let server = Server::start("").await;
        let builder = Client::builder().ttl(secs(3)).key_tracking(false);
        let app = App::connect(builder, &server.url()).await;
        let guards = app.hold(2).await;
        sleep(millis(500)).await;
        let () = server.query(&["DEL", guards[0].name()]).await;
        let role = vec!["ROLE".to_owned()];
        wire::set(Trap::new(app.connection(1), role, Point::BeforeExecution)).await;
        sleep(secs(10)).await;
        assert_eq!(count_lost(&guards), 1);
    });
}

#[test]
fn a_stalled_hold_of_a_rejected_batch_does_not_delay_the_others() {
    simulate(async {
        let server = Server::start("").await;
        let builder = Client::builder()
            .response_timeout(secs(60))
            .key_tracking(false);
        let app = App::connect(builder, &server.url()).await;
        let lock = async |name, ttl| app.client.mutex(name).ttl(secs(ttl)).lock().await.unwrap();
        // Every third renewal of the first lock shares its batch with the second.
        let guards = [lock("lock:a", 15).await, lock("denied", 60).await];
        let () = server
            .query(&["ACL", "SETUSER", "default", "resetkeys", "~l*"])
            .await;
        sleep(secs(6)).await;
        let words = vec!["denied".to_owned()];
        let mut alone = Trap::new(app.connection(1), words, Point::BeforeExecution);
        // The batch still reaches the server.
        alone.skip = 1;
        wire::set(alone).await;
        sleep(secs(30)).await;
        assert_eq!(guards[0].lease().loss(), None);
    });
}
