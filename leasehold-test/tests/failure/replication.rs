//! With `replicas(n)`, a reply counts only after a replicated write and `WAIT`.
//!
//! Redis 7.0 makes `WAIT` cover the writes of all clients; Redis 8 and Valkey only cover the
//! connection's own last write. Run these tests on each.

use std::time::Duration;

use futures_util::future::{join_all, join3};
use futures_util::{FutureExt, TryFutureExt};
use leasehold::{Client, ClientBuilder, Error, HoldId, OptionalExtension, Result, Wire};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{
    Cluster, Group, LONG, NO_SYNC_DELAY, Proxy, Server, WAIT, eventually, long_timeouts, spawn,
    step, within,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

const KINDS: [&str; 6] = ["mutex", "plain", "fair", "read", "write", "permit"];

struct Pair {
    master: Server,
    replica: Server,
}

impl Pair {
    /// Starts a master and a replica, with the manual's ACL user. The user lacks the optional
    /// client record keys, so logging in writes nothing.
    async fn start() -> Self {
        let master = Server::start_with(&NO_SYNC_DELAY).await;
        let replica = replica_of(master.port()).await;
        let manual = include_str!("../../../leasehold/src/manual/operations.md");
        let acl = manual.lines().find(|line| line.starts_with("ACL SETUSER "));
        let mut acl: Vec<_> = acl.unwrap().split(' ').chain(["+wait"]).collect();
        acl.retain(|word| !["~leasehold:client:*", "+client|setinfo"].contains(word));
        master.query::<()>(&acl).await;
        master.wait_for_replicas(1).await;
        Self { master, replica }
    }

    async fn client(&self, builder: ClientBuilder) -> Client {
        log_in(builder, self.master.port()).await
    }
}

async fn replica_of(port: u16) -> Server {
    Server::start_with(&["--replicaof", "127.0.0.1", &port.to_string()]).await
}

async fn log_in(builder: ClientBuilder, port: u16) -> Client {
    let url = format!("redis://locks:change-me@127.0.0.1:{port}");
    builder.prefix("app:").connect(&url).await.unwrap()
}

/// For calls that are expected to time out.
fn short_calls() -> ClientBuilder {
    long_timeouts().call_timeout(WAIT).replicas(1)
}

/// Acquires a lock of each kind, for longer than the default TTL.
async fn acquire_all(client: &Client) -> Result<[HoldId; 6]> {
    let permits = client.permit_semaphore("permit").ttl(LONG);
    permits.set_permits(1).await?;
    let plain = client.mutex("plain").wire(Wire::Plain);
    Ok([
        client.mutex("mutex").ttl(LONG).lock().await?.forget(),
        plain.ttl(LONG).lock().await?.forget(),
        client.fair_mutex("fair").ttl(LONG).lock().await?.forget(),
        client.rw_lock("read").ttl(LONG).read().await?.forget(),
        client.rw_lock("write").ttl(LONG).write().await?.forget(),
        permits.acquire().await?.forget(),
    ])
}

/// Adopts a hold of `acquire_all`. Its TTL is long enough, so the script writes nothing.
async fn adopt(client: &Client, kind: &str, hold: HoldId, fixed: bool) -> Result<HoldId> {
    macro_rules! adopt {
        ($lock:expr, $method:ident) => {
            if fixed {
                $lock.fixed_lease(LONG).$method(hold).await?.forget()
            } else {
                $lock.$method(hold).await?.forget()
            }
        };
    }
    Ok(match kind {
        "mutex" => adopt!(client.mutex(kind), adopt),
        "plain" => adopt!(client.mutex(kind).wire(Wire::Plain), adopt),
        "fair" => adopt!(client.fair_mutex(kind), adopt),
        "read" => adopt!(client.rw_lock(kind), adopt_read),
        "write" => adopt!(client.rw_lock(kind), adopt_write),
        _ => adopt!(client.permit_semaphore(kind), adopt),
    })
}

async fn assert_adoption_waits(fixed: bool) {
    let pair = &Pair::start().await;
    pair.replica.pause();
    let holds = acquire_all(&pair.client(long_timeouts()).await)
        .await
        .unwrap();
    // Each kind has its own connection, so that one kind's write cannot cover another.
    let adoptions = KINDS.into_iter().zip(holds).map(|(kind, hold)| async move {
        let client = pair.client(short_calls()).await;
        (kind, adopt(&client, kind, hold, fixed).await)
    });
    let mut results = join_all(adoptions).await;
    results.retain(|(_, result)| !result.as_ref().is_err_and(Error::is_retryable));
    assert!(results.is_empty(), "{results:?}");
}

#[tokio::test]
async fn adopting_a_fixed_lease_waits_for_replicas() {
    assert_adoption_waits(true).await;
}

#[tokio::test]
async fn a_renewal_that_writes_nothing_waits_for_replicas() {
    assert_adoption_waits(false).await;
}

#[tokio::test]
async fn an_acquire_retried_on_a_new_connection_waits_for_replicas() {
    let pair = Pair::start().await;
    pair.master.query::<()>(&["SET", "app:s", "1"]).await;
    let proxy = Proxy::start(pair.master.port()).await;
    let client = log_in(short_calls(), proxy.port()).await;
    pair.replica.pause();
    let acquire = Trigger::script("semaphore_acquire");
    let fault = proxy.inject(acquire, Point::AfterExecution, Action::Disconnect);
    let result = client
        .counting_semaphore("s")
        .try_acquire()
        .await
        .optional();
    fault.fired().await;
    assert!(
        result.as_ref().is_err_and(Error::is_retryable),
        "{result:?}"
    );
}

/// Reduces the number of permits in every way.
async fn change_counts(client: &Client) -> Vec<Result<()>> {
    let semaphore = client.counting_semaphore("semaphore");
    let permits = client.permit_semaphore("permits");
    let changes = [
        semaphore.add_permits(-1).boxed(),
        semaphore.drain_permits().map_ok(drop).boxed(),
        permits.set_permits(1).boxed(),
    ];
    join_all(changes).await
}

#[tokio::test]
async fn permit_reductions_wait_for_replicas_but_counters_and_releases_do_not() {
    let pair = Pair::start().await;
    let client = pair.client(long_timeouts().replicas(1)).await;
    let results = step("the changes", change_counts(&client)).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(pair.replica.query::<u64>(&["GET", "app:permits"]).await, 1);
    pair.replica.pause();
    let results = change_counts(&pair.client(short_calls()).await).await;
    let unknown = |result: &Result<()>| result.as_ref().is_err_and(Error::outcome_is_unknown);
    assert!(results.iter().all(unknown), "{results:?}");
    step("the calls that do not wait", async {
        client
            .counting_semaphore("semaphore")
            .release()
            .await
            .unwrap();
        client.counter("counter").fetch_add(1).await.unwrap();
        client.latch("latch").try_set(2).await.unwrap();
        client.latch("latch").count_down().await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn renewals_succeed_on_a_full_server_after_a_script_flush() {
    let pair = Pair::start().await;
    let client = pair.client(long_timeouts().replicas(1)).await;
    let holds = step("the locks", acquire_all(&client)).await.unwrap();
    let master = &pair.master;
    let keys = master.keys().await;
    master.query::<()>(&["SCRIPT", "FLUSH"]).await;
    master
        .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
        .await;
    for (kind, hold) in KINDS.into_iter().zip(holds) {
        for fixed in [true, false] {
            step(kind, adopt(&client, kind, hold.clone(), fixed))
                .await
                .unwrap();
        }
    }
    assert_eq!(master.keys().await, keys);
    assert_eq!(
        master
            .query::<u64>(&["ZCARD", "{app:permit}:timeout"])
            .await,
        1
    );
    assert_eq!(master.query::<i64>(&["PTTL", "app:permit"]).await, -1);
}

#[tokio::test]
async fn a_lock_in_a_migrating_slot_is_replicated_by_the_importing_node() {
    let cluster = Cluster::start_with(2, &[]).await;
    let client = long_timeouts()
        .replicas(1)
        .connect(&cluster.url())
        .await
        .unwrap();
    let from = cluster.master_of("x", None).await;
    cluster.begin_migration("x", from, 1 - from).await;
    let guard = step("the lock", client.mutex("x").fixed_lease(LONG).lock())
        .await
        .unwrap();
    step("the renewal", guard.extend(LONG)).await.unwrap();
    let replica = cluster.replicas_of(1 - from).await[0];
    let replica = &cluster.servers[replica];
    replica.pause();
    let unreplicated = tokio::time::timeout(WAIT, guard.extend(LONG / 2)).await;
    assert!(unreplicated.is_err(), "{unreplicated:?}");
    replica.resume();
    // Redis 8 lists a key only once its shard owns the slot.
    cluster.finish_migration("x", from, 1 - from).await;
    assert_eq!(replica.keys().await, ["x"]);
}

/// Forwards a replica's connections to the master, and delays what the master sends. Unlike
/// `Proxy`, it can carry an RDB transfer, and the delays of consecutive reads overlap.
async fn relay(listener: TcpListener, master: u16, latency: watch::Receiver<Duration>) {
    while let Ok((replica, _)) = listener.accept().await {
        spawn(forward(replica, master, latency.clone()));
    }
}

async fn forward(mut replica: TcpStream, master: u16, latency: watch::Receiver<Duration>) {
    let mut master = TcpStream::connect(("127.0.0.1", master)).await.unwrap();
    let (mut from_replica, mut to_replica) = replica.split();
    let (mut from_master, mut to_master) = master.split();
    let (sender, mut chunks) = mpsc::unbounded_channel();
    let read = async {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = from_master.read(&mut buffer).await {
            let due = Instant::now() + *latency.borrow();
            sender.send((due, buffer[..length].to_vec())).unwrap();
        }
    };
    let write = async {
        while let Some((due, chunk)) = chunks.recv().await {
            sleep_until(due).await;
            let _ = to_replica.write_all(&chunk).await;
        }
    };
    tokio::select! {
        () = read => {}
        () = write => {}
        _ = tokio::io::copy(&mut from_replica, &mut to_master) => {}
    }
}

#[tokio::test]
async fn a_replica_500_ms_away_works_with_default_settings() {
    let master = Server::start_with(&NO_SYNC_DELAY).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let latency = watch::Sender::new(Duration::ZERO);
    spawn(relay(listener, master.port(), latency.subscribe()));
    let replica = replica_of(port).await;
    master.wait_for_replicas(1).await;
    let client = Client::builder()
        .replicas(1)
        .connect(&master.url())
        .await
        .unwrap();
    let held = client.mutex("held").fixed_lease(LONG).lock().await.unwrap();
    latency.send_replace(Duration::from_millis(500));
    let (a, b) = (client.mutex("a"), client.mutex("b"));
    let (a, b, extended) = join3(a.try_lock(), b.try_lock(), held.extend(LONG)).await;
    let _guards = [a, b].map(|guard| guard.unwrap());
    extended.unwrap();
    assert_eq!(replica.keys().await, ["a", "b", "held"]);
}

#[tokio::test]
async fn a_demotion_before_or_during_wait_is_an_outage() {
    let new_master = Server::start().await;
    for is_during in [false, true] {
        let server = Server::start().await;
        let proxy = Proxy::start(server.port()).await;
        let builder = long_timeouts().min_request_time(LONG).replicas(1);
        let mutex = builder.connect(&proxy.url()).await.unwrap().mutex("x");
        let wait = Trigger::matching(|words| words[0] == "WAIT");
        let stall = proxy.inject(wait, Point::BeforeExecution, Action::Stall);
        let demote = async {
            stall.fired().await;
            if is_during {
                stall.resume();
                let is_blocked = async || {
                    let info: String = server.query(&["INFO", "clients"]).await;
                    info.contains("blocked_clients:1")
                };
                eventually("WAIT blocks", is_blocked).await;
            }
            let port = new_master.port().to_string();
            server.query::<()>(&["REPLICAOF", "127.0.0.1", &port]).await;
            stall.resume();
        };
        let (result, ()) = tokio::join!(mutex.try_lock_for(Duration::ZERO), demote);
        let error = result.unwrap_err();
        assert!(error.is_retryable(), "{error:?}");
    }
}

#[tokio::test]
async fn a_demotion_before_the_probe_of_wait_is_no_missing_feature() {
    let group = Group::pair().await;
    let [old, new] = [0, 1].map(|index| &group.servers[index]);
    old.wait_for_replicas(1).await;
    let proxy = Proxy::start(old.port()).await;
    let url = format!(
        "{},127.0.0.1:{}",
        proxy.url().trim_end_matches('/'),
        new.port()
    );
    let stall = proxy.inject(
        Trigger::command("WAIT"),
        Point::BeforeExecution,
        Action::Stall,
    );
    let fail_over = async {
        stall.fired().await;
        old.query::<()>(&["FAILOVER"]).await;
        eventually("the replica is promoted", async || new.is_master().await).await;
        stall.resume();
    };
    let connect = long_timeouts().replicas(1).connect(&url);
    let (client, ()) = tokio::join!(connect, fail_over);
    let mutex = client.unwrap().mutex("x");
    let _guard = within("the lock", mutex.lock()).await.unwrap();
    assert_eq!(old.keys().await, ["x"]);
}

#[tokio::test]
async fn a_listed_master_is_passed_over_only_for_one_whose_replica_acknowledges_a_write() {
    let (group, stray) = (Group::pair().await, Server::start().await);
    let [master, replica] = [0, 1].map(|index| &group.servers[index]);
    master.wait_for_replicas(1).await;
    let url = format!(
        "redis://127.0.0.1:{},127.0.0.1:{}",
        stray.port(),
        master.port()
    );
    let builder = || long_timeouts().replicas(1).failover_grace(LONG);
    let client = builder().connect(&url).await.unwrap();
    client.counter("n").store(1).await.unwrap();
    assert!(master.keys().await.contains(&"n".to_owned()));
    replica.pause();
    let impatient = builder().response_timeout(Duration::from_secs(2));
    let error = impatient.connect(&url).await.unwrap_err();
    assert!(matches!(error, Error::Config(_)), "{error:?}");
}

#[tokio::test]
async fn a_listed_cluster_node_that_is_demoted_after_its_handshake_is_passed_over() {
    let cluster = Cluster::trio(&[]).await;
    let [old, new] = [0, 1].map(|index| &cluster.servers[index]);
    let [to_old, to_new] = [
        Proxy::start(old.port()).await,
        Proxy::start(new.port()).await,
    ];
    let url = format!(
        "redis://127.0.0.1:{},127.0.0.1:{}",
        to_old.port(),
        to_new.port()
    );
    let role = || Trigger::command("ROLE");
    let early = to_old.inject(role(), Point::AfterExecution, Action::Stall);
    let late = to_new.inject(role(), Point::BeforeExecution, Action::Stall);
    let fail_over = async {
        tokio::join!(early.fired(), late.fired());
        new.query::<()>(&["CLUSTER", "FAILOVER"]).await;
        eventually("the master is demoted", async || !old.is_master().await).await;
        early.resume();
        late.resume();
    };
    let (client, ()) = tokio::join!(long_timeouts().connect(&url), fail_over);
    let _guard = within("the lock", client.unwrap().mutex("x").lock())
        .await
        .unwrap();
}
