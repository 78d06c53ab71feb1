//! Reports on imitations of managed services, proxies and servers that cannot exclude.

use leasehold::{Severity, Topic};
use leasehold_test::proxy::front::{Front, Handling};
use leasehold_test::{DURABLE, Server, step};
use tokio::sync::watch;

use super::front::{self, Request, error, info_with, reply};
use super::{assert_fix, examine, only, topics};

const RACE: &str = include_str!("../../../../leasehold/src/store/redis/doctor/race.lua");
const EVICTS: [&str; 4] = ["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"];

#[tokio::test]
async fn without_config_the_fix_names_the_providers_console() {
    let renamed = [&EVICTS[..], &["--rename-command", "CONFIG", ""]].concat();
    let (renamed, server) = (
        Server::start_with(&renamed).await,
        Server::start_with(&EVICTS).await,
    );
    let mut fronts = vec![];
    for config in [error("FORBIDDEN ask your provider"), reply("{}")] {
        let rewrite = move |args: &[&str]| (args[0] == "CONFIG").then(|| config.clone());
        fronts.push(front::start(&server, rewrite).await);
    }
    for url in [&renamed.url(), &fronts[0].url(), &fronts[1].url()] {
        let all = examine(url).await;
        let expected = [
            (Severity::Error, Topic::Eviction),
            (Severity::Warning, Topic::Persistence),
            (Severity::Note, Topic::Unseen),
            super::ADVICE,
        ];
        assert_eq!(topics(&all), expected);
        let fix = "maxmemory-policy to noeviction in the provider's console or parameter group";
        assert_fix(only(&all, Topic::Eviction), fix);
        assert_fix(only(&all, Topic::Unseen), "that appendfsync is always");
        assert!(!format!("{all:?}").contains("CONFIG SET"), "{all:#?}");
    }
}

#[tokio::test]
async fn the_fix_says_how_to_keep_a_setting_across_restarts() {
    let server = Server::start_with(&EVICTS).await;
    for (file, expected) in [
        ("", "add --maxmemory-policy noeviction to the server's"),
        ("/etc/redis.conf", "then update /etc/redis.conf"),
    ] {
        let info = info_with(&format!("config_file:{file}\r\n"));
        let front = front::start(&server, move |args| {
            (args == ["INFO"]).then(|| info.clone())
        });
        let all = examine(&front.await.url()).await;
        assert_fix(only(&all, Topic::Eviction), expected);
        assert!(!format!("{all:?}").contains("REWRITE"), "{all:#?}");
    }
}

#[tokio::test]
async fn an_eviction_policy_with_an_unknown_limit_is_a_warning() {
    let server = Server::start_with(&DURABLE).await;
    let front = front::start(&server, |args| match args[0] {
        "INFO" => Some(reply("'maxmemory_policy:volatile-lru'")),
        "CONFIG" => Some(reply("{}")),
        _ => None,
    });
    let all = examine(&front.await.url()).await;
    assert_eq!(only(&all, Topic::Eviction).severity, Severity::Warning);
}

#[tokio::test]
async fn without_role_and_config_the_replicas_are_read_from_info() {
    let server = Server::start_with(&DURABLE).await;
    let replica = Server::start_with(&DURABLE).await;
    let entry = format!("ip=127.0.0.1,port={},state=online,lag=0", replica.port());
    let info = info_with(&format!("slave0:{entry}\r\nslave1:{entry}\r\n"));
    let front = front::start(&server, move |args| match args {
        ["INFO"] => Some(info.clone()),
        ["ROLE" | "CONFIG", ..] => Some(error("ERR unknown command")),
        _ => None,
    });
    let all = examine(&front.await.url()).await;
    assert!(all[1].name.ends_with(&replica.port().to_string()));
    let mut findings = all[0].findings.iter();
    let finding = findings.find(|it| it.code == "no_write_limit").unwrap();
    assert_eq!(finding.severity, Severity::Warning);
    assert_fix(
        finding,
        "to 1 and min-replicas-max-lag to 10 in the provider's",
    );
}

#[tokio::test]
async fn optional_commands_may_be_rejected_in_any_words() {
    let server = Server::start_with(&DURABLE).await;
    for message in ["ERR Command is not available", "UNSUPPORTED sorry"] {
        let front = front::start(&server, move |args| {
            let optional = ["INFO", "CONFIG", "ACL", "CLIENT", "SCAN"];
            optional.contains(&args[0]).then(|| error(message))
        });
        let all = examine(&front.await.url()).await;
        let notes =
            [Topic::Unseen, Topic::Commands, Topic::Unseen].map(|topic| (Severity::Note, topic));
        assert_eq!(topics(&all), notes);
        let seen = &only(&all, Topic::Commands).seen;
        assert!(
            seen.contains("CLIENT KILL") && seen.contains(message),
            "{seen}"
        );
    }
}

