//! The script's arguments, reports and exit codes.

use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{Proxy, Server, step};

use crate::script::{Script, address, address_of_proxy};
use crate::shard::{Shard, Topology, backdate_markers, settings, start_era};

#[tokio::test]
async fn each_prefix_is_reported_and_an_idle_one_is_no_failure() {
    let shard = Shard::start(Topology::Endpoint, 1).await;
    let master = &shard.nodes[0];
    start_era(settings().prefix("a b*'\\n:"), &shard.url).await;
    start_era(settings().prefix("app:"), &format!("{}/3", shard.url)).await;
    let idle = [
        "HSET",
        "idle:leasehold:era",
        "replid",
        "1",
        "direct",
        "1 replid",
    ];
    master.query::<()>(&idle).await;

    let outcome = shard.script().run().await;
    outcome.assert(0, "prefix '' in database 0: handed over");
    outcome.assert(0, "prefix 'a b*'\\n:' in database 0: handed over");
    outcome.assert(0, "prefix 'app:' in database 3: handed over");
    outcome.assert(0, "prefix 'idle:' in database 0: skipped");
    assert_eq!(outcome.stdout, address(&shard.nodes[1]) + "\n");
    assert!(!shard.is_in_grace().await);
    let copies: Vec<String> = shard.nodes[1].query(&["KEYS", "*:copy"]).await;
    assert_eq!(copies, [""; 0]);
}

#[tokio::test]
async fn named_prefixes_need_no_scan_and_a_misspelled_one_is_reported() {
    let shard = Shard::start(Topology::Cluster, 1).await;
    start_era(settings().prefix("{app}:"), &shard.url).await;
    backdate_markers(&shard.nodes[0]).await;
    let prefixes = ["-p", "", "-p", "{app}:", "-p", "ap:"];
    let outcome = shard.script().options(&prefixes).run().await;
    outcome.assert(1, "prefix '' in database 0: handed over");
    outcome.assert(1, "prefix '{app}:' in database 0: handed over");
    outcome.assert(1, "prefix 'ap:': not handed over");
    assert_eq!(shard.nodes[0].calls("scan").await, 0);
}

#[tokio::test]
async fn a_master_without_markers_fails_over_and_exits_with_1() {
    let shard = Shard::start_without_era(Topology::Endpoint, 1).await;
    shard.script().run().await.assert(1, "no client has used");
    assert_eq!(shard.masters().await, [1]);
}

/// A caller that reads the output to its end would otherwise wait for that sentinel.
#[tokio::test]
async fn the_output_closes_while_a_query_of_a_slow_sentinel_is_still_running() {
    let shard = Shard::start(Topology::Sentinel, 1).await;
    let slow = &shard.sentinels[2];
    let proxy = Proxy::start(slow.port()).await;
    let vote = Trigger::matching(|args| args == ["SENTINEL", "MYID"]);
    let query = proxy.inject(vote, Point::BeforeExecution, Action::Stall);
    let mut script = shard.script().unlimited("call_timeout");
    script.args[2] = script.args[2].replace(&address(slow), &address_of_proxy(&proxy));
    let outcome = step("the end of the output", script.run()).await;
    outcome.assert_handed_over();
    query.fired().await;
}

#[tokio::test]
async fn bad_arguments_start_nothing_and_show_no_secret() {
    let server = Server::start_with(&["--requirepass", "right"]).await;
    let script = || Script::new(&server, 1);
    let with_args = |args: &[&str]| {
        let mut script = script();
        script.args = args.iter().map(|&arg| arg.to_owned()).collect();
        script
    };
    let cases = [
        (script(), "NOAUTH"),
        (script().env("REDISCLI_AUTH", "hunter2"), "WRONGPASS"),
        (
            script().cli_options("-a right hunter2"),
            "does not answer PING",
        ),
        (
            script().env("CLI", "REDISCLI_AUTH=hunter2 redis-cli"),
            "installed program",
        ),
        (script().cli_options("-c"), "remove -c"),
        (
            with_args(&["redis://:hunter2@localhost:1", "1"]),
            "HOST:PORT",
        ),
        (with_args(&[&address(&server), "0"]), "REPLICAS must be"),
        (with_args(&[&address(&server)]), "Usage"),
    ];
    for (script, reason) in cases {
        let outcome = script.run().await;
        outcome.assert(2, reason);
        assert!(!outcome.report.contains("hunter2"), "{outcome:#?}");
    }
}
