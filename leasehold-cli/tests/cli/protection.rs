//! The manual's steps for a protection in the URL, with commands that are given nothing else.
//!
//! A test ends a grace by moving its start back. The simulation waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_test::proxy::{Action, Direction, Flow, Point, Trigger};
use leasehold_test::{Cluster, DURABLE, Group, Proxy, Server};

use crate::run::recovery::{Holder, JOB};
use crate::support::{Fixture, Process, ProcessOutput, SHORT_WAIT};

fn exec(fixture: &Fixture, url: &str, line: &str) -> ProcessOutput {
    let mut command = fixture.leasehold(&Vec::from_iter(line.split(' ')));
    Process::spawn(command.env("LEASEHOLD_URL", url)).wait()
}

fn succeed(fixture: &Fixture, url: &str, line: &str) -> String {
    let result = exec(fixture, url, line);
    assert_eq!(result.code, 0, "{line}: {result:?}");
    result.stdout
}

async fn markers(master: &Server) -> Vec<String> {
    master.query(&["KEYS", "leasehold:era*"]).await
}

async fn end_grace(master: &Server) {
    let marker = &markers(master).await[0];
    let fields: BTreeMap<String, String> = master.query(&["HGETALL", marker]).await;
    for field in fields.keys().filter(|field| *field != "replid") {
        let write = ["HSET", marker, field, "1 missing"];
        master.query::<()>(&write).await;
    }
}

/// Returns the URL that `doctor` advises, after it has started the first grace with that URL.
fn run_doctor_twice(fixture: &Fixture, url: &str) -> String {
    let report = exec(fixture, url, "doctor").stdout;
    assert!(
        report.contains("by default, locks stay exclusive"),
        "{report}"
    );
    assert!(!report.contains("the URL with protection"), "{report}");
    let report = exec(fixture, &format!("{url}?failover_grace=30s"), "doctor").stdout;
    let mut lines = report.lines();
    let advised = lines.find_map(|line| line.split_once("the URL with protection is "));
    let (_, advised) = advised.unwrap_or_else(|| panic!("{report}"));
    let report = exec(fixture, advised, "doctor").stdout;
    assert!(report.contains("the current grace ends in"), "{report}");
    assert!(!report.contains("use a TTL of"), "{report}");
    let (_, summary) = report.split_once("summary:").expect(&report);
    let mut notes = summary
        .lines()
        .filter(|line| line.contains("note: failover"));
    assert!(
        notes
            .next()
            .is_some_and(|it| it.contains("new locks pause"))
            && notes.next().is_none(),
        "{report}"
    );
    advised.to_owned()
}

