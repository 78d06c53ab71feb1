//! Checks that new values, holder records and run records have the keys and fields that 0.1.1
//! to 0.1.3 wrote, in the local store and on a server.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use leasehold::{Calendar, Client, HoldId, RunOutcome};
use leasehold_test::{LONG, Server, long_timeouts};
use serde_json::{Value, json};

use super::fixture::Store;
use super::holder_records::BINARY;

/// The first period of this length ends in 2069.
const CENTURY: Duration = Duration::from_secs(36_500 * 86_400);

/// Each name, and the start of the keys of its records.
const NAMES: [(&str, &str); 2] = [
    ("value", "{value}:"),
    ("{tag}:value", "{tag}:value:tagged_"),
];

/// The local store's file for each hash tag.
const FILES: [(&str, &str); 2] = [("{value}", "value-1d775834"), ("{tag}", "tag-0389b783")];

/// A store that the test reads without the library.
enum RawStore {
    Local(Store),
    Redis(Box<Server>),
}

/// A stored hash. A missing key has no fields.
struct Hash {
    fields: BTreeMap<String, Vec<u8>>,
    has_ttl: bool,
}

impl Hash {
    #[track_caller]
    fn text(&self, field: &str) -> &str {
        str::from_utf8(self.fields.get(field).expect(field)).unwrap()
    }
}

impl RawStore {
    async fn both() -> [Self; 2] {
        let server = Box::new(Server::start().await);
        [Self::Local(Store::empty()), Self::Redis(server)]
    }

    async fn connect(&self) -> Client {
        match self {
            Self::Local(store) => store.connect().await,
            Self::Redis(server) => long_timeouts().connect(&server.url()).await.unwrap(),
        }
    }

    async fn hash(&self, key: &str) -> Hash {
        match self {
            Self::Local(store) => {
                let (_, file) = FILES.iter().find(|(tag, _)| key.starts_with(tag)).unwrap();
                let entry = store.keys(file)[key].take();
                let fields = entry["value"]["hash"].as_object().into_iter().flatten();
                Hash {
                    fields: fields
                        .map(|(field, text)| (field.clone(), text.as_str().unwrap().into()))
                        .collect(),
                    has_ttl: entry["expires"].is_u64(),
                }
            }
            Self::Redis(server) => Hash {
                fields: server.query(&["HGETALL", key]).await,
                has_ttl: server.query::<i64>(&["PTTL", key]).await >= 0,
            },
        }
    }
}

#[tokio::test]
async fn a_new_value_has_the_released_format() {
    for store in RawStore::both().await {
        let client = store.connect().await;
        let stored_value = match store {
            RawStore::Local(_) => b"a%00%2541%FF%0A",
            RawStore::Redis(_) => BINARY,
        };
        for (name, start) in NAMES {
            let key = format!("{start}leasehold_value");
            let mutex = client.value_mutex(name);
            let guard = mutex.lock().await.unwrap();
            guard.commit(BINARY.into()).await.unwrap();
            let written = store.hash(&key).await;
            assert_eq!(written.fields["value"], stored_value, "{key}");
            written.text("request").parse::<HoldId>().unwrap();
            assert!(!written.has_ttl, "{key}");

            let mut guard = mutex.value_ttl(LONG).lock().await.unwrap();
            guard.store(BINARY.into()).await.unwrap();
            let expiring = store.hash(&key).await;
            assert_eq!(expiring.fields["value"], stored_value, "{key}");
            assert!(expiring.has_ttl, "{key}");

            guard.clear().await.unwrap();
            let removed = store.hash(&key).await;
            assert!(!removed.fields.contains_key("value"), "{key}");
            assert_ne!(removed.text("request"), expiring.text("request"));
            assert!(removed.has_ttl, "{key}");
        }
    }
}

