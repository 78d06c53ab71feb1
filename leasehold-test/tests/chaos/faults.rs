//! Workers on a store under one kind of fault after the other, and what their histories say.
//!
//! A safe cell has no violation. A broken one shows that the fault breaks what the guarantees say
//! it breaks, and nothing else. The histories of a cell that fails are kept.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold_test::history::{History, Verdict, lost_updates, overlaps, refused};
use leasehold_test::proxy::Lane;
use leasehold_test::run::Place;
use leasehold_test::{Fleet, Nemesis, Proxy, Run, Server};
use tempfile::TempDir;

const WORKER: &str = env!("CARGO_BIN_EXE_worker");
const TTL: Duration = Duration::from_millis(1_500);
const BELOW_TTL: Duration = Duration::from_millis(700);
const ABOVE_TTL: Duration = Duration::from_secs(3);
/// Every write is on the disk before its reply.
const SYNCED: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];
/// The TTL in cells without faults, where a stall must not expire a lease.
const QUIET_TTL: Duration = Duration::from_secs(10);

/// Violations only where nothing fails: a holder who does not look at its lease loses updates, and
/// a lease that ends by itself wakes whoever waits.
const EXPECTED: [&str; 2] = ["timers", "lost"];

/// What `./check faults` shows at the end.
static TABLE: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

fn histories() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("histories")
}

/// Where the history of a cell is, until it is known to be sound.
fn history(cell: &str) -> PathBuf {
    histories().join(cell.replace([' ', ',', ':'], "-"))
}

fn local() -> Place {
    Place::Local(TempDir::new().expect("a temporary directory can be made"))
}

async fn server(args: &[&str]) -> Place {
    Place::Server(Server::start_with(args).await, None)
}

async fn proxied(args: &[&str]) -> Place {
    let server = Server::start_with(args).await;
    let proxy = Proxy::start(server.port()).await;
    Place::Server(server, Some(proxy))
}

async fn pair() -> Place {
    Place::Several(Fleet::pair().await)
}

async fn watched() -> Place {
    Place::Several(Fleet::watched().await)
}

async fn cluster() -> Place {
    Place::Several(Fleet::cluster().await)
}

async fn server_with_clock() -> Place {
    Place::Server(Server::start_with_clock(&[]).await, None)
}

/// Runs a cell, and puts its row into the table.
async fn run(cell: &str, place: Place, ttl: Duration, nemesis: Nemesis) -> Verdict {
    run_until(cell, place, ttl, nemesis, |_| true).await
}

/// Like [`run`], but keeps injecting faults until `goal` is true.
async fn run_until(
    cell: &str,
    place: Place,
    ttl: Duration,
    nemesis: Nemesis,
    goal: fn(&History) -> bool,
) -> Verdict {
    let run = Run::start(WORKER, &history(cell), place, ttl, nemesis).await;
    let verdict = run.judge(goal).await;
    let mut table = TABLE.lock().unwrap_or_else(PoisonError::into_inner);
    table.insert(cell.to_owned(), verdict.row(cell));
    let rows: Vec<_> = table.values().map(String::as_str).collect();
    let text = format!("{}\n{}\n", Verdict::head(), rows.join("\n"));
    std::fs::write(histories().join("table.txt"), text).expect("the table can be written");
    verdict
}

/// Ends the test unless all violations are of these kinds; then the history is kept.
fn has_only(cell: &str, verdict: &Verdict, allowed: &[&str]) {
    let wrong = |(name, found): &(&str, Vec<String>)| !allowed.contains(name) && !found.is_empty();
    assert!(
        !verdict.violations.iter().any(wrong),
        "{cell}: {} holds; the history is in {}\n{verdict}",
        verdict.holds,
        history(cell).display()
    );
    std::fs::remove_dir_all(history(cell)).expect("a history can be removed");
}

/// A cell without faults, and without any violation.
async fn quiet(cell: &str, place: Place) {
    let verdict = run(cell, place, QUIET_TTL, Nemesis::Nothing).await;
    // A subscription that a stall delays by 1 s counts as a timer wake-up. `idle` still reports a
    // waiter that sleeps until a lease expires.
    let allowed = (verdict.stalls > 0).then_some("timers");
    has_only(cell, &verdict, allowed.as_slice());
}

/// A cell whose violations are no surprise.
async fn safe(cell: &str, place: Place, nemesis: Nemesis) {
    let verdict = run(cell, place, TTL, nemesis).await;
    has_only(cell, &verdict, &EXPECTED);
}

/// What was released comes back, or what is held is free, until everybody has noticed.
const BROKEN: [&str; 5] = ["timers", "lost", "overlaps", "zombies", "counts"];

/// A cell in which two may hold at a time, which happens seldom, and in which no stale effect is
/// accepted.
async fn seldom_broken(cell: &str, place: Place, nemesis: Nemesis) {
    let verdict = run(cell, place, TTL, nemesis).await;
    has_only(cell, &verdict, &BROKEN);
}

