//! Client records: creation, refresh and expiry. Locks work without them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold::testing::records;
use leasehold::{Client, Memory};
use leasehold_test::{HolderProcess, Server, eventually};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const HOLDER_BIN: &str = env!("CARGO_BIN_EXE_holder");

/// Returns the key of the server's only record, if there is one.
async fn record(server: &Server) -> Option<String> {
    let keys = server.client_records().await;
    assert!(keys.len() < 2, "{keys:?}");
    keys.into_iter().next()
}

async fn pttl(server: &Server, key: &str) -> i64 {
    server.query(&["PTTL", key]).await
}

#[tokio::test(start_paused = true)]
async fn a_record_is_refreshed_only_while_the_client_uses_locks() {
    let memory = Memory::new();
    let client = Client::builder().memory(&memory);
    let mutex = client.mutex("m");
    assert_eq!(records(&client).unwrap(), 1, "written on connect");
    sleep(61 * SECOND).await;
    assert_eq!(
        records(&client).unwrap(),
        0,
        "an idle client writes nothing"
    );
    for _ in 0..100 {
        mutex.lock().await.unwrap().release().await.unwrap();
        tokio::task::yield_now().await;
    }
    assert_eq!(records(&client).unwrap(), 1, "a short hold writes it");
    let guard = mutex.lock().await.unwrap();
    for _ in 0..100 {
        sleep(3 * SECOND).await;
        assert_eq!(records(&client).unwrap(), 1, "a holder has a record");
    }
    guard.release().await.unwrap();
    sleep(61 * SECOND).await;
    assert_eq!(records(&client).unwrap(), 0, "the record expires");
}

#[tokio::test(start_paused = true)]
async fn a_record_is_refreshed_for_a_forgotten_hold() {
    let memory = Memory::new();
    let client = Client::builder().memory(&memory);
    let mutex = client.mutex("m").fixed_lease(600 * SECOND);
    let _hold = mutex.lock().await.unwrap().forget();
    for _ in 0..59 {
        sleep(10 * SECOND).await;
        assert_eq!(records(&client).unwrap(), 1, "a holder has a record");
    }
    sleep(90 * SECOND).await;
    assert_eq!(records(&client).unwrap(), 0, "the record expires");
}

#[tokio::test]
async fn the_handshake_writes_the_record_as_a_hash_with_a_ttl() {
    let server = Server::start().await;
    let client = Client::builder().label("it").connect(&server.url()).await;
    let key = record(&server).await.unwrap();
    let fields: BTreeMap<String, String> = server.query(&["HGETALL", &key]).await;
    let names: Vec<_> = fields.keys().map(String::as_str).collect();
    assert_eq!(names, ["host", "label", "pid", "program", "since"]);
    assert_eq!(fields["pid"], std::process::id().to_string());
    let time: (u64, u64) = server.query(&["TIME"]).await;
    let since: u64 = fields["since"].parse().unwrap();
    let now = time.0 * 1000;
    assert!(since + 10_000 > now && since < now + 1_000, "{since} {now}");
    let left = pttl(&server, &key).await;
    assert!((50_000..=60_000).contains(&left), "{left}");
    let guard = client.as_ref().unwrap().mutex("m").lock().await.unwrap();
    assert!(
        guard
            .hold_id()
            .as_str()
            .starts_with(&key["leasehold:client:".len()..])
    );
    guard.release().await.unwrap();
    client.unwrap().close().await;
    assert_eq!(record(&server).await, None);
}

#[tokio::test]
async fn a_record_lasts_as_long_as_the_longest_lease() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let mutex = client.mutex("m").fixed_lease(600 * SECOND);
    let guard = mutex.lock().await.unwrap();
    let key = record(&server).await.unwrap();
    eventually("the record covers the lease", async || {
        pttl(&server, &key).await > 500_000
    })
    .await;
    guard.extend(3_000 * SECOND).await.unwrap();
    eventually("the record covers the extension", async || {
        pttl(&server, &key).await > 2_900_000
    })
    .await;
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_record_is_rewritten_on_reconnect_with_the_same_start_time() {
    let mut server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let key = record(&server).await.unwrap();
    let since: String = server.query(&["HGET", &key, "since"]).await;
    server.restart().await;
    eventually("the record is rewritten", async || {
        record(&server).await.is_some()
    })
    .await;
    let again: String = server.query(&["HGET", &key, "since"]).await;
    assert_eq!(since, again);
    // The record appears during the handshake, for which `close` would not wait.
    eventually("the client has reconnected", async || {
        client.mutex("m").is_locked().await.is_ok()
    })
    .await;
    client.close().await;
    assert_eq!(record(&server).await, None);
}

