//! Many callers that compute one value, while its origin, its store or their hosts fail.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use super::support::eventually;
use futures_util::FutureExt;
use futures_util::future::join_all;
use leasehold_sim::sim::time::{sleep, timeout};
use leasehold_sim::{Client, Error, OldValue};

use super::support::{App, millis, secs};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

/// Lets 40 callers per client fail. Returns the numbers of computations and of scripts.
async fn stampede(clients: usize, shares_failures: bool) -> (u32, u32) {
    let (server, computations) = (Server::start("").await, Arc::new(AtomicU32::new(0)));
    let url = server.url();
    let apps = join_all((0..clients).map(|_| App::connect(Client::builder(), &url))).await;
    let () = server.query(&["CONFIG", "RESETSTAT"]).await;
    let mut calls = vec![];
    for app in apps.iter().cycle().take(clients * 40) {
        let (mutex, computations) = (app.client.value_mutex("v"), Arc::clone(&computations));
        let mutex = if shares_failures {
            mutex.share_failures()
        } else {
            mutex
        };
        let compute = async move |_| {
            computations.fetch_add(1, Ordering::Relaxed);
            sleep(millis(50)).await;
            Err(())
        };
        calls.push(
            app.host
                .spawn(async move { mutex.get_or_compute(compute).await }),
        );
    }
    for result in join_all(calls).await {
        assert!(matches!(
            result,
            Ok(Ok(Err(())) | Err(Error::ComputationFailed))
        ));
    }
    let stats = server.info("commandstats", "cmdstat_evalsha").await;
    let scripts = stats.split(['=', ',']).nth(1).unwrap().parse().unwrap();
    (computations.load(Ordering::Relaxed), scripts)
}

#[test]
fn a_failing_origin_costs_each_client_four_requests_per_computation() {
    simulate(async {
        let (computations, scripts) = stampede(10, false).await;
        assert_eq!(computations, 400);
        assert!(scripts <= 4 * 10 * computations, "{scripts}");
        // Each computation is this client's own. The rest is the start of the calls.
        let (computations, scripts) = stampede(1, false).await;
        assert!(scripts <= 4 * computations + 4, "{scripts}");
    });
}

#[test]
fn all_waiters_share_the_first_failure() {
    simulate(async {
        let (computations, scripts) = stampede(10, true).await;
        assert_eq!(computations, 1);
        // The calls of each client start with two shared reads. Each client also reads the roster.
        assert!(scripts <= (2 + 4 + 1) * 10, "{scripts}");
    });
}

#[test]
fn a_token_is_sent_again_only_after_its_sender_was_killed() {
    simulate(async {
        let server = Server::start("appendonly yes\nappendfsync always").await;
        let (url, sent) = (server.url(), Arc::new(Mutex::new(vec![])));
        for round in 0..6 {
            let apps = join_all((0..3).map(|_| App::connect(Client::builder(), &url))).await;
            let mut calls = vec![];
            for app in apps.iter().cycle().take(9) {
                let (mutex, sent, host) = (
                    app.client.value_mutex("v").share_failures(),
                    Arc::clone(&sent),
                    app.host,
                );
                let refresh = async move |old: OldValue<Vec<u8>>, _| {
                    let token = if let OldValue::Stale(old) = old {
                        old[0]
                    } else {
                        0
                    };
                    sent.lock().unwrap().push((token, host));
                    sleep(secs(1)).await;
                    Ok::<_, ()>(vec![token + 1])
                };
                let call = async move { mutex.get_or_refresh(|it| it[0] > round, refresh).await };
                calls.push((host, host.spawn(call)));
            }
            // The server waits for a client that the previous round has killed.
            let is_sent = async || sent.lock().unwrap().last().is_some_and(|it| it.0 == round);
            eventually(secs(60), "the token is sent", is_sent).await;
            sleep(millis(500)).await;
            let sender = sent.lock().unwrap().last().unwrap().1;
            let victim = match round % 3 {
                0 => None,
                1 => apps.iter().map(|app| app.host).find(|host| *host != sender),
                _ => Some(sender),
            };
            if let Some(host) = victim {
                wire::kill(host);
            }
            server.kill();
            sleep(secs(7)).await;
            server.launch(&[]);
            calls.retain(|(host, _)| Some(*host) != victim);
            for (_, call) in calls {
                assert_eq!(call.await.unwrap().unwrap(), Ok(vec![round + 1]));
            }
        }
        let tokens = Vec::from_iter(sent.lock().unwrap().iter().map(|(token, _)| *token));
        assert_eq!(tokens, [0, 1, 2, 2, 3, 4, 5, 5]);
    });
}

/// Starts a flight that ends in the way that `index` selects.
async fn fly(client: Client, index: u32) {
    let name = format!("request:{index}");
    let mut mutex = client
        .value_mutex(&name)
        .value_ttl(secs(5))
        .max_hold(secs(4));
    if index.is_multiple_of(2) {
        mutex = mutex.share_failures();
    }
    let compute = async move |_| match index % 7 {
        0 => Ok(vec![1]),
        1 => Err(()),
        2 => Ok(vec![0; 2 << 20]),
        3 => std::panic::resume_unwind(Box::new("on purpose")),
        4 => client
            .force_unlock(&name)
            .await
            .map(|_| vec![1])
            .map_err(drop),
        _ => pending().await,
    };
    let patience = secs(if index % 7 == 5 { 1 } else { 60 });
    let call = AssertUnwindSafe(mutex.get_or_compute(compute)).catch_unwind();
    let _ = timeout(patience, call).await;
}

