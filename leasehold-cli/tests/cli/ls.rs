//! `leasehold ls` on a large database.

use std::time::Duration;

use leasehold_test::Proxy;
use leasehold_test::proxy::{Action, Direction, Fault, Flow, Point, Trigger};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::pty::Terminal;
use crate::support::{Fixture, Process, ProcessOutput, broken_pipe, eventually, timed};

/// The client that holds all locks.
const CLIENT: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11";

/// A server with many keys, and a proxy in front of it.
struct Database {
    fixture: Fixture,
    proxy: Proxy,
    /// The sorted names of the locks.
    locks: Vec<String>,
    _runtime: Runtime,
}

impl Database {
    /// Creates `locks` locks, as many application hashes, and `strings` strings.
    fn with(locks: usize, strings: usize) -> Self {
        let fixture = Fixture::redis();
        let script = format!(
            "for i = 1, {locks} do redis.call('hset', 'lock:' .. i, '{CLIENT}:' .. i, 1) \
             redis.call('hset', 'user:' .. i, 'name', 'x', 'age', i) end \
             for i = 1, {strings} do redis.call('set', 'key:' .. i, i) end \
             return redis.call('hset', 'leasehold:client:{CLIENT}', 'label', 'nightly')"
        );
        let server = fixture.server();
        assert_eq!(server.command(&format!("EVAL \"{script}\" 0")), ":1\r\n");
        let runtime = Runtime::new().unwrap();
        let proxy = runtime.block_on(Proxy::start(server.port().parse().unwrap()));
        let mut locks: Vec<_> = (1..=locks).map(|n| format!("lock:{n}")).collect();
        locks.sort();
        Self {
            fixture,
            proxy,
            locks,
            _runtime: runtime,
        }
    }

    fn start_ls(&self) -> Process {
        self.fixture.start(&["ls", "--url", &self.proxy.url()])
    }

    /// Applies `action` to a `SCAN` after the first pages.
    fn interrupt_scan(&self, action: Action) -> Fault {
        let scan = Trigger::command("SCAN").nth(9);
        self.proxy.inject(scan, Point::BeforeExecution, action)
    }

    fn assert_listed(&self, output: &ProcessOutput) {
        assert_eq!((output.code, output.stderr.as_str()), (0, ""));
        let line = |name: &String| {
            let serial = name.trim_start_matches("lock:");
            format!("{name}: held by {CLIENT}:{serial} (nightly), no expiry\n")
        };
        assert_eq!(
            output.stdout,
            self.locks.iter().map(line).collect::<String>()
        );
    }
}

#[test]
fn many_locks_are_listed_sorted_as_text_and_as_json() {
    let database = Database::with(2_500, 20_000);
    database.assert_listed(&database.fixture.exec(&["ls"]));

    let output = database.fixture.exec(&["ls", "--json"]);
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    assert_eq!(output.stdout.find('\n'), Some(output.stdout.len() - 1));
    let rows: Vec<Value> = serde_json::from_str(&output.stdout).unwrap();
    let names: Vec<_> = rows
        .iter()
        .map(|row| row["name"].as_str().unwrap())
        .collect();
    assert_eq!(names, database.locks);
    let status = database.fixture.exec(&["status", "--json", "lock:1"]);
    assert_eq!(
        rows[0],
        serde_json::from_str::<Value>(&status.stdout).unwrap()
    );
}

#[test]
fn a_pattern_without_matches_prints_nothing_or_an_empty_array() {
    let database = Database::with(10, 5_000);
    for (args, stdout) in [(&["ls", "x*"][..], ""), (&["ls", "--json", "x*"], "[]\n")] {
        let output = database.fixture.exec(args);
        assert_eq!((output.code, output.stdout.as_str()), (0, stdout));
    }
}

#[test]
fn a_closed_pipe_ends_the_output_silently() {
    let database = Database::with(2_000, 0);
    let mut ls = database.fixture.leasehold(&["ls"]);
    let output = Process::spawn(ls.stdout(broken_pipe())).wait();
    assert_eq!((output.code, output.stderr.as_str()), (141, ""));
}

#[test]
fn locks_are_listed_over_a_slow_network() {
    let database = Database::with(50, 100_000);
    let delay = Flow::Delayed(Duration::from_millis(15));
    database.proxy.set_flow(Direction::Replies, delay);
    database.assert_listed(&database.start_ls().wait());
}

