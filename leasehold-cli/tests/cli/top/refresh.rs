//! Scans: large stores, the load on the server, outages and failovers.

use std::time::Duration;

use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{Group, Proxy, Server};

use super::{DOWN, END, ENTER, OFTEN, ONCE, OTHER, Seed, Top, four_locks, lines, shows};
use crate::support::{Fixture, eventually, timed};

/// Returns the number of `SCAN` commands that the server has run.
fn scans(fixture: &Fixture) -> u128 {
    let info = fixture.server().command("INFO commandstats");
    let calls = info.split_once("cmdstat_scan:calls=");
    calls.map_or(0, |(_, rest)| {
        rest.split(',').next().unwrap().parse().unwrap()
    })
}

#[test]
fn ten_thousand_locks_can_be_scrolled_and_filtered() {
    let fixture = Fixture::redis();
    let seed = Seed(&fixture);
    let hold = seed.client("web1", 11, "orders");
    seed.send(&format!(
        "EVAL \"for i = 10000, 19999 do redis.call('hset', 'order:' .. i, '{hold}', 1) end\" 0"
    ));
    let mut top = Top::start(&fixture, ONCE);
    let mut screen = top.wait_for("scanning:");
    // Only a scan that makes no progress times out.
    while !shows(&screen, "updated") {
        screen = top.wait_until(|next| lines(next)[0] != lines(&screen)[0]);
    }
    top.wait_for("10,000 locks");
    top.wait_for_selection("order:10000");
    top.press(END);
    top.wait_for_selection("order:19999");
    top.wait_for("row 10,000");
    top.press(&format!("/:1234{ENTER}"));
    top.wait_for("10 matching");
    top.wait_for_selection("order:12340");
}

#[test]
fn the_screen_says_when_the_list_is_truncated() {
    let fixture = four_locks();
    let top = Top::start(&fixture, &format!("{OFTEN} --limit 3"));
    top.wait_for("TRUNCATED to 3 locks; pass a narrower PATTERN or a higher --limit");
    Seed(&fixture).send("DEL backup");
    top.wait_for_names(&["deploy", "schema", "uploads"]);
    top.wait_until(|screen| lines(screen)[1] == "3 locks");
}

#[test]
fn no_scan_starts_before_the_interval_unless_r_is_pressed() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, ONCE);
    let first = lines(&top.wait_for("updated")).swap_remove(0);
    let per_scan = scans(&fixture);
    Seed(&fixture).mutex("new", OTHER, 0);
    top.press(&format!("s{DOWN}{ENTER}{ENTER}"));
    let second = lines(&top.wait_until(|screen| lines(screen)[0] != first)).swap_remove(0);
    top.wait_until(|screen| lines(screen)[0] != second);
    assert_eq!(scans(&fixture), per_scan);
    top.press("r");
    top.wait_for("5 locks");
    assert_eq!(scans(&fixture), 2 * per_scan);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_take_at_most_a_tenth_of_the_time() {
    let (fixture, latency) = (Fixture::redis(), Duration::from_millis(50));
    let proxy = Proxy::start(fixture.server().port().parse().unwrap()).await;
    proxy.set_flow(Direction::Replies, Flow::Delayed(latency));
    let top = Top::start(&fixture, &format!("{OFTEN} --url {}", proxy.url()));
    top.wait_for("updated");
    let (count, elapsed) = timed(|| {
        let before = scans(&fixture);
        eventually("more scans", || scans(&fixture) >= before + 6);
        scans(&fixture) - before
    });
    // A page has at most two `SCAN` commands, and the first page may have started already.
    let pages = count / 2 - 1;
    let limit = elapsed.as_millis() / (10 * latency.as_millis());
    assert!(pages <= limit, "{count} commands in {elapsed:?}");
}

#[test]
fn keys_work_while_the_server_does_not_reply() {
    let fixture = four_locks();
    let mut top = Top::start(&fixture, OFTEN);
    top.wait_for("updated");
    fixture.server().signal("STOP");
    top.press(&format!("{DOWN}u"));
    top.wait_for("y force-unlock");
    top.press("y");
    top.wait_for("Unlocking…");
    top.press(DOWN);
    top.wait_for_selection("schema");
    top.wait_for("STALE");
    top.wait_for("Retrying after an error");
    top.press("q");
    assert_eq!(top.wait_for_exit(), "0");
    fixture.server().signal("CONT");
    assert!(Seed(&fixture).exists("deploy"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_marks_the_data_as_stale_until_the_server_is_back() {
    let (fixture, mut server) = (Fixture::local(), Server::start().await);
    server.query::<()>(&["HSET", "old", OTHER, "1"]).await;
    let top = Top::start(&fixture, &format!("{OFTEN} --url {}", server.url()));
    top.wait_for("updated");
    server.kill();
    top.wait_for("STALE: updated");
    top.wait_for("Retrying after an error");
    top.wait_for_names(&["old"]);
    server.restart().await;
    server.query::<()>(&["DEL", "old"]).await;
    server.query::<()>(&["HSET", "new", OTHER, "1"]).await;
    top.wait_for_names(&["new"]);
    top.wait_until(|screen| !shows(screen, "STALE") && !shows(screen, "Retrying"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_view_follows_a_sentinel_failover() {
    let (fixture, mut group) = (Fixture::local(), Group::start().await);
    let master = &group.servers[0];
    master.query::<()>(&["HSET", "before", OTHER, "1"]).await;
    master.wait_for_replicas(2).await;
    let mut top = Top::start(&fixture, &format!("{OFTEN} --url {}", group.url()));
    top.wait_for_names(&["before"]);
    group.servers[0].kill();
    group.replace_master(0).await;
    let master = &group.servers[group.master().await];
    master.query::<()>(&["HSET", "after", OTHER, "1"]).await;
    top.wait_for_names(&["after", "before"]);
    top.press("Gu");
    top.wait_for("y force-unlock");
    top.press("y");
    top.wait_for("Force-unlocked before");
    assert_eq!(master.keys().await, ["after"]);
}
