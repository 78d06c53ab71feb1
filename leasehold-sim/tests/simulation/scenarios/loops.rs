//! The loops of jobs and elections, through rejections and losses of data.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold_sim::sim::time::{START, now, sleep, timeout};
use leasehold_sim::{Client, Error, JobOutcome, Refusal, RunOutcome};

use super::support::{App, millis, secs};
use crate::world::environment::restart_empty;
use crate::world::link::{Effect, Scope};
use crate::world::logins::{PREFIX, USER_INFO, USER_SETTINGS, minimal_rules};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::timeline::count_warnings;
use crate::world::trap::{Point, Trap};
use crate::world::wire;

const CENTURY: Duration = secs(100 * 365 * 24 * 3600);

async fn start() -> (Server, App) {
    start_with(USER_SETTINGS).await
}

async fn start_with(settings: &str) -> (Server, App) {
    let server = Server::start(settings).await;
    let app = App::connect(Client::builder(), &url_of_user(server)).await;
    (server, app)
}

fn url_of_user(server: Server) -> String {
    server.url().replace("://", &format!("://{USER_INFO}"))
}

async fn set_user(server: Server, rules: &[&str]) {
    let () = server
        .query(&[&["ACL", "SETUSER", "app"], rules].concat())
        .await;
}

/// Starts the loop of a job with three attempts, and returns the number of its runs.
fn start_job(app: &App, work_time: Duration) -> impl Fn() -> u32 + use<> {
    let runs = Arc::new(AtomicU32::new(0));
    let (job, count) = (app.client.job("j", CENTURY).attempts(3), Arc::clone(&runs));
    let work = async move |_, _| {
        count.fetch_add(1, Ordering::Relaxed);
        sleep(work_time).await;
    };
    app.host
        .spawn(async move { job.run_until(pending::<()>(), work).await.unwrap() });
    move || runs.load(Ordering::Relaxed)
}

fn is_denied<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Refused(Refusal::Permission(_))))
}

#[test]
fn a_loop_that_has_never_worked_ends_at_the_first_rejection() {
    simulate(async {
        let (server, app) = start().await;
        // The job can be read, but neither lock can be acquired.
        set_user(server, &["-hset", "-hincrby", "-hsetnx"]).await;
        let started = now();
        let (job, election) = (app.client.job("j", CENTURY), app.client.election("e"));
        assert!(is_denied(&job.run_next(async |_, _| ()).await));
        assert!(is_denied(&election.run("", async |_| ()).await));
        assert!(now() - started < secs(1));
        assert_eq!(count_warnings("loop_failed"), 2);
    });
}

#[test]
fn replies_to_its_reads_do_not_keep_a_loop_whose_writes_are_denied() {
    simulate(async {
        let (server, app) = start().await;
        let job = app.client.job("j", secs(1));
        let denied_at = now();
        let work = async move |_, _| set_user(server, &["-set"]).await;
        assert!(is_denied(&job.run_until(pending::<()>(), work).await));
        assert!((secs(30)..secs(33)).contains(&(now() - denied_at)));
    });
}

#[test]
fn each_rejection_has_its_own_limit_for_candidates_that_share_a_client() {
    simulate(async {
        let (server, app) = start().await;
        let other = App::connect(Client::builder(), &server.url()).await;
        let leader = other.client.election("e").campaign("").await.unwrap();
        let candidates = [(); 3].map(|()| {
            let election = app.client.election("e");
            app.host
                .spawn(async move { election.run("", async |_| ()).await })
        });
        for _ in 0..3 {
            sleep(secs(5)).await;
            set_user(server, &["-@scripting"]).await;
            sleep(secs(25)).await;
            set_user(server, &["+@all"]).await;
        }
        leader.resign().await.unwrap();
        for candidate in candidates {
            candidate.await.unwrap().unwrap();
        }
    });
}

