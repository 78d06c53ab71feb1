//! Opens the values and run records that 0.1.1 stored through `write_values_and_runs.sh`.

use leasehold::{Client, RunOutcome};
use leasehold_test::{LONG, Server};

use super::fixture::Fixture;

const FIXTURE: Fixture = Fixture {
    directory: "values_and_runs_v1",
    boot_id: "8debd844-f693-4248-b012-ee6f86d748db",
    dates: &[],
};
const VALUE: &str = "größe: 1";
const ID: &str = "1d770c2d-2a21-4c2b-b9e6-f00000000000:1";

async fn assert_readable(client: Client) {
    for name in ["value", "{tag}:value"] {
        let guard = client.value_mutex(name).lock().await.unwrap();
        assert_eq!(guard.value().unwrap(), VALUE.as_bytes());
        guard.commit(vec![]).await.unwrap();
    }
    let status = async |name| client.job(name, LONG).status().await.unwrap();
    let success = status("succeeded").await.last_success.unwrap();
    assert_eq!(
        (&*success.host, success.outcome),
        ("fixture", Some(RunOutcome::Succeeded))
    );
    let (exit_code, message) = (Some(1), String::new());
    let failure = status("failed").await.last_run.unwrap();
    assert_eq!(
        failure.outcome,
        Some(RunOutcome::Failed { exit_code, message })
    );
}

#[tokio::test]
async fn values_and_runs_in_a_local_store_are_readable() {
    for store in [FIXTURE.in_same_boot(), FIXTURE.after_reboot()] {
        assert_readable(store.connect().await).await;
    }
}

#[tokio::test]
async fn values_and_runs_on_a_server_are_readable() {
    let server = Server::start().await;
    for key in [
        "{value}:leasehold_value",
        "{tag}:value:tagged_leasehold_value",
    ] {
        server
            .query::<()>(&["HSET", key, "request", ID, "value", VALUE])
            .await;
    }
    let run = concat!(
        r#""period_start":0,"period_end":3153600000000,"attempt":1,"host":"fixture","#,
        r#""started":1798425439585,"ended":1798425439591,"outcome""#
    );
    for (name, field, outcome) in [
        ("succeeded", "last", r#""succeeded""#),
        ("succeeded", "success", r#""succeeded""#),
        ("failed", "last", r#""failed","exit_code":1,"message":"""#),
    ] {
        let (key, run) = (
            format!("{{{name}}}:leasehold_runs"),
            format!("{ID} {{{run}:{outcome}}}"),
        );
        server.query::<()>(&["HSET", &key, field, &run]).await;
    }
    assert_readable(Client::connect(&server.url()).await.unwrap()).await;
}
