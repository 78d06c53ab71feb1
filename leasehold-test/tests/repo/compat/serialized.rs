//! The released text and JSON forms of the library's types, in both directions.

use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::{HoldId, LeaseState, LockKind, Severity, Status, Token, Topic, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

const HOLD: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:7";

#[track_caller]
fn assert_text<T: Debug + Display + FromStr<Err: Debug> + PartialEq>(value: &T, text: &str) {
    assert_eq!(value.to_string(), text);
    assert_eq!(&text.parse::<T>().unwrap(), value);
}

#[track_caller]
fn assert_text_and_json<T>(value: &T, text: &str)
where
    T: Debug + DeserializeOwned + Display + FromStr<Err: Debug> + PartialEq + Serialize,
{
    assert_text(value, text);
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
        assert_text(&severity, severity.as_str());
    }
    for topic in Topic::ALL {
        assert_text(topic, topic.as_str());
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