#[test]
fn a_leader_keeps_its_term_through_a_rejection_that_its_lease_outlasts() {
    simulate(async {
        let (server, app) = start().await;
        let terms = AtomicU32::new(0);
        let work = async |_| {
            terms.fetch_add(1, Ordering::Relaxed);
            set_user(server, &["off"]).await;
            wire::cut(Scope::Host(app.host));
            sleep(secs(15)).await;
            set_user(server, &["on"]).await;
            sleep(secs(30)).await;
        };
        app.client.election("e").run("", work).await.unwrap();
        assert_eq!(terms.into_inner(), 1);
    });
}

#[test]
fn a_stop_of_the_process_does_not_count_toward_the_limit_of_a_rejection() {
    simulate(async {
        let (server, app) = start().await;
        let job = app.client.job("j", secs(1));
        let running = app
            .host
            .spawn(async move { job.run_until(pending::<()>(), async |_, _| ()).await });
        sleep(secs(2)).await;
        set_user(server, &["-@scripting"]).await;
        sleep(secs(2)).await;
        let stop = app.host.pause();
        sleep(secs(60)).await;
        drop(stop);
        let resumed_at = now();
        assert!(is_denied(&running.await.unwrap()));
        assert!((secs(28)..secs(32)).contains(&(now() - resumed_at)));
    });
}

#[test]
fn a_mutex_that_is_lost_in_an_outage_does_not_begin_the_limit_of_a_later_rejection() {
    simulate(async {
        let (server, app) = start().await;
        let job = app.client.job("j", secs(10));
        let running = app
            .host
            .spawn(async move { job.run_until(pending::<()>(), async |_, _| ()).await });
        sleep(secs(2)).await;
        // The claim of the second period has its end as an argument.
        let period_end = (START + secs(20)).as_millis();
        let claim = Trap::new(
            Scope::Host(app.host),
            vec![period_end.to_string()],
            Point::BeforeExecution,
        );
        wire::set(claim).await;
        let silence = app.impair(Effect::Silence);
        sleep(secs(80)).await;
        set_user(server, &["off"]).await;
        wire::cut(Scope::Host(app.host));
        drop(silence);
        sleep(secs(20)).await;
        set_user(server, &["on"]).await;
        sleep(secs(20)).await;
        assert!(!running.is_finished());
    });
}

#[test]
fn a_loop_restores_the_claim_and_the_run_for_other_callers() {
    simulate(async {
        let (server, runner) = start().await;
        let runs = start_job(&runner, secs(1));
        sleep(millis(500)).await;
        let watcher = App::connect(Client::builder(), &server.url()).await;
        let repeats = start_job(&watcher, secs(1));
        sleep(secs(3)).await;
        runner.host.halt();
        let job = watcher.client.job("j", CENTURY);
        let before = job.status().await.unwrap();
        restart_empty(server);
        sleep(secs(2)).await;
        let after = job.status().await.unwrap();
        assert_eq!(after.claimed_until, before.claimed_until);
        assert_eq!(after.last_run, before.last_run);
        assert_eq!(after.last_success, before.last_success);
        let outcome = job.try_run(async |_, _| ()).await.unwrap();
        assert!(matches!(outcome, JobOutcome::AlreadyClaimed { .. }));
        assert_eq!((runs(), repeats()), (1, 0));
        assert_eq!(count_warnings("claim_restored"), 1);
    });
}

#[test]
fn a_loop_does_not_retry_a_success_whose_outcome_the_store_has_lost() {
    simulate(async {
        let (server, app) = start().await;
        let runs = start_job(&app, secs(2));
        sleep(secs(1)).await;
        let () = server.query(&["SAVE"]).await;
        sleep(secs(2)).await;
        // The snapshot has the claim and the mutex of the run, but not its outcome.
        server.kill();
        server.launch(&[]);
        sleep(secs(90)).await;
        assert_eq!(runs(), 1);
        let status = app.client.job("j", CENTURY).status().await.unwrap();
        assert_eq!(
            status.last_run.unwrap().outcome,
            Some(RunOutcome::Succeeded)
        );
    });
}

