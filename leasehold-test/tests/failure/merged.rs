//! Requests that share one script have the outcomes that they would have alone.
//!
//! On these single-threaded runtimes, the calls of one `join_all` form one batch.

use futures_util::future::join_all;
use leasehold::{Client, Error, MutexGuard, OptionalExtension, Refusal, Result, Wire};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{
    Cluster, LONG, NO_SYNC_DELAY, Proxy, Server, WAIT, assert_busy, long_timeouts,
};

const NAMES: [&str; 3] = ["x1", "x2", "x3"];
/// The acquires of the first format are merged, and the releases of the second.
const WIRES: [Wire; 2] = [Wire::Redisson, Wire::Plain];

type Tried = Result<Option<MutexGuard>>;

/// Matches a script call for all of [`NAMES`].
fn merged() -> Trigger {
    Trigger::matching(|words| words[0] == "EVALSHA" && words[2] == "3")
}

pub(super) async fn connect(url: &str) -> Client {
    // While it awaits a reading of the roster, a renewal thread would write the partial batch of a descheduled test.
    let builder = long_timeouts().ttl(LONG).renewal_thread(false);
    builder.connect(url).await.unwrap()
}

async fn try_all<const N: usize>(client: &Client, names: [&str; N], wire: Wire) -> [Tried; N] {
    let calls = names.map(async |name| client.mutex(name).wire(wire).try_lock().await.optional());
    join_all(calls).await.try_into().unwrap()
}

async fn lock_all(client: &Client, names: [&str; 3], wire: Wire) -> [MutexGuard; 3] {
    try_all(client, names, wire)
        .await
        .map(|tried| tried.unwrap().unwrap())
}

async fn release_all(guards: [MutexGuard; 3]) -> Vec<Result<()>> {
    join_all(guards.map(MutexGuard::release)).await
}

async fn cycle(client: &Client, names: [&str; 3], wire: Wire) {
    let released = release_all(lock_all(client, names, wire).await).await;
    released.into_iter().for_each(Result::unwrap);
}

async fn locks(server: &Server) -> usize {
    server.query::<Vec<String>>(&["KEYS", "x*"]).await.len()
}

#[tokio::test]
async fn each_caller_stores_its_own_hold_and_ttl() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let (short, long) = (client.mutex("x1"), client.mutex("x2").ttl(LONG * 2));
    let (short, long) = tokio::try_join!(short.lock(), long.lock()).unwrap();
    for (guard, ttl) in [(short, LONG), (long, LONG * 2)] {
        let fields: Vec<(String, u32)> = server.query(&["HGETALL", guard.name()]).await;
        assert_eq!(fields, [(guard.hold_id().to_string(), 1)]);
        let stored: u128 = server.query(&["PTTL", guard.name()]).await;
        assert!((ttl.as_millis() / 2 + 1..=ttl.as_millis()).contains(&stored));
    }
}

#[tokio::test]
async fn a_repeated_name_or_a_mistyped_key_affects_only_its_caller() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    server.query::<()>(&["RPUSH", "list", "data"]).await;
    let tried = try_all(&client, ["x1", "x1", "list", "x2"], Wire::Redisson).await;
    assert!(
        matches!(
            tried,
            [Ok(Some(_)), Ok(None), Err(Error::Protocol(_)), Ok(Some(_))]
        ),
        "{tried:?}"
    );
    assert_eq!(server.query::<i64>(&["PTTL", "list"]).await, -1);
}

#[tokio::test]
async fn a_busy_lock_needs_no_second_request_but_other_data_is_not_busy() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let _guards = lock_all(&client, NAMES, Wire::Redisson).await;
    server.query::<()>(&["HSET", "data", "a", "1"]).await;
    server.query::<()>(&["EXPIRE", "data", "600"]).await;
    let tried = try_all(&client, ["x1", "data"], Wire::Redisson).await;
    assert!(
        matches!(tried, [Ok(None), Err(Error::Protocol(_))]),
        "{tried:?}"
    );
    proxy.reject(Trigger::script("mutex_acquire").nth(2), "ERR sent again");
    let tried = try_all(&client, NAMES, Wire::Redisson).await;
    assert!(matches!(tried, [Ok(None), Ok(None), Ok(None)]), "{tried:?}");
}

async fn try_all_fenced<const N: usize>(
    client: &Client,
    names: [&str; N],
    wire: Wire,
) -> [Tried; N] {
    let calls = names.map(async |name| {
        client
            .mutex(name)
            .wire(wire)
            .fenced()
            .try_lock()
            .await
            .optional()
    });
    join_all(calls).await.try_into().unwrap()
}

fn counter(name: &str) -> String {
    format!("redisson_lock_token:{{{name}}}")
}

