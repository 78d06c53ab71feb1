//! URLs that list several hosts, of which exactly one must be the master.

use std::time::Duration;

use leasehold::{Client, Error};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Group, Port, Proxy, Server, long_timeouts, step};

/// Joins URLs of the form `redis://host:port/` into one host list.
fn list(urls: &[String]) -> String {
    let hosts = urls.iter().map(|url| url.split('/').nth(2).unwrap());
    format!("redis://{}", hosts.collect::<Vec<_>>().join(","))
}

async fn connect(url: &str) -> Result<Client, Error> {
    step("connect", long_timeouts().connect(url)).await
}

async fn deny(server: &Server, commands: &[&str]) {
    let rules = [&["ACL", "SETUSER", "default", "+@all"], commands].concat();
    server.query::<()>(&rules).await;
}

fn assert_points_to_red_lock(error: &Error) {
    let points = matches!(error, Error::Config(message) if message.to_string().contains("RedLock"));
    assert!(points, "{error:?}");
}

#[tokio::test]
async fn independent_masters_are_refused_even_if_one_is_slow() {
    let servers = [Server::start().await, Server::start().await];
    let slow = Proxy::start(servers[1].port()).await;
    slow.set_flow(Direction::Replies, Flow::Delayed(Duration::from_millis(60)));
    let url = list(&[servers[0].url(), slow.url()]);
    for denied in [&[][..], &["-info", "-role"], &["-info", "-set"]] {
        for server in &servers {
            deny(server, denied).await;
        }
        assert_points_to_red_lock(&connect(&url).await.unwrap_err());
    }
}

#[tokio::test]
async fn a_lazy_client_refuses_independent_masters() {
    let servers = [Server::start().await, Server::start().await];
    let url = list(&servers.each_ref().map(Server::url));
    let client = long_timeouts().lazy().connect(&url).await.unwrap();
    let mutex = client.mutex("x");
    assert_points_to_red_lock(&step("try_lock", mutex.try_lock()).await.unwrap_err());
}

#[tokio::test]
async fn replicas_aliases_and_dead_hosts_are_accepted() {
    let (group, closed) = (Group::pair().await, Port::reserve());
    let (master, replica) = (&group.servers[0], &group.servers[1]);
    let alias = Proxy::start(master.port()).await;
    let dead = format!("redis://127.0.0.1:{}/", closed.number());
    let url = list(&[dead, replica.url(), alias.url(), master.url()]);
    for denied in [&[][..], &["-info", "-role"], &["-set"]] {
        deny(master, denied).await;
        deny(replica, denied).await;
        let client = connect(&url).await.unwrap();
        let guard = client.mutex("x").lock().await.unwrap();
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn an_unresponsive_host_does_not_prevent_connecting() {
    let group = Group::pair().await;
    group.servers[1].pause();
    let builder = long_timeouts().connect_timeout(Duration::from_secs(6));
    let client = step("connect", builder.connect(&group.url())).await;
    assert!(!client.unwrap().mutex("x").is_locked().await.unwrap());
}

#[tokio::test]
async fn an_unfinished_failover_is_a_retryable_error() {
    let group = Group::pair().await;
    let (old, new) = (&group.servers[0], &group.servers[1]);
    old.wait_for_replicas(1).await;
    new.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
    let error = connect(&group.url()).await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
    let port = new.port().to_string();
    old.query::<()>(&["REPLICAOF", "127.0.0.1", &port]).await;
    connect(&group.url()).await.unwrap();
}
