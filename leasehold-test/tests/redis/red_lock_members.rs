//! RedLock clients that share a server, or that run on different runtimes.

use std::time::Duration;

use leasehold::{Client, Error, RedLock};
use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{DURABLE, HANG, Proxy, Server, eventually, long_timeouts, step};
use tokio::runtime::{Builder, Runtime};

async fn lazy_lock(urls: &[String]) -> RedLock {
    let mut clients = vec![];
    for url in urls {
        clients.push(long_timeouts().lazy().connect(url).await.unwrap());
    }
    RedLock::new(clients, "x").answer_timeout(HANG)
}

async fn assert_refused(urls: &[String]) {
    let result = step("try_lock", lazy_lock(urls).await.try_lock()).await;
    let refused =
        matches!(&result, Err(Error::Config(why)) if why.to_string().contains("same server"));
    assert!(refused, "{result:?}");
}

#[tokio::test]
async fn a_slow_alias_of_a_server_is_refused() {
    let server = Server::start_with(&DURABLE).await;
    let alias = Proxy::start(server.port()).await;
    alias.set_flow(
        Direction::Replies,
        Flow::Delayed(Duration::from_millis(100)),
    );
    assert_refused(&[server.url(), alias.url()]).await;
    assert_eq!(server.query::<u64>(&["EXISTS", "x"]).await, 0);
}

#[tokio::test]
async fn a_repeated_address_is_refused_without_the_info_command() {
    let server = Server::start_with(&DURABLE).await;
    let deny = ["ACL", "SETUSER", "default", "-info"];
    server.query::<()>(&deny).await;
    assert_refused(&[server.url(), format!("{}0", server.url())]).await;
}

#[tokio::test]
async fn databases_of_one_server_are_accepted_on_every_call() {
    let server = Server::start_with(&DURABLE).await;
    let lock = lazy_lock(&[1, 2].map(|db| format!("{}{db}", server.url()))).await;
    for _ in 0..2 {
        let guard = step("lock", lock.lock()).await.unwrap();
        assert!(guard.is_held());
        guard.release().await.unwrap();
    }
}

fn runtime() -> Runtime {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

#[test]
fn refilling_outlives_the_runtimes_of_the_first_client_and_the_caller() {
    let (first, caller, others) = (runtime(), runtime(), runtime());
    let servers = [(); 5].map(|()| others.block_on(Server::start_with(&DURABLE)));
    let clients = servers.iter().enumerate().map(|(index, server)| {
        let runtime = if index == 0 { &first } else { &others };
        runtime.block_on(Client::connect(&server.url())).unwrap()
    });
    let lock = RedLock::new(clients, "x").answer_timeout(HANG);
    let blocked = &servers[4];
    others.block_on(blocked.query::<()>(&["HSET", "x", "another:1", "1"]));
    let guard = caller.block_on(lock.lock()).unwrap();
    others.block_on(async {
        let before = blocked.calls("evalsha").await;
        let retried = async || blocked.calls("evalsha").await > before + 1;
        eventually("the refill task has started", retried).await;
    });
    drop((caller, first));
    others.block_on(async {
        blocked.query::<()>(&["DEL", "x"]).await;
        let refilled = async || blocked.query::<bool>(&["EXISTS", "x"]).await;
        eventually("the refill", refilled).await;
        assert!(guard.is_held());
        guard.release().await.unwrap();
    });
}
