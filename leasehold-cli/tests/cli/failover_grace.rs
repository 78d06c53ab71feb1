//! `--failover-grace`.

use std::time::Duration;

use crate::pty::{INTERRUPT, Terminal};
use crate::support::{Fixture, Server, eventually, timed};

/// Starts a grace that outlasts the test, unless one has begun.
const LONG: [&str; 2] = ["--failover-grace", "10m"];

/// Starts three servers that count toward the quorum of a RedLock at once.
fn durable_servers(fixture: &Fixture) -> [Server; 3] {
    ["a", "b", "c"].map(|name| {
        let dir = fixture.file(name);
        std::fs::create_dir(&dir).unwrap();
        let durable = ["--appendonly", "yes", "--appendfsync", "always"];
        Server::start(&[&durable[..], &["--dir", dir.to_str().unwrap()]].concat())
    })
}

#[test]
fn every_way_to_acquire_waits_for_the_grace_and_says_why() {
    let fixture = Fixture::redis();
    let start = |line: &str| {
        let args = Vec::from_iter(line.split(' '));
        let mut command = fixture.leasehold(&args);
        crate::support::Process::spawn(command.env("LEASEHOLD_FAILOVER_GRACE", "4s"))
    };
    let (results, elapsed) = timed(|| {
        [
            "run --ttl 4s a -- true",
            "run --ttl 4s -n b -- true",
            "run --ttl 4s --wait 100ms --kind fair c -- true",
            "run --ttl 4s --permits 1 -n d -- true",
            "run --ttl 4s --once-per 1day e -- true",
            "run --ttl 4s --cron @yearly --tz UTC f -- true",
            "acquire --lease 4s -n g",
        ]
        .map(start)
        .map(crate::support::Process::wait)
    });
    assert!(elapsed >= Duration::from_millis(5990), "{elapsed:?}");
    for result in &results {
        assert_eq!(result.code, 0, "{result:?}");
    }
    let mut warnings = results.iter().map(|result| &result.stderr);
    let is_explained =
        |text: &String| text.contains("failover grace") && text.contains("first use");
    assert!(warnings.clone().any(is_explained), "{results:?}");
    assert!(warnings.all(|text| text.matches("failover grace").count() <= 1));
}

#[test]
fn a_waiter_shows_the_rest_of_the_grace_on_a_terminal() {
    let fixture = Fixture::redis();
    let mut terminal = Terminal::open(&fixture, "$LEASEHOLD run --failover-grace 10m job -- true");
    terminal.wait_for_text("failover grace for another ");
    terminal.wait_for_text("waiting for job: free");
    terminal.send_keys(INTERRUPT);
    assert_eq!(terminal.wait().code, 130);
}

#[test]
fn a_waiter_reports_each_of_several_graces() {
    let fixture = Fixture::redis();
    let args = Vec::from_iter("run -n --failover-grace 3s --ttl 3s job -- true".split(' '));
    let log = std::fs::File::create(fixture.file("log")).unwrap();
    let waiter = crate::support::Process::spawn(fixture.leasehold(&args).stderr(log));
    let reports = || {
        let log = std::fs::read_to_string(fixture.file("log")).unwrap();
        log.matches("is in its failover grace").count()
    };
    for graces in 1..3 {
        eventually("the grace is reported", || reports() == graces);
        fixture.server().command("FLUSHALL");
    }
    assert_eq!(waiter.wait().code, 0);
    assert_eq!(reports(), 3);
}

#[test]
fn subcommands_that_only_read_warn_of_a_grace_and_keep_their_results() {
    let fixture = Fixture::redis();
    for (warning, subcommands) in [
        ("is in its failover grace", &["status", "leader", "ls"][..]),
        (
            "cannot check for a failover grace",
            &["status", "wait", "leader", "ls"],
        ),
    ] {
        for &subcommand in subcommands {
            let without = fixture.exec(&[subcommand, "job"]);
            let with = fixture.exec(&[&[subcommand, "job"][..], &LONG].concat());
            assert_eq!((with.code, &with.stdout), (without.code, &without.stdout));
            assert!(with.stderr.contains(warning), "{with:?}");
        }
        fixture.server().command("ACL SETUSER default -info");
    }
}