#[test]
fn a_reset_during_a_run_counts_although_the_loop_has_reconnected_earlier_in_that_run() {
    simulate(async {
        let (_server, app) = start().await;
        let runs = start_job(&app, secs(60));
        sleep(secs(5)).await;
        wire::cut(Scope::Host(app.host));
        sleep(secs(30)).await;
        assert!(app.client.job("j", CENTURY).reset().await.unwrap());
        sleep(secs(30)).await;
        assert_eq!((runs(), count_warnings("claim_restored")), (2, 0));
    });
}

#[test]
fn a_loop_whose_claim_is_denied_leaves_the_period_to_another_replica() {
    simulate(async {
        let (server, app) = start().await;
        let other = App::connect(Client::builder(), &server.url()).await;
        let job = app.client.job("j", secs(10));
        let work = async move |_, _| set_user(server, &["-set"]).await;
        app.host
            .spawn(async move { job.run_until(pending::<()>(), work).await });
        sleep(secs(11)).await;
        let (job, started) = (other.client.job("j", secs(10)), now());
        job.run_next(async |_, _| ()).await.unwrap();
        assert!(now() - started < secs(1));
    });
}

#[test]
fn a_reset_counts_although_the_loop_reconnects_to_the_same_process() {
    simulate(async {
        let (_server, app) = start().await;
        let runs = start_job(&app, secs(1));
        for count in 2..4 {
            sleep(secs(5)).await;
            assert!(app.client.job("j", CENTURY).reset().await.unwrap());
            wire::cut(Scope::Host(app.host));
            sleep(secs(1)).await;
            assert_eq!((runs(), count_warnings("claim_restored")), (count, 0));
        }
    });
}

#[test]
fn without_info_a_reset_counts_once_the_loop_has_read_the_job_on_its_new_connection() {
    simulate(async {
        let (server, app) = start().await;
        set_user(server, &["-info"]).await;
        let runs = start_job(&app, secs(1));
        sleep(secs(5)).await;
        wire::cut(Scope::Host(app.host));
        sleep(secs(1)).await;
        assert!(app.client.job("j", CENTURY).reset().await.unwrap());
        sleep(secs(61)).await;
        assert_eq!((runs(), count_warnings("claim_restored")), (2, 0));
        sleep(secs(5)).await;
        restart_empty(server);
        sleep(secs(5)).await;
        assert_eq!((runs(), count_warnings("claim_restored")), (2, 1));
    });
}

#[test]
fn with_the_base_acl_a_reset_counts_although_the_server_closes_idle_connections() {
    simulate(async {
        let settings = format!("user app on >secret {}\ntimeout 50", minimal_rules());
        let server = Server::start(&settings).await;
        let app = App::connect(Client::builder().prefix(PREFIX), &url_of_user(server)).await;
        let operator = App::connect(Client::builder().prefix(PREFIX), &server.url()).await;
        let runs = start_job(&app, secs(1));
        for round in 1..4 {
            sleep(secs(5)).await;
            assert!(operator.client.job("j", CENTURY).reset().await.unwrap());
            sleep(secs(65)).await;
            restart_empty(server);
            sleep(secs(5)).await;
            assert_eq!(runs(), round + 1);
            assert_eq!(count_warnings("claim_restored"), round as usize);
        }
    });
}

#[test]
fn without_info_the_marker_of_an_earlier_run_does_not_hide_a_loss() {
    simulate(async {
        let (server, app) = start_with(&format!("{USER_SETTINGS} -info")).await;
        let runs = start_job(&app, secs(1));
        sleep(secs(5)).await;
        assert!(app.client.job("j", CENTURY).reset().await.unwrap());
        let () = server.query(&["SAVE"]).await;
        sleep(secs(65)).await;
        // The snapshot has the reset, but not the run that has followed it.
        server.kill();
        server.launch(&[]);
        sleep(secs(65)).await;
        assert_eq!((runs(), count_warnings("claim_restored")), (2, 1));
    });
}

