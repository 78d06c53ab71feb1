//! The exit codes, JSON and environment of the released version. See `docs/compatibility.md`.

use leasehold::{LockKind, Severity, Topic};
use leasehold_test::Port;
use serde_json::{Value, json};

use crate::support::{Fixture, ProcessOutput, eventually};

fn leasehold(fixture: &Fixture, line: &str) -> ProcessOutput {
    fixture.exec(&line.split(' ').collect::<Vec<_>>())
}

/// Returns `true` if `actual` has everything that `released` has. Objects may gain fields, and
/// arrays elements. The strings `<string>` and `<integer>` match any value of that type.
fn contains(actual: &Value, released: &Value) -> bool {
    match (actual, released) {
        (Value::Object(actual), Value::Object(released)) => released
            .iter()
            .all(|(key, value)| actual.get(key).is_some_and(|found| contains(found, value))),
        (Value::Array(actual), Value::Array(released)) => released
            .iter()
            .all(|value| actual.iter().any(|found| contains(found, value))),
        _ if released == "<string>" => actual.is_string(),
        _ if released == "<integer>" => actual.is_u64(),
        _ => actual == released,
    }
}

#[track_caller]
fn assert_json(fixture: &Fixture, line: &str, released: &Value) {
    let result = leasehold(fixture, &format!("{line} --json"));
    let actual: Value =
        serde_json::from_str(&result.stdout).unwrap_or_else(|_| panic!("{result:?}"));
    assert!(
        contains(&actual, released),
        "{line}\n  actual: {actual}\nreleased: {released}"
    );
}

