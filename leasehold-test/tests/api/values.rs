//! The text and JSON forms of IDs, tokens and status reports.

use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::time::Duration;

use leasehold::{
    Client, Error, HoldId, LeaseState, LockKind, Severity, Status, Token, Topic, Wire, testing,
};
use leasehold_test::{spawn, waiters_parked};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json, to_value};

const HOLD: &str = "71b96ce8-2746-4f0c-9d6e-0d7c1f3a5b11:7";

fn check_text<T>(value: &T, text: &str)
where
    T: Debug + Display + FromStr<Err = Error> + PartialEq,
{
    assert_eq!(value.to_string(), text);
    assert_eq!(&text.parse::<T>().unwrap(), value);
    for invalid in [String::new(), format!("{text} "), format!("-{text}")] {
        let parsed = invalid.parse::<T>();
        assert!(matches!(parsed, Err(Error::Config(_))), "{parsed:?}");
    }
}

fn check_text_and_json<T>(value: &T, text: &str)
where
    T: Debug + Display + FromStr<Err = Error> + PartialEq + Serialize + DeserializeOwned,
{
    check_text(value, text);
    assert_eq!(to_value(value).unwrap(), json!(text));
    assert_eq!(&from_value::<T>(json!(text)).unwrap(), value);
    assert!(from_value::<T>(json!("nonsense")).is_err());
}

#[test]
fn values_round_trip_through_text_and_json() {
    check_text_and_json(&HOLD.parse::<HoldId>().unwrap(), HOLD);
    check_text_and_json(&Token::new(u64::MAX), "18446744073709551615");
    assert!("18446744073709551616".parse::<Token>().is_err());
    check_text_and_json(&Wire::Redisson, "redisson");
    check_text_and_json(&Wire::Plain, "plain");
    check_text_and_json(&LeaseState::Held, "held");
    check_text_and_json(&LeaseState::Uncertain, "uncertain");
    check_text_and_json(&LeaseState::Lost, "lost");
    check_text_and_json(&LeaseState::Released, "released");
    check_text_and_json(&LockKind::Mutex, "mutex");
    check_text_and_json(&LockKind::Fair, "fair");
    check_text_and_json(&LockKind::ReadWrite, "read-write");
    check_text_and_json(&LockKind::Plain, "plain");
    check_text_and_json(&LockKind::Permits, "permits");
    check_text_and_json(&LockKind::Number, "number");
    for severity in [Severity::Note, Severity::Warning, Severity::Error] {
        check_text(&severity, severity.as_str());
    }
    for topic in Topic::ALL {
        check_text(topic, topic.as_str());
    }
}

#[test]
fn the_manuals_status_json_round_trips() {
    let manual = include_str!("../../../leasehold/src/manual/serializing.md");
    let example = manual.split("```json").nth(1).unwrap().split("```").next();
    let mut example: Value = serde_json::from_str(example.unwrap()).unwrap();
    let status: Status = from_value(example.clone()).unwrap();
    assert_eq!(status.remaining, Some(Duration::from_millis(29_500)));
    assert_eq!(status.holders[0].hold.as_str(), HOLD);
    assert_eq!(to_value(&status).unwrap(), example);

    example["added_later"] = json!(1);
    example.as_object_mut().unwrap().remove("number").unwrap();
    assert_eq!(from_value::<Status>(example).unwrap(), status);
}

#[tokio::test(start_paused = true)]
async fn the_status_of_every_kind_round_trips() {
    let client = Client::memory();
    let fair = client.fair_mutex("fair");
    let _holder = fair.lock().await.unwrap();
    let waiter = spawn(async move { fair.lock().await });
    waiters_parked(&client).await;
    let _reader = client.rw_lock("rw").read().await.unwrap();
    let permits = client.permit_semaphore("permits");
    permits.try_set_permits(3).await.unwrap();
    let _permits = permits.acquire_many(2).await.unwrap();
    client.counter("number").fetch_add(4).await.unwrap();
    testing::plant(&client, "plain", "another library's ID").unwrap();

    let mut statuses = vec![client.mutex("plain").wire(Wire::Plain).status().await];
    for name in ["fair", "rw", "permits", "number"] {
        statuses.push(client.status(name).await);
    }
    for status in statuses {
        let status = status.unwrap().unwrap();
        let json = to_value(&status).unwrap();
        assert_eq!(json["held"], status.name != "number");
        assert_eq!(json["waiting"], u64::from(status.name == "fair"));
        assert_eq!(from_value::<Status>(json).unwrap(), status);
    }
    waiter.abort();
}