#[test]
fn an_outage_that_outlasts_the_timeout_of_a_page_is_retried() {
    let database = Database::with(500, 20_000);
    let stall = database.interrupt_scan(Action::Stall);
    let ls = format!("$LEASEHOLD ls --url {} > list", database.proxy.url());
    let terminal = Terminal::open(&database.fixture, &ls);
    eventually("the scan to stall", || stall.has_fired());
    database.proxy.set_upstream(0);
    database.proxy.disconnect_all();
    terminal.wait_for_text("retrying: ");
    let port = database.fixture.server().port();
    database.proxy.set_upstream(port.parse().unwrap());
    let mut output = terminal.wait();
    output.stdout = std::fs::read_to_string(database.fixture.file("list")).unwrap();
    database.assert_listed(&output);
}

#[test]
fn progress_is_shown_on_a_terminal_and_erased_before_the_output() {
    let database = Database::with(1, 20_000);
    let stall = database.interrupt_scan(Action::Stall);
    let ls = format!("$LEASEHOLD ls --url {}", database.proxy.url());
    let terminal = Terminal::open(&database.fixture, &ls);
    terminal.wait_for_text("scanned about ");
    terminal.wait_for_text("000 keys, found ");
    stall.resume();
    terminal.wait_for_text("\r\x1b[Klock:1: held by ");
    assert_eq!(terminal.wait().code, 0);
}

#[test]
fn no_progress_is_shown_without_a_terminal() {
    let database = Database::with(1, 20_000);
    let delay = database.interrupt_scan(Action::Delay(Duration::from_secs(1)));
    database.assert_listed(&database.start_ls().wait());
    assert!(delay.has_fired());
}

#[test]
fn a_scan_that_reconnects_keep_restarting_is_not_retried() {
    let database = Database::with(1, 20_000);
    let cut = |n: usize| {
        let scan = Trigger::command("SCAN").nth(5 * n);
        database
            .proxy
            .inject(scan, Point::BeforeExecution, Action::Disconnect)
    };
    let _cuts = Vec::from_iter((1..=20).map(cut));
    let (output, elapsed) = timed(|| database.start_ls().wait());
    assert_eq!(output.code, 69, "{output:?}");
    assert!(
        output.stderr.contains("each reconnect restarts it"),
        "{output:?}"
    );
    // `ls` retries for this long during an outage.
    assert!(elapsed < Duration::from_secs(30), "{elapsed:?}");
}

#[test]
fn a_lock_whose_key_is_not_utf_8_is_reported() {
    let fixture = Fixture::redis();
    fixture
        .server()
        .command(&format!(r#"HSET "lock\xff" {CLIENT}:1 1"#));
    fixture.server().command(r#"HSET "user\xff" name x"#);
    let output = fixture.exec(&["ls"]);
    assert_eq!(
        (output.code, output.stderr.lines().count()),
        (0, 1),
        "{output:?}"
    );
    assert!(
        output.stderr.contains(r#""lock\xff" is held"#),
        "{output:?}"
    );
}

#[test]
fn plain_locks_are_listed_on_request_and_an_empty_list_says_so() {
    let fixture = Fixture::redis();
    assert_eq!(
        fixture
            .exec(&["acquire", "--plain", "--lease=1h", "lock:p"])
            .code,
        0
    );
    let output = fixture.exec(&["ls"]);
    assert_eq!((&*output.stdout, &*output.stderr), ("", ""));
    Terminal::open(&fixture, "$LEASEHOLD ls").wait_for_text("--plain");
    assert!(
        fixture
            .exec(&["ls", "--plain"])
            .stdout
            .starts_with("lock:p: held")
    );
}

#[test]
fn a_clash_with_a_plain_lock_names_the_option_or_the_guide() {
    let fixture = Fixture::redis();
    for value in ["1", "locked"] {
        fixture.server().command(&format!("SET old {value} EX 60"));
        for (command, advice) in [
            (&["run"][..], "use --plain"),
            (&["run", "--once-per=1h"], "Migrating from rslock"),
            (&["elect"], "Migrating from rslock"),
        ] {
            let output = fixture.exec(&[command, &["old", "--", "true"]].concat());
            assert_eq!(output.code, 65, "{output:?}");
            assert!(
                output.stderr.contains(advice) && !output.stderr.contains("Otherwise"),
                "{output:?}"
            );
        }
    }
}
