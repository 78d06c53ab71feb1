//! The subcommands on a RedLock of independent servers.

use std::fs::{self, File};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use crate::pty::{INTERRUPT, Terminal};
use crate::support::{Fixture, Process, ProcessOutput, SHORT_WAIT, eventually};
use leasehold_test::proxy::{Action, Point, Trigger};
use leasehold_test::{DURABLE, Proxy, Server};
use serde_json::{Value, json};

/// Keeps new servers that are not durable out of the quorum for the whole test.
const NEVER_COUNT: &str = "--longest-lease=1h";
const RECENT: &str = "started recently and may have lost locks; counts toward the quorum in";
const REFUSED: &str = "Connection refused";
/// The state of a paused server, before or after the connect timeout.
const HUNG: &str = "timed out|within 3s";

/// Returns a `leasehold` command with one `--url` per server.
fn command(fixture: &Fixture, servers: &[Server], args: &[&str]) -> Command {
    let mut command = fixture.leasehold(&[]);
    for server in servers {
        command.args(["--url", &server.url()]);
    }
    command.args(args);
    command
}

fn leasehold(servers: &[Server], args: &[&str]) -> ProcessOutput {
    Process::spawn(&mut command(&Fixture::local(), servers, args)).wait()
}

/// Runs `leasehold`, and checks its exit code.
#[track_caller]
fn expect(servers: &[Server], args: &[&str], code: i32) -> ProcessOutput {
    let output = leasehold(servers, args);
    assert_eq!(output.code, code, "{args:?}: {output:?}");
    output
}

/// Starts `leasehold` with its stderr in the fixture's file `log`.
fn start_logged(fixture: &Fixture, servers: &[Server], args: &[&str]) -> Process {
    let log = File::create(fixture.file("log")).expect("cannot create a file");
    Process::spawn(command(fixture, servers, args).stderr(log))
}

/// Starts a `run` that holds `x` until it is dropped, and waits until every server has the key.
fn hold(fixture: &Fixture, servers: &[Server], format: &[&str]) -> Process {
    let run = [
        &["run", "--label=backup"],
        format,
        &["x", "--", "sleep", "600"],
    ]
    .concat();
    let holder = Process::spawn(&mut command(fixture, servers, &run));
    let status = [&["status", "x"], format].concat();
    eventually("the lock on every server", || {
        let text = leasehold(servers, &status).stdout;
        text.matches("held by backup").count() == servers.len()
    });
    holder
}

async fn start_servers(count: usize, options: &[&str]) -> Vec<Server> {
    let mut servers = vec![];
    for _ in 0..count {
        servers.push(Server::start_with(options).await);
    }
    servers
}

async fn start_three_servers() -> Vec<Server> {
    start_servers(3, &DURABLE).await
}

fn address(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port())
}

/// Checks that `text` has one line for each server, and that it contains the expected state.
/// `|` separates alternatives.
#[track_caller]
fn assert_states(text: &str, servers: &[Server], states: &[&str]) {
    assert_eq!(servers.len(), states.len());
    for (server, state) in servers.iter().zip(states) {
        let prefix = format!(" {}: ", address(server));
        let lines: Vec<_> = text.lines().filter(|line| line.contains(&prefix)).collect();
        assert!(
            matches!(lines[..], [line] if state.split('|').any(|text| line.contains(text))),
            "{prefix}{state}: {text}"
        );
    }
}

/// Returns the last error in `stderr`, without an earlier announcement of the wait.
#[track_caller]
fn no_quorum(output: &ProcessOutput) -> &str {
    let start = output.stderr.find("no quorum");
    &output.stderr[start.expect("no quorum error")..]
}