#[test]
fn without_info_a_loop_that_has_missed_a_run_does_not_undo_a_second_reset() {
    simulate(async {
        let (server, app) = start_with(&format!("{USER_SETTINGS} -info")).await;
        let late = start_job(&app, secs(1));
        sleep(secs(5)).await;
        let stop = app.host.pause();
        wire::cut(Scope::Host(app.host));
        let other = App::connect(Client::builder(), &url_of_user(server)).await;
        let job = other.client.job("j", CENTURY);
        assert!(job.reset().await.unwrap());
        let timely = start_job(&other, secs(1));
        sleep(secs(5)).await;
        assert!(job.reset().await.unwrap());
        drop(stop);
        sleep(secs(65)).await;
        assert_eq!(
            (late() + timely(), count_warnings("claim_restored")),
            (3, 0)
        );
    });
}

#[test]
fn a_loop_that_may_not_write_the_marker_takes_each_reconnect_for_a_restart() {
    simulate(async {
        let keys = "~j ~{j}:leasehold_job ~{j}:leasehold_runs";
        let (server, app) = start_with(&format!("user app on >secret {keys} &* +@all -info")).await;
        let runs = start_job(&app, secs(1));
        sleep(secs(5)).await;
        restart_empty(server);
        sleep(secs(5)).await;
        assert!(app.client.job("j", CENTURY).reset().await.unwrap());
        wire::cut(Scope::Host(app.host));
        sleep(secs(65)).await;
        assert_eq!((runs(), count_warnings("claim_restored")), (1, 2));
    });
}

/// Claims a `period` that has just begun, and restarts the server `after` some time, while the loop of a
/// job with a period of 5 s waits for the end of that claim. Returns whether the loop runs at once.
async fn runs_after_restart(period: Duration, after: Duration) -> bool {
    let (server, app) = start().await;
    sleep(secs(60 - now().as_secs() % 60)).await;
    let outcome = app.client.job("j", period).try_run(async |_, _| ()).await;
    assert_eq!(outcome.unwrap(), JobOutcome::Ran(()));
    let job = app.client.job("j", secs(5));
    let run = app
        .host
        .spawn(async move { job.run_next(async |_, _| ()).await.unwrap() });
    sleep(after).await;
    assert!(!run.is_finished());
    restart_empty(server);
    timeout(secs(4), run).await.is_some()
}

#[test]
fn a_loop_restores_a_claim_only_if_that_ends_with_its_next_period_at_the_latest() {
    simulate(async {
        assert!(runs_after_restart(secs(365 * 24 * 3600), secs(20)).await);
        assert!(runs_after_restart(secs(60), secs(46)).await);
        assert_eq!(count_warnings("claim_restored"), 0);
        assert!(!runs_after_restart(secs(60), secs(51)).await);
        assert_eq!(count_warnings("claim_restored"), 1);
    });
}

#[test]
fn replicas_that_call_try_run_once_a_minute_repeat_a_period_after_an_empty_restart() {
    simulate(async {
        let (server, app) = start().await;
        let runs = Arc::new(AtomicU32::new(0));
        for _ in 0..2 {
            let (job, runs) = (app.client.job("j", CENTURY), Arc::clone(&runs));
            app.host.spawn(async move {
                loop {
                    let runs = Arc::clone(&runs);
                    let work = async move |_, _| runs.fetch_add(1, Ordering::Relaxed);
                    let _ = job.try_run(work).await.unwrap();
                    sleep(secs(60)).await;
                }
            });
        }
        sleep(secs(70)).await;
        restart_empty(server);
        sleep(secs(60)).await;
        assert_eq!(runs.load(Ordering::Relaxed), 2);
    });
}