#[test]
fn exit_codes_are_unchanged() {
    let fixture = Fixture::redis();
    let closed = Port::reserve();
    let unreachable = format!("status k --url redis://127.0.0.1:{}", closed.number());
    let denied = format!(
        "status k --url redis://no:user@127.0.0.1:{}",
        fixture.server().port()
    );
    for (code, line) in [
        (1, "status k"),
        (0, "wait k"),
        (0, "run k -- true"),
        (126, "run k -- /"),
        (127, "run k -- ./missing"),
        (0, "acquire k --lease 1h"),
        (0, "status k"),
        (75, "run -n k -- true"),
        (9, "run -n -E 9 k -- true"),
        (75, "acquire -n k --lease 1h"),
        (75, "wait k --wait 0"),
        (76, "renew k --hold 00000000-0000-0000-0000-000000000000:1"),
        (
            76,
            "release k --hold 00000000-0000-0000-0000-000000000000:1",
        ),
        (65, "counter k add 1"),
        (64, "unlock k"),
        (0, "unlock k --force"),
        (64, "status k --no-such-flag"),
        (75, "semaphore s acquire -n"),
        (0, "latch l set 1"),
        (75, "latch l set 1"),
        (75, "latch l wait -n"),
        (69, &unreachable),
        (77, &denied),
        (1, "doctor"),
    ] {
        let result = leasehold(&fixture, line);
        assert_eq!(result.code, code, "{line}: {result:?}");
    }
    for (code, script) in [
        (42, "exit 42"),
        (143, "kill -TERM $$"),
        (76, r#""$LEASEHOLD" unlock job --force"#),
        (70, r#""$LEASEHOLD" status job >/dev/full"#),
    ] {
        let result = fixture.run(&[], script).wait();
        assert_eq!(result.code, code, "{script}: {result:?}");
    }
    let no_scripts = [
        "--rename-command",
        "EVAL",
        "",
        "--rename-command",
        "EVALSHA",
        "",
    ];
    assert_eq!(
        leasehold(&Fixture::redis_with(&no_scripts), "status k").code,
        78
    );
}

#[test]
fn the_json_of_locks_is_unchanged() {
    let fixture = Fixture::redis();
    assert_json(&fixture, "status k", &json!({ "name": "k", "held": false }));
    let acquired = json!({
        "name": "k", "hold": "<string>", "remaining_ms": "<integer>", "token": "<string>",
    });
    assert_json(
        &fixture,
        "acquire k --lease 1h --fenced --label l",
        &acquired,
    );
    let status = json!({
        "name": "k", "kind": "mutex", "held": true, "remaining_ms": "<integer>", "number": null,
        "holding": 1, "waiting": 0, "waiters": [],
        "holders": [{
            "hold": "<string>", "count": 1, "exclusive": true, "remaining_ms": null,
            "host": "<string>", "pid": "<integer>", "program": "leasehold", "label": "l",
            "since_ms": "<integer>",
        }],
    });
    assert_json(&fixture, "status k", &status);
    assert_json(&fixture, "ls", &json!([status]));

    let _waiter = fixture.start(&["run", "--kind", "fair", "k", "--", "true"]);
    eventually("the waiter to be queued", || {
        fixture.server().command("LLEN redisson_lock_queue:{k}") == ":1\r\n"
    });
    let queued = json!({ "kind": "fair", "waiting": 1, "waiters": [{ "hold": "<string>" }] });
    assert_json(&fixture, "status k", &queued);
}

#[test]
fn the_json_of_counts_is_unchanged() {
    let fixture = Fixture::local();
    for kind in ["semaphore", "latch", "counter"] {
        assert_eq!(leasehold(&fixture, &format!("{kind} {kind} set 3")).code, 0);
        let count = json!({ "name": kind, "number": "3" });
        assert_json(&fixture, &format!("{kind} {kind} get"), &count);
        assert_json(&fixture, &format!("status {kind}"), &count);
    }
}

#[test]
fn the_json_of_doctor_is_unchanged() {
    let report = json!([{
        "name": "<string>", "what": "<string>", "worst": "warning",
        "findings": [{
            "severity": "warning", "topic": "persistence",
            "seen": "<string>", "why": "<string>", "cure": "<string>",
        }],
    }]);
    assert_json(&Fixture::redis(), "doctor", &report);
}

#[test]
fn the_enumerated_json_values_are_unchanged() {
    for (actual, released) in [
        (LockKind::Mutex.as_str(), "mutex"),
        (LockKind::Fair.as_str(), "fair"),
        (LockKind::ReadWrite.as_str(), "read-write"),
        (LockKind::Plain.as_str(), "plain"),
        (LockKind::Permits.as_str(), "permits"),
        (LockKind::Number.as_str(), "number"),
        (Severity::Note.as_str(), "note"),
        (Severity::Warning.as_str(), "warning"),
        (Severity::Error.as_str(), "error"),
        (Topic::Reach.as_str(), "reach"),
        (Topic::Role.as_str(), "role"),
        (Topic::Writes.as_str(), "writes"),
        (Topic::Eviction.as_str(), "eviction"),
        (Topic::Memory.as_str(), "memory"),
        (Topic::Persistence.as_str(), "persistence"),
        (Topic::Connections.as_str(), "connections"),
        (Topic::Failover.as_str(), "failover"),
        (Topic::Replicas.as_str(), "replicas"),
        (Topic::Clock.as_str(), "clock"),
        (Topic::Commands.as_str(), "commands"),
        (Topic::Rights.as_str(), "rights"),
        (Topic::Sentinels.as_str(), "sentinels"),
        (Topic::Slots.as_str(), "slots"),
        (Topic::Announcements.as_str(), "announcements"),
        (Topic::Unseen.as_str(), "unseen"),
    ] {
        assert_eq!(actual, released);
    }
}

#[test]
fn the_environment_of_the_command_is_unchanged() {
    let fixture = Fixture::local();
    let script = "printenv LEASEHOLD_NAME LEASEHOLD_HOLD LEASEHOLD_TOKEN LEASEHOLD_PREFIX";
    let result = fixture.run(&["--fenced", "--prefix", "p:"], script).wait();
    assert_eq!(result.code, 0, "{result:?}");
}