#[tokio::test]
async fn the_record_of_a_killed_process_expires() {
    let server = Server::start().await;
    let mut process = HolderProcess::spawn(HOLDER_BIN, &server.url(), "m", &[]);
    process.held().await;
    let key = record(&server).await.unwrap();
    let client = Client::connect(&server.url()).await.unwrap();
    let holder = client.mutex("m").holders().await.unwrap().remove(0);
    assert_eq!(holder.program.as_deref(), Some("holder"));
    process.kill().await;
    let left = pttl(&server, &key).await;
    assert!(left > 0 && left <= 60_000, "{left}");
    // The record is no longer refreshed, so shorten its TTL instead of waiting for it.
    server.query::<()>(&["PEXPIRE", &key, "1"]).await;
    eventually("the record expires", async || {
        pttl(&server, &key).await == -2
    })
    .await;
    let holder = client.mutex("m").holders().await.unwrap().remove(0);
    assert_eq!((holder.host, holder.pid, holder.since), (None, None, None));
}

#[tokio::test]
async fn without_record_permission_locks_work_and_the_write_is_not_retried() {
    let server = Server::start().await;
    let user = [
        "ACL",
        "SETUSER",
        "bob",
        "on",
        "nopass",
        "~m*",
        "~leasehold:roster",
        "&*",
        "+@all",
    ];
    server.query::<()>(&user).await;
    let url = format!("redis://bob@127.0.0.1:{}/", server.port());
    let client = Client::connect(&url).await.unwrap();
    let mutex = client.mutex("m").fixed_lease(600 * SECOND);
    let guard = mutex.lock().await.unwrap();
    let rejected = async || {
        let info: String = server.query(&["INFO", "commandstats"]).await;
        let mut lines = info.lines();
        let line = lines.find(|line| line.starts_with("cmdstat_evalsha:"));
        let rest = line.and_then(|line| line.split("rejected_calls=").nth(1));
        let digits = rest.and_then(|rest| rest.split(',').next());
        digits.map_or(0, |digits| digits.parse::<u64>().unwrap())
    };
    eventually("the record write is rejected twice", async || {
        rejected().await == 2
    })
    .await;
    let holder = mutex.holders().await.unwrap().remove(0);
    assert_eq!(&holder.hold, guard.hold_id());
    assert_eq!((holder.host, holder.pid, holder.label), (None, None, None));
    assert_eq!(rejected().await, 3, "the record read was rejected");
    sleep(2 * SECOND).await;
    assert_eq!(rejected().await, 3, "the write is not retried");
    assert_eq!(record(&server).await, None);
    guard.release().await.unwrap();
    client.close().await;
}

#[tokio::test]
async fn missing_or_malformed_records_leave_holder_details_empty() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let uuid = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";
    let key = format!("leasehold:client:{uuid}");
    let field = format!("{uuid}:-12");
    server.query::<()>(&["HSET", "m", &field, "2"]).await;
    let mutex = client.mutex("m");
    let seen = mutex.holders().await.unwrap().remove(0);
    assert_eq!(
        (seen.hold.as_str(), seen.count, seen.pid),
        (field.as_str(), 2, None)
    );
    // Neither a key of another type nor malformed fields fail the query.
    server.query::<()>(&["SET", &key, "text"]).await;
    assert_eq!(mutex.holders().await.unwrap(), [seen]);
    server.query::<()>(&["DEL", &key]).await;
    let long = "x".repeat(100_000);
    let odd = [
        "HSET", &key, "pid", "many", "host", "", "since", "never", "label", &long,
    ];
    server.query::<()>(&odd).await;
    let odd = mutex.holders().await.unwrap().remove(0);
    assert_eq!((odd.host, odd.pid, odd.since), (None, None, None));
    assert_eq!(odd.label.unwrap().len(), 256);
}