/// A cell in which two hold at a time sooner or later, and in which no stale effect is accepted.
async fn broken(cell: &str, place: Place, nemesis: Nemesis) {
    let cell = &format!("broken: {cell}");
    let goal = |history: &History| !overlaps(history).is_empty();
    let verdict = run_until(cell, place, TTL, nemesis, goal).await;
    assert!(
        !verdict.found_by("overlaps").is_empty(),
        "{cell}: {verdict}"
    );
    has_only(cell, &verdict, &BROKEN);
}

/// A cell in which changes that were confirmed are forgotten, but seldom two hold at a time: all
/// hear of the new master at once.
async fn forgetful(cell: &str, place: Place, nemesis: Nemesis) {
    let cell = &format!("broken: {cell}");
    let verdict = run(cell, place, TTL, nemesis).await;
    assert!(!verdict.found_by("counts").is_empty(), "{cell}: {verdict}");
    has_only(cell, &verdict, &BROKEN);
}

#[tokio::test]
async fn nothing_goes_wrong_where_nothing_fails() {
    quiet("no fault", server(&[]).await).await;
    quiet("no fault, local", local()).await;
}

#[tokio::test]
async fn holders_that_stop_for_less_than_the_ttl_are_safe() {
    let nemesis = Nemesis::StopWorker(BELOW_TTL);
    safe("a holder stops below the TTL", server(&[]).await, nemesis).await;
}

#[tokio::test]
async fn holders_on_one_machine_that_stop_are_safe() {
    let cell = "a holder stops below the TTL, local";
    safe(cell, local(), Nemesis::StopWorker(BELOW_TTL)).await;
    let cell = "a holder stops above the TTL, local";
    safe(cell, local(), Nemesis::StopWorker(ABOVE_TTL)).await;
}

/// The control run: the same work on counters that look at tokens and on counters that do not.
#[tokio::test]
async fn holders_that_stop_for_more_than_the_ttl_lose_updates_without_fencing_only() {
    let (cell, nemesis) = (
        "a holder stops above the TTL",
        Nemesis::StopWorker(ABOVE_TTL),
    );
    let goal = |history: &History| !lost_updates(history).is_empty() && refused(history) > 0;
    let verdict = run_until(cell, server(&[]).await, TTL, nemesis, goal).await;
    assert!(
        !verdict.found_by("lost").is_empty() && verdict.refused > 0,
        "{cell}: {verdict}"
    );
    has_only(cell, &verdict, &EXPECTED);
}

#[tokio::test]
async fn holders_that_are_killed_are_safe() {
    safe("a holder is killed", server(&[]).await, Nemesis::KillWorker).await;
}

#[tokio::test]
async fn holders_on_one_machine_that_are_killed_are_safe() {
    safe("a holder is killed, local", local(), Nemesis::KillWorker).await;
}

#[tokio::test]
async fn holders_whose_runtime_is_blocked_are_safe() {
    let nemesis = Nemesis::BlockWorker(ABOVE_TTL);
    safe("a runtime is blocked", server(&[]).await, nemesis).await;
}

#[tokio::test]
async fn connections_that_are_cut_are_safe() {
    let nemesis = Nemesis::CutClients("normal");
    safe("connections are cut", server(&[]).await, nemesis).await;
}

#[tokio::test]
async fn a_network_that_cuts_and_delays_is_safe() {
    safe("the network cuts", proxied(&[]).await, Nemesis::Cut).await;
    for lane in [Lane::Requests, Lane::Replies] {
        let cell = format!("the network delays {lane:?}").to_lowercase();
        let nemesis = Nemesis::Delay(lane, Duration::from_millis(300));
        safe(&cell, proxied(&[]).await, nemesis).await;
    }
}

#[tokio::test]
async fn a_network_that_is_silent_is_safe() {
    for lane in [Lane::Requests, Lane::Replies] {
        let cell = format!("the network loses {lane:?}").to_lowercase();
        safe(&cell, proxied(&[]).await, Nemesis::Silence(lane, ABOVE_TTL)).await;
    }
}

#[tokio::test]
async fn faults_at_random_points_of_requests_are_safe() {
    safe(
        "requests are struck at random",
        proxied(&[]).await,
        Nemesis::Disturb,
    )
    .await;
}

#[tokio::test]
async fn any_faults_one_after_the_other_are_safe() {
    safe("any of these", proxied(&SYNCED).await, Nemesis::Any).await;
}

#[tokio::test]
async fn cut_subscriptions_are_safe() {
    let nemesis = Nemesis::CutClients("pubsub");
    safe("subscriptions are cut", server(&[]).await, nemesis).await;
}

#[tokio::test]
async fn a_server_that_stops_is_safe() {
    let nemesis = Nemesis::StopServer(BELOW_TTL);
    safe("the server stops below the TTL", server(&[]).await, nemesis).await;
    let nemesis = Nemesis::StopServer(ABOVE_TTL);
    safe("the server stops above the TTL", server(&[]).await, nemesis).await;
}

