//! Jobs that 0.1.1 and this version share.

use leasehold::{Calendar, Client, RunOutcome};

use crate::hosts::Hosts;
use crate::hosts::Version::{New, Old};
use crate::schedulers::{DAY, firings, instant};

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_in_months_runs_each_quarter_once_as_soon_as_one_host_is_upgraded() {
    let options = ["--once-per", "3months", "--offset", "1month", "--tz", "UTC"];
    let times = firings("cron", "5 0 1 2-12/3 *", "UTC");
    for versions in [[New, New], [Old, New], [New, Old]] {
        for upgrade in 1..=4 {
            let hosts = Hosts::start().await;
            hosts.set_clock(times[upgrade - 1]).await;
            hosts.run(Old, &options);
            for &time in &times[upgrade..] {
                hosts.set_clock(time).await;
                let runs = versions
                    .map(|version| hosts.run(version, &options).stdout)
                    .concat();
                assert_eq!(runs.lines().count(), 1, "{versions:?} at {}", instant(time));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_and_an_empty_run_prevent_an_extra_run_of_a_job_that_starts_daily() {
    let options = ["--once-per", "3months", "--offset", "1month", "--tz", "UTC"];
    let quarters = firings("cron", "0 12 1 2-12/3 *", "UTC");
    for (has_step, expected) in [(false, 2), (true, 1)] {
        let hosts = Hosts::start().await;
        hosts.set_clock(quarters[2] - DAY).await;
        hosts.run(Old, &options);
        hosts.set_clock(quarters[2] + 20 * DAY).await;
        if has_step {
            hosts
                .fixture
                .exec(&["job", "--url", &hosts.server.url(), "job", "reset"]);
            hosts.run(New, &options);
        }
        let mut runs = String::new();
        for day in -3..3 {
            hosts.set_clock(quarters[3] + day * DAY).await;
            runs += &hosts.run(New, &options).stdout;
        }
        assert_eq!(runs.lines().count(), expected, "{runs}");
    }
}

#[tokio::test]
async fn only_an_old_replica_runs_on_the_extra_days_of_its_reading() {
    for expression in ["0 0 */2 * 1", "0 0 1-7 * */7"] {
        let hosts = Hosts::start().await;
        let [mut old, mut new] = [Old, New].map(|it| hosts.replica(it, expression, "UTC"));
        let due = firings("cron", expression, "UTC");
        for (day, time) in firings("cron", "0 0 * * *", "UTC").into_iter().enumerate() {
            hosts.set_clock(time).await;
            // An upgrade and a rollback, and then both versions in either order.
            let (old_runs, new_runs) = match day {
                0..50 | 200..300 => (old.try_run().await, 0),
                50..200 => (0, new.try_run().await),
                _ if day % 3 == 0 => (old.try_run().await, new.try_run().await),
                _ => {
                    let first = new.try_run().await;
                    (old.try_run().await, first)
                }
            };
            if due.contains(&time) {
                assert_eq!(old_runs + new_runs, 1, "{expression} on day {day}");
            } else {
                assert_eq!(new_runs, 0, "{expression} on day {day}");
            }
        }
    }
}

#[tokio::test]
async fn both_versions_agree_on_an_expression_that_is_rewritten_as_the_changelog_says() {
    for (rewritten, scheduler) in [("0 0 */2 * +1", "cron"), ("0 0 1-31/2 * 1", "kubernetes")] {
        let hosts = Hosts::start().await;
        let mut replicas = [Old, New].map(|it| hosts.replica(it, rewritten, "UTC"));
        let due = firings(scheduler, "0 0 */2 * 1", "UTC");
        let days = firings("cron", "0 0 * * *", "UTC").into_iter();
        for (day, time) in days.skip_while(|time| *time < due[0]).take(100).enumerate() {
            hosts.set_clock(time).await;
            let runs = replicas[day / 3 % 2].try_run().await;
            assert_eq!(
                runs,
                usize::from(due.contains(&time)),
                "{rewritten} on day {day}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_version_takes_an_interrupted_run_for_a_failed_attempt() {
    let hosts = Hosts::start().await;
    let client = Client::connect(&hosts.server.url()).await.unwrap();
    let job = client.calendar_job("job", Calendar::days(36_000, "UTC").unwrap());
    let (run, guard) = job.try_start().await.unwrap().unwrap();
    run.finish(RunOutcome::Interrupted).await.unwrap();
    guard.release().await.unwrap();
    for (attempts, runs) in [("1", 0), ("2", 1)] {
        let result = hosts.run(Old, &["--once-per", "36000d", "--attempts", attempts]);
        assert_eq!(result.stdout.lines().count(), runs, "{result:?}");
    }
}