fn status_json(servers: &[Server], args: &[&str], code: i32) -> Value {
    let output = expect(servers, &[&["status", "--json", "x"], args].concat(), code);
    serde_json::from_str(&output.stdout).expect("invalid JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn run_tolerates_the_failure_of_one_of_three_servers() {
    let mut servers = start_three_servers().await;
    let run = ["run", "--fenced", "x", "--"];
    let inner = "echo $LEASEHOLD_TOKEN; $LEASEHOLD run -n x -- true; echo $?";
    let shell = ["sh", "-c", inner];
    for _ in 0..2 {
        // The nested `leasehold` inherits the same servers through its environment.
        let output = leasehold(&servers, &[&run[..], &shell].concat());
        assert_eq!(output.code, 0, "{output:?}");
        let text = output.stdout;
        let lines: Vec<_> = text.lines().collect();
        assert!(lines[0].parse::<u64>().unwrap() > 1 << 50, "{text}");
        assert_eq!(lines[1], "75", "{text}");
        servers[1].kill();
    }
    servers[2].kill();
    let output = leasehold(&servers, &["run", "-n", "x", "--", "true"]);
    assert_eq!(output.code, 69, "{output:?}");
    let text = output.stderr;
    assert_eq!(text.lines().count(), 4, "{text}");
    assert_states(&text, &servers, &["granted", REFUSED, REFUSED]);
}

#[tokio::test(flavor = "multi_thread")]
async fn single_server_features_reject_several_urls() {
    let servers = start_three_servers().await;
    for args in [
        &["ls"][..],
        &["semaphore", "x", "wait"],
        &[
            "release",
            "x",
            "--hold",
            "00000000-0000-4000-8000-000000000000:1",
        ],
        &["acquire", "x", "--lease", "5s"],
        &["run", "x", "y", "--", "true"],
        &["run", "--kind", "read", "x", "--", "true"],
    ] {
        let output = leasehold(&servers, args);
        assert_eq!(output.code, 64, "{args:?}: {output:?}");
        assert!(output.stderr.contains(" URLs"), "{args:?}: {output:?}");
    }
    let output = leasehold(&servers, &["doctor"]);
    assert_eq!(output.stderr, "");
    let text = output.stdout;
    for server in &servers {
        assert!(text.contains(&server.port().to_string()), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_has_one_accurate_line_per_server() {
    let mut servers = start_servers(5, &[]).await;
    servers[0].kill();
    servers[1].pause();
    let states = [REFUSED, HUNG, RECENT, RECENT, RECENT];
    for args in [
        &["run", NEVER_COUNT, "-n", "x", "--", "true"][..],
        &["run", NEVER_COUNT, "-w", SHORT_WAIT, "x", "--", "true"],
        &["wait", NEVER_COUNT, "-w", SHORT_WAIT, "x"],
    ] {
        let output = expect(&servers, args, 69);
        assert_states(no_quorum(&output), &servers, &states);
        assert!(output.stderr.contains("--longest-lease"), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_servers_are_reported_as_recently_started() {
    let servers = start_servers(3, &[]).await;
    let output = expect(&servers, &["run", NEVER_COUNT, "-n", "x", "--", "true"], 69);
    assert_states(&output.stderr, &servers, &[RECENT; 3]);
    let output = expect(&servers, &["doctor", NEVER_COUNT], 1);
    assert_states(&output.stderr, &servers, &[RECENT; 3]);
    // They may have lost the key of a holder that is still working.
    let output = expect(&servers, &["status", NEVER_COUNT, "x"], 69);
    assert!(output.stdout.starts_with("x: unknown"), "{output:?}");
    assert_states(&output.stdout, &servers, &[RECENT; 3]);
    let status = status_json(&servers, &[NEVER_COUNT], 69);
    assert_eq!(status["held"], Value::Null);
    assert_eq!(status["servers"][0]["state"], "recently_started");
    assert!(status["servers"][0]["counts_in_ms"].as_u64().unwrap() > 3_000_000);
    expect(&servers, &["wait", "--longest-lease=1s", "x"], 0);
    let output = expect(&servers, &["run", "--ttl=1m", "x", "--", "true"], 64);
    assert!(output.stderr.contains("--longest-lease"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_unreachable_servers_is_announced_once_without_a_terminal() {
    let mut servers = start_three_servers().await;
    for args in [&["run", "x", "--", "true"][..], &["wait", "x"]] {
        let fixture = Fixture::local();
        servers[1].kill();
        servers[2].kill();
        let waiter = start_logged(&fixture, &servers, args);
        fixture.wait_for_text("log", &address(&servers[2]));
        servers[1].restart().await;
        assert_eq!(waiter.wait().code, 0);
        let log = fs::read_to_string(fixture.file("log")).unwrap();
        let first = "leasehold: waiting for lock \"x\" for up to 30s: free on 1 and held on 0 of 3";
        assert!(log.starts_with(first), "{log}");
        assert_states(&log, &servers, &["free", REFUSED, REFUSED]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_servers_that_reject_writes_is_announced() {
    let (fixture, servers) = (Fixture::local(), start_three_servers().await);
    for server in &servers {
        let limit = ["CONFIG", "SET", "maxmemory", "1"];
        server.query::<()>(&limit).await;
    }
    let _waiter = start_logged(&fixture, &servers, &["run", "x", "--", "true"]);
    fixture.wait_for_text("log", "waiting for lock \"x\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_shows_the_server_or_holder_that_run_waits_for() {
    let fixture = Fixture::local();
    let open = |servers: &[Server]| {
        let urls: Vec<_> = servers.iter().map(Server::url).collect();
        let urls = urls.join(" --url ");
        let run = format!("exec $LEASEHOLD run {NEVER_COUNT} --url {urls} x -- true");
        Terminal::open(&fixture, &run)
    };
    let new = start_servers(3, &[]).await;
    let mut terminal = open(&new);
    assert_states(
        &terminal.wait_for_text("waiting for x: "),
        &new,
        &["--longest-lease"; 3],
    );
    terminal.wait_for_text(&format!("{} restarted, counts in ", address(&new[0])));
    terminal.send_keys(INTERRUPT);
    terminal.wait();

    let servers = start_three_servers().await;
    let _holder = hold(&fixture, &servers, &[]);
    let mut terminal = open(&servers);
    let screen = terminal.wait_for_text("waiting for x: held by backup");
    assert!(!screen.contains("leasehold:"), "{screen}");
    terminal.send_keys(INTERRUPT);
    terminal.wait();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_wait_and_unlock_tolerate_a_minority_of_failed_servers() {
    for (format, kind) in [(&[][..], "mutex"), (&["--plain"], "plain")] {
        let (fixture, mut servers) = (Fixture::local(), start_three_servers().await);
        let with_format = |args: &[&'static str]| [args, format].concat();
        let _holder = hold(&fixture, &servers, format);
        let failure = if kind == "plain" {
            servers[0].kill();
            REFUSED
        } else {
            servers[0].pause();
            HUNG
        };
        let output = expect(&servers, &with_format(&["status", "x"]), 0);
        assert!(output.stdout.starts_with("x: held on 2 of 3 servers\n"));
        let held = "held by backup";
        assert_states(&output.stdout, &servers, &[failure, held, held]);
        let status = status_json(&servers, format, 0);
        assert_eq!(status["held"], true);
        assert_eq!(status["kind"], kind);
        assert_eq!(status["holders"][0]["label"], "backup");
        assert_eq!(status["servers"][0]["state"], "unavailable");
        assert_eq!(status["servers"][1]["address"], address(&servers[1]));
        assert_eq!(status["servers"][1]["status"]["held"], true);
        let output = expect(&servers, &with_format(&["wait", "-w", SHORT_WAIT, "x"]), 75);
        let busy = "leasehold: lock \"x\" is still held; holder: ";
        assert!(output.stderr.starts_with(busy), "{output:?}");
        assert_eq!(output.stderr.matches("backup").count(), 1, "{output:?}");

        let waiter = start_logged(&fixture, &servers, &with_format(&["wait", "x"]));
        let output = expect(&servers, &with_format(&["unlock", "--force", "x"]), 0);
        assert!(
            output
                .stdout
                .starts_with("x: was held; it is free now\n  evicted "),
            "{output:?}"
        );
        assert_states(&output.stderr, &servers[..1], &[failure]);
        assert_eq!(waiter.wait().code, 0);
        assert_eq!(status_json(&servers, format, 1)["held"], false);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn status_and_unlock_need_a_majority() {
    let mut servers = start_three_servers().await;
    servers[0].query::<()>(&["SET", "x", "other"]).await;
    let output = expect(&servers, &["status", "--plain", "x"], 1);
    assert!(output.stdout.starts_with("x: free on 2 of 3 servers\n"));
    servers[2].kill();
    let output = expect(&servers, &["status", "--plain", "x"], 69);
    assert_states(
        &output.stdout,
        &servers,
        &["held by other", "free", REFUSED],
    );
    assert_eq!(status_json(&servers, &["--plain"], 69)["held"], json!(null));
    servers[1].kill();
    let output = expect(&servers, &["unlock", "--force", "--plain", "x"], 69);
    assert_states(&output.stderr, &servers, &["held", REFUSED, REFUSED]);
    assert!(servers[0].query::<bool>(&["EXISTS", "x"]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_in_the_other_format_suggests_plain() {
    let servers = start_three_servers().await;
    for server in &servers {
        server.query::<()>(&["SET", "x", "other"]).await;
    }
    for args in [
        &["status", "x"][..],
        &["wait", "x"],
        &["unlock", "--force", "x"],
    ] {
        let output = expect(&servers, args, 65);
        assert_states(&output.stderr, &servers, &["use --plain"; 3]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_server_is_rejected_before_any_change() {
    let servers = start_servers(2, &DURABLE).await;
    servers[0].query::<()>(&["SET", "x", "other"]).await;
    let url = servers[0].url();
    for repeated in [url.replace("127.0.0.1", "localhost"), url] {
        for request in [&["status"][..], &["wait"], &["unlock", "--force"]] {
            let args = [&["--url", &repeated], request, &["--plain", "x"]].concat();
            let output = expect(&servers, &args, 64);
            assert!(output.stderr.contains("same server"), "{output:?}");
        }
    }
    assert!(servers[0].query::<bool>(&["EXISTS", "x"]).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_contain_no_password() {
    let (fixture, servers) = (Fixture::local(), start_servers(3, &[]).await);
    let mut urls = String::new();
    for server in &servers {
        let user = [
            "ACL", "SETUSER", "ann", "on", ">hunter2", "~*", "&*", "+@all",
        ];
        server.query::<()>(&user).await;
        urls += &format!("redis://ann:hunter2@{}\n", address(server));
    }
    for (args, password, code) in [
        (&["run", "-n", "x", "--", "true"][..], "hunter2", 69),
        (&["status", "x"], "hunter2", 69),
        (&["status", "--json", "x"], "hunter2", 69),
        (&["status", "x"], "hunter3", 77),
    ] {
        let mut command = fixture.leasehold(&[&[NEVER_COUNT], args].concat());
        command.env("LEASEHOLD_URL", urls.replace("hunter2", password));
        let output = Process::spawn(&mut command).wait();
        assert_eq!(output.code, code, "{output:?}");
        let text = output.stdout + &output.stderr;
        assert!(text.contains(&address(&servers[2])), "{text}");
        assert!(!text.contains("hunter"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unlock_lists_the_hold_ids_with_which_a_holder_keeps_its_majority() {
    let (fixture, servers) = (Fixture::local(), start_three_servers().await);
    let holder = hold(&fixture, &servers, &[]);
    let ids: Vec<String> = servers[0].query(&["HKEYS", "x"]).await;
    let mut unlock = vec!["unlock", "x", "--force", "--hold", &ids[0]];
    let stderr = expect(&servers, &unlock, 75).stderr;
    let (_, options) = stderr.split_once("the command with").unwrap();
    unlock.extend(options.split_whitespace());
    expect(&servers, &unlock, 0);
    assert_eq!(holder.wait().code, 76);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_different_clients_are_told_apart() {
    let servers = start_three_servers().await;
    let [one, two] = [0, 1].map(|index| {
        let output = expect(&servers[index..=index], &["acquire", "x", "--lease=1h"], 0);
        output.stdout.trim().to_owned()
    });
    let status = expect(&servers, &["status", "x"], 0).stdout;
    assert!(status.contains("nobody has a majority"), "{status}");
    assert_states(&status, &servers, &[&one, &two, "free"]);
    // A slow server is left out of the message.
    eventually("a busy message with both holders", || {
        let busy = expect(&servers, &["run", "-n", "x", "--", "true"], 75).stderr;
        busy.contains(&one) && busy.contains(&two)
    });
    let unlock = ["unlock", "x", "--force", "--hold", &one];
    assert!(
        expect(&servers, &unlock, 0)
            .stdout
            .contains(&format!("evicted {one}"))
    );
    expect(&servers, &unlock, 76);
    assert_states(
        &expect(&servers, &["status", "x"], 1).stdout,
        &servers,
        &["free", &two, "free"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn connecting_does_not_count_toward_the_per_node_timeout() {
    let (fixture, servers) = (Fixture::local(), start_servers(3, &DURABLE).await);
    for args in [
        &["run", "-n", "x", "-c", "true"][..],
        &["run", "-w", "0.1", "z", "-c", "true"],
        &["wait", "-w", "0", "y"],
    ] {
        let (mut run, mut proxies) = (fixture.leasehold(args), vec![]);
        for server in &servers {
            let proxy = Proxy::start(server.port()).await;
            let delay = Action::Delay(Duration::from_millis(1200));
            proxy.inject(Trigger::any(), Point::AfterExecution, delay);
            run.args(["--url", &proxy.url()]);
            proxies.push(proxy);
        }
        let result = Process::spawn(&mut run).wait();
        assert_eq!(result.code, 0, "{result:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_for_a_restart_adds_no_round_trip_to_a_vote() {
    let (fixture, servers) = (Fixture::local(), start_three_servers().await);
    let (mut run, mut proxies) = (fixture.leasehold(&["run", "-n", "x", "-c", "true"]), vec![]);
    for server in &servers {
        let proxy = Proxy::start(server.port()).await;
        let has = |request: &[String], word| request.iter().any(|each| each == word);
        // As on a distant server, the check for duplicate servers does not wait for this reply.
        let first = Trigger::matching(move |request| has(request, "appendfsync"));
        let delay = Action::Delay(Duration::from_millis(200));
        proxy.inject(first, Point::AfterExecution, delay);
        let has_requested = AtomicBool::new(false);
        let late = Trigger::matching(move |request| {
            has_requested.fetch_or(has(request, "x"), Relaxed) && has(request, "appendfsync")
        });
        proxy.inject(late, Point::AfterExecution, Action::Stall);
        run.args(["--url", &proxy.url()]);
        proxies.push(proxy);
    }
    let result = Process::spawn(&mut run).wait();
    assert_eq!(result.code, 0, "{result:?}");
}