#[tokio::test]
async fn a_server_that_holds_back_its_answers_is_safe() {
    let nemesis = Nemesis::HoldAnswers(BELOW_TTL);
    safe("the server holds back answers", server(&[]).await, nemesis).await;
}

#[tokio::test]
async fn a_server_that_forgets_its_scripts_is_safe() {
    safe(
        "scripts are forgotten",
        server(&[]).await,
        Nemesis::ForgetScripts,
    )
    .await;
}

#[tokio::test]
async fn a_server_that_is_full_is_safe() {
    let args = ["--maxmemory-policy", "noeviction"];
    safe(
        "the server is full",
        server(&args).await,
        Nemesis::FillMemory,
    )
    .await;
}

#[tokio::test]
async fn a_restart_with_every_write_synced_is_safe() {
    let nemesis = Nemesis::RestartServer;
    safe("a restart, always", server(&SYNCED).await, nemesis).await;
}

#[tokio::test]
async fn a_restart_without_persistence_breaks_exclusion() {
    let place = server(&[]).await;
    broken("a restart, none", place, Nemesis::RestartServer).await;
}

#[tokio::test]
async fn a_power_cut_with_everysec_breaks_exclusion() {
    let place = server(&["--appendonly", "yes", "--appendfsync", "everysec"]).await;
    broken("a power cut, everysec", place, Nemesis::PowerCut).await;
}

#[tokio::test]
async fn eviction_breaks_exclusion() {
    let place = server(&["--maxmemory-policy", "allkeys-random"]).await;
    broken("keys are evicted", place, Nemesis::FillMemory).await;
}

#[tokio::test]
async fn deleting_the_keys_breaks_exclusion() {
    broken("keys are deleted", server(&[]).await, Nemesis::Delete).await;
}

#[tokio::test]
async fn flushing_the_server_breaks_exclusion() {
    broken("the server is flushed", server(&[]).await, Nemesis::Flush).await;
}

#[tokio::test]
async fn force_unlock_breaks_exclusion() {
    broken("locks are broken", server(&[]).await, Nemesis::Break).await;
    broken("locks are broken, local", local(), Nemesis::Break).await;
}

#[tokio::test]
async fn a_clock_that_jumps_ahead_breaks_exclusion() {
    let nemesis = Nemesis::ShiftClock(10);
    broken("the clock jumps ahead", server_with_clock().await, nemesis).await;
}

#[tokio::test]
async fn a_clock_that_jumps_back_is_safe() {
    let nemesis = Nemesis::ShiftClock(-10);
    safe("the clock jumps back", server_with_clock().await, nemesis).await;
}

#[tokio::test]
async fn connections_that_are_cut_at_several_servers_are_safe() {
    let nemesis = Nemesis::CutClients("normal");
    safe("Sentinel: connections are cut", watched().await, nemesis).await;
    safe("Cluster: connections are cut", cluster().await, nemesis).await;
}

#[tokio::test]
async fn a_replica_that_takes_over_with_everything_is_safe() {
    let nemesis = Nemesis::HandOver;
    safe("master-replica: a change by hand", pair().await, nemesis).await;
    safe("Cluster: a change by hand", cluster().await, nemesis).await;
}

#[tokio::test]
async fn slots_that_move_are_safe() {
    safe("Cluster: slots move", cluster().await, Nemesis::MoveSlot).await;
}

#[tokio::test]
async fn a_killed_master_breaks_no_more_than_what_its_replica_missed() {
    let nemesis = Nemesis::KillMaster;
    seldom_broken("master-replica: a master is killed", pair().await, nemesis).await;
    seldom_broken("Sentinel: a master is killed", watched().await, nemesis).await;
    seldom_broken("Cluster: a master is killed", cluster().await, nemesis).await;
}

#[tokio::test]
async fn a_master_that_stops_breaks_no_more_than_what_its_replica_missed() {
    let nemesis = Nemesis::StopMaster;
    seldom_broken("Sentinel: a master stops", watched().await, nemesis).await;
    seldom_broken("Cluster: a master stops", cluster().await, nemesis).await;
}

#[tokio::test]
async fn a_change_by_sentinels_breaks_no_more_than_what_the_replica_missed() {
    seldom_broken(
        "Sentinel: a change by hand",
        watched().await,
        Nemesis::HandOver,
    )
    .await;
}

/// The replica has heard nothing for a moment.
#[tokio::test]
async fn a_replica_that_is_behind_breaks_exclusion() {
    let nemesis = Nemesis::Forget(Duration::from_millis(300));
    broken("master-replica: a replica is behind", pair().await, nemesis).await;
    forgetful("Sentinel: a replica is behind", watched().await, nemesis).await;
    forgetful("Cluster: a replica is behind", cluster().await, nemesis).await;
}
