//! The released text and JSON forms of the library's types, in both directions.

use std::fmt::{Debug, Display};
use std::path::Path;
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::{
    Client, HoldId, Holder, LeaseState, LockKind, Severity, Status, StoreUrl, Token, Topic, Wire,
};
use leasehold_test::{LONG, Server, long_timeouts};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

use super::fixture::Store;

const HOLD: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:7";

#[track_caller]
fn assert_text_and_json<T>(value: &T, text: &str)
where
    T: Debug + DeserializeOwned + Display + FromStr<Err: Debug> + PartialEq + Serialize,
{
    assert_eq!(value.to_string(), text);
    assert_eq!(&text.parse::<T>().unwrap(), value);
    assert_eq!(json!(value), text);
    assert_eq!(&from_value::<T>(json!(text)).unwrap(), value);
}

/// Checks every field of `released`. Later versions may add others.
#[track_caller]
fn assert_fields(actual: &Value, released: &Value) {
    for (field, value) in released.as_object().unwrap() {
        match (actual.get(field), value) {
            (Some(Value::Array(actual)), Value::Array(released)) => {
                assert_eq!(actual.len(), released.len(), "{field}");
                for (actual, released) in actual.iter().zip(released) {
                    assert_fields(actual, released);
                }
            }
            (Some(actual), Value::Object(_)) => assert_fields(actual, value),
            (actual, _) => assert_eq!(actual, Some(value), "{field}"),
        }
    }
}

#[test]
fn ids_tokens_and_enums_keep_their_text_and_json() {
    assert_text_and_json(&HOLD.parse::<HoldId>().unwrap(), HOLD);
    assert_text_and_json(&Token::new(u64::MAX), "18446744073709551615");
    assert_text_and_json(&Wire::Redisson, "redisson");
    assert_text_and_json(&Wire::Plain, "plain");
    assert_text_and_json(&LeaseState::Held, "held");
    assert_text_and_json(&LeaseState::Uncertain, "uncertain");
    assert_text_and_json(&LeaseState::Lost, "lost");
    assert_text_and_json(&LeaseState::Released, "released");
    assert_text_and_json(&LockKind::Mutex, "mutex");
    assert_text_and_json(&LockKind::Fair, "fair");
    assert_text_and_json(&LockKind::ReadWrite, "read-write");
    assert_text_and_json(&LockKind::Plain, "plain");
    assert_text_and_json(&LockKind::Permits, "permits");
    assert_text_and_json(&LockKind::Number, "number");
    // The snapshot of the CLI's JSON lists these names.
    for severity in [Severity::Note, Severity::Warning, Severity::Error] {
        assert_text_and_json(&severity, severity.as_str());
    }
    for topic in Topic::ALL {
        assert_text_and_json(topic, topic.as_str());
    }
}

#[test]
fn a_status_keeps_its_json() {
    let released = json!({
        "name": "k", "kind": "permits", "held": true, "remaining_ms": 29_500, "number": "4",
        "holding": 1,
        "holders": [{
            "hold": HOLD, "count": 2, "exclusive": true, "remaining_ms": 1_500, "host": "h",
            "pid": 42, "program": "p", "label": "l", "since_ms": 1_767_225_600_000_u64,
        }],
        "waiting": 3,
        "waiters": [{
            "hold": "another library's ID", "count": 0, "exclusive": false, "remaining_ms": null,
            "host": null, "pid": null, "program": null, "label": null, "since_ms": null,
        }],
    });
    let status: Status = from_value(released.clone()).unwrap();
    assert_fields(&json!(status), &released);

    // A round trip alone would not detect a changed unit.
    let holder = &status.holders[0];
    assert_eq!(status.remaining, Some(Duration::from_millis(29_500)));
    assert_eq!(holder.remaining, Some(Duration::from_millis(1_500)));
    assert_eq!(
        holder.since,
        Some(UNIX_EPOCH + Duration::from_secs(1_767_225_600))
    );
}

#[test]
fn a_status_needs_only_the_released_required_fields() {
    let minimal = json!({
        "name": "k", "kind": "mutex", "holding": 1, "waiting": 0, "waiters": [],
        "holders": [{ "hold": HOLD, "count": 1, "exclusive": true }],
    });
    let mut extended = minimal.clone();
    extended["unknown"] = json!(1);
    assert_fields(&json!(from_value::<Status>(extended).unwrap()), &minimal);
}

#[test]
fn a_holder_keeps_the_json_of_its_age_and_hold_file() {
    let released = json!({
        "hold": HOLD, "count": 1, "exclusive": true, "held_for_ms": 252_500,
        "hold_file": "/locks/holds/h",
    });
    let holder: Holder = from_value(released.clone()).unwrap();
    assert_fields(&json!(holder), &released);
    assert_eq!(holder.held_for, Some(Duration::from_millis(252_500)));
    assert_eq!(holder.hold_file.unwrap(), Path::new("/locks/holds/h"));

    let minimal = json!({ "hold": HOLD, "count": 1, "exclusive": true });
    let holder: Holder = from_value(minimal).unwrap();
    let unknown = json!({ "held_for_ms": null, "hold_file": null });
    assert_fields(&json!(holder), &unknown);
}

