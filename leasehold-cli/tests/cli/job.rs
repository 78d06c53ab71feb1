//! `leasehold job`, and the schedules, outcomes and retries of `run --once-per`.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::TcpListener;

use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{Port, Proxy, Server};
use serde_json::{Value, json};

use crate::support::{Fixture, Process, ProcessOutput, SHORT_TTL, SHORT_WAIT, alive, eventually};

/// A period that does not end during a test.
const ONCE: &[&str] = &["--once-per", "36000d"];
/// The same period, with one retry.
const TWICE: &[&str] = &["--once-per", "36000d", "--attempts", "2"];
const PERIOD_START: &str = "1970-01-01T00:00:00Z";
const PERIOD_END: &str = "2068-07-25T00:00:00Z";
const PERIOD_END_MS: u64 = 36_000 * DAY_SECS * 1000;
const DAY_SECS: u64 = 86_400;
/// Runs until the file `go` exists.
const UNTIL_GO: &str = "echo $$ > pid; until [ -e go ]; do sleep 0.02; done";

on_each_store![
    a_job_that_has_never_run_exits_with_1,
    the_json_follows_a_run_from_its_start_to_its_success,
    the_text_shows_the_claim_the_last_two_runs_and_the_last_success,
    max_age_requires_a_recent_success,
    a_reset_makes_the_period_due_again,
    status_shows_the_claim_and_keeps_its_exit_code,
    a_run_records_why_it_failed,
    only_a_command_that_has_run_uses_up_its_period,
    a_failed_run_is_repeated_until_one_succeeds,
    a_claimed_period_names_its_failed_run_and_how_to_repeat_it,
    ls_lists_jobs_with_their_last_runs,
    a_killed_runner_is_replaced_once_with_two_attempts,
    a_wait_ends_at_once_if_the_period_has_had_its_run,
    max_hold_terminates_a_hung_run,
    max_hold_also_limits_a_run_that_is_not_a_job,
    the_command_receives_its_period,
    a_quiet_daily_run_warns_near_the_start_of_a_period,
    a_quiet_run_warns_of_a_claim_far_ahead,
    a_quiet_run_warns_if_a_busy_lock_leaves_its_period_without_a_run,
    a_quiet_run_warns_of_a_name_that_shares_its_claim,
];

fn leasehold(fixture: &Fixture, line: &str) -> ProcessOutput {
    fixture.exec(&Vec::from_iter(line.split(' ')))
}

fn parse(result: &ProcessOutput) -> Value {
    serde_json::from_str(&result.stdout).unwrap_or_else(|error| panic!("{error}: {result:?}"))
}

/// Returns the output of `job job --json`.
fn record(fixture: &Fixture) -> Value {
    parse(&leasehold(fixture, "job job --json"))
}

/// Returns the attempt, the outcome and the exit code of a run.
fn summary(run: &Value) -> Value {
    json!([run["attempt"], run["outcome"], run["exit_code"]])
}

/// Runs `script` as the job, and checks the exit code.
#[track_caller]
fn assert_run(fixture: &Fixture, options: &[&str], script: &str, code: i32) -> ProcessOutput {
    let result = fixture.run(options, script).wait();
    assert_eq!(result.code, code, "{options:?} {script}: {result:?}");
    result
}

fn a_job_that_has_never_run_exits_with_1(fixture: &Fixture) {
    let text = leasehold(fixture, "job job");
    assert_eq!((text.code, text.stdout.as_str()), (1, "job: no claim\n"));
    let result = leasehold(fixture, "job job --json");
    let shown = parse(&result);
    let expected = json!({
        "name": "job",
        "now_ms": shown["now_ms"].as_u64().unwrap(),
        "claimed_until_ms": null,
        "last_run": null,
        "previous_run": null,
        "last_success": null,
    });
    assert_eq!((result.code, shown), (1, expected));
}