#[tokio::test]
async fn a_released_long_lease_causes_no_further_record_writes() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let _leader = client.mutex("leader").lock().await.unwrap();
    // Long enough for the record to be due again.
    sleep(2 * SECOND).await;
    let job = client.mutex("job").fixed_lease(3_600 * SECOND);
    drop(job.lock().await.unwrap());
    eventually("the lock is released", async || {
        !job.is_locked().await.unwrap()
    })
    .await;
    let before = server.calls("evalsha").await;
    sleep(SECOND).await;
    let calls = server.calls("evalsha").await - before;
    assert!(calls < 5, "{calls} calls in an idle second");
}

#[tokio::test]
async fn no_workload_causes_a_burst_of_record_writes() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let mutex = client.mutex("m").owner(&client.owner());
    let started = Instant::now();
    let _guard = mutex.lock().await.unwrap();
    let key = record(&server).await.unwrap();
    let written_at = async || {
        server
            .query::<Option<u64>>(&["HGET", &key, "ages_at"])
            .await
    };
    let mut writes = BTreeSet::new();
    let mut lease = 60 * SECOND;
    while writes.len() < 3 {
        assert!(started.elapsed() < 60 * SECOND, "{writes:?}");
        lease += SECOND;
        drop(mutex.clone().ttl(lease).lock().await.unwrap());
        let other = client.mutex(&format!("{lease:?}")).fixed_lease(lease);
        let _hold = other.lock().await.unwrap().forget();
        writes.extend(written_at().await);
    }
    assert!(started.elapsed() > 4 * SECOND, "{writes:?}");
}

#[tokio::test]
async fn a_reconnect_restores_the_ages() {
    let server = Server::start().await;
    let client = Client::connect(&server.url()).await.unwrap();
    let mutex = client.mutex("m").ttl(3_600 * SECOND);
    let _guard = mutex.lock().await.unwrap();
    let key = record(&server).await.unwrap();
    let has_ages = async || server.query::<bool>(&["HEXISTS", &key, "ages"]).await;
    eventually("the ages", has_ages).await;
    server.query::<()>(&["DEL", &key]).await;
    server
        .query::<()>(&["CLIENT", "KILL", "TYPE", "normal"])
        .await;
    eventually("the ages again", has_ages).await;
}

#[tokio::test(start_paused = true)]
async fn the_age_of_a_hold_counts_from_its_acquisition() {
    let client = Client::builder().memory(&Memory::new());
    let age = async |name| {
        let holders = client.mutex(name).holders().await.unwrap();
        holders[0].held_for.map(|age| (age + SECOND / 2).as_secs())
    };
    sleep(5 * SECOND).await;
    let _first = client.mutex("first").lock().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(age("first").await, None, "a short hold writes nothing");
    sleep(2 * SECOND).await;
    assert_eq!(age("first").await, Some(3));
    let _second = client.mutex("second").lock().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(age("second").await, None, "a short hold writes nothing");
    sleep(99 * SECOND).await;
    assert_eq!(
        (age("first").await, age("second").await),
        (Some(103), Some(100))
    );
}

#[tokio::test(start_paused = true)]
async fn holds_that_are_adopted_again_keep_their_ages() {
    let client = Client::builder().memory(&Memory::new());
    let mut guards = vec![];
    for number in 0..80 {
        guards.push(client.mutex(&number.to_string()).lock().await.unwrap());
    }
    sleep(10 * SECOND).await;
    for guard in std::mem::take(&mut guards) {
        let mutex = client.mutex(guard.name());
        guards.push(mutex.adopt(guard.forget()).await.unwrap());
    }
    sleep(5 * SECOND).await;
    for guard in &guards {
        let holders = client.mutex(guard.name()).holders().await.unwrap();
        assert!(holders[0].held_for > Some(14 * SECOND), "{holders:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hold_that_is_forgotten_twice_keeps_its_age() {
    let client = Client::builder().memory(&Memory::new());
    let mutex = client.mutex("m");
    let hold = mutex.lock().await.unwrap().forget();
    sleep(20 * SECOND).await;
    let guard = mutex.adopt(hold).await.unwrap();
    sleep(20 * SECOND).await;
    let _hold = guard.forget();
    sleep(5 * SECOND).await;
    let holders = mutex.holders().await.unwrap();
    assert!(holders[0].held_for > Some(44 * SECOND), "{holders:?}");
}
