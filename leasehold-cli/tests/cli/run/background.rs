//! The background processes of a command that has exited, on a server.

use std::fs;
use std::time::Duration;

use leasehold_test::proxy::{Direction, Flow};
use leasehold_test::{DURABLE, Proxy};
use tempfile::TempDir;

use crate::support::{self, Fixture, Process, ProcessOutput, SHORT_TTL, alive, eventually, kill};

/// Leaves a worker that runs until the file `go` exists, and exits with 3.
const SCRIPT: &str =
    "sh -c 'echo $$ > worker; until [ -e go ]; do sleep 0.02; done' >/dev/null 2>&1 & exit 3";

/// Runs until the file `exit` exists.
const UNTIL_EXIT: &str = "echo > started; until [ -e exit ]; do sleep 0.02; done";

/// Three servers whose restarts need no quarantine.
struct RedLockServers {
    servers: [support::Server; 3],
    options: [String; 3],
    _dirs: [TempDir; 3],
}

impl RedLockServers {
    fn start() -> Self {
        let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let servers = dirs
            .each_ref()
            .map(|dir| support::Server::launch(&|server| server.args(DURABLE).current_dir(dir)));
        Self {
            options: servers.each_ref().map(|it| format!("--url={}", it.url())),
            servers,
            _dirs: dirs,
        }
    }

    fn options(&self) -> [&str; 3] {
        self.options.each_ref().map(String::as_str)
    }
}

fn has_lock(server: &support::Server) -> bool {
    server.command("EXISTS job") == ":1\r\n"
}

fn wait_for_renewal(server: &support::Server) {
    let mut previous = i64::MAX;
    eventually("a renewal", || {
        let ttl = server.command("PTTL job")[1..].trim().parse().unwrap();
        ttl > std::mem::replace(&mut previous, ttl)
    });
}

/// Returns once the command runs. It leaves its worker when the file `exit` exists.
fn start_until_exit(fixture: &Fixture, options: &[&str]) -> Process {
    let run = fixture.run(options, &format!("{UNTIL_EXIT}; {SCRIPT}"));
    fixture.wait_for_file("started");
    run
}

/// Returns the pid of the worker, once `run` has exited and its output has ended.
#[track_caller]
fn start(fixture: &Fixture, options: &[&str]) -> String {
    let result = fixture.run(options, SCRIPT).wait();
    assert_eq!(
        (result.code, result.stderr.as_str()),
        (3, ""),
        "{options:?}"
    );
    fixture.wait_for_file("worker")
}

fn status(fixture: &Fixture) -> ProcessOutput {
    fixture.exec(&["status", "job"])
}

fn keeper(fixture: &Fixture) -> String {
    keeper_on(fixture, &format!("--url={}", fixture.server().url()))
}

fn keeper_on(fixture: &Fixture, url: &str) -> String {
    let json = fixture.exec(&["status", "job", "--json", url]).stdout;
    serde_json::from_str::<serde_json::Value>(&json).unwrap()["holders"][0]["pid"].to_string()
}

fn parent(pid: &str) -> String {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"));
    parent.unwrap().trim().to_owned()
}

fn kill_helpers(fixture: &Fixture) {
    let supervisor = parent(&fixture.wait_for_file("worker"));
    let helpers = [parent(&supervisor), supervisor];
    for signal in ["STOP", "KILL"] {
        helpers.iter().for_each(|pid| kill(signal, pid));
    }
}

/// Lets the worker end, and checks that `options` then get the lock before its TTL has passed.
#[track_caller]
fn finish(fixture: &Fixture, options: &[&str]) {
    fs::write(fixture.file("go"), "").unwrap();
    let next = fixture.run(options, "true").wait();
    assert_eq!(next.code, 0, "{options:?}: {next:?}");
}

#[test]
fn a_worker_keeps_a_lock_of_any_kind_until_it_exits() {
    for (options, rival) in [
        (&[][..], &[][..]),
        (&["--fenced"], &[]),
        (&["--plain"], &["--plain"]),
        (&["--kind", "fair"], &["--kind", "fair"]),
        (&["-s"], &["-x"]),
        (&["--kind", "write"], &["-s"]),
        (&["--permits", "1"], &["--permits", "1"]),
        (&["other"], &[]),
        (&["--once-per", "36000d"], &[]),
    ] {
        for fixture in [Fixture::redis(), Fixture::redis().portable()] {
            start(&fixture, &[options, &["--ttl", "1h"]].concat());
            let busy = fixture.run(&[rival, &["-n"]].concat(), "true").wait();
            assert_eq!(busy.code, 75, "{options:?}: {busy:?}");
            finish(&fixture, rival);
        }
    }
}

