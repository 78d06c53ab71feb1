//! An outage during a wait is an error, and `--wait` limits it.

use crate::support::{Fixture, Process, eventually};

const WAIT: &str = "-q -E 0 -w 8";

fn start(fixture: &Fixture, line: &str) -> Process {
    fixture.start(&Vec::from_iter(line.split(' ')))
}

/// The fixture turns the slow poll off, so the waiters send nothing until their wait ends.
fn assert_unavailable_after(outage: impl Fn(&Fixture)) {
    let fixture = Fixture::redis();
    let cases = [
        ("acquire a --lease 1h", "run a -c true"),
        ("acquire b --lease 1h", "run b --kind fair -c true"),
        ("acquire c --lease 1h", "run c -s -c true"),
        ("acquire d --lease 1h --kind read", "run d -c true"),
        ("acquire e --lease 1h --kind read", "run e -x -c true"),
        ("acquire f --lease 1h --plain", "run f --plain -c true"),
        (
            "acquire g --lease 1h --permits 1",
            "run g --permits 1 -c true",
        ),
        (
            "acquire h --lease 1h",
            "run h --once-per 36500d --tz UTC -c true",
        ),
        ("acquire i --lease 1h", "acquire i --lease 1h"),
        ("semaphore j set 0", "semaphore j acquire"),
        ("latch k set 1", "latch k wait"),
    ];
    for (setup, _) in cases {
        assert_eq!(start(&fixture, setup).wait().code, 0, "{setup}");
    }
    let waiters = cases.map(|(_, line)| (line, start(&fixture, &format!("{line} {WAIT}"))));
    eventually("every waiter to subscribe", || {
        let channels = fixture.server().command("PUBSUB CHANNELS");
        channels.starts_with(&format!("*{}\r", cases.len()))
    });
    outage(&fixture);
    for (line, waiter) in waiters {
        let result = waiter.wait();
        assert_eq!(result.code, 69, "{line}: {result:?}");
        assert_ne!(result.stderr, "", "{line}");
    }
}

#[test]
fn a_killed_server_is_not_reported_as_busy() {
    assert_unavailable_after(|fixture| fixture.server().signal("KILL"));
}

#[test]
fn a_frozen_server_is_not_reported_as_busy() {
    assert_unavailable_after(|fixture| fixture.server().signal("STOP"));
}

#[test]
fn a_server_that_has_paused_writes_is_not_reported_as_busy() {
    assert_unavailable_after(|fixture| drop(fixture.server().command("CLIENT PAUSE 600000 WRITE")));
}

#[test]
fn the_wait_ends_a_connection_attempt_before_its_own_timeout() {
    let fixture = Fixture::redis();
    fixture.server().signal("STOP");
    let lines = [
        "run -w 0 a -- true",
        "acquire -w 1 a --lease 1h",
        "wait -w 1 a",
    ];
    for waiter in lines.map(|line| start(&fixture, line)) {
        let (result, port) = (waiter.wait(), fixture.server().port());
        assert_eq!(result.code, 69, "{result:?}");
        let cause = format!("{port} did not reply before --wait ended");
        assert!(result.stderr.contains(&cause), "{result:?}");
    }
}
