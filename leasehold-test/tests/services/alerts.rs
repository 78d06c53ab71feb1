//! The shipped alerts, evaluated by `promtool` on the metrics of real failures.

use std::collections::BTreeMap;
use std::future::pending;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Client, Memory, Mutex, OptionalExtension, RedLock};
use leasehold_test::{
    DURABLE, HolderProcess, LONG, Server, TTL, eventually, isolated_async, spawn, waiters_parked,
};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::recorder::Recorder;
use crate::subscriber::Subscriber;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../leasehold/alerts.yml");
const CENTURY: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

type Scrape = BTreeMap<String, f64>;

fn record_metrics() -> Arc<Recorder> {
    let metrics = Arc::default();
    assert!(metrics::set_global_recorder(Arc::<Recorder>::clone(&metrics)).is_ok());
    metrics
}

/// Checks which alerts fire after 17 minutes of `before` and three of `after`, from the Unix epoch.
#[track_caller]
fn assert_alerts(before: &Scrape, after: &Scrape, alerts: &[&str]) {
    let series = after.iter().map(|(name, last)| {
        let first = before
            .get(name)
            .map_or_else(|| "_".to_owned(), f64::to_string);
        let values = format!("{first} ").repeat(17) + &format!("{last}+0x3");
        json!({"series": name, "values": values})
    });
    let firing = |name| json!({"labels": format!("{{alertname=\"Leasehold{name}\"}}"), "value": 1});
    run_promtool(&json!({
        "interval": "1m",
        "input_series": Vec::from_iter(series),
        "promql_expr_test": [{
            "expr": r#"max by (alertname) (ALERTS{alertstate="firing"})"#,
            "eval_time": "20m",
            "exp_samples": Vec::from_iter(alerts.iter().map(firing)),
        }],
    }));
}

#[track_caller]
fn run_promtool(test: &Value) {
    let test = json!({"rule_files": [RULES], "tests": [test]});
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, test.to_string()).unwrap();
    let output = Command::new("promtool")
        .args(["test", "rules"])
        .arg(file.path())
        .output();
    let output = output.expect("promtool is missing (Debian: prometheus)");
    assert!(output.status.success(), "{output:?}");
}

#[tokio::test]
async fn the_alerts_are_quiet_until_an_outage() {
    isolated_async(async {
        let (metrics, mut server) = (record_metrics(), Server::start_with(&DURABLE).await);
        let client = Client::builder()
            .ttl(2 * TTL)
            .connect(&server.url())
            .await
            .unwrap();
        let _leader = client.election("e").campaign("").await.unwrap();
        let (_run, running) = client.job("j", LONG).try_start().await.unwrap();
        let others = [Client::memory(), Client::memory()];
        let red_lock = RedLock::new(others.iter().chain([&client]), "r");
        let red_lock = red_lock.ttl(4 * TTL).answer_timeout(TTL);
        red_lock.with(async |_| ()).await.unwrap();
        let healthy = metrics.scrape();

        server.kill();
        client
            .mutex("m")
            .try_lock_for(Duration::ZERO)
            .await
            .optional()
            .unwrap_err();
        // Returns once connecting has failed.
        client.check_health().await.unwrap_err();
        red_lock.with(async |_| ()).await.unwrap();
        running.lost().await;
        drop(running);
        let votes = |answer| metrics.labelled("leasehold_votes_total", &[answer]);
        eventually("the metrics of the outage", async || {
            metrics.value("leasehold_connected") + metrics.value("leasehold_leader") == 0.0
                && metrics.value("leasehold_losses_total") > 0.0
                && votes("silent") + votes("failed") > 0.0
        })
        .await;
        assert_alerts(&Scrape::new(), &healthy, &[]);
        let alerts = [
            "Disconnected",
            "NoLeader",
            "LockLost",
            "AcquireFailed",
            "JobFailed",
            "RedLockDegraded",
        ];
        assert_alerts(&healthy, &metrics.scrape(), &alerts);

        server.restart().await;
        eventually("a connection", async || {
            metrics.value("leasehold_connected") == 1.0
        })
        .await;
    })
    .await;
}

#[tokio::test]
async fn a_loop_that_has_failed_keeps_its_alert_firing() {
    isolated_async(async {
        let (metrics, client) = (record_metrics(), Client::memory());
        let job = client.job("j", CENTURY);
        job.run_next(async |_, _| ()).await.unwrap();
        let healthy = metrics.scrape();
        job.attempts(0).run_next(async |_, _| ()).await.unwrap_err();
        let failed = metrics.scrape();
        assert_alerts(&healthy, &healthy, &[]);
        assert_alerts(&failed, &failed, &["LoopFailed"]);
    })
    .await;
}

