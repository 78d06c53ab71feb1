//! Scans of many pages, on every store and during faults.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold::{Client, Error, LockKind, Scan};
use leasehold_test::proxy::{Action, Point, Proxy, Trigger};
use leasehold_test::{
    Backend, Cluster, Kind, LONG, Server, eventually, long_timeouts, spawn, step,
};

/// The client that holds the locks that [`fill`] creates.
const CLIENT: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";

/// Creates locks, and `others` keys of each of three types. Returns the sorted names of the locks.
async fn fill(server: &Server, prefix: &str, locks: usize, others: usize) -> Vec<String> {
    let script = format!(
        "for i = 1, {locks} do redis.call('hset', KEYS[1] .. i, '{CLIENT}:' .. i, 1) end \
         for i = 1, {others} do \
             redis.call('set', KEYS[1] .. 'string' .. i, i) \
             redis.call('hset', KEYS[1] .. 'hash' .. i, 'name', 'x', 'age', i) \
             redis.call('zadd', KEYS[1] .. 'set' .. i, i, i) \
         end"
    );
    let () = server.query(&["EVAL", &script, "1", prefix]).await;
    let mut names: Vec<_> = (1..=locks).map(|n| format!("{prefix}{n}")).collect();
    names.sort();
    names
}

async fn list(client: &Client) -> Vec<String> {
    let found = client.list("*").await.unwrap();
    found.into_iter().map(|status| status.name).collect()
}

/// Adds the names of the next page to `found`. Returns `false` if the scan is complete.
async fn read_page(scan: &mut Scan, found: &mut BTreeSet<String>) -> leasehold::Result<bool> {
    let Some(page) = step("a page", scan.next_page()).await? else {
        return Ok(false);
    };
    found.extend(page.into_iter().map(|status| status.name));
    Ok(true)
}

async fn finish(mut scan: Scan, mut found: BTreeSet<String>) -> Vec<String> {
    while read_page(&mut scan, &mut found).await.unwrap() {}
    found.into_iter().collect()
}

#[tokio::test]
async fn pages_are_bounded_and_have_client_details_on_every_store() {
    for kind in [Kind::Memory, Kind::Local, Kind::Redis] {
        let store = Backend::start(kind).await;
        let holder = store.build(long_timeouts().label("worker")).await;
        let mut names = BTreeSet::new();
        for number in 0..1_200 {
            let name = format!("lock:{number}");
            let mutex = holder.mutex(&name).fixed_lease(LONG);
            let _ = mutex.lock().await.unwrap().forget();
            names.insert(name);
        }
        let mut scan = store.build(long_timeouts()).await.scan("lock:*");
        assert_eq!(scan.keys_scanned(), 0);
        let mut found = BTreeSet::new();
        while let Some(page) = scan.next_page().await.unwrap() {
            assert!(page.len() <= 1_000, "{kind:?}: {}", page.len());
            for status in page {
                assert_eq!(status.holders[0].label.as_deref(), Some("worker"));
                found.insert(status.name);
            }
        }
        assert_eq!(found, names, "{kind:?}");
        let scanned = scan.keys_scanned();
        assert!((1_000..4_000).contains(&scanned), "{kind:?}: {scanned}");
        assert_eq!(scan.next_page().await.unwrap(), None);
    }
}

#[tokio::test]
async fn permit_semaphores_are_found_on_every_page() {
    let server = Server::start().await;
    fill(&server, "app:", 0, 2_000).await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let mut permits = vec![];
    for number in 0..50 {
        let semaphore = client.permit_semaphore(&format!("pool:{number}"));
        semaphore.set_permits(1).await.unwrap();
        permits.push(semaphore.acquire().await.unwrap());
    }
    for (pattern, count) in [("*", 50), ("pool:1?", 10)] {
        let found = client.list(pattern).await.unwrap();
        let kinds: Vec<_> = found.iter().map(|status| status.kind).collect();
        assert_eq!(kinds, vec![LockKind::Permits; count], "{pattern}");
    }
}

#[tokio::test]
async fn the_inspections_of_a_page_and_the_next_scan_share_a_round_trip() {
    let server = Server::start().await;
    // The locks of a page are within the limit on requests in flight of an idle connection.
    let names = fill(&server, "lock:", 70, 0).await;
    let strings = "for i = 1, 1500 do redis.call('set', i, i) end";
    let () = server.query(&["EVAL", strings, "0"]).await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    let inspection = Trigger::script("any_inspect");
    let stall = proxy.inject(inspection, Point::AfterExecution, Action::Stall);
    let (found, ()) = tokio::join!(list(&client), async {
        let sent = async || server.calls("evalsha").await > 15 && server.calls("scan").await == 4;
        eventually("the requests behind the first inspection", sent).await;
        stall.resume();
    });
    assert_eq!(found, names);
}

#[tokio::test]
async fn a_client_record_is_read_once_per_scan() {
    let server = Server::start().await;
    let names = fill(&server, "lock:", 3_000, 1_000).await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    let [first, second] = [1, 2].map(|nth| {
        let read = Trigger::script("record_read").nth(nth);
        proxy.inject(read, Point::AfterExecution, Action::Delay(Duration::ZERO))
    });
    assert_eq!(list(&client).await, names);
    assert!(first.has_fired() && !second.has_fired());
}