#[tokio::test]
async fn a_proxy_that_rejects_all_other_commands_gets_a_useful_report() {
    let server = Server::start_with(&DURABLE).await;
    let front = front::start(&server, |args| {
        let scripts = ["HELLO", "PING", "SCRIPT", "EVAL", "EVALSHA"];
        let pubsub = ["PUBLISH", "SUBSCRIBE", "UNSUBSCRIBE"];
        let is_supported = scripts.contains(&args[0]) || pubsub.contains(&args[0]);
        (!is_supported).then(|| error("ERR unknown command"))
    });
    let all = examine(&front.await.url()).await;
    assert_eq!(all[0].what, "unknown role");
    assert_eq!(topics(&all), [(Severity::Note, Topic::Unseen); 2]);
    assert_eq!(all[0].findings[0].code, "limited_protection");
    assert_fix(&all[0].findings[1], "maxmemory-policy is noeviction");
    assert_eq!(server.keys().await, [""; 0]);
}

#[tokio::test]
async fn a_missing_script_cache_is_a_note_if_eval_works() {
    let rename = ["--rename-command", "SCRIPT", ""];
    let server = Server::start_with(&[&DURABLE[..], &rename].concat()).await;
    let all = examine(&server.url()).await;
    let finding = only(&all, Topic::Commands);
    assert_eq!(finding.severity, Severity::Note);
    assert!(finding.seen.contains("SCRIPT LOAD"), "{finding:?}");
}

#[tokio::test]
async fn a_command_that_only_scripts_may_call_is_not_an_error() {
    let server = Server::start_with(&DURABLE).await;
    let front = front::start(&server, |args| {
        (args[0] == "HGETALL").then(|| error("ERR no"))
    });
    let all = examine(&front.await.url()).await;
    assert_eq!(topics(&all), [(Severity::Warning, Topic::Commands)]);
}

#[tokio::test]
async fn servers_with_several_writers_are_warnings() {
    let server = Server::start_with(&DURABLE).await;
    let peer = "{'active-replica', '127.0.0.1', 1, 'connected', 7}";
    let cases: [(&[&str], Request, &str); 5] = [
        (&["ROLE"], reply(peer), "KeyDB"),
        (&["ROLE"], reply(&format!("{{{peer}, {peer}}}")), "KeyDB"),
        (
            &["CONFIG", "GET", "active-replica"],
            reply("{'active-replica', 'yes'}"),
            "KeyDB",
        ),
        (&["INFO", "crdt"], reply("'crdt_config_version:1'"), "CRDB"),
        (&["INFO"], info_with("upstash_version:1.13.3"), "Upstash"),
    ];
    for (request, replacement, expected) in cases {
        let rewrite = move |args: &[&str]| (args == request).then(|| replacement.clone());
        let all = examine(&front::start(&server, rewrite).await.url()).await;
        let finding = only(&all, Topic::Exclusion);
        assert_eq!(finding.severity, Severity::Warning);
        assert!(finding.seen.contains(expected), "{finding:?}");
    }
}

#[tokio::test]
async fn an_active_replica_without_role_is_recognized_from_info() {
    let server = Server::start_with(&DURABLE).await;
    let front = front::start(&server, |args| match args {
        ["ROLE"] => Some(error("ERR unknown command")),
        ["INFO"] => Some(info_with("role:active-replica\r\n")),
        _ => None,
    });
    let all = examine(&front.await.url()).await;
    assert!(all[0].what.starts_with("active replica"), "{all:#?}");
    assert_eq!(only(&all, Topic::Exclusion).severity, Severity::Warning);
}

/// Makes the first racing script wait for one on another connection, and then read its value.
async fn interleave(request: Request, writers: watch::Sender<Vec<String>>) -> Handling {
    if request[0] != "EVALSHA" || request[1] != redis::Script::new(RACE).get_hash() {
        return Handling::Forward;
    }
    writers.send_modify(|writers| writers.push(request[4].clone()));
    let mut writers = writers.subscribe();
    let overlap = writers.wait_for(|writers| writers.len() > 1);
    let latest = step("a second script", overlap).await.unwrap()[1].clone();
    let script = format!(
        "local real = redis
         local redis = {{call = real.call, pcall = function() return '{latest}' end}}
         {RACE}"
    );
    Handling::Rewrite([&["EVAL".to_owned(), script], &request[2..]].concat())
}

#[tokio::test]
async fn scripts_that_are_not_atomic_are_an_error() {
    let server = Server::start_with(&DURABLE).await;
    let writers = watch::Sender::new(vec![]);
    let front = Front::start_async(server.port(), move |request| {
        interleave(request.0, writers.clone())
    });
    let all = examine(&front.await.url()).await;
    assert_eq!(topics(&all), [(Severity::Error, Topic::Exclusion)]);
    assert_eq!(server.keys().await, [""; 0]);
}

#[tokio::test]
async fn garnet_gets_a_note_even_if_no_scripts_overlap() {
    let server = Server::start_with(&DURABLE).await;
    let info = info_with("garnet_version:1.0.50\r\n");
    let front = front::start(&server, move |args| {
        (args == ["INFO"]).then(|| info.clone())
    });
    let all = examine(&front.await.url()).await;
    assert_eq!(all[0].what, "master, Garnet 1.0.50");
    assert_eq!(topics(&all), [(Severity::Note, Topic::Exclusion)]);
    assert_fix(&all[0].findings[0], "--lua-transaction-mode");
}
