//! The live check reports each step of a lock's life that fails, and leaves no key behind.

use std::sync::{Arc, Mutex};

use leasehold::{Client, OptionalExtension, Severity, Topic};
use leasehold_test::proxy::front::{Front, Handling};
use leasehold_test::{DURABLE, Server, WAIT};

use super::front::{self, calls, error, reply};
use super::{assert_fix, examine, only, topics};

async fn all_keys(server: &Server) -> Vec<String> {
    let mut keys: Vec<String> = server.query(&["KEYS", "*"]).await;
    // The test kit has created this key.
    keys.retain(|key| key != "leasehold:roster");
    keys
}

#[tokio::test]
async fn the_live_check_uses_only_scratch_names_under_the_prefix() {
    let server = Server::start_with(&DURABLE).await;
    let batches = Arc::new(Mutex::new(vec![]));
    let seen = Arc::clone(&batches);
    let front = front::start(&server, move |args| {
        if calls(args, "renew") {
            let keys = args[3..][..args[2].parse().unwrap()].iter();
            let keys: Vec<_> = keys.map(|key| (*key).to_owned()).collect();
            seen.lock().unwrap().push(keys);
        }
        None
    })
    .await;
    let holder = Client::connect(&server.url()).await.unwrap();
    let guard = holder.mutex("app:orders").lock().await.unwrap();
    let client = Client::builder().prefix("app:").key_tracking(false);
    let client = client.connect(&front.url()).await.unwrap();
    assert_eq!(client.examine().await.unwrap()[0].findings, []);
    assert_eq!(server.keys().await, ["app:orders"]);
    guard.release().await.unwrap();
    let batch = batches.lock().unwrap()[0].clone();
    assert!(batch.len() > 1, "{batch:?}");
    let is_scratch = |key: &String| key.starts_with("app:leasehold-doctor-");
    assert!(batch.iter().all(is_scratch), "{batch:?}");
}

#[tokio::test]
async fn a_rejected_step_is_reported_with_the_reason_and_leaves_no_key() {
    type Matches = fn(&[&str]) -> bool;
    let steps: [(&str, Matches); 3] = [
        ("acquiring", |args| calls(args, "mutex_acquire")),
        ("renewing", |args| calls(args, "renew")),
        ("releasing", |args| {
            calls(args, "mutex_release") || args[0] == "HDEL"
        }),
    ];
    for (step, matches) in steps {
        let server = Server::start_with(&DURABLE).await;
        let reject = move |args: &[&str]| matches(args).then(|| error("ERR bad lua script"));
        let all = examine(&front::start(&server, reject).await.url()).await;
        let finding = only(&all, Topic::Locking);
        assert_eq!(finding.severity, Severity::Error);
        assert!(finding.seen.starts_with(step), "{finding:?}");
        assert!(finding.seen.contains("ERR bad lua script"), "{finding:?}");
        assert_fix(finding, "Lua scripts");
        assert_eq!(all_keys(&server).await, [""; 0], "{step}");
    }
}

#[tokio::test]
async fn a_user_who_may_not_release_leaves_no_lock() {
    let server = Server::start_with(&DURABLE).await;
    let acl = ["ACL", "SETUSER", "default", "-hdel"];
    server.query::<()>(&acl).await;
    let all = examine(&server.url()).await;
    assert_fix(only(&all, Topic::Rights), "+hdel");
    let finding = only(&all, Topic::Locking);
    assert!(finding.seen.starts_with("releasing"), "{finding:?}");
    assert_eq!(all_keys(&server).await, [""; 0]);
}

#[tokio::test]
async fn a_rejected_batch_is_a_note_if_single_renewals_work() {
    let server = Server::start_with(&DURABLE).await;
    let front = front::start(&server, |args| {
        (calls(args, "renew") && args[2] != "1").then(|| error("ERR keys must be in one slot"))
    })
    .await;
    let all = examine(&front.url()).await;
    assert_eq!(topics(&all), [(Severity::Note, Topic::Locking)]);
    let finding = only(&all, Topic::Locking);
    assert!(finding.seen.contains("in one slot"), "{finding:?}");
}

