//! Refused logins that say nothing about the client's credentials.

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Error, OptionalExtension};

use super::{assert_uses, connect};
use crate::scenarios::support::secs;
use crate::world::deployment::{Deployment, Topology};
use crate::world::environment::{DEAD_PORT, reuse_address};
use crate::world::link::Scope;
use crate::world::logins::{self, USER_INFO, USER_SETTINGS};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

fn with_user(url: &str) -> String {
    url.replace("://", &format!("://{USER_INFO}"))
}

async fn start_with_other_password() -> Server {
    let server = Server::start("").await;
    server.set_config("requirepass", "other").await;
    server
}

#[test]
fn a_wait_outlasts_an_outage_of_the_login_service() {
    simulate(async {
        for topology in [Topology::Standalone, Topology::Sentinel, Topology::Cluster] {
            let servers = Deployment::start(topology, USER_SETTINGS).await;
            let app = connect(&with_user(&servers.urls()[0])).await;
            logins::refuse_next(usize::MAX);
            wire::cut(Scope::Host(app.host));
            let mutex = app.client.mutex("x");
            let error = mutex.try_lock().await.optional().unwrap_err();
            assert!(error.is_retryable(), "{error:?}");
            assert!(error.to_string().contains("IAM Authentication"), "{error}");
            let recovery = async {
                sleep(secs(13)).await;
                logins::refuse_next(0);
            };
            let (guard, ()) = tokio::join!(mutex.try_lock_for(secs(40)), recovery);
            guard.unwrap().release().await.unwrap();
            app.client.close().await;
        }
    });
}

#[test]
fn refused_logins_do_not_hide_a_cluster() {
    simulate(async {
        let servers = Deployment::start(Topology::Cluster, USER_SETTINGS).await;
        let url = with_user(&servers.shards[0][0].url());
        for count in 1..=4 {
            logins::refuse_next(count);
            let client = Client::builder().lazy().connect(&url).await.unwrap();
            // These are on different shards.
            drop(client.multi_lock(["a", "b"]).lock().await.unwrap());
            client.close().await;
        }
    });
}

#[test]
fn sentinels_that_return_do_not_confirm_an_earlier_rejection() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        let (master, foreign) = (servers.shards[0][0], start_with_other_password().await);
        let app = connect(&servers.urls()[0]).await;
        let mutex = app.client.mutex("x");
        let holder = connect(&master.url()).await;
        // The order in which the client dials a sentinel, the master and its subscription is random.
        for _ in 0..60 {
            let held = holder.client.mutex("x").lock().await.unwrap();
            let recovery = async {
                sleep(secs(1)).await;
                for sentinel in &servers.sentinels {
                    wire::route(sentinel.port, DEAD_PORT);
                }
                wire::route(master.port, foreign.port);
                wire::cut(Scope::Host(app.host));
                sleep(secs(6)).await;
                for server in servers.sentinels.iter().chain([&master]) {
                    wire::route(server.port, server.port);
                }
                held.release().await.unwrap();
            };
            let (guard, ()) = tokio::join!(mutex.lock(), recovery);
            guard.unwrap().release().await.unwrap();
            sleep(secs(2)).await;
        }
    });
}

#[test]
fn a_rejected_login_ends_a_wait_only_if_the_sentinels_reach_that_master() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        let [old, new] = servers.shards[0][..].try_into().unwrap();
        let foreign = start_with_other_password().await;
        let url = &servers.urls()[0];
        let app = connect(url).await;
        let mutex = app.client.mutex("x");
        reuse_address(old, foreign);
        let waiting = app.host.spawn(async move { mutex.lock().await });
        sleep(secs(1) / 10).await;
        let error = Client::connect(url).await.unwrap_err();
        assert!(error.is_retryable(), "{error}");
        drop(waiting.await.unwrap().unwrap());
        assert_uses(&app, new).await;

        let started = now();
        wire::route(new.port, foreign.port);
        wire::cut(Scope::Host(app.host));
        let error = app.client.mutex("y").lock().await.unwrap_err();
        assert!(matches!(error, Error::Refused(_)), "{error}");
        assert!(now() - started < secs(3));
    });
}