#[tokio::test]
async fn fenced_callers_get_the_tokens_of_their_own_counters_after_a_lost_reply_too() {
    const AHEAD: u64 = (1 << 62) + 1;
    for wire in WIRES {
        for loses_reply in [false, true] {
            let server = Server::start().await;
            let proxy = Proxy::start(server.port()).await;
            let client = connect(&proxy.url()).await;
            server
                .query::<()>(&["SET", &counter("x2"), &AHEAD.to_string()])
                .await;
            server
                .query::<()>(&["SET", &counter("x3"), "damaged"])
                .await;
            let all = Trigger::matching(|words| words[0] == "EVALSHA" && words[2] == "8");
            let fault =
                loses_reply.then(|| proxy.inject(all, Point::AfterExecution, Action::Disconnect));
            let tried = try_all_fenced(&client, ["x1", "x1", "x3", "x2"], wire).await;
            let [
                Ok(Some(new)),
                Ok(None),
                Err(Error::Protocol(_)),
                Ok(Some(ahead)),
            ] = &tried
            else {
                panic!("{wire:?}: {tried:?}");
            };
            assert!(fault.is_none_or(|fault| fault.has_fired()));
            let stored: u64 = server.query(&["GET", &counter("x1")]).await;
            assert_eq!(new.token().unwrap().get(), stored);
            assert_eq!(ahead.token().unwrap().get(), AHEAD + 1);
            assert_eq!(locks(&server).await, 2);
        }
    }
}

#[tokio::test]
async fn each_fenced_caller_sets_the_ttl_of_its_own_counter() {
    for wire in WIRES {
        let server = Server::start().await;
        let client = connect(&server.url()).await;
        let cases = [
            ("x1", None),
            ("x2", Some(LONG * 2)),
            ("x3", Some(LONG * 8)),
            ("x4", None),
        ];
        let check = async |(name, ttl): (&str, Option<_>)| {
            let mut mutex = client.mutex(name).wire(wire).fenced();
            if let Some(ttl) = ttl {
                mutex = mutex.token_ttl(ttl);
            }
            let _guard = mutex.lock().await.unwrap();
            let stored: i64 = server.query(&["TTL", &counter(name)]).await;
            let wanted = ttl.map_or(24 * 3600, |ttl| ttl.as_secs().cast_signed());
            assert!(
                (stored - wanted).abs() <= wanted.abs() / 2,
                "{name}: {stored}"
            );
        };
        join_all(cases.map(check)).await;
    }
}

#[tokio::test]
async fn a_full_server_grants_no_lock_whichever_comes_first() {
    for wire in WIRES {
        let server = Server::start().await;
        let client = connect(&server.url()).await;
        let _held = lock_all(&client, ["a", "b", "c"], wire).await;
        let _fenced = try_all_fenced(&client, ["d", "e"], wire).await;
        server
            .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
            .await;
        for names in [NAMES, ["a", "x1", "x2"]] {
            let unfenced = try_all(&client, names, wire).await;
            for tried in [unfenced, try_all_fenced(&client, names, wire).await] {
                let is_refused =
                    |tried| matches!(tried, &Err(Error::Refused(Refusal::OutOfMemory(_))));
                assert!(tried[1..].iter().all(is_refused), "{wire:?}: {tried:?}");
            }
        }
        assert_eq!(locks(&server).await, 0);
    }
}

#[tokio::test]
async fn a_release_spares_another_holder_and_publishes_for_the_rest() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let mut waiter = server.subscribe("leasehold_plain:{x3}").await;
    let guards = lock_all(&client, NAMES, Wire::Plain).await;
    server.query::<()>(&["SET", "x2", "other"]).await;
    let released = release_all(guards).await;
    assert!(
        matches!(released[..], [Ok(()), Err(Error::Lost(_)), Ok(())]),
        "{released:?}"
    );
    assert_eq!(server.query::<Vec<String>>(&["KEYS", "x*"]).await, ["x2"]);
    assert_eq!(waiter.next().await, "0");
}

#[tokio::test]
async fn a_denied_key_or_command_fails_as_it_would_alone() {
    let server = Server::start().await;
    let user = async |rule| {
        server
            .query::<()>(&[
                "ACL", "SETUSER", "u", "on", ">p", "~*x*", "&*", "+@all", rule,
            ])
            .await;
        connect(&format!("redis://u:p@127.0.0.1:{}", server.port())).await
    };
    let is_denied = |tried: &Tried| matches!(tried, Err(Error::Refused(Refusal::Permission(_))));
    for rule in ["-pexpire", "-pttl"] {
        let tried = try_all(&user(rule).await, NAMES, Wire::Redisson).await;
        assert!(tried.iter().all(is_denied), "{rule}: {tried:?}");
    }
    for rule in ["-pexpire", "-time", "-incr", "-set", "-get"] {
        let tried = try_all_fenced(&user(rule).await, NAMES, Wire::Redisson).await;
        assert!(tried.iter().all(is_denied), "{rule}: {tried:?}");
    }
    let busy = ["ax", "bx", "cx"];
    let _held = lock_all(&connect(&server.url()).await, busy, Wire::Redisson).await;
    let tried = try_all(&user("-hdel").await, busy, Wire::Redisson).await;
    assert!(tried.iter().all(is_denied), "{tried:?}");
    cycle(&user("-exists").await, NAMES, Wire::Redisson).await;
    assert_eq!(locks(&server).await, 0);
    let tried = try_all(&user("+pexpire").await, ["x1", "y", "x2"], Wire::Redisson).await;
    assert!(
        matches!(&tried, [Ok(Some(_)), y, Ok(Some(_))] if is_denied(y)),
        "{tried:?}"
    );
}

