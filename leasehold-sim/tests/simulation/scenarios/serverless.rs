//! The manual's advice for serverless hosts and metered plans, and what it costs.

use std::future::pending;
use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, ClientBuilder, OptionalExtension};

use super::support::{App, eventually, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

const MANUAL: &str = include_str!("../../../../leasehold/src/manual/services.md");
const HOUR: Duration = secs(3600);
const MONTH: Duration = secs(30 * 24 * 3600);
/// The commands that Upstash does not charge for.
const FREE_COMMANDS: [&str; 9] = [
    "auth", "command", "config", "hello", "info", "ping", "quit", "reset", "select",
];

fn with_short_timeout() -> ClientBuilder {
    Client::builder().response_timeout(millis(500))
}

/// Freezes a client, and drops its connections silently. Returns how many requests then fail in a row.
async fn failures_after_a_thaw(builder: ClientBuilder) -> usize {
    let server = Server::start("").await;
    let app = App::connect(builder, &server.url()).await;
    let mutex = app.client.mutex("x");
    mutex.lock().await.unwrap().release().await.unwrap();

    let frozen = app.host.pause();
    let mut dropped = vec![];
    for connection in wire::open_connections(app.host) {
        let scope = Scope::Connection(connection.id);
        dropped.push(wire::impair(scope, Effect::Silence));
    }
    sleep(secs(600)).await;
    drop(frozen);

    let requests = app.host.spawn(async move {
        let mut failures = 0;
        while mutex.try_lock_for(secs(2)).await.optional().is_err() {
            failures += 1;
        }
        failures
    });
    requests.await.unwrap()
}

#[test]
fn a_short_response_timeout_saves_the_first_requests_after_a_thaw() {
    simulate(async {
        assert_eq!(failures_after_a_thaw(Client::builder()).await, 2);
        assert_eq!(failures_after_a_thaw(with_short_timeout()).await, 0);
    });
}

/// Updates a counter while the server stalls. Returns whether that succeeds, and on which connection.
async fn update_during_a_stall(builder: ClientBuilder, stall: Duration) -> (bool, usize) {
    let server = Server::start("").await;
    let app = App::connect(builder, &server.url()).await;
    let counter = app.client.counter("count");
    server.set_paused(true);
    let update = app.host.spawn(async move { counter.fetch_add(1).await });
    sleep(stall).await;
    server.set_paused(false);
    let is_ok = update.await.unwrap().is_ok();
    sleep(secs(1)).await;
    (is_ok, app.connections_opened())
}

#[test]
fn a_short_response_timeout_tolerates_shorter_stalls() {
    simulate(async {
        let short = async |stall| update_during_a_stall(with_short_timeout(), stall).await;
        assert_eq!(short(millis(450)).await, (true, 1));
        assert_eq!(short(millis(550)).await, (false, 1));
        assert_eq!(short(millis(1100)).await, (false, 2));
        let default = update_during_a_stall(Client::builder(), millis(1900)).await;
        assert_eq!(default, (true, 1));
    });
}

/// Returns `true` if a busy client acquires a lock although its replica lags.
async fn acquires_with_lag(builder: ClientBuilder, lag: Duration) -> bool {
    let servers = Deployment::start(Topology::HostList, "").await;
    let app = App::connect(builder.replicas(1), &servers.urls()[0]).await;
    let _lag = wire::impair(Scope::BetweenServers, Effect::Delay(lag));
    // Each further write raises the offset that a repeated `WAIT` must reach.
    let counter = app.client.counter("count");
    drop(app.host.spawn(async move {
        loop {
            let _ = counter.fetch_add(1).await;
            sleep(millis(50)).await;
        }
    }));
    app.client.mutex("x").try_lock().await.optional().is_ok()
}

#[test]
fn a_short_response_timeout_tolerates_less_replication_lag() {
    simulate(async {
        assert!(acquires_with_lag(with_short_timeout(), millis(350)).await);
        assert!(!acquires_with_lag(with_short_timeout(), millis(500)).await);
        assert!(acquires_with_lag(Client::builder(), millis(1400)).await);
    });
}

/// Runs `program` in a new process. Like Upstash, its client has no key tracking.
async fn start<F>(url: &str, program: impl FnOnce(Client) -> F) -> App
where
    F: Future<Output: Send> + Send + 'static,
{
    let app = App::connect(Client::builder().key_tracking(false), url).await;
    leasehold_sim::testing::set_slow_poll(&app.client, true);
    drop(app.host.spawn(program(app.client.clone())));
    app
}

/// Returns the charged commands since the last call, including those that scripts have run.
async fn take_command_count(server: Server) -> u64 {
    let stats: String = server.query(&["INFO", "commandstats"]).await;
    let () = server.query(&["CONFIG", "RESETSTAT"]).await;
    let mut count = 0;
    for line in stats.lines().filter_map(|it| it.strip_prefix("cmdstat_")) {
        let (name, figures) = line.split_once(":calls=").unwrap();
        if !FREE_COMMANDS.contains(&name.split('|').next().unwrap()) {
            count += figures.split(',').next().unwrap().parse::<u64>().unwrap();
        }
    }
    count
}

/// Measures `program` on several replicas, and compares it with a row of the manual.
fn assert_monthly_commands<F>(row: &'static str, replicas: usize, program: fn(Client) -> F)
where
    F: Future<Output: Send> + Send + 'static,
{
    let (_, cells) = MANUAL.split_once(&format!("| {row} | ")).unwrap();
    for (parameters, cell) in ["", "?failover_grace=off"]
        .into_iter()
        .zip(cells.split('|'))
    {
        let documented: u64 = cell.trim().replace(',', "").parse().unwrap();
        // A busy program repeats itself much sooner.
        let time = if documented > 20_000_000 {
            HOUR / 12
        } else {
            HOUR
        };
        simulate(async move {
            let server = Server::start("hz 1").await;
            let mut apps = vec![];
            for _ in 0..replicas {
                apps.push(start(&(server.url() + parameters), program).await);
            }
            // The first runs also load their scripts.
            sleep(time / 6 + secs(30)).await;
            take_command_count(server).await;
            sleep(time).await;
            let measured = take_command_count(server).await * MONTH.as_secs() / time.as_secs();
            assert!(
                measured.abs_diff(documented) <= documented / 10,
                "{row}{parameters}: {measured}"
            );
        });
    }
}

#[test]
fn an_idle_client_sends_no_charged_command() {
    assert_monthly_commands("An idle client", 1, |client| async move {
        let _guard = client.mutex("x").lock().await.unwrap();
        sleep(secs(60)).await;
    });
}

#[test]
fn a_held_lock_sends_the_documented_commands() {
    assert_monthly_commands("A mutex that is always held", 1, |client| async move {
        let _guard = client.mutex("x").lock().await.unwrap();
        pending::<()>().await;
    });
}

#[test]
fn the_loop_of_a_job_sends_the_documented_commands() {
    let row = "An hourly job with `run_until`, on three replicas";
    assert_monthly_commands(row, 3, |client| async move {
        let job = client.job("x", HOUR);
        let work = async |_period, _lease| sleep(millis(500)).await;
        job.run_until(pending::<()>(), work).await.unwrap();
    });
}

/// Counts its runs in the counter `runs`.
async fn run_job_on_a_timer(client: Client) {
    let job = client.job("x", HOUR);
    let runs = client.counter("runs");
    loop {
        let work = async |_period, _lease| runs.fetch_add(1).await.unwrap();
        let _outcome = job.try_run(work).await.unwrap();
        sleep(secs(600)).await;
    }
}

#[test]
fn a_job_on_a_timer_sends_the_documented_commands() {
    let row = "The same job with `try_run` every 10 minutes";
    assert_monthly_commands(row, 3, run_job_on_a_timer);
}

#[test]
fn a_job_on_a_timer_runs_once_and_at_most_one_interval_late() {
    simulate(async {
        let server = Server::start("hz 1").await;
        let _first = start(&server.url(), run_job_on_a_timer).await;
        let _second = start(&server.url(), run_job_on_a_timer).await;
        let runs = async || server.query::<u64>(&["GET", "runs"]).await;

        let (time, _): (u64, u64) = server.query(&["TIME"]).await;
        let until_next_period = secs(3600 - time % 3600);
        sleep(until_next_period + secs(601)).await;
        assert_eq!(runs().await, 2);
        sleep(secs(2900)).await;
        assert_eq!(runs().await, 2);
    });
}

#[test]
fn an_election_sends_the_documented_commands() {
    let row = "An election with three candidates";
    assert_monthly_commands(row, 3, |client| async move {
        let election = client.election("x");
        let work = async |_leadership| pending::<()>().await;
        election.run("replica", work).await.unwrap();
    });
}

async fn lead_or_stand_by(client: Client) {
    let mutex = client.mutex("lock:leader").ttl(Duration::from_secs(300));
    loop {
        if let Err(error) = mutex.try_with(async |_lease| lead().await).await {
            eprintln!("cannot lead: {error}");
        }
        sleep(Duration::from_secs(300)).await;
    }
}

async fn lead() {
    pending::<()>().await;
}

#[test]
fn the_tested_leader_recipe_is_that_of_the_manual() {
    let recipe = |text: &'static str| {
        let (_, rest) = text.split_once("async fn lead_or_stand_by").unwrap();
        rest.split_once("\n}\n").unwrap().0
    };
    assert_eq!(recipe(MANUAL), recipe(include_str!("serverless.rs")));
}

#[test]
fn the_leader_recipe_sends_the_documented_commands() {
    assert_monthly_commands("The loop below, on three replicas", 3, lead_or_stand_by);
}

#[test]
fn the_leader_recipe_replaces_a_crashed_leader_within_ten_minutes() {
    simulate(async {
        let server = Server::start("hz 1").await;
        let leader = start(&server.url(), lead_or_stand_by).await;
        sleep(secs(99)).await;
        let standby = start(&server.url(), lead_or_stand_by).await;
        // The leader has just renewed its lock, which outlasts the standby's second attempt by a second.
        sleep(secs(2)).await;
        wire::kill(leader.host);
        let killed_at = now();

        let is_leading = async || leasehold_sim::testing::stats(&standby.client).watched == 1;
        eventually(secs(10 * 60), "the standby leads", is_leading).await;
        assert!(now() - killed_at > secs(9 * 60));
    });
}

/// Cuts a holder off for 16 s, while four other clients want a connection. Returns `true` if its lock survives.
async fn keeps_lock_through_a_stall(max_clients: usize) -> bool {
    let server = Server::start(&format!("maxclients {max_clients}")).await;
    let holder = App::connect(Client::builder(), &server.url()).await;
    let guards = holder.hold(1).await;
    let mut hosts = vec![holder.host];
    for _ in 0..4 {
        let other = App::connect(Client::builder().lazy(), &server.url()).await;
        hosts.push(other.host);
        drop(other.host.spawn(async move {
            loop {
                let _ = other.client.mutex("other").try_lock().await.optional();
                sleep(millis(500)).await;
            }
        }));
    }
    sleep(secs(7)).await;
    let stall = holder.impair(Effect::Silence);
    sleep(secs(16)).await;
    drop(stall);
    sleep(secs(20)).await;
    let is_held = guards[0].is_held();
    hosts.into_iter().for_each(wire::kill);
    server.kill();
    is_held
}

#[test]
fn a_stalled_holder_can_find_the_slots_of_a_full_server_taken() {
    simulate(async {
        // The holder and the other clients race for the slots.
        for _ in 0..30 {
            if !keeps_lock_through_a_stall(4).await {
                return;
            }
        }
        panic!("the holder has always kept its lock");
    });
}

#[test]
fn six_slots_per_client_let_a_stalled_holder_keep_its_lock() {
    simulate(async {
        for _ in 0..5 {
            assert!(keeps_lock_through_a_stall(5 * 6).await);
        }
    });
}
