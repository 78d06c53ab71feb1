//! The intent of a preferred writer, whose hold ID other calls of its owner share.

use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{Proxy, Server, eventually, spawn, step, waiters_parked};

use crate::support::connect;

const INTENTS: &str = "{x}:leasehold_writers";

#[tokio::test]
async fn a_grant_to_a_sibling_leaves_no_intent_of_a_canceled_writer() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let rival = connect(&server.url()).await;
    let reader = rival.rw_lock("x").read().await.unwrap();
    let lock = client.rw_lock("x").owner(&client.owner());
    let preferred = lock.clone().prefer_writers();
    let canceled = spawn(async move { preferred.write().await });
    waiters_parked(&client).await;

    let has_intent = Trigger::matching(|words| words.iter().any(|word| word == INTENTS));
    let stalled = proxy.inject(has_intent, Point::AfterExecution, Action::Stall);
    let sibling = spawn(async move { lock.prefer_readers().write().await });
    eventually("the sibling has sent", async || stalled.has_fired()).await;
    canceled.abort();
    assert!(canceled.await.is_err());
    stalled.resume();

    reader.release().await.unwrap();
    let writer = step("the write lock", sibling).await.unwrap().unwrap();
    writer.release().await.unwrap();
    assert_eq!(server.query::<u8>(&["EXISTS", INTENTS]).await, 0);
}
