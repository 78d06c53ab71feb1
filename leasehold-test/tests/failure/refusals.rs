//! After a refusal, the client asks the server what it means.

use leasehold::Error;
use leasehold_test::proxy::Trigger;
use leasehold_test::{Port, Proxy, Server, WAIT, step};

use crate::support::connect;

#[tokio::test]
async fn an_unknown_error_is_transient_only_while_it_affects_every_write() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let mutex = connect(&proxy.url()).await.mutex("x");
    let refuse = |command| proxy.reject(Trigger::command(command).repeating(), "ERR not today");
    refuse("EVALSHA");
    refuse("DEL");
    let error = mutex.try_lock_for(WAIT).await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
    proxy.clear_faults();
    refuse("EVALSHA");
    let error = step("the error", mutex.lock()).await.unwrap_err();
    assert!(matches!(error, Error::Protocol(_)), "{error:?}");
}

#[tokio::test]
async fn any_refusal_of_a_demoted_master_makes_the_client_dial_again() {
    let old = Server::start().await;
    let new = Server::start().await;
    let refusing = Proxy::start(old.port()).await;
    let address = Proxy::start(refusing.port()).await;
    let client = connect(&address.url()).await;
    refusing.reject(
        Trigger::command("EVALSHA").repeating(),
        "LOADING the dataset",
    );
    let closed = Port::reserve();
    old.query::<()>(&["REPLICAOF", "127.0.0.1", &closed.number().to_string()])
        .await;
    address.set_upstream(new.port());
    let _guard = step("the lock", client.mutex("x").lock()).await.unwrap();
    assert_eq!(new.keys().await, ["x"]);
}