#[test]
fn a_status_keeps_the_json_of_waiting_clients_and_missed_renewals() {
    let released = json!({
        "name": "k", "kind": "mutex", "holding": 1, "waiting": 0, "waiters": [],
        "waiting_clients": 2,
        "holders": [{ "hold": HOLD, "count": 1, "exclusive": true, "stopped_renewing": true }],
    });
    let status: Status = from_value(released.clone()).unwrap();
    assert_fields(&json!(status), &released);
}

#[test]
fn a_store_url_is_deserialized_from_a_string() {
    let text = "rediss://u:p@h:6380/3";
    let url: StoreUrl = from_value(json!(text)).unwrap();
    assert_eq!(url, text.parse().unwrap());
}

#[tokio::test]
async fn a_leader_keeps_its_json() {
    let election = Client::memory().election("e");
    let guard = election.campaign("v").await.unwrap();
    let released = json!({
        "value": "v", "term": guard.term().get().to_string(), "hold": guard.hold_id().as_str(),
    });
    assert_fields(&json!(election.leader().await.unwrap()), &released);
}

#[tokio::test]
async fn a_hold_of_a_multi_lock_keeps_its_json() {
    let client = Client::memory();
    let fenced = client.multi_lock(["a"]).fenced().lock().await.unwrap();
    let hold = &fenced.holds()[0];
    let token = hold.token.unwrap().get().to_string();
    let released = json!({ "name": "a", "hold": hold.hold.as_str(), "token": token });
    assert_fields(&json!(hold), &released);

    let unfenced = client.multi_lock(["b"]).lock().await.unwrap();
    assert_fields(&json!(unfenced.holds()[0]), &json!({ "token": null }));
}

#[tokio::test]
async fn a_close_report_keeps_its_json() {
    let mut report = Client::memory().close().await;
    (report.released, report.unreleased, report.outstanding) = (1, 2, 3);
    let released = json!({ "released": 1, "unreleased": 2, "outstanding": 3 });
    assert_fields(&json!(report), &released);
}

#[tokio::test]
async fn an_examined_store_keeps_its_json() {
    let store = Store::empty();
    let mut report = store.connect().await.examine().await.unwrap().remove(0);
    (report.name, report.what) = ("n".into(), "w".into());
    report.findings.truncate(1);
    for cure in [Some("c"), None] {
        let finding = &mut report.findings[0];
        (finding.severity, finding.topic) = (Severity::Warning, Topic::Clock);
        (finding.seen, finding.why) = ("s".into(), "y".into());
        finding.cure = cure.map(str::to_owned);
        let released = json!({
            "name": "n", "what": "w", "worst": "warning",
            "findings": [{
                "code": "not_distributed",
                "severity": "warning", "topic": "clock", "seen": "s", "why": "y", "cure": cure,
            }],
        });
        assert_fields(&json!(report), &released);
    }
    report.findings.clear();
    assert_fields(&json!(report), &json!({ "worst": null, "findings": [] }));
}

#[tokio::test]
async fn a_job_status_keeps_its_json_for_each_stored_outcome() {
    let server = Server::start().await;
    let client = long_timeouts().connect(&server.url()).await.unwrap();
    let job = client.job("j", LONG);
    let claim = ["SET", "{j}:leasehold_job", "1767229200000"];
    server.query::<()>(&claim).await;
    for (outcome, exit_code, message) in [
        ("succeeded", None, None),
        ("finished", None, None),
        ("failed", Some(-3), Some("m")),
        ("failed", None, None),
        ("lost", None, None),
        ("abandoned", None, None),
    ] {
        let mut released = json!({
            "now_ms": 1_767_225_603_000_u64, "claimed_until_ms": 1_767_229_200_000_u64,
        });
        for (attempt, field, member) in [
            (1, "success", "last_success"),
            (2, "previous", "previous_run"),
            (3, "last", "last_run"),
        ] {
            let mut stored = json!({
                "period_start": 1_767_225_600_000_u64, "period_end": 1_767_229_200_000_u64,
                "attempt": attempt, "host": "h", "started": 1_767_225_601_001_u64,
                "ended": 1_767_225_602_002_u64, "outcome": outcome, "exit_code": exit_code,
                "message": message,
            });
            let members = stored.as_object_mut().unwrap();
            members.retain(|_, value| !value.is_null());
            let record = [
                "HSET",
                "{j}:leasehold_runs",
                field,
                &format!("{HOLD} {stored}"),
            ];
            server.query::<()>(&record).await;
            released[member] = json!({
                "period_start_ms": 1_767_225_600_000_u64, "period_end_ms": 1_767_229_200_000_u64,
                "attempt": attempt, "host": "h", "started_ms": 1_767_225_601_001_u64,
                "ended_ms": 1_767_225_602_002_u64, "outcome": outcome, "exit_code": exit_code,
                "message": message,
            });
        }
        let mut status = job.status().await.unwrap();
        status.now = UNIX_EPOCH + Duration::from_secs(1_767_225_603);
        assert_fields(&json!(status), &released);
    }
}

#[tokio::test]
async fn a_json_value_is_stored_as_plain_json() {
    let mutex = Client::memory().value_mutex("k");
    let guard = mutex.lock().await.unwrap();
    guard.commit(br#"{"n":[1]}"#.into()).await.unwrap();

    let guard = mutex.clone().json::<Value>().lock().await.unwrap();
    assert_eq!(guard.value(), Some(&json!({ "n": [1] })));
    guard.commit(json!({ "n": [2] })).await.unwrap();
    assert_eq!(mutex.get().await.unwrap().unwrap(), br#"{"n":[2]}"#);
}