#[test]
fn a_thousand_flights_leave_no_key_however_they_end() {
    simulate(async {
        let server = Server::start("").await;
        let url = server.url();
        let connect = || App::connect(Client::builder().ttl(secs(3)), &url);
        let [living, killed, closed] = [connect().await, connect().await, connect().await];
        for (index, app) in (0..1000).zip([&living, &killed, &closed].into_iter().cycle()) {
            drop(app.host.spawn(fly(app.client.clone(), index)));
        }
        sleep(secs(2)).await;
        wire::kill(killed.host);
        closed.client.close_and_release().await;
        let records: Vec<String> = server.query(&["KEYS", "*leasehold_holder"]).await;
        assert!(records.len() > 500, "{}", records.len());
        sleep(secs(11)).await;
        assert_eq!(
            server.query::<Vec<String>>(&["KEYS", "*request*"]).await,
            [""; 0]
        );
        // Only the records of the clients remain until their own TTL ends.
        living.client.close().await;
        sleep(secs(120)).await;
        let keys: Vec<String> = server.query(&["KEYS", "*"]).await;
        assert_eq!(keys, ["leasehold:roster"]);
    });
}

#[test]
fn a_holder_record_outlasts_a_renewed_lease() {
    simulate(async {
        let server = Server::start("").await;
        let url = server.url();
        let connect = || App::connect(Client::builder().ttl(secs(3)), &url);
        let (holder, next) = (connect().await, connect().await);
        let _guard = holder
            .client
            .value_mutex("v")
            .value_ttl(secs(1))
            .lock()
            .await
            .unwrap();
        sleep(millis(20_500)).await;
        wire::kill(holder.host);
        assert!(
            next.client
                .value_mutex("v")
                .lock()
                .await
                .unwrap()
                .was_abandoned()
        );
    });
}

#[test]
fn a_waiter_does_not_accept_an_older_value_that_a_restart_brings_back() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().ttl(secs(3)), &server.url()).await;
        let mutex = app.client.value_mutex("v");
        mutex.lock().await.unwrap().commit(vec![1]).await.unwrap();
        let () = server.query(&["SAVE"]).await;
        let mut guard = mutex.lock().await.unwrap();
        guard.store(vec![2]).await.unwrap();
        let refresh = async |_, _| Ok::<_, ()>(vec![3]);
        let waiter = app
            .host
            .spawn(async move { mutex.get_or_refresh(|it| it[0] > 2, refresh).await });
        sleep(secs(1)).await;
        server.kill();
        server.launch(&[]);
        sleep(secs(5)).await;
        drop(guard);
        assert_eq!(waiter.await.unwrap().unwrap(), Ok(vec![3]));
    });
}

#[test]
fn a_waiter_that_stalls_in_its_acquire_delays_the_others_for_a_limited_time() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().ttl(secs(3)), &server.url()).await;
        let _link = app.impair(Effect::Delay(millis(100)));
        let mutex = app.client.value_mutex("v");
        let call = |byte| mutex.get_or_compute(async move |_| Ok::<_, ()>(vec![byte]));
        let mut stalled = Box::pin(call(1));
        assert!(timeout(millis(150), &mut stalled).await.is_none());
        assert_eq!(
            timeout(secs(8), call(2)).await.unwrap().unwrap(),
            Ok(vec![2])
        );
    });
}

#[test]
fn waiters_accept_a_stale_result_that_follows_a_reconnect() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let mutex = app.client.value_mutex("v");
        let compute = async |_| {
            sleep(secs(2)).await;
            let _: u32 = server.query(&["CLIENT", "KILL", "TYPE", "normal"]).await;
            sleep(secs(3)).await;
            Ok::<_, ()>(vec![1])
        };
        let waiting = mutex.clone();
        let waiter = app.host.spawn(async move {
            sleep(secs(1)).await;
            waiting
                .get_or_refresh(|_| false, async |_, _| Err(()))
                .await
        });
        mutex.get_or_compute(compute).await.unwrap().unwrap();
        assert_eq!(waiter.await.unwrap().unwrap(), Ok(vec![1]));
    });
}

#[test]
fn a_reply_from_before_a_restart_does_not_make_an_older_value_look_new() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let mutex = app.client.value_mutex("v");
        mutex.lock().await.unwrap().commit(vec![1]).await.unwrap();
        let () = server.query(&["SAVE"]).await;
        mutex.lock().await.unwrap().commit(vec![2]).await.unwrap();
        let _link = app.impair(Effect::Delay(millis(100)));
        let mut call = Box::pin(mutex.get_or_refresh(|it| it[0] > 2, async |_, _| Err(())));
        assert!(timeout(millis(50), &mut call).await.is_none());
        sleep(secs(1)).await;
        server.kill();
        server.launch(&[]);
        sleep(secs(3)).await;
        assert_eq!(call.await.unwrap(), Err(()));
    });
}

#[test]
fn a_reconnect_during_a_long_wait_is_no_outage() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        let mutex = app.client.value_mutex("v").outage(secs(1));
        let _guard = mutex.lock().await.unwrap();
        let _link = app.impair(Effect::Delay(millis(100)));
        let mut call = Box::pin(mutex.get_or_compute(async |_| Err(())));
        assert!(timeout(millis(50), &mut call).await.is_none());
        sleep(secs(1)).await;
        let _: u32 = server.query(&["CLIENT", "KILL", "TYPE", "normal"]).await;
        sleep(secs(3)).await;
        assert!(timeout(secs(3), call).await.is_none());
    });
}