#[tokio::test]
async fn only_a_manual_write_has_a_leading_zero_in_its_request() {
    for store in RawStore::both().await {
        let mutex = store.connect().await.value_mutex("value");
        let has_leading_zero = async || {
            let record = store.hash("{value}:leasehold_value").await;
            let (_, number) = record.text("request").split_once(':').unwrap();
            number.len() > 1 && number.starts_with('0')
        };
        let computed = mutex.get_or_compute(async |_| Ok::<_, ()>(vec![1])).await;
        assert_eq!(computed.unwrap(), Ok(vec![1]));
        assert!(!has_leading_zero().await);

        mutex.lock().await.unwrap().commit(vec![2]).await.unwrap();
        assert!(has_leading_zero().await);
        assert_eq!(mutex.get().await.unwrap(), Some(vec![2]));
    }
}

#[tokio::test]
async fn a_new_holder_record_has_the_released_format() {
    for store in RawStore::both().await {
        let client = store.connect().await;
        for (name, start) in NAMES {
            let key = format!("{start}leasehold_holder");
            let lock = async |abandoned: &str| {
                let guard = client.value_mutex(name).lock().await.unwrap();
                let record = store.hash(&key).await;
                assert_eq!(record.text("hold"), guard.hold_id().as_str(), "{key}");
                assert_eq!(record.text("abandoned"), abandoned, "{key}");
                assert!(!record.has_ttl, "{key}");
                guard
            };
            // The value keeps the local store from removing the file.
            lock("0").await.commit(vec![]).await.unwrap();
            assert!(store.hash(&key).await.fields.is_empty(), "{key}");

            let _evicted = lock("0").await;
            assert!(client.mutex(name).force_unlock().await.unwrap());
            lock("1").await.release().await.unwrap();
            assert!(store.hash(&key).await.fields.is_empty(), "{key}");
        }
    }
}

/// Checks the ID and the released members of a stored run. A missing member equals `null`.
#[track_caller]
fn assert_run(stored: &str, hold: &HoldId, released: &Value) {
    let (id, run) = stored.split_once(' ').unwrap();
    assert_eq!(id, hold.as_str());
    let run: Value = serde_json::from_str(run).unwrap();
    for (member, value) in released.as_object().unwrap() {
        assert_eq!(&run[member], value, "{member} in {run}");
    }
    assert!(run["host"].is_string(), "{run}");
    if run["outcome"].is_null() {
        assert!(run["ended"].is_null(), "{run}");
    } else {
        assert_unix_ms(run["ended"].as_u64().unwrap());
    }
}

#[track_caller]
fn assert_unix_ms(time: u64) {
    assert!((10_u64.pow(12)..10_u64.pow(13)).contains(&time), "{time}");
}

/// Returns each outcome with its stored members. Only the last one completes its period.
fn outcomes() -> [(RunOutcome, Value); 4] {
    let (exit_code, message) = (Some(3), "größe".to_owned());
    [
        (
            RunOutcome::Failed { exit_code, message },
            json!({ "outcome": "failed", "exit_code": 3, "message": "größe" }),
        ),
        (RunOutcome::Lost, json!({ "outcome": "lost" })),
        (RunOutcome::Abandoned, json!({ "outcome": "abandoned" })),
        (RunOutcome::Succeeded, json!({ "outcome": "succeeded" })),
    ]
}