#[tokio::test]
async fn a_missing_notification_is_a_warning() {
    let cases = [
        ("PUBLISH", reply("1"), "did not arrive"),
        ("PUBLISH", error("ERR not here"), "refused to publish"),
        ("SUBSCRIBE", error("ERR not here"), "did not confirm"),
    ];
    let check = async |(command, replacement, expected): (&'static str, Vec<String>, &str)| {
        let server = Server::start_with(&DURABLE).await;
        let rewrite = move |args: &[&str]| (args[0] == command).then(|| replacement.clone());
        let all = examine(&front::start(&server, rewrite).await.url()).await;
        assert_eq!(all[0].worst(), Some(Severity::Warning), "{all:#?}");
        let finding = only(&all, Topic::Announcements);
        assert_eq!(finding.severity, Severity::Warning);
        assert!(finding.seen.contains(expected), "{finding:?}");
        assert!(finding.why.contains("two seconds"), "{finding:?}");
        assert_eq!(all_keys(&server).await, [""; 0]);
    };
    futures_util::future::join_all(cases.map(check)).await;
}

#[tokio::test]
async fn a_server_that_grants_a_held_lock_is_an_error() {
    let server = Server::start_with(&DURABLE).await;
    let grant = |args: &[&str]| calls(args, "mutex_acquire").then(|| reply("nil"));
    let all = examine(&front::start(&server, grant).await.url()).await;
    assert_eq!(only(&all, Topic::Exclusion).severity, Severity::Error);
}

#[tokio::test]
async fn a_server_that_never_replies_to_an_acquire_ends_the_check() {
    let server = Server::start_with(&DURABLE).await;
    let front = Front::start_async(server.port(), async |request| {
        let args: Vec<_> = request.0.iter().map(String::as_str).collect();
        if calls(&args, "mutex_acquire") {
            std::future::pending::<()>().await;
        }
        Handling::Forward
    })
    .await;
    let url = front.url();
    let examine = Client::builder().call_timeout(WAIT).examine(&url);
    let all = leasehold_test::step("the check", examine).await.unwrap();
    let finding = only(&all, Topic::Locking);
    assert!(finding.seen.starts_with("acquiring"), "{finding:?}");
}

#[tokio::test]
async fn the_live_check_waits_for_the_configured_replicas() {
    let server = Server::start_with(&DURABLE).await;
    let builder = Client::builder().replicas(1).call_timeout(WAIT);
    let all = builder.examine(&server.url()).await.unwrap();
    let finding = only(&all, Topic::Locking);
    assert!(finding.seen.contains("replicas"), "{finding:?}");
}

#[tokio::test]
async fn a_failed_connection_attempt_leaves_no_client_record() {
    let servers = [Server::start().await, Server::start().await];
    let [first, second] = servers.each_ref().map(Server::port);
    let all = examine(&format!("redis://127.0.0.1:{first},127.0.0.1:{second}")).await;
    let finding = only(&all, Topic::Locking);
    assert!(finding.seen.contains("independent masters"), "{finding:?}");
    for server in &servers {
        assert_eq!(all_keys(server).await, [""; 0]);
    }
}

#[tokio::test]
async fn a_server_that_refuses_time_only_in_scripts_is_explained() {
    let server = Server::start_with(&["--rename-command", "TIME", ""]).await;
    let front = front::start(&server, |args| match args[0] {
        "TIME" => Some(reply("{'1900000000', '0'}")),
        _ => None,
    })
    .await;
    let client = Client::connect(&front.url()).await.unwrap();
    let report = format!("{:?}", client.examine().await.unwrap());
    assert!(report.contains("does not support TIME"), "{report}");
    for error in [
        client.mutex("m").fenced().lock().await.unwrap_err(),
        client.fair_mutex("f").lock().await.unwrap_err(),
        client
            .permit_semaphore("p")
            .size(1)
            .acquire()
            .await
            .unwrap_err(),
        client
            .job("j", WAIT)
            .try_start()
            .await
            .optional()
            .unwrap_err(),
    ] {
        assert!(error.to_string().contains("TIME"), "{error}");
    }
}

/// The matrix also runs this on a version whose scripts ignore the setting.
#[tokio::test]
async fn min_replicas_to_write_is_recommended_only_where_scripts_obey_it() {
    let group = leasehold_test::Group::trio().await;
    let master = &group.servers[0];
    master.wait_for_replicas(2).await;
    let client = Client::connect(&master.url()).await.unwrap();
    let report = format!("{:?}", client.examine().await.unwrap());

    let () = master
        .query(&["CONFIG", "SET", "min-replicas-to-write", "3"])
        .await;
    let write = "return redis.pcall('set', 'x', 1)['err'] and 1 or 0";
    let scripts_obey: bool = master.query(&["EVAL", write, "0"]).await;
    assert_eq!(
        report.contains("SET min-replicas-to-write 1"),
        scripts_obey,
        "{report}"
    );
}