#[tokio::test]
async fn every_call_succeeds_if_the_server_keeps_rejecting_merged_scripts() {
    let server = Server::start().await;
    for error in ["NOSCRIPT flushed", "CROSSSLOT no", "ERR one key only"] {
        for wire in WIRES {
            let proxy = Proxy::start(server.port()).await;
            let rejection = proxy.reject(merged().repeating(), error);
            cycle(&connect(&proxy.url()).await, NAMES, wire).await;
            assert!(rejection.has_fired());
            assert_eq!(locks(&server).await, 0);
        }
    }
}

#[tokio::test]
async fn no_rejection_lets_an_acquire_pass_the_release_of_a_dropped_guard() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let guards = lock_all(&client, NAMES, Wire::Plain).await;
    proxy.reject(merged(), "CROSSSLOT no");
    drop(guards);
    let fenced = client.mutex("x1").wire(Wire::Plain).fenced();
    drop(fenced.try_lock().await.unwrap());
}

#[tokio::test]
async fn a_lock_is_not_busy_because_the_script_of_its_release_was_flushed() {
    let server = Server::start().await;
    let client = connect(&server.url()).await;
    let lock = client.rw_lock("x");
    lock.write().await.unwrap().release().await.unwrap();
    let reader = lock.read().await.unwrap();
    server.query::<()>(&["SCRIPT", "FLUSH"]).await;
    // Loads the script of the acquire again, but not that of the release.
    assert_busy!(lock.try_write().await);
    drop(reader);
    drop(lock.try_write().await.unwrap());
}

#[tokio::test]
async fn every_call_succeeds_after_a_lost_request_or_reply() {
    let server = Server::start().await;
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        for wire in WIRES {
            let proxy = Proxy::start(server.port()).await;
            let fault = proxy.inject(merged(), point, Action::Disconnect);
            cycle(&connect(&proxy.url()).await, NAMES, wire).await;
            assert!(fault.has_fired());
            assert_eq!(locks(&server).await, 0);
        }
    }
}

#[tokio::test]
async fn canceled_callers_are_rolled_back_and_the_other_keeps_its_lock() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let client = connect(&proxy.url()).await;
    let fault = proxy.inject(merged(), Point::AfterExecution, Action::Stall);
    let cancel = async {
        tokio::select! {
            _ = try_all(&client, ["x1", "x2"], Wire::Redisson) => panic!("no reply has arrived"),
            () = fault.fired() => {}
        }
        fault.resume();
    };
    let ((), [kept]) = tokio::join!(cancel, try_all(&client, ["x3"], Wire::Redisson));
    client.close().await;
    assert_eq!(server.query::<Vec<String>>(&["KEYS", "x*"]).await, ["x3"]);
    assert!(kept.unwrap().is_some());
}

#[tokio::test]
async fn calls_follow_a_slot_that_is_migrating_or_has_moved() {
    let names = ["{x}1", "{x}2", "{x}3"];
    for wire in WIRES {
        let cluster = Cluster::without_replicas(3, &[]).await;
        let from = cluster.master_of("x", None).await;
        let to = (from + 1) % 3;
        let (early, late) = (connect(&cluster.url()).await, connect(&cluster.url()).await);
        cycle(&early, NAMES, wire).await;
        cluster.mark_migrating("x", from, to).await;
        cycle(&early, names, wire).await;
        cluster.finish_migration("x", from, to).await;
        cycle(&late, names, wire).await;
    }
}

#[tokio::test]
async fn no_caller_gets_its_lock_before_a_replica_has_it() {
    let master = Server::start_with(&NO_SYNC_DELAY).await;
    let replica =
        Server::start_with(&["--replicaof", "127.0.0.1", &master.port().to_string()]).await;
    master.wait_for_replicas(1).await;
    let client = long_timeouts()
        .replicas(1)
        .connect(&master.url())
        .await
        .unwrap();
    let _guards = lock_all(&client, NAMES, Wire::Redisson).await;
    assert_eq!(locks(&replica).await, 3);
    replica.pause();
    let calls =
        ["y1", "y2"].map(async |name| client.mutex(name).try_lock_for(WAIT).await.optional());
    assert!(join_all(calls).await.iter().all(Result::is_err));
}