fn the_json_follows_a_run_from_its_start_to_its_success(fixture: &Fixture) {
    let before = record(fixture)["now_ms"].as_u64().unwrap();
    let run = fixture.run(ONCE, &format!("uname -n > host; {UNTIL_GO}"));
    let host = fixture.wait_for_file("host");
    let running = record(fixture);
    let started = running["last_run"]["started_ms"].as_u64().unwrap();
    let mut expected = json!({
        "period_start_ms": 0,
        "period_end_ms": PERIOD_END_MS,
        "attempt": 1,
        "host": host,
        "started_ms": started,
        "ended_ms": null,
        "outcome": "running",
        "exit_code": null,
        "message": null,
        "interrupted": false,
    });
    assert_eq!(running["last_run"], expected);
    assert_eq!(running["claimed_until_ms"], PERIOD_END_MS);
    assert_eq!(running["last_success"], Value::Null);

    fs::write(fixture.file("go"), "").unwrap();
    assert_eq!(run.wait().code, 0);
    let done = record(fixture);
    let ended = done["last_run"]["ended_ms"].as_u64().unwrap();
    assert!(before <= started && started < ended, "{before}: {done}");
    (expected["outcome"], expected["ended_ms"]) = ("succeeded".into(), ended.into());
    assert_eq!(done["last_run"], expected);
    assert_eq!(done["last_success"], expected);
    assert_eq!(done["previous_run"], Value::Null);
}

fn the_text_shows_the_claim_the_last_two_runs_and_the_last_success(fixture: &Fixture) {
    assert_run(fixture, TWICE, "exit 3", 3);
    assert_run(fixture, TWICE, "uname -n > host", 0);
    let (host, result) = (fixture.wait_for_file("host"), leasehold(fixture, "job job"));
    let lines = Vec::from_iter(result.stdout.lines());
    assert_eq!((result.code, lines.len()), (0, 4), "{result:?}");
    let claim = format!("job: claimed until {PERIOD_END} (in ");
    assert!(lines[0].starts_with(&claim), "{result:?}");
    for (line, (start, attempt)) in lines[1..].iter().zip([
        ("last run: succeeded", 2),
        ("previous run: failed with exit code 3", 1),
        ("last success: succeeded", 2),
    ]) {
        let start = format!("  {start} on {host}, started 2");
        let end = format!("Z, attempt {attempt} for the period from {PERIOD_START}");
        assert!(line.starts_with(&start) && line.ends_with(&end), "{line}");
        assert!(line.contains("Z, ended 2"), "{line}");
    }
}

fn max_age_requires_a_recent_success(fixture: &Fixture) {
    let check = |age: &str| leasehold(fixture, &format!("job job --max-age {age}"));
    assert_eq!(check("1h").code, 1);
    assert_run(fixture, TWICE, "false", 1);
    let failed = check("1h");
    assert_eq!(failed.code, 1, "{failed:?}");
    let message = "job \"job\" has not succeeded within 1h\n";
    assert!(failed.stderr.ends_with(message), "{failed:?}");
    assert_eq!(leasehold(fixture, "job job").code, 0);

    assert_run(fixture, TWICE, "true", 0);
    assert_eq!(check("1h").code, 0);
    eventually("the success to be too old", || check("50ms").code == 1);
    let stale = check("50ms --json");
    assert_eq!(stale.code, 1, "{stale:?}");
    assert_eq!(parse(&stale)["last_success"]["outcome"], "succeeded");
}

fn a_reset_makes_the_period_due_again(fixture: &Fixture) {
    assert_run(fixture, ONCE, "true", 0);
    assert_run(fixture, ONCE, "true", 75);
    for expected in ["job: reset\n", "job: had no claim\n"] {
        let result = leasehold(fixture, "job job reset");
        assert_eq!((result.code, result.stdout.as_str()), (0, expected));
    }
    assert_eq!(leasehold(fixture, "job job").stdout, "job: no claim\n");
    assert_run(fixture, ONCE, "true", 0);
    assert_eq!(record(fixture)["previous_run"], Value::Null);
}

fn status_shows_the_claim_and_keeps_its_exit_code(fixture: &Fixture) {
    let status = || leasehold(fixture, "status job --json");
    assert_eq!(parse(&status()), json!({ "name": "job", "held": false }));
    let run = fixture.run(ONCE, UNTIL_GO);
    fixture.wait_for_file("pid");
    let held = status();
    assert_eq!(held.code, 0, "{held:?}");
    assert_eq!(parse(&held)["last_run"]["outcome"], "running");

    fs::write(fixture.file("go"), "").unwrap();
    assert_eq!(run.wait().code, 0);
    let expected = json!({
        "name": "job",
        "held": false,
        "claimed_until_ms": PERIOD_END_MS,
        "last_run": record(fixture)["last_run"],
    });
    let free = status();
    assert_eq!((free.code, parse(&free)), (1, expected));
    let text = leasehold(fixture, "status job");
    let start = format!("job: free\n  job: claimed until {PERIOD_END} (in ");
    assert_eq!(text.code, 1, "{text:?}");
    assert!(text.stdout.starts_with(&start), "{text:?}");
}

