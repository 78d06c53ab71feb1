//! The roster, format 1.

use std::collections::BTreeMap;

use leasehold_test::{Server, long_timeouts};

const KEY: &str = "app:leasehold:roster";
const OTHER_CLIENT: &str = "0dd508a1-33b8-493f-b92e-600000000000";

async fn fields(server: &Server) -> BTreeMap<String, String> {
    server.query(&["HGETALL", KEY]).await
}

#[tokio::test]
async fn a_new_roster_has_format_1() {
    let server = Server::start().await;
    let client = long_timeouts()
        .prefix("app:")
        .connect(&server.url())
        .await
        .unwrap();
    let guard = client.mutex("x").lock().await.unwrap();
    let hold = guard.hold_id().to_string();
    let mut fields = fields(&server).await;
    let entry = fields.remove(hold.split_once(':').unwrap().0).unwrap();
    let (seen, rest) = entry.split_once(' ').unwrap();
    assert_eq!(rest, "30000 0");
    let (seconds, _): (u64, u64) = server.query(&["TIME"]).await;
    assert!(
        seconds.abs_diff(seen.parse::<u64>().unwrap() / 1000) < 60,
        "{entry}"
    );
    assert_eq!(Vec::from_iter(fields.keys()), ["open", "state"]);
    let era = format!("era_id={}", fields["open"]);
    assert!(
        fields["state"].split(' ').any(|item| item == era),
        "{fields:?}"
    );
    let hours = server.query::<i64>(&["TTL", KEY]).await / 3600;
    assert!((23..=24).contains(&hours), "{hours}");
}

#[tokio::test]
async fn a_roster_of_format_1_keeps_its_era_and_unknown_state_and_is_not_listed_as_a_lock() {
    let server = Server::start().await;
    let era = "1700000000.5";
    let state = format!("cause_id=missing era_id={era} later=7 opened_at=1700000002000");
    let stored = [
        "HSET",
        KEY,
        "open",
        era,
        "state",
        &state,
        OTHER_CLIENT,
        "1700000003000 30000 0",
    ];
    server.query::<()>(&stored).await;
    let client = long_timeouts()
        .prefix("app:")
        .connect(&server.url())
        .await
        .unwrap();
    assert!(client.list("*").await.unwrap().is_empty());
    let _guard = client.mutex("x").try_lock().await.unwrap();
    let fields = fields(&server).await;
    assert_eq!(fields["open"], era);
    assert!(fields["state"].contains(" later=7 "), "{fields:?}");
    assert!(!fields.contains_key(OTHER_CLIENT), "the entry has lapsed");
}
