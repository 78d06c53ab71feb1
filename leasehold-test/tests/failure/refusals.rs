//! What the client concludes from a refusal, and what it does afterwards.

use leasehold::{Error, OptionalExtension};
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
    let error = mutex.try_lock_for(WAIT).await.optional().unwrap_err();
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

/// Otherwise the rollback of a canceled upgrade would be the withdrawal of that writer.
#[tokio::test]
async fn an_upgrade_does_not_reuse_the_hold_id_of_a_refused_writer() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let lock = client.rw_lock("x").owner(&client.owner());
    let reader = lock.read().await.unwrap();
    let (sender, mut refused) = tokio::sync::mpsc::unbounded_channel();
    let is_writer = move |words: &[String]| {
        let has_intent = words.iter().any(|word| word == "{x}:leasehold_writers");
        has_intent && sender.send(words.to_vec()).is_ok()
    };
    proxy.reject(Trigger::matching(is_writer).repeating(), "NOREPLICAS none");
    let upgrade = async {
        let request = refused.recv().await.unwrap();
        let writer = reader.try_upgrade().await.unwrap();
        assert!(!request.contains(&writer.hold_id().to_string()));
    };
    let preferred = lock.prefer_writers();
    tokio::select! {
        result = preferred.try_write_for(leasehold_test::LONG) => panic!("{result:?}"),
        () = step("the upgrade", upgrade) => {}
    }
}