/// `master` serves the hash tag `{a}`.
async fn assert_protects(url: &str, master: &mut Server) {
    let fixture = &Fixture::local();
    let url = &run_doctor_twice(fixture, url);
    end_grace(master).await;
    let released = succeed(fixture, url, "acquire {a}1 --lease 30s");
    succeed(fixture, url, "acquire {a}2 --lease 30s");
    let arguments = format!("run --url {url} --recovery-delay 0 {{a}}3");
    let killed = Holder::start(fixture, &arguments, JOB);

    let marker = markers(master).await.remove(0);
    master.query::<()>(&["DEL", &marker]).await;
    let renewed = exec(
        fixture,
        url,
        &format!("renew {{a}}1 --hold {}", released.trim()),
    );
    assert!(renewed.stderr.contains("failover grace"), "{renewed:?}");
    succeed(
        fixture,
        url,
        &format!("release {{a}}1 --hold {}", released.trim()),
    );
    succeed(fixture, url, "unlock {a}2 --force");
    killed.crash();
    assert_eq!(succeed(fixture, url, "ls {a}?"), "");

    end_grace(master).await;
    succeed(fixture, url, "acquire {a}4 --lease 30s");
    let _ = std::fs::remove_file(master.directory().join("dump.rdb"));
    master.restart().await;
    assert!(!master.keys().await.contains(&"{a}4".to_owned()));
    let log = std::fs::File::create(fixture.file("log")).unwrap();
    let mut rival = fixture.leasehold(&[
        "run", "--url", url, "-w", "5m", "{a}4", "--", "touch", "ran",
    ]);
    let rival = Process::spawn(rival.stderr(log));
    fixture.wait_for_text("log", "is in its failover grace");
    let waited = exec(fixture, url, &format!("wait {{a}}4 -w {SHORT_WAIT}"));
    assert_eq!(waited.code, 75, "{waited:?}");
    assert!(!fixture.file("ran").exists());
    drop(rival);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advised_url_protects_one_server() {
    let mut server = Server::start().await;
    assert_protects(&server.url(), &mut server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advised_url_protects_a_master_with_sentinels() {
    let mut group = Group::start().await;
    assert_protects(&group.url(), &mut group.servers[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advised_url_protects_a_cluster() {
    let mut cluster = Cluster::trio(&[]).await;
    assert_protects(&cluster.url(), &mut cluster.servers[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advised_url_protects_an_endpoint() {
    let mut group = Group::trio().await;
    group.servers[0].wait_for_replicas(2).await;
    let endpoint = Proxy::start(group.servers[0].port()).await;
    assert_protects(&endpoint.url(), &mut group.servers[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_summary_of_doctor_names_a_ttl_that_a_failover_outlasts() {
    let (group, cluster) = tokio::join!(Group::start(), Cluster::trio(&[]));
    for url in [group.url(), cluster.url()] {
        let report = exec(&Fixture::local(), &format!("{url}?lock_ttl=10s"), "doctor").stdout;
        let (_, summary) = report.split_once("summary:").expect(&report);
        assert!(summary.contains("so a failover can take"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_option_overrides_the_url_and_a_nested_command_inherits_both() {
    let (fixture, server) = (&Fixture::local(), Server::start().await);
    let url = &format!("{}?lock_ttl=2h&replicas=1", server.url());
    std::fs::write(
        fixture.file("ttl"),
        "$LEASEHOLD run inner -- $LEASEHOLD ls --json",
    )
    .unwrap();
    let ttls = |options| {
        let line = format!("run --replicas 0 {options}outer -- sh ttl");
        let locks: Vec<serde_json::Value> =
            serde_json::from_str(&succeed(fixture, url, &line)).unwrap();
        Vec::from_iter(
            locks
                .iter()
                .map(|lock| lock["remaining_ms"].as_u64().unwrap() > 3_600_000),
        )
    };
    assert_eq!(ttls(""), [true, true]);
    assert_eq!(ttls("--ttl 10m "), [true, false]);

    let short = &format!("{}?failover_grace=10s", server.url());
    let result = exec(fixture, short, "run job -- true");
    assert_eq!(result.code, 64, "{result:?}");
    assert!(
        result.stderr.contains("exceeds the URL's failover_grace"),
        "{result:?}"
    );
    assert_eq!(result.stderr.lines().count(), 1, "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_show_a_grace_and_wait_outlasts_it() {
    let (fixture, server) = (&Fixture::local(), Server::start().await);
    let url = &format!("{}?failover_grace=10m", server.url());
    let listed = exec(fixture, url, "ls --json");
    assert_eq!((listed.code, listed.stdout.as_str()), (0, "[]\n"));
    assert!(
        listed
            .stderr
            .contains("has yet to start its failover grace"),
        "{listed:?}"
    );
    assert_eq!(markers(&server).await, [""; 0]);

    let expired = exec(fixture, url, &format!("wait job -w {SHORT_WAIT} -E 9"));
    assert_eq!(expired.code, 9, "{expired:?}");
    assert!(expired.stderr.contains("may still be held"), "{expired:?}");
    let remaining = || {
        let status = exec(fixture, url, "status job --json").stdout;
        serde_json::from_str::<serde_json::Value>(&status).unwrap()["grace_remaining_ms"].as_u64()
    };
    assert!(remaining().is_some_and(|millis| (300_000..602_000).contains(&millis)));
    assert!(
        exec(fixture, url, "ls")
            .stderr
            .contains("is in its failover grace for another")
    );

    let waiter = fixture.start(&["wait", "job", "--url", url]);
    end_grace(&server).await;
    assert_eq!(waiter.wait().code, 0);
    assert_eq!(
        (remaining(), exec(fixture, url, "ls").stderr),
        (None, String::new())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_keeps_one_watcher_for_a_grace_that_lacks_its_replica() {
    let (fixture, server) = (&Fixture::local(), Server::start().await);
    let url = &format!("{}?failover_grace=10m&replicas=1", server.url());
    let before = server.calls("client|setname").await + server.calls("client").await;
    let result = exec(fixture, url, "wait job -w 3s");
    assert_eq!(result.code, 75, "{result:?}");
    for cause in ["0 of the 1 required", "cannot start until"] {
        assert_eq!(result.stderr.matches(cause).count(), 1, "{result:?}");
    }
    let after = server.calls("client|setname").await + server.calls("client").await;
    assert!(after - before < 8, "{before} {after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_gives_a_holder_the_time_to_restore_its_lock() {
    let (fixture, mut server) = (&Fixture::local(), Server::start().await);
    let link = Proxy::start(server.port()).await;
    let holder = leasehold::Client::connect(&link.url()).await.unwrap();
    let guard = holder.mutex("job").lock().await.unwrap();
    let waiter_link = Proxy::start(server.port()).await;
    let is_peek = |words: &[String]| words.iter().any(|word| word == "peek");
    let peek = || {
        waiter_link.inject(
            Trigger::matching(is_peek),
            Point::AfterExecution,
            Action::Delay(Duration::ZERO),
        )
    };
    let before = peek();
    let mut command = fixture.leasehold(&["wait", "job"]);
    let mut waiter = Process::spawn(command.env("LEASEHOLD_URL", waiter_link.url()));
    before.fired().await;
    link.set_flow(Direction::Requests, Flow::Stopped);
    let after = peek();
    server.restart().await;
    after.fired().await;
    link.set_flow(Direction::Requests, Flow::Immediate);
    drop(holder.mutex("other").lock().await.unwrap());
    assert!(waiter.is_running());
    guard.release().await.unwrap();
    let result = waiter.wait();
    assert_eq!(result.code, 0, "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_outlasts_a_grace_despite_a_reset_of_any_request_for_the_era() {
    let (fixture, server) = (&Fixture::local(), Server::start().await);
    let proxy = Proxy::start(server.port()).await;
    let url = &format!("{}?failover_grace=10m", proxy.url());
    for nth in 1..=3 {
        server.query::<()>(&["FLUSHALL"]).await;
        let reads_era = |words: &[String]| words.iter().any(|word| word == "leasehold:era");
        let trigger = Trigger::matching(reads_era).nth(nth);
        let reset = proxy.inject(trigger, Point::BeforeExecution, Action::Disconnect);
        let result = exec(fixture, url, "wait job -w 2s");
        assert_eq!(result.code, 75, "{nth}: {result:?}");
        assert!(reset.has_fired());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_ttl_applies_to_renew_and_elect_and_is_lowered_for_a_red_lock() {
    let fixture = &Fixture::local();
    let servers = [
        Server::start_with(&DURABLE).await,
        Server::start_with(&DURABLE).await,
    ];
    let urls = servers
        .each_ref()
        .map(|server| format!("{}?lock_ttl=2h", server.url()));
    let ttl = async |name| servers[0].query::<u64>(&["TTL", name]).await;
    let hold = succeed(fixture, &urls[0], "acquire renewed --lease 1m");
    succeed(
        fixture,
        &urls[0],
        &format!("renew renewed --hold {}", hold.trim()),
    );
    assert!(ttl("renewed").await > 3600);
    let leader = Holder::start(fixture, &format!("elect --url '{}' led", urls[0]), JOB);
    assert!(ttl("led").await > 3600);
    let red_lock = format!(
        "run --url '{}' --url '{}' --longest-lease 90s red",
        urls[0], urls[1]
    );
    let holder = Holder::start(fixture, &red_lock, JOB);
    assert!((45..=90).contains(&ttl("red").await));
    drop((leader.crash(), holder.crash()));
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_says_whether_the_default_covers_a_partition() {
    let (fixture, group) = (&Fixture::local(), Group::start().await);
    let one_sentinel = format!(
        "redis-sentinel://127.0.0.1:{}/locks",
        group.sentinels[0].port()
    );
    for (url, expected) in [
        (group.url(), "a failover and a partition"),
        (one_sentinel, "omits a sentinel"),
        (group.direct_url(), "still leads some clients to it"),
    ] {
        let report = exec(fixture, &url, "doctor").stdout;
        assert!(report.contains(expected), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_says_that_two_sentinels_cover_no_partition() {
    let (fixture, mut group) = (&Fixture::local(), Group::start().await);
    drop(group.sentinels.pop());
    for sentinel in &group.sentinels {
        sentinel.query::<u8>(&["SENTINEL", "RESET", "*"]).await;
    }
    let report = exec(fixture, &group.url(), "doctor").stdout;
    assert!(report.contains("has fewer than three"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_advises_no_grace_for_a_red_lock() {
    let (fixture, servers) = (
        &Fixture::local(),
        [Server::start().await, Server::start().await],
    );
    let [one, other] = servers.each_ref().map(Server::url);
    let reports = [
        exec(fixture, &format!("{one}?failover_grace=30s"), "doctor"),
        fixture.exec(&["doctor", "--url", &one, "--url", &other]),
    ];
    for advice in ["?failover_grace=", "repl-backlog-ttl"] {
        assert_eq!(
            reports.each_ref().map(|it| it.stdout.contains(advice)),
            [true, false]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_master_of_a_prefix_with_a_hash_tag_needs_a_grace() {
    let (fixture, cluster) = (&Fixture::local(), Cluster::without_replicas(3, &[]).await);
    let report = exec(
        fixture,
        &(cluster.url() + "?failover_grace=off"),
        "doctor --prefix {b}:",
    )
    .stdout;
    assert!(report.contains("?failover_grace="), "{report}");
    let url = &format!("{}?failover_grace=10m", cluster.url());
    exec(fixture, url, "status --prefix {b}: job");
    // The tag `b` belongs to the first master.
    let master = &cluster.servers[0];
    master
        .query::<()>(&["HSET", "{b}:leasehold:era", "direct", "1 missing"])
        .await;
    assert_eq!(exec(fixture, url, "ls --prefix {b}:").stderr, "");
}