#[test]
fn the_lock_is_renewed_and_restored_and_its_status_names_the_worker() {
    let fixture = Fixture::redis();
    let worker = start(&fixture, SHORT_TTL);
    let text = status(&fixture).stdout;
    assert!(
        text.contains(&format!("background process {worker} (sh) of sh")),
        "{text}"
    );
    assert!(alive(&keeper(&fixture)), "{text}");
    eventually("a hold beyond the TTL", || {
        status(&fixture).stdout.contains(" for 4")
    });
    fixture.server().command("FLUSHALL");
    eventually("the restore", || status(&fixture).code == 0);
    assert!(alive(&worker));
    finish(&fixture, &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flush_during_the_hand_over_does_not_hide_the_kind_of_a_lock() {
    for (kind, rival) in [("--shared", "-x"), ("--permits=1", "--permits=1")] {
        let fixture = Fixture::redis();
        let proxy = Proxy::start(fixture.server().port().parse().unwrap()).await;
        // The keeper then looks for the lock before `run` has restored it.
        proxy.set_flow(Direction::Replies, Flow::Delayed(Duration::from_millis(20)));
        let run = start_until_exit(&fixture, &[kind, "--url", &proxy.url()]);
        let connections = proxy.connections();
        fs::write(fixture.file("exit"), "").unwrap();
        eventually("the keeper connects", || proxy.connections() > connections);
        fixture.server().command("FLUSHALL");
        assert_eq!(run.wait().code, 3, "{kind}");
        let busy = fixture.run(&[rival, "-n"], "true").wait();
        assert_eq!(busy.code, 75, "{kind}: {busy:?}");
        finish(&fixture, &[rival]);
    }
}

#[test]
fn a_permit_is_handed_over_although_its_count_is_missing() {
    let fixture = Fixture::redis();
    let run = start_until_exit(&fixture, &["--permits=1"]);
    fixture.server().command("DEL job");
    fs::write(fixture.file("exit"), "").unwrap();
    assert_eq!(run.wait().code, 3);
    let busy = fixture.run(&["--permits=1", "-n"], "true").wait();
    assert_eq!(busy.code, 75, "{busy:?}");
    finish(&fixture, &["--permits=1"]);
}

#[test]
fn the_outcome_of_a_job_is_that_of_its_command() {
    let fixture = Fixture::redis();
    start(&fixture, &["--once-per", "36000d"]);
    let record = fixture.exec(&["job", "job"]).stdout;
    assert!(record.contains("failed with exit code 3"), "{record}");
}

#[test]
fn a_process_that_closes_the_descriptor_keeps_no_lock() {
    let fixture = Fixture::redis();
    let script = r#"for fd in /proc/$$/fd/??; do eval "exec ${fd##*/}>&-"; done
        sleep 60 >/dev/null 2>&1 & echo $! > worker"#;
    let result = fixture.exec(&["run", "job", "--", "bash", "-c", script]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(fixture.is_free("job") && alive(&fixture.wait_for_file("worker")));
}

#[test]
fn the_worker_is_terminated_if_it_cannot_keep_the_lock() {
    type Fault = fn(&Fixture);
    let cases: [(&[&str], Fault); 6] = [
        (&["--max-hold", "3s"], |_| ()),
        (&["--lease", "4s"], |_| ()),
        (&[], |fixture| {
            drop(fixture.exec(&["unlock", "job", "--force"]));
        }),
        (&["--ttl", "1h"], |fixture| kill("KILL", &keeper(fixture))),
        (SHORT_TTL, kill_helpers),
        (&[], |fixture| kill("TERM", &keeper(fixture))),
    ];
    for (options, fault) in cases {
        let fixture = Fixture::redis();
        let worker = start(&fixture, options);
        fault(&fixture);
        eventually("the worker to end", || !alive(&worker));
        eventually("the release", || fixture.is_free("job"));
    }
}

#[test]
fn an_outage_terminates_the_worker_and_a_log_file_says_so() {
    let fixture = Fixture::redis();
    let mut run = fixture.leasehold(&[&["run", "job"], SHORT_TTL, &["-c", SCRIPT]].concat());
    let log = fs::File::create(fixture.file("log")).unwrap();
    assert_eq!(
        Process::spawn(run.env("SHELL", "/bin/sh").stderr(log))
            .wait()
            .code,
        3
    );
    let worker = fixture.wait_for_file("worker");
    fixture.server().signal("STOP");
    fixture.wait_for_text("log", "terminating the background processes");
    eventually("the worker to end", || !alive(&worker));
}

#[test]
fn a_worker_keeps_a_red_lock_while_a_minority_is_down() {
    let (fixture, red_lock) = (Fixture::local(), RedLockServers::start());
    let urls = red_lock.options();
    red_lock.servers[0].signal("KILL");
    let worker = start(&fixture, &[&urls, SHORT_TTL].concat());
    let rival = fixture
        .run(&[&urls[..], &["-w", "4s"]].concat(), "true")
        .wait();
    assert_eq!(rival.code, 75, "{rival:?}");
    assert!(alive(&worker));
    finish(&fixture, &urls);
}

#[test]
fn a_worker_keeps_a_red_lock_that_each_server_loses_in_turn() {
    let (fixture, red_lock) = (Fixture::local(), RedLockServers::start());
    let (servers, urls) = (&red_lock.servers, red_lock.options());
    let worker = start(&fixture, &[&urls, SHORT_TTL].concat());
    let keeper = keeper_on(&fixture, urls[0]);
    for server in servers {
        server.command("DEL job");
        eventually("the keeper to acquire the server", || has_lock(server));
    }
    let rival = fixture
        .run(&[&urls[..], &["-w", "4s"]].concat(), "true")
        .wait();
    assert_eq!(rival.code, 75, "{rival:?}");
    assert!(alive(&worker));

    // The helpers know the new holds.
    for server in servers {
        server.command("PEXPIRE job 3600000");
    }
    kill("KILL", &keeper);
    eventually("the release", || !servers.iter().any(has_lock));
}

#[test]
fn the_helpers_release_a_hold_that_a_killed_keeper_had_yet_to_adopt() {
    let (fixture, red_lock) = (Fixture::local(), RedLockServers::start());
    let ([silent, other, _], urls) = (&red_lock.servers, red_lock.options());
    let run = start_until_exit(&fixture, &[&urls, SHORT_TTL].concat());
    eventually("every hold", || red_lock.servers.iter().all(has_lock));
    // `run` has published the holds by its next renewal, and so has the keeper.
    wait_for_renewal(other);
    silent.command("PEXPIRE job 3600000");
    silent.signal("STOP");
    fs::write(fixture.file("exit"), "").unwrap();
    assert_eq!(run.wait().code, 3);
    wait_for_renewal(other);

    kill("KILL", &keeper_on(&fixture, urls[1]));
    silent.signal("CONT");
    eventually("the release", || !has_lock(silent));
}

#[test]
fn run_keeps_a_red_lock_and_names_the_refusal_that_its_keeper_got() {
    let (fixture, red_lock) = (Fixture::local(), RedLockServers::start());
    let script = format!("{UNTIL_EXIT}; {SCRIPT}");
    let options = [&["run", "job"], &red_lock.options()[..], &["-c", &script]].concat();
    let log = fs::File::create(fixture.file("log")).unwrap();
    let mut run = fixture.leasehold(&options);
    let run = Process::spawn(run.env("SHELL", "/bin/sh").stderr(log));
    eventually("every hold", || red_lock.servers.iter().all(has_lock));
    // The connections of `run` stay authenticated.
    for server in &red_lock.servers[1..] {
        server.command("CONFIG SET requirepass changed");
    }
    fs::write(fixture.file("exit"), "").unwrap();

    fixture.wait_for_text("log", "requires a password");
    assert!(alive(&fixture.wait_for_file("worker")));
    fs::write(fixture.file("go"), "").unwrap();
    assert_eq!(run.wait().code, 3);
}

#[test]
fn elect_terminates_the_worker_before_it_resigns() {
    for fixture in [
        Fixture::local(),
        Fixture::redis(),
        Fixture::redis().portable(),
    ] {
        let script = "trap '' TERM; sleep 60 & echo $! > worker; exit 3";
        let result = fixture.exec(&["elect", "--grace", "200ms", "job", "--", "sh", "-c", script]);
        assert_eq!(result.code, 3, "{result:?}");
        assert!(
            result
                .stderr
                .contains("terminating the processes that it left"),
            "{result:?}"
        );
        assert!(!alive(&fixture.wait_for_file("worker")) && fixture.is_free("job"));
    }
}

#[test]
fn elect_lets_a_logger_finish() {
    let fixture = Fixture::redis();
    let script = "exec > >(cat > log); echo hello";
    let result = fixture.exec(&["elect", "job", "--", "bash", "-c", script]);
    assert_eq!(result.code, 0, "{result:?}");
    assert_eq!(fixture.wait_for_file("log"), "hello");
}

#[test]
fn the_helpers_keep_no_descriptor_of_the_caller() {
    for fixture in [Fixture::redis(), Fixture::redis().portable()] {
        let script = r#"reply=$("$LEASEHOLD" run job -- sh -c 'exec 3>&-; eval "$0"' "$0" 3>&1)"#;
        let result = fixture.exec(&["run", "-o", "outer", "--", "sh", "-c", script, SCRIPT]);
        assert_eq!(result.code, 3, "{result:?}");
        assert!(!fixture.is_free("job"));
        finish(&fixture, &[]);
    }
}

#[test]
fn run_says_why_it_waits_for_a_keeper() {
    let fixture = Fixture::redis();
    let url = fixture.server().url();
    let script = format!("redis-cli -u {url} CONFIG SET maxclients 1 > /dev/null; {SCRIPT}");
    let mut run = fixture.leasehold(&["run", "job", "--", "sh", "-c", &script]);
    let log = fs::File::create(fixture.file("log")).unwrap();
    let run = Process::spawn(run.stderr(log));
    fixture.wait_for_text("log", "waiting until another process can keep the lock");
    fs::write(fixture.file("go"), "").unwrap();
    assert_eq!(run.wait().code, 3);
}

#[test]
fn the_worker_of_killed_helpers_gets_its_grace_period() {
    let fixture = Fixture::redis();
    let script = "sh -c 'trap \"sleep 0.2; echo done > cleanup; exit\" TERM; echo $$ > worker
        while :; do sleep 0.02; done' >/dev/null 2>&1 &";
    assert_eq!(fixture.run(&[], script).wait().code, 0);
    kill_helpers(&fixture);
    assert_eq!(fixture.wait_for_file("cleanup"), "done");
}