#[test]
fn a_wait_outlasts_the_grace_of_a_flush_that_has_removed_its_lock() {
    let fixture = Fixture::redis();
    fixture.exec(&["acquire", "job", "--lease", "5m"]);
    let server = fixture.server();
    fixture.exec(&[&["status", "job"][..], &LONG].concat());
    assert_eq!(
        server.command("HSET leasehold:era direct \"1 missing\""),
        ":0\r\n"
    );
    let keys = server.command("DBSIZE");
    let waiter = fixture.start(&[&["wait", "job", "-w", "8s"][..], &LONG].concat());
    eventually("the waiter has a client record", || {
        server.command("DBSIZE") != keys
    });
    server.command("FLUSHALL");
    let result = waiter.wait();
    assert_eq!(result.code, 75, "{result:?}");
    assert!(
        result.stderr.contains("is in its failover grace"),
        "{result:?}"
    );
}

#[test]
fn the_status_of_a_red_lock_accepts_a_grace_below_the_default_ttl() {
    let fixture = Fixture::local();
    let servers = durable_servers(&fixture);
    let urls = servers.each_ref().map(Server::url);
    let mut args = vec!["status", "job", "--failover-grace", "3s"];
    args.extend(urls.iter().flat_map(|url| ["--url", url]));
    let result = fixture.exec(&args);
    assert!(
        result.code == 1 && result.stdout.starts_with("job: free"),
        "{result:?}"
    );
    assert_eq!(result.stderr.matches("is in its failover grace").count(), 3);
}

#[test]
fn a_hold_can_be_released_but_not_renewed_during_a_grace() {
    let fixture = Fixture::redis();
    let hold = fixture.exec(&["acquire", "job", "--lease", "5m"]).stdout;
    let with_hold =
        |args: &[&str]| fixture.exec(&[args, &LONG, &["job", "--hold", hold.trim()]].concat());
    let renewed = with_hold(&["renew", "--lease", "5m"]);
    assert_eq!(renewed.code, 69, "{renewed:?}");
    assert!(
        renewed.stderr.contains("grants no lock for another"),
        "{renewed:?}"
    );
    let released = with_hold(&["release"]);
    assert_eq!((released.code, released.stderr.as_str()), (0, ""));
    assert!(fixture.is_free("job"));
}

#[test]
fn a_longer_lease_is_a_usage_error_that_names_the_option() {
    let fixture = Fixture::local();
    let result = fixture.run(&["--failover-grace", "10s"], "true").wait();
    assert_eq!(result.code, 64, "{result:?}");
    let expected = "lease of 30s exceeds --failover-grace (10s)";
    assert!(result.stderr.contains(expected), "{result:?}");
}

#[test]
fn a_nested_command_inherits_the_option() {
    let script = "echo $LEASEHOLD_FAILOVER_GRACE";
    let result = Fixture::local().run(&LONG, script).wait();
    assert_eq!(result.stdout, "600000ms\n", "{result:?}");
}

#[test]
fn doctor_starts_the_first_grace_and_says_what_it_covers() {
    let fixture = Fixture::redis();
    let without = fixture.exec(&["doctor"]);
    assert_eq!(without.code, 1, "{without:?}");
    assert!(
        without.stdout.contains("by default, locks stay exclusive"),
        "{without:?}"
    );

    let with = fixture.exec(&[&["doctor"][..], &LONG].concat());
    assert_eq!(with.code, 0, "{with:?}");
    for expected in ["the current grace ends in", "only if the old master stops"] {
        assert!(with.stdout.contains(expected), "{with:?}");
    }
    assert_eq!(fixture.server().command("EXISTS leasehold:era"), ":1\r\n");
}