fn only_a_command_that_has_run_uses_up_its_period(fixture: &Fixture) {
    fs::write(fixture.file("text"), "not a program").unwrap();
    for (program, code) in [("./missing", 127), ("./text", 126)] {
        let result = fixture.exec(&[&["run", "job"], ONCE, &["--", program]].concat());
        assert_eq!(result.code, code, "{result:?}");
        assert_eq!(
            summary(&record(fixture)["last_run"]),
            json!([1, "failed", code])
        );
        let shown = fixture.exec(&["job", "job"]).stdout;
        assert!(shown.starts_with("job: due until "), "{shown}");
    }
    assert_run(fixture, ONCE, "exit 127", 127);
    assert_run(fixture, ONCE, "touch ran", 75);
    assert!(!fixture.file("ran").exists());
}

fn a_run_records_why_it_failed(fixture: &Fixture) {
    let unlock = "\"$LEASEHOLD\" unlock job --force; exec sleep 60";
    let (killed, missing) = ("killed by signal 9", "cannot start the command");
    for (command, code, expected) in [
        (&["false"][..], 1, json!(["failed", 1, null])),
        (
            &["sh", "-c", "kill -9 $$"],
            137,
            json!(["failed", 137, killed]),
        ),
        (&["./missing"], 127, json!(["failed", 127, missing])),
        (&["sh", "-c", unlock], 76, json!(["lost", null, null])),
    ] {
        let result = fixture.exec(&[&["run", "job"], ONCE, SHORT_TTL, &["--"], command].concat());
        assert_eq!(result.code, code, "{result:?}");
        let shown = record(fixture);
        let run = &shown["last_run"];
        let ending = json!([run["outcome"], run["exit_code"], run["message"]]);
        assert_eq!((ending, &shown["last_success"]), (expected, &Value::Null));
        leasehold(fixture, "job job reset");
    }
}

fn a_failed_run_is_repeated_until_one_succeeds(fixture: &Fixture) {
    let options = [ONCE, &["--attempts", "4"]].concat();
    assert_run(fixture, &options, "exit 3", 3);
    assert_run(fixture, ONCE, "true", 75);
    assert_run(fixture, &options, "exit 4", 4);
    assert_run(fixture, TWICE, "true", 75);
    assert_run(fixture, &options, "true", 0);
    assert_run(fixture, &options, "true", 75);
    let shown = record(fixture);
    assert_eq!(summary(&shown["previous_run"]), json!([2, "failed", 4]));
    assert_eq!(summary(&shown["last_run"]), json!([3, "succeeded", null]));
}

fn a_claimed_period_names_its_failed_run_and_how_to_repeat_it(fixture: &Fixture) {
    assert_run(fixture, ONCE, "exit 3", 3);
    let other = assert_run(fixture, &["--once-per", "36001d"], "true", 75);
    assert!(!other.stderr.contains("--attempts"), "{other:?}");
    let delayed = [TWICE, &["--retry-delay", "1h", "--wait", "10m"]].concat();
    for (options, fix) in [
        (ONCE, "with --attempts 2"),
        (&delayed, "without --retry-delay"),
    ] {
        let stderr = assert_run(fixture, options, "true", 75).stderr;
        assert!(
            stderr.contains("failed with exit code 3") && stderr.contains(fix),
            "{stderr}"
        );
    }
    assert_run(fixture, TWICE, "true", 0);
}