#[tokio::test]
async fn large_application_hashes_are_not_transferred() {
    let server = Server::start().await;
    let large = "x".repeat(1 << 20);
    let _: u64 = server.query(&["HSET", "one", "a", &large]).await;
    let _: u64 = server.query(&["HSET", "two", "a", &large, "b", "1"]).await;
    let _: u64 = server.query(&["HSET", "mode", "mode", &large]).await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    assert_eq!(client.list("*").await.unwrap(), []);
    let info: String = server.query(&["INFO", "stats"]).await;
    let sent = info
        .lines()
        .find_map(|line| line.strip_prefix("total_net_output_bytes:"));
    assert!(sent.unwrap().parse::<usize>().unwrap() < large.len() / 10);
}

/// The proxy's delays alone add up to more than the call timeout.
#[tokio::test]
async fn a_list_may_take_longer_than_the_call_timeout() {
    let server = Server::start().await;
    let names = fill(&server, "lock:", 100, 0).await;
    let strings = "for i = 1, 40000 do redis.call('set', i, i) end";
    let () = server.query(&["EVAL", strings, "0"]).await;
    let proxy = Proxy::start(server.port()).await;
    let builder = long_timeouts().call_timeout(Duration::from_secs(3));
    let client = builder.connect(&proxy.url()).await.unwrap();
    let delay = Action::Delay(Duration::from_millis(50));
    let scans = Trigger::command("SCAN").repeating();
    proxy.inject(scans, Point::BeforeExecution, delay);
    assert_eq!(list(&client).await, names);
    assert!(server.calls("scan").await > 60);
}

#[tokio::test]
async fn a_failed_or_canceled_page_is_repeated() {
    let server = Server::start().await;
    let names = fill(&server, "lock:", 2_000, 2_000).await;
    let proxy = Proxy::start(server.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    let (mut scan, mut found) = (client.scan("*"), BTreeSet::new());
    for request in [Trigger::command("SCAN"), Trigger::script("any_inspect")] {
        assert!(read_page(&mut scan, &mut found).await.unwrap());
        proxy.reject(request, "NOPERM not now");
        let error = read_page(&mut scan, &mut found).await.unwrap_err();
        assert!(matches!(error, Error::Refused(_)), "{error:?}");
    }
    let inspection = Trigger::script("any_inspect");
    let stall = proxy.inject(inspection, Point::AfterExecution, Action::Stall);
    tokio::select! {
        () = stall.fired() => stall.resume(),
        page = scan.next_page() => panic!("the page did not stall: {page:?}"),
    }
    assert_eq!(finish(scan, found).await, names);
    // A scan that had started again would have sent more.
    assert!(server.calls("scan").await <= 2 * (9 + 3));
}

#[tokio::test]
async fn a_scan_that_every_reconnect_restarts_ends_with_an_error() {
    let server = Server::start().await;
    fill(&server, "lock:", 0, 3_000).await;
    // The client retries the page until the call timeout.
    let builder = long_timeouts().call_timeout(Duration::from_secs(1));
    let client = builder.connect(&server.url()).await.unwrap();
    let mut scan = client.scan("none:*");
    for _ in 0..100 {
        match step("a page", scan.next_page()).await {
            Err(error) if error.to_string().contains("each reconnect restarts it") => return,
            page => assert!(!matches!(page, Ok(None)), "the scan completed"),
        }
        let _: u64 = server.query(&["CLIENT", "KILL", "TYPE", "normal"]).await;
    }
    panic!("the scan did not end");
}

/// Each server orders its keys differently, so the first one's cursor would skip some.
#[tokio::test]
async fn a_scan_starts_again_on_another_server() {
    let (old, new) = (Server::start().await, Server::start().await);
    let names = fill(&old, "lock:", 2_000, 1_000).await;
    fill(&new, "lock:", 2_000, 1_000).await;
    let proxy = Proxy::start(old.port()).await;
    let client = long_timeouts().connect(&proxy.url()).await.unwrap();
    let (mut scan, mut found) = (client.scan("*"), BTreeSet::new());
    assert!(read_page(&mut scan, &mut found).await.unwrap());
    proxy.set_upstream(new.port());
    proxy.disconnect_all();
    assert_eq!(finish(scan, found).await, names);
}

#[tokio::test]
async fn a_scan_covers_every_master_of_a_cluster_despite_a_failover() {
    let cluster = Cluster::start().await;
    let mut names = vec![];
    for tag in ["{a}", "{b}", "{c}"] {
        let master = &cluster.servers[cluster.master_of(tag, None).await];
        names.extend(fill(master, tag, 1_000, 1_000).await);
    }
    let client = long_timeouts().connect(&cluster.url()).await.unwrap();
    assert_eq!(list(&client).await, names);

    let (mut scan, mut found) = (client.scan("*"), BTreeSet::new());
    assert!(read_page(&mut scan, &mut found).await.unwrap());
    let key = found.first().unwrap();
    let master = cluster.master_of(key, None).await;
    cluster.fail_over(master, key).await;
    assert_eq!(finish(scan, found).await, names);
}

#[test]
fn a_blocking_scan_returns_pages_until_it_is_complete() {
    let client = leasehold::blocking::Client::memory();
    let _guard = client.mutex("a").lock().unwrap();
    let mut scan = client.scan("*");
    assert_eq!(scan.next_page().unwrap().unwrap()[0].name, "a");
    assert!(scan.keys_scanned() > 0);
    assert_eq!(scan.next_page().unwrap(), None);
}

#[tokio::test]
async fn a_scan_can_move_to_a_task_and_fails_after_close() {
    let client = Client::memory();
    let mut scan = client.scan("*");
    client.close().await;
    let page = spawn(async move { scan.next_page().await }).await;
    assert!(matches!(page.unwrap(), Err(Error::Closed(_))));
}