#[test]
fn without_a_sentinel_a_rejected_login_is_an_outage_unless_all_of_them_reject_it_too() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        let (master, foreign) = (servers.shards[0][0], start_with_other_password().await);
        let app = connect(&servers.urls()[0]).await;
        let mutex = app.client.mutex("x");
        servers.sentinels.iter().copied().for_each(Server::kill);
        wire::route(master.port, foreign.port);
        wire::cut(Scope::Host(app.host));
        let recovery = async {
            sleep(secs(6)).await;
            wire::route(master.port, master.port);
        };
        let (guard, ()) = tokio::join!(mutex.try_lock_for(secs(60)), recovery);
        guard.unwrap().release().await.unwrap();

        for server in [&servers.sentinels[..], &[master]].concat() {
            wire::route(server.port, foreign.port);
        }
        wire::cut(Scope::Host(app.host));
        sleep(secs(10)).await;
        let error = mutex.lock().await.unwrap_err();
        assert!(matches!(error, Error::Refused(_)), "{error}");
    });
}

#[test]
fn a_rejected_login_ends_a_wait_only_if_the_cluster_has_replied_since() {
    simulate(async {
        let servers = Deployment::start(Topology::Cluster, "").await;
        let foreign = start_with_other_password().await;
        let app = connect(&servers.urls()[0]).await;
        let (master, _) = servers.masters_by_owner("x").await;
        let mutex = app.client.mutex("x").outage(secs(5));
        mutex.lock().await.unwrap().release().await.unwrap();
        for server in servers.servers() {
            wire::route(server.port, DEAD_PORT);
        }
        wire::route(master.port, foreign.port);
        wire::cut(Scope::Host(app.host));
        let error = mutex.lock().await.unwrap_err();
        assert!(error.is_retryable(), "{error}");

        for server in servers.servers() {
            wire::route(server.port, foreign.port);
        }
        let error = mutex.lock().await.unwrap_err();
        assert!(matches!(error, Error::Refused(_)), "{error}");
    });
}

#[test]
fn a_foreign_server_at_a_sentinels_address_does_not_cost_its_login() {
    simulate(async {
        let servers = Deployment::start(Topology::Sentinel, "").await;
        let foreign = start_with_other_password().await;
        let [old, new] = servers.shards[0][..].try_into().unwrap();
        let sentinel = servers.sentinels[0];
        let require_password = ["ACL", "SETUSER", "default", ">secret"];
        let () = sentinel.query(&require_password).await;
        let app = connect(&format!(
            "redis-sentinel://:secret@{}/locks",
            sentinel.address()
        ))
        .await;
        for target in [foreign, sentinel] {
            wire::route(sentinel.port, target.port);
            wire::cut(Scope::Host(app.host));
            sleep(secs(5)).await;
        }
        old.kill();
        sleep(secs(30)).await;
        assert_uses(&app, new).await;
    });
}

#[test]
fn a_listed_server_that_rejects_the_login_is_an_outage_while_another_is_down() {
    simulate(async {
        let foreign = start_with_other_password().await.address();
        for (scheme, path) in [
            ("redis", ""),
            ("redis-cluster", ""),
            ("redis-sentinel", "locks"),
        ] {
            for (others, is_retryable) in [
                (String::new(), false),
                (format!(",127.0.0.1:{DEAD_PORT}"), true),
            ] {
                let url = format!("{scheme}://:wrong@{foreign}{others}/{path}");
                let error = Client::connect(&url).await.unwrap_err();
                assert_eq!(error.is_retryable(), is_retryable, "{url}: {error}");
            }
        }
    });
}