#[test]
fn only_a_signal_makes_the_interrupted_code_resume_a_run() {
    let fixture = &Fixture::redis();
    let options = [ONCE, &["--interrupted-code", "9", "--wait", "1h"]].concat();
    let mut first = fixture.run(&options, &format!("trap 'exit 9' TERM; {UNTIL_GO}"));
    fixture.wait_for_file("pid");
    let standby = fixture.run(&options, "exit 9");
    eventually("the standby to subscribe", || {
        fixture
            .server()
            .command("PUBSUB CHANNELS")
            .contains("{job}")
    });
    first.signal("TERM");
    assert_eq!([first.wait().code, standby.wait().code], [9, 9]);
    let record = record(fixture);
    assert_eq!(
        summary(&record["previous_run"]),
        json!([1, "interrupted", null])
    );
    assert_eq!(record["previous_run"]["interrupted"], true);
    assert_eq!(summary(&record["last_run"]), json!([1, "failed", 9]));
    assert_run(fixture, &options, "true", 75);
}

#[test]
fn the_period_of_an_interrupted_run_is_shown_as_due_until_it_is_resumed() {
    let fixture = &Fixture::redis();
    let options = [ONCE, &["--interrupted-code", "9"]].concat();
    let mut run = fixture.run(&options, &format!("trap 'exit 9' TERM; {UNTIL_GO}"));
    fixture.wait_for_file("pid");
    run.signal("TERM");
    assert_eq!(run.wait().code, 9);
    for state in ["job: due until ", "job: claimed until "] {
        let shown = fixture.exec(&["job", "job"]).stdout;
        assert!(shown.starts_with(state), "{shown}");
        let code = if state.contains("due") { 0 } else { 75 };
        assert_run(fixture, &options, "true", code);
    }
}

#[test]
fn a_signal_during_an_outage_does_not_wait_for_the_lease() {
    let fixture = Fixture::redis();
    let mut run = fixture.run(&[TWICE, &["--ttl", "1h"]].concat(), UNTIL_GO);
    fixture.wait_for_file("pid");
    fixture.server().signal("KILL");
    run.signal("TERM");
    let result = run.wait();
    assert_eq!(result.code, 143);
    assert!(
        result.stderr.contains("may count as abandoned"),
        "{result:?}"
    );
}

fn ls_lists_jobs_with_their_last_runs(fixture: &Fixture) {
    assert_run(fixture, ONCE, "exit 3", 3);
    leasehold(
        fixture,
        "run --prefix app: --cron @yearly --tz UTC other -- true",
    );
    let all = leasehold(fixture, "ls --jobs").stdout;
    let rows = Vec::from_iter(all.lines().map(|line| line.split(" on ").next().unwrap()));
    assert_eq!(
        rows,
        ["app:other: succeeded", "job: failed with exit code 3"]
    );
    let prefixed = parse(&leasehold(fixture, "ls --jobs --json --prefix app:"));
    assert_eq!(
        json!([prefixed[0]["name"], prefixed[1]]),
        json!(["other", null])
    );
    assert_eq!(prefixed[0]["last_run"]["outcome"], "succeeded");
}

fn a_killed_runner_is_replaced_once_with_two_attempts(fixture: &Fixture) {
    let options = [TWICE, SHORT_TTL].concat();
    let mut first = fixture.run(&options, "echo $$ > pid; exec sleep 60");
    let command = fixture.wait_for_file("pid");
    assert_run(fixture, &options, "echo early >> log", 75);
    first.signal("KILL");
    eventually("the run to count as abandoned", || {
        record(fixture)["last_run"]["outcome"] == "abandoned"
    });
    assert!(!alive(&command));

    // The retry fails too, so only the limit prevents a third run.
    let runs = [(); 3].map(|()| fixture.run(&options, "echo retry >> log; exit 3"));
    let mut codes = runs.map(|run| run.wait().code);
    codes.sort_unstable();
    assert_eq!(codes, [3, 75, 75]);
    assert_run(fixture, &options, "echo third >> log", 75);
    assert_eq!(fixture.wait_for_file("log"), "retry");
    let shown = record(fixture);
    assert_eq!(
        summary(&shown["previous_run"]),
        json!([1, "abandoned", null])
    );
    assert_eq!(summary(&shown["last_run"]), json!([2, "failed", 3]));
    let text = leasehold(fixture, "job job").stdout;
    assert!(text.contains("\n  previous run: abandoned on "), "{text}");
}