#[tokio::test]
async fn a_new_run_record_has_the_released_format() {
    for store in RawStore::both().await {
        let client = store.connect().await;
        for (name, start) in NAMES {
            let key = format!("{start}leasehold_runs");
            let job = client.job(name, CENTURY).attempts(4);
            let mut previous = None;
            for (attempt, (outcome, ended)) in (1..).zip(outcomes()) {
                let (run, guard) = job.try_start().await.unwrap();
                let started = run.started().duration_since(UNIX_EPOCH).unwrap();
                let mut released = json!({
                    "period_start": 0, "period_end": 3_153_600_000_000_u64, "attempt": attempt,
                    "started": started.as_millis(), "outcome": null,
                });
                let record = store.hash(&key).await;
                assert_run(record.text("last"), guard.hold_id(), &released);
                assert_eq!(record.fields.get("previous"), previous.as_ref());

                let is_success = outcome.is_success();
                run.finish(outcome).await.unwrap();
                for (member, value) in ended.as_object().unwrap() {
                    released[member] = value.clone();
                }
                let record = store.hash(&key).await;
                assert_run(record.text("last"), guard.hold_id(), &released);
                let last = record.fields.get("last");
                assert_eq!(record.fields.get("success"), last.filter(|_| is_success));
                assert!(!record.has_ttl, "{key}");
                previous = last.cloned();
                guard.release().await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_run_without_a_result_is_still_stored_as_finished() {
    for store in RawStore::both().await {
        let job = store.connect().await.job("value", CENTURY);
        let _ = job.try_run(async |_, _| ()).await.unwrap();
        let record = store.hash("{value}:leasehold_runs").await;
        let (hold, _) = record.text("last").split_once(' ').unwrap();
        let released = json!({ "outcome": "finished" });
        assert_run(record.text("success"), &hold.parse().unwrap(), &released);
    }
}

#[tokio::test]
async fn a_run_record_with_the_field_observed_still_opens() {
    let server = Server::start().await;
    let record = "{claimed}:leasehold_runs";
    let observed = ["HSET", record, "observed", "86400000 3600000"];
    server.query::<()>(&observed).await;
    let claim = ["SET", "{claimed}:leasehold_job", "86400000"];
    server.query::<()>(&claim).await;
    let client = Client::connect(&server.url()).await.unwrap();
    let job = client.job("claimed", CENTURY);
    let status = job.status().await.unwrap();
    let day = Duration::from_secs(86_400);
    assert_eq!(status.claimed_until, Some(UNIX_EPOCH + day));
    assert_eq!(status.last_run, None);

    let job = client.job("claimed", day);
    let _ = job.try_run(async |_, _| ()).await.unwrap();
    assert!(job.status().await.unwrap().last_success.is_some());
    assert!(job.reset().await.unwrap());
    assert!(!server.query::<bool>(&["EXISTS", record]).await);
}

#[tokio::test]
async fn an_interrupted_run_of_a_calendar_job_has_the_released_format() {
    for store in RawStore::both().await {
        let calendar = Calendar::days(36_500, "America/Phoenix").unwrap();
        let job = store.connect().await.calendar_job("value", calendar);
        let (run, guard) = job.try_start().await.unwrap();
        run.finish(RunOutcome::Interrupted).await.unwrap();
        let released = json!({
            "outcome": "failed", "interrupted": true,
            "local": {
                "zone": "America/Phoenix", "start": "1970-01-01T00:00:00",
                "end": "2069-12-07T00:00:00",
            },
        });
        let record = store.hash("{value}:leasehold_runs").await;
        assert_run(record.text("last"), guard.hold_id(), &released);

        let run = job.status().await.unwrap().last_run.unwrap();
        assert_eq!(run.outcome, Some(RunOutcome::Interrupted));
        let serialized = json!(run);
        assert_eq!(serialized["outcome"], "interrupted");
        assert_eq!(serialized["interrupted"], true);
    }
}

#[tokio::test]
async fn a_shared_failure_has_the_released_format() {
    for store in RawStore::both().await {
        let mutex = store.connect().await.value_mutex("value");
        let mutex = mutex.ttl(LONG).share_failures();
        let call = mutex.get_or_compute(async |lease| Err(lease.hold_id().unwrap().to_string()));
        let hold = call.await.unwrap().unwrap_err();
        let record = store.hash("{value}:leasehold_value").await;
        assert_eq!(record.text("failed"), hold);
        assert!(record.has_ttl);
    }
}

#[tokio::test]
async fn an_expiring_holder_record_has_the_released_format() {
    for store in RawStore::both().await {
        let mutex = store.connect().await.value_mutex("value").value_ttl(LONG);
        let _guard = mutex.lock().await.unwrap();
        let record = store.hash("{value}:leasehold_holder").await;
        assert_eq!(record.text("expires"), "1");
        assert!(record.has_ttl);
    }
}