#[tokio::test]
async fn a_killed_runner_fires_an_alert_on_a_waiting_replica() {
    isolated_async(async {
        let (metrics, server) = (record_metrics(), Server::start().await);
        let options = [&*CENTURY.as_millis().to_string(), "3000"];
        let mut runner = HolderProcess::spawn(
            env!("CARGO_BIN_EXE_job_runner"),
            &server.url(),
            "x",
            &options,
        );
        runner.line().await;
        runner.send("hang").await;
        assert_eq!(runner.line().await, "running");
        let client = Client::connect(&server.url()).await.unwrap();
        let job = client.job("x", CENTURY);
        spawn(async move { job.run_until(pending::<()>(), async |_, _| ()).await });
        waiters_parked(&client).await;
        let healthy = metrics.scrape();

        runner.kill().await;
        eventually("the report", async || {
            metrics.value("leasehold_job_runs_total") > 0.0
        })
        .await;
        let crashed = metrics.scrape();
        assert_alerts(&healthy, &healthy, &[]);
        assert_alerts(&healthy, &crashed, &["JobFailed"]);
        // The replica has only just started.
        assert_alerts(&Scrape::new(), &crashed, &["JobFailed"]);
        // It was restarted, and its predecessor had counted a crash too.
        assert_alerts(&crashed, &crashed, &["JobFailed"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_job_is_overdue_after_a_period_without_a_success() {
    isolated_async(async {
        let (metrics, memory) = (record_metrics(), Memory::new());
        let minute = Duration::from_secs(60);
        memory.set_time(std::time::UNIX_EPOCH);
        let job = Client::builder().memory(&memory).job("x", minute * 5);
        // The last success is in minute 0, and then in minute 15.
        // A failure before them no longer counts.
        let job = job.attempts(2);
        drop(job.try_start().await.optional().unwrap());
        for (minutes, alerts) in [(4, &["JobOverdue"][..]), (12, &[])] {
            job.run_until(sleep(minute * minutes), async |_, _| ())
                .await
                .unwrap();
            assert_alerts(&metrics.scrape(), &metrics.scrape(), alerts);
        }
    })
    .await;
}

/// Starts `tasks` that each hold `mutex` for `hold`, and then rest for `rest`.
fn keep_busy(mutex: &Mutex, tasks: usize, hold: Duration, rest: Duration) {
    for mutex in vec![mutex.clone(); tasks] {
        spawn(async move {
            while mutex.with(async |_| sleep(hold).await).await.is_ok() {
                sleep(rest).await;
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_healthy_hour_causes_no_warning_and_no_alert() {
    isolated_async(async {
        let (metrics, traces, memory) = (record_metrics(), Subscriber::default(), Memory::new());
        tracing::subscriber::set_global_default(traces.clone()).unwrap();
        memory.set_time(std::time::UNIX_EPOCH);
        let (second, minute) = (Duration::from_secs(1), Duration::from_secs(60));
        for replica in 0..3 {
            let client = Client::builder().memory(&memory);
            keep_busy(&client.mutex("orders"), 4, second, second * 20);
            keep_busy(
                &client.mutex(&format!("import:{replica}")),
                1,
                second * 45,
                minute,
            );
            let (election, job) = (client.election("e"), client.job("j", minute * 5));
            spawn(async move {
                let _leader = election.campaign("").await.unwrap();
                pending::<()>().await;
            });
            let work = async move |_, _| sleep(minute * 3).await;
            spawn(async move { job.run_until(pending::<()>(), work).await });
        }
        let mut scrapes = vec![];
        // The rules take the first five minutes after the Unix epoch for a failure at time 0.
        for _ in 0..=66 * 4 {
            scrapes.push(metrics.scrape());
            sleep(second * 15).await;
        }
        assert_eq!(traces.warnings(), [""; 0]);
        let values = |name: &String| {
            let value = |scrape: &Scrape| {
                scrape
                    .get(name)
                    .map_or_else(|| "_".to_owned(), f64::to_string)
            };
            json!({"series": name, "values": Vec::from_iter(scrapes.iter().map(value)).join(" ")})
        };
        run_promtool(&json!({
            "interval": "15s",
            "input_series": Vec::from_iter(scrapes[66 * 4].keys().map(values)),
            "promql_expr_test": [{
                "expr": r#"max_over_time(ALERTS{alertstate="firing"}[1h])"#,
                "eval_time": "66m",
                "exp_samples": [],
            }],
        }));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_hot_lock_and_a_hung_holder_each_fire_their_alert() {
    isolated_async(async {
        let (metrics, second) = (record_metrics(), Duration::from_secs(1));
        let client = Client::memory();
        let healthy = metrics.scrape();
        let hung = client.mutex("hung").lock().await.unwrap();
        sleep(second * 70).await;
        assert_alerts(&healthy, &metrics.scrape(), &["OldHold"]);
        drop(hung);
        keep_busy(&client.mutex("hot"), 40, second / 5, Duration::ZERO);
        sleep(second * 20).await;
        assert_alerts(&healthy, &metrics.scrape(), &["LongWait"]);
    })
    .await;
}

#[test]
fn only_a_success_on_another_replica_postpones_an_overdue_job() {
    let series = |name: &str, replica: &str, time: f64| {
        let labels = format!(r#"lock="x",instance="{replica}""#);
        (
            format!("leasehold_job_{name}_timestamp_seconds{{{labels}}}"),
            time,
        )
    };
    let mut scrape = Scrape::from([
        series("overdue", "old", 600.0),
        series("overdue", "new", 1500.0),
    ]);
    scrape.extend(["old", "new"].map(|replica| series("last_success", replica, 0.0)));
    assert_alerts(&scrape, &scrape, &["JobOverdue"]);
    scrape.extend([series("last_success", "new", 900.0)]);
    assert_alerts(&scrape, &scrape, &[]);
}

#[tokio::test]
async fn a_loss_fires_its_alert_after_the_exporter_has_dropped_the_series() {
    isolated_async(async {
        let (metrics, mutex) = (record_metrics(), Client::memory().mutex("x"));
        let guard = mutex.lock().await.unwrap();
        metrics.drop_series();
        mutex.force_unlock().await.unwrap();
        guard.release().await.unwrap_err();
        let is_counted = async || metrics.value("leasehold_losses_total") > 0.0;
        eventually("the loss", is_counted).await;
        let up = |value| Scrape::from([("up".to_owned(), value)]);
        let mut after = metrics.scrape();
        after.extend(up(1.0));
        assert_alerts(&up(1.0), &after, &["LockLost"]);
        // After failed scrapes, the loss may be old.
        assert_alerts(&up(0.0), &after, &[]);
    })
    .await;
}