#[test]
fn a_claim_without_a_record_is_shown_but_never_retried() {
    let fixture = Fixture::redis();
    let claim = format!("SET {{job}}:leasehold_job {PERIOD_END_MS}");
    assert_eq!(fixture.server().command(&claim), "+OK\r\n");
    assert_run(&fixture, TWICE, "true", 75);
    let shown = leasehold(&fixture, "job job");
    assert_eq!(shown.code, 0, "{shown:?}");
    assert!(
        shown.stdout.ends_with("; its run is not recorded\n"),
        "{shown:?}"
    );
}

fn a_wait_ends_at_once_if_the_period_has_had_its_run(fixture: &Fixture) {
    let options = [TWICE, &["--wait", "1h"]].concat();
    assert_run(fixture, &options, "true", 0);
    assert_run(fixture, &options, "true", 75);
}

#[test]
fn a_standby_repeats_a_run_only_if_it_fails() {
    for (first_code, standby_code, output) in [(3, 0, "ran\n"), (0, 75, "")] {
        let fixture = Fixture::redis();
        let first = fixture.run(TWICE, &format!("{UNTIL_GO}; exit {first_code}"));
        fixture.wait_for_file("pid");
        let standby = fixture.run(&[TWICE, &["--wait", "1h"]].concat(), "echo ran");
        eventually("the standby to subscribe", || {
            fixture
                .server()
                .command("PUBSUB CHANNELS")
                .contains("{job}")
        });
        fs::write(fixture.file("go"), "").unwrap();
        assert_eq!(first.wait().code, first_code);
        let result = standby.wait();
        let actual = (result.code, result.stdout.as_str());
        assert_eq!(actual, (standby_code, output), "{result:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_outlasts_a_server_that_is_down_at_startup() {
    let (fixture, mut server) = (Fixture::local(), Server::start().await);
    let url = server.url();
    server.kill();
    let options = [ONCE, &["--url", &url, "--wait"]].concat();
    assert_run(
        &fixture,
        &[&options[..], &[SHORT_WAIT]].concat(),
        "true",
        69,
    );
    let args = [&["run", "job"], &options[..], &["1h", "--", "echo", "ran"]].concat();
    let log = File::create(fixture.file("log")).unwrap();
    let run = Process::spawn(fixture.leasehold(&args).stderr(log));
    fixture.wait_for_text("log", "retrying for");
    server.restart().await;
    let result = run.wait();
    assert_eq!((result.code, result.stdout.as_str()), (0, "ran\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_outlasts_a_server_restart() {
    let (fixture, mut server) = (Fixture::local(), Server::start().await);
    let url = server.url();
    // The server does not persist this hold, so the restart frees the lock.
    let held = leasehold(&fixture, &format!("--url {url} acquire job --lease 1h"));
    assert_eq!(held.code, 0, "{held:?}");
    let run = fixture.run(
        &[ONCE, &["--url", &url, "--wait", "1h"]].concat(),
        "echo ran",
    );
    leasehold_test::eventually("the run to subscribe", async || {
        server
            .channels()
            .await
            .iter()
            .any(|name| name.contains("{job}"))
    })
    .await;
    server.restart().await;
    let result = run.wait();
    assert_eq!(
        (result.code, result.stdout.as_str()),
        (0, "ran\n"),
        "{result:?}"
    );
    let shown = parse(&leasehold(&fixture, &format!("--url {url} job job --json")));
    assert_eq!(summary(&shown["last_run"]), json!([1, "succeeded", null]));
}

fn max_hold_terminates_a_hung_run(fixture: &Fixture) {
    let limit = ["-q", "-E", "0", "--grace", "100ms", "--max-hold"];
    let options = |time| [TWICE, &limit, &[time]].concat();
    let result = assert_run(
        fixture,
        &options("300ms"),
        "trap '' TERM; exec sleep 600",
        76,
    );
    assert!(
        result.stderr.contains("longer than --max-hold"),
        "{result:?}"
    );
    assert!(fixture.is_free("job"));
    let run = &record(fixture)["last_run"];
    assert_eq!(summary(run), json!([1, "failed", null]));
    assert_eq!(run["message"], "ran longer than --max-hold");
    let retry = assert_run(fixture, &options("1h"), "echo ran", 0);
    assert_eq!(
        (retry.stdout.as_str(), retry.stderr.as_str()),
        ("ran\n", "")
    );
}

fn max_hold_also_limits_a_run_that_is_not_a_job(fixture: &Fixture) {
    assert_run(fixture, &["--max-hold", "100ms"], "exec sleep 600", 76);
    assert!(fixture.is_free("job"));
}

fn the_command_receives_its_period(fixture: &Fixture) {
    let script = "echo $LEASEHOLD_PERIOD_START $LEASEHOLD_PERIOD_END";
    assert_eq!(assert_run(fixture, &[], script, 0).stdout, "\n");
    let fixed = assert_run(fixture, ONCE, script, 0).stdout;
    assert_eq!(fixed, format!("{PERIOD_START} {PERIOD_END}\n"));
    for (options, ending) in [
        ("--once-per 1d --offset 2h", "T02:00:00Z"),
        ("--once-per 1d --tz Asia/Kathmandu", "T18:15:00Z"),
        (
            "--once-per 1w --tz Asia/Kathmandu --offset 6h",
            "T00:15:00Z",
        ),
        ("--once-per 1month", "-01T00:00:00Z"),
        ("--once-per 1y", "-01-01T00:00:00Z"),
    ] {
        leasehold(fixture, "job job reset");
        let period = assert_run(fixture, &Vec::from_iter(options.split(' ')), script, 0).stdout;
        let (start, end) = period.trim().split_once(' ').unwrap();
        let is_aligned = start.ends_with(ending) && end.ends_with(ending);
        assert!(is_aligned && start < end, "{options}: {period}");
    }
}

fn a_quiet_daily_run_warns_near_the_start_of_a_period(fixture: &Fixture) {
    let now = record(fixture)["now_ms"].as_u64().unwrap() / 1000;
    // Runs a daily job whose period started `minutes` ago. Returns `true` if it warns.
    let warns = |minutes: u64, options: &[&str], code| {
        let offset = format!("{}s", (now - minutes * 60) % DAY_SECS);
        let daily = ["-q", "--once-per", "1d", "--offset", &offset];
        let stderr = assert_run(fixture, &[&daily, options].concat(), "true", code).stderr;
        let has_warning = stderr.contains("warning: ") && stderr.contains("use --cron");
        assert_eq!(stderr.lines().count(), usize::from(has_warning), "{stderr}");
        has_warning
    };
    for (minutes, options, expected) in [
        (5, &[][..], true),
        (65, &[], false),
        (22 * 60 + 30, &[], false),
        (5, &["--tz", "UTC"], false),
        (23 * 60 + 5, &[], true),
    ] {
        leasehold(fixture, "job job reset");
        assert_eq!(
            warns(minutes, options, 0),
            expected,
            "{minutes} {options:?}"
        );
    }
    // A clock change moves a run from 00:05 to 23:05, where it is skipped.
    assert!(warns(23 * 60 + 5, &[], 75));
}

fn a_quiet_run_warns_of_a_claim_far_ahead(fixture: &Fixture) {
    assert_run(fixture, ONCE, "true", 0);
    let hourly = ["-q", "-E", "0", "--once-per", "1h"];
    let skipped = assert_run(fixture, &hourly, "echo ran", 0);
    assert_eq!(skipped.stdout, "");
    for text in [
        "warning: job \"job\" is not due",
        "`leasehold job NAME reset`",
    ] {
        assert!(skipped.stderr.contains(text), "{skipped:?}");
    }
    leasehold(fixture, "job job reset");
    let ran = assert_run(fixture, &hourly, "echo ran", 0);
    assert_eq!((ran.stdout.as_str(), ran.stderr.as_str()), ("ran\n", ""));
}

fn a_quiet_run_warns_if_a_busy_lock_leaves_its_period_without_a_run(fixture: &Fixture) {
    assert_eq!(leasehold(fixture, "acquire job --lease 1h").code, 0);
    let skipped = assert_run(fixture, &[ONCE, &["-q", "-E", "0"]].concat(), "false", 0);
    let warning = "warning: job \"job\" may have no run in this period";
    assert!(skipped.stderr.contains(warning), "{skipped:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_run_warns_if_a_signal_interrupts_its_claim() {
    let (fixture, server) = (Fixture::local(), Server::start().await);
    let proxy = Proxy::start(server.port()).await;
    let claim = Trigger::script("job_claim");
    let claim = proxy.inject(claim, Point::AfterExecution, Action::Stall);
    let (url, log) = (proxy.url(), File::create(fixture.file("log")).unwrap());
    let args = [&["run", "-q", "--url", &url], ONCE, &["job", "--", "true"]].concat();
    let mut run = Process::spawn(fixture.leasehold(&args).stderr(log));
    claim.fired().await;
    run.signal("TERM");
    fixture.wait_for_text("log", "while it claimed its period");
    claim.resume();
    assert_eq!(run.wait().code, 143);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_during_the_claim_of_a_standby_keeps_the_run_interrupted() {
    let (fixture, server) = (Fixture::local(), Server::start().await);
    let proxy = Proxy::start(server.port()).await;
    let start = |url: &str, script| {
        let options = [
            "run",
            "--url",
            url,
            "--wait",
            "1h",
            "--interrupted-code",
            "143",
        ];
        let args = [&options, ONCE, &["job", "-c", script]].concat();
        let log = File::create(fixture.file("log")).unwrap();
        Process::spawn(fixture.leasehold(&args).stderr(log))
    };
    let mut runner = start(&server.url(), "echo > started; exec sleep 600");
    fixture.wait_for_file("started");
    let claim = proxy.inject(
        Trigger::script("job_claim"),
        Point::AfterExecution,
        Action::Stall,
    );
    let mut standby = start(&proxy.url(), "true");
    runner.signal("TERM");
    claim.fired().await;
    standby.signal("TERM");
    fixture.wait_for_text("log", "did not start here");
    claim.resume();
    assert_eq!((runner.wait().code, standby.wait().code), (143, 143));
    assert_eq!(start(&server.url(), "exit 7").wait().code, 7);
}

/// Sends TERM while request `number` of a run is stalled. Returns `false` if it has fewer requests.
async fn terminate_at_request(server: &Server, number: usize, point: Point) -> bool {
    let (fixture, proxy) = (Fixture::local(), Proxy::start(server.port()).await);
    let () = server.query(&["FLUSHALL"]).await;
    let start = |url: &str, log| {
        let args = [
            &["run", "-q", "--url", url],
            ONCE,
            &["job", "-c", "echo >> runs"],
        ]
        .concat();
        Process::spawn(
            fixture
                .leasehold(&args)
                .stderr(File::create(fixture.file(log)).unwrap()),
        )
    };
    let read = |name| fs::read_to_string(fixture.file(name)).unwrap_or_default();
    // The client record is written beside the run, so a stall there would not hold the run up.
    let is_awaited = |request: &[String]| request.iter().any(|word| word.contains("job"));
    let stall = proxy.inject(
        Trigger::matching(is_awaited).nth(number),
        point,
        Action::Stall,
    );
    let mut run = start(&proxy.url(), "log");
    let pid = run.pid();
    eventually("the request", || stall.has_fired() || !alive(&pid));
    if stall.has_fired() {
        run.signal("TERM");
        eventually("a run or its reason", || {
            !read("runs").is_empty() || read("log").contains("did not start here")
        });
        stall.resume();
    }
    run.wait();
    start(&server.url(), "next").wait();
    assert_eq!(read("runs"), "\n", "{number} {point:?}: {}", read("log"));
    stall.has_fired()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_period_runs_once_after_a_signal_at_any_request() {
    let server = Server::start().await;
    for point in [Point::BeforeExecution, Point::AfterExecution] {
        let mut number = 1;
        while terminate_at_request(&server, number, point).await {
            number += 1;
        }
        assert!(number > 5);
    }
}

fn a_quiet_run_warns_of_a_name_that_shares_its_claim(fixture: &Fixture) {
    let run = |name| leasehold(fixture, &format!("run -q --once-per 36000d {name} -- true"));
    let tagged = run("{x}");
    assert_eq!(
        (tagged.code, tagged.stderr.lines().count()),
        (0, 1),
        "{tagged:?}"
    );
    assert!(
        tagged.stderr.contains(r#"the names "{x}" and "x" "#),
        "{tagged:?}"
    );
    let (bare, other) = (run("x"), run("{x}:y"));
    assert_eq!((bare.code, other.code, other.stderr.as_str()), (64, 0, ""));
    assert!(
        bare.stderr.contains(r#"the names "x" and "{x}" "#),
        "{bare:?}"
    );
    assert_eq!(
        parse(&leasehold(fixture, "job x --json"))["last_run"],
        Value::Null
    );
}

#[test]
fn a_job_runs_and_warns_if_an_acl_denies_only_its_run_record() {
    let fixture = Fixture::redis();
    // An ACL cannot exclude a pattern, so this allows every key with another last character.
    let acl = fixture
        .server()
        .command("ACL SETUSER default resetkeys ~*[^s]");
    assert_eq!(acl, "+OK\r\n");
    let options = [TWICE, &["-q"]].concat();
    for (code, output) in [(3, "ran\n"), (75, "")] {
        let result = assert_run(&fixture, &options, "echo ran; exit 3", code);
        assert_eq!(result.stdout, output);
        for text in [
            "warning: job \"job\" records no outcomes",
            "{job}:leasehold_runs",
        ] {
            assert!(result.stderr.contains(text), "{result:?}");
        }
    }
    for line in ["job job", "job job --max-age 1h", "job job reset"] {
        let result = leasehold(&fixture, line);
        assert_eq!(
            (result.code, result.stdout.as_str()),
            (77, ""),
            "{line}: {result:?}"
        );
    }
    let status = leasehold(&fixture, "status job");
    let start = format!("job: free\n  job: claimed until {PERIOD_END}; cannot read its runs: ");
    assert_eq!(status.code, 1, "{status:?}");
    assert!(status.stdout.starts_with(&start), "{status:?}");
    let shown = parse(&leasehold(&fixture, "status job --json"));
    assert_eq!(shown["claimed_until_ms"], PERIOD_END_MS);
}

#[test]
fn invalid_input_exits_with_64_before_any_request() {
    let (fixture, other) = (Fixture::local(), Port::reserve());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("--url redis://{}", listener.local_addr().unwrap());
    let red_lock = format!("--url redis://127.0.0.1:{} job j", other.number());
    for (line, cause) in [
        ("run --tz UTC", "--once-per"),
        ("run --offset 1h", "--once-per"),
        ("run --attempts 2", "--once-per"),
        ("run --once-per 1d --attempts 0", "--attempts"),
        ("run --once-per 1d --tz London", "\"London\" is unknown"),
        ("run --once-per 1h --tz Europe/London", "whole days"),
        ("run --once-per 36h --tz Asia/Tokyo", "whole days"),
        ("run --once-per 0.5y --tz Asia/Tokyo", "whole days"),
        ("run --once-per 0d --tz UTC", "--once-per"),
        ("run --once-per 0months", "--once-per"),
        ("run --once-per 1h --offset 1h", "--offset"),
        ("run --once-per 1d --tz UTC --offset 1d", "--offset"),
        ("run --once-per 1month --offset 28d", "--offset"),
        ("run --once-per 3months --offset 2months80d", "--offset"),
        ("run --once-per 3months --offset 3months", "--offset"),
        ("run --cron @daily", "--tz"),
        ("run --cron @daily --tz UTC --once-per 1d", "--once-per"),
        ("run --cron @daily --tz UTC --offset 1h", "--offset"),
        ("run --cron @daily --tz UTC --lease 1h", "--lease"),
        ("run --cron @every\t1h --tz UTC", "use --once-per"),
        ("run --once-per 1d --wait 1s -n", "--wait"),
        ("run --max-hold 0", "--max-hold"),
        ("job j reset --json", "--json"),
        ("job j reset --max-age 1h", "--max-age"),
        ("job j --max-age soon", "--max-age"),
        ("job j clear", "reset"),
        ("job {}", "name"),
        (&red_lock, "2 URLs"),
    ] {
        let command = if line.starts_with("run") {
            " j -- true"
        } else {
            ""
        };
        let result = leasehold(&fixture, &format!("{url} {line}{command}"));
        assert_eq!(result.code, 64, "{line}: {result:?}");
        assert!(result.stderr.contains(cause), "{line}: {result:?}");
        let connection = listener.accept().map(drop).map_err(|error| error.kind());
        assert_eq!(connection, Err(ErrorKind::WouldBlock), "{line}");
    }
}
