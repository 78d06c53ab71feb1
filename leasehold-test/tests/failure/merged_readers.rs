//! Readers that share one script leave their lock as they would one by one.
//!
//! On these single-threaded runtimes, the calls of one `join_all` form one batch.

use futures_util::future::join_all;
use leasehold::{Client, Error, OptionalExtension, ReadGuard, Refusal, Result};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{LONG, Proxy, Server, eventually, spawn};

use super::merged::connect;

/// Matches a script call with this many keys. An acquire has four, and a release two.
fn script_with(keys: &'static str) -> Trigger {
    Trigger::matching(move |words| words[0] == "EVALSHA" && words[2] == keys)
}

/// Tries to add one reader for each TTL, which is a multiple of [`LONG`].
async fn try_all(client: &Client, ttls: &[u32]) -> Vec<Result<Option<ReadGuard>>> {
    let read = async |ttl: &u32| {
        client
            .rw_lock("x")
            .ttl(LONG * *ttl)
            .try_read()
            .await
            .optional()
    };
    join_all(ttls.iter().map(read)).await
}

async fn read_all(client: &Client, ttls: &[u32]) -> Vec<ReadGuard> {
    let tried = try_all(client, ttls).await.into_iter();
    tried.map(|tried| tried.unwrap().unwrap()).collect()
}

async fn release_all(guards: Vec<ReadGuard>) -> Vec<Result<()>> {
    join_all(guards.into_iter().map(ReadGuard::release)).await
}

fn lease_key(guard: &ReadGuard) -> String {
    format!("{{x}}:{}:rwlock_timeout:1", guard.hold_id())
}

/// Returns the TTL of `key` as a multiple of [`LONG`].
async fn ttl_of(server: &Server, key: &str) -> u128 {
    let millis: u128 = server.query(&["PTTL", key]).await;
    millis.div_ceil(LONG.as_millis())
}

async fn assert_no_keys(server: &Server) {
    let keys = server.keys().await;
    assert!(keys.is_empty(), "{keys:?}");
}

#[tokio::test]
async fn the_lock_expires_with_its_longest_lease_and_the_last_release_publishes() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let crowd = read_all(&client, &[1; 12]).await;
    let ttls = [1, 3, 3, 2, 1];
    let mixed = read_all(&client, &ttls).await;
    for (guard, ttl) in mixed.iter().zip(ttls) {
        assert_eq!(ttl_of(&server, &lease_key(guard)).await, u128::from(ttl));
    }
    assert_eq!(ttl_of(&server, "x").await, 3);
    assert!(release_all(mixed).await.iter().all(Result::is_ok));
    assert_eq!(ttl_of(&server, "x").await, 1);

    let mut waiter = server.subscribe("redisson_rwlock:{x}").await;
    assert!(release_all(crowd).await.iter().all(Result::is_ok));
    assert_eq!(waiter.next().await, "0");
    assert_no_keys(&server).await;
}

#[tokio::test]
async fn a_writer_or_its_intent_excludes_every_reader() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let all_are_busy = async || {
        let tried = try_all(&client, &[1; 3]).await;
        assert!(
            matches!(tried[..], [Ok(None), Ok(None), Ok(None)]),
            "{tried:?}"
        );
    };
    let writer = client.rw_lock("x").write().await.unwrap();
    all_are_busy().await;
    let _reader = writer.downgrade().await.unwrap();
    let lock = client.rw_lock("x").prefer_writers();
    spawn(async move { lock.write().await });
    let has_intent = async || server.query(&["EXISTS", "{x}:leasehold_writers"]).await;
    eventually("the writer waits", has_intent).await;
    all_are_busy().await;
}

#[tokio::test]
async fn only_the_lost_readers_report_a_loss() {
    let server = Server::start().await;
    let guards = read_all(&connect(&server.url()).await, &[1, 1, 1, 2]).await;
    server.query::<()>(&["DEL", &lease_key(&guards[1])]).await;
    server
        .query::<()>(&["HDEL", "x", guards[3].hold_id().as_str()])
        .await;
    let released = release_all(guards).await;
    assert!(
        matches!(
            released[..],
            [Ok(()), Err(Error::Lost(_)), Ok(()), Err(Error::Lost(_))]
        ),
        "{released:?}"
    );
    assert!(!server.query::<bool>(&["EXISTS", "x"]).await);
}

#[tokio::test]
async fn a_full_server_rejects_every_reader_and_accepts_every_release() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let guards = read_all(&client, &[1; 3]).await;
    server
        .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
        .await;
    for tried in try_all(&client, &[1; 3]).await {
        assert!(
            matches!(tried, Err(Error::Refused(Refusal::OutOfMemory(_)))),
            "{tried:?}"
        );
    }
    assert!(release_all(guards).await.iter().all(Result::is_ok));
    assert_no_keys(&server).await;
}

#[tokio::test]
async fn every_call_succeeds_after_a_lost_request_or_reply() {
    let server = Server::start().await;
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        for keys in ["12", "6"] {
            let proxy = Proxy::start(server.port()).await;
            let fault = proxy.inject(script_with(keys), point, Action::Disconnect);
            let guards = read_all(&connect(&proxy.url()).await, &[1; 3]).await;
            assert!(release_all(guards).await.iter().all(Result::is_ok));
            assert!(fault.has_fired());
            assert_no_keys(&server).await;
        }
    }
}

/// The first reader of the batch has acquired the lock with a retry, and a writer has followed.
#[tokio::test]
async fn a_late_batch_adds_no_reader_while_a_writer_holds_or_waits() {
    let server = Server::start().await;
    let reader = read_all(&connect(&server.url()).await, &[1])
        .await
        .remove(0);
    let (hold, key) = (reader.hold_id().as_str(), &*lease_key(&reader));
    let mut scripts = leasehold::testing::merged_scripts();
    let (_, script) = scripts.find(|(name, _)| *name == "rw_read").unwrap();
    let mut eval = vec!["EVAL", script, "8"];
    for key in [key, "{x}:other:1:rwlock_timeout:1"] {
        eval.extend(["x", key, key, "{x}:leasehold_writers"]);
    }
    for hold in [hold, "other:1"] {
        eval.extend([hold, "1", "1000", "", "{x}:"]);
    }
    let writer = format!("{hold}0:write");
    let intent = "redis.call('zadd', KEYS[1], 1, 'writer'); redis.call('expire', KEYS[1], 600)";
    let waiting = ["EVAL", intent, "1", "{x}:leasehold_writers"];
    let writing = ["HSET", "x", "mode", "write", &writer, "1"];
    for change in [&waiting[..], &writing] {
        server.query::<()>(change).await;
        let replies: Vec<i64> = server.query(&eval).await;
        assert!(matches!(replies[..], [-1, ttl] if ttl > 0), "{replies:?}");
        server.query::<()>(&["DEL", "{x}:leasehold_writers"]).await;
    }
}
