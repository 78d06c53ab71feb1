//! Each server topology, configured by flags and by the environment.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;

use crate::support::{Fixture, Process, SHORT_TTL};
use leasehold_test::{Cluster, Group, Server, TestCa};

/// Checks `run`, `status`, `ls`, `wait` and `unlock` on `url`. Passes `options` to each.
fn assert_lock_commands_work(url: &str, options: &[&str]) {
    let fixture = Fixture::local();
    let by_flag = |args: &[&str]| fixture.start(&[&["--url", url], options, args].concat());
    let by_environment = |args: &[&str]| {
        let mut command = fixture.leasehold(&[options, args].concat());
        Process::spawn(command.env("LEASEHOLD_URL", url))
    };
    let script = "echo up > up; exec sleep 60";
    let run = by_flag(&[&["run"], SHORT_TTL, &["job", "--", "sh", "-c", script]].concat());
    fixture.wait_for_file("up");
    for args in [&["status", "job"][..], &["ls"]] {
        for result in [by_flag(args).wait(), by_environment(args).wait()] {
            assert_eq!(
                (result.code, result.stderr.as_str()),
                (0, ""),
                "{url}: {result:?}"
            );
            assert!(result.stdout.contains("job: held by"), "{url}: {result:?}");
        }
    }
    let waiter = by_environment(&["wait", "job"]);
    let unlocked = by_flag(&["unlock", "job", "--force"]).wait();
    assert_eq!(unlocked.code, 0, "{url}: {unlocked:?}");
    assert_eq!(waiter.wait().code, 0, "{url}");
    assert_eq!(run.wait().code, 76, "{url}");
    let result = by_environment(&["run", "job", "--", "true"]).wait();
    assert_eq!(
        (result.code, result.stderr.as_str()),
        (0, ""),
        "{url}: {result:?}"
    );
    assert_eq!(by_flag(&["status", "job"]).wait().code, 1, "{url}");
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_multi_host_and_sentinel_urls_work() {
    let group = Group::start().await;
    assert_lock_commands_work(&group.servers[0].url(), &[]);
    assert_lock_commands_work(&group.direct_url(), &[]);
    assert_lock_commands_work(&group.url(), &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_url_works() {
    assert_lock_commands_work(&Cluster::start().await.url(), &[]);
}

/// Returns the server arguments that require a password and TLS, and the path of the CA
/// certificate.
fn secure_server_args(files: &Fixture) -> (Vec<String>, String) {
    let authority = TestCa::new();
    let mut args = authority.server_args(files.file("").as_path());
    let auth = ["--requirepass", "sesame", "--masterauth", "sesame"];
    args.extend(auth.map(str::to_owned));
    (args, files.file("ca.pem").display().to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_and_tls_work_with_standalone_multi_host_and_sentinel_urls() {
    let files = Fixture::local();
    let (args, ca) = secure_server_args(&files);
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let group = Group::start_with(&args, &[("auth-pass", "sesame")]).await;
    let several = group.direct_url();
    let one = several.split(',').next().expect("empty URL");
    for url in [one, &several, &group.url()] {
        let url = url.replacen("//", "//:sesame@", 1);
        assert!(url.starts_with("rediss"), "{url}");
        assert_lock_commands_work(&url, &["--cacert", &ca]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_and_tls_work_in_a_cluster() {
    let files = Fixture::local();
    let (args, ca) = secure_server_args(&files);
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let cluster = Cluster::start_with(3, &args).await;
    let url = cluster.url().replacen("//", "//:sesame@", 1);
    assert_lock_commands_work(&url, &["--cacert", &ca]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nested_command_inherits_the_address_map_and_the_pubsub_mode() {
    let hidden = ["--cluster-announce-ip", "127.0.0.99"];
    let server: Server = Cluster::single_node(&hidden).await;
    let url = server.url().replace("redis:", "redis-cluster:");
    let (fixture, map) = (Fixture::local(), "127.0.0.99=127.0.0.1");
    let run = ["run", "job", "--", "sh", "-c"];
    let inner = "env; $LEASEHOLD status job";
    let options = [
        "--url",
        &url,
        "--map-address",
        map,
        "--sharded-pubsub",
        "no",
    ];
    let from_flags = fixture.exec(&[&options[..], &run, &[inner]].concat());
    let mut command = fixture.leasehold(&[&run[..], &[inner]].concat());
    command.env("LEASEHOLD_URL", &url);
    command.env("LEASEHOLD_MAP_ADDRESS", format!("nowhere:7=there,{map}"));
    let from_env = Process::spawn(command.env("LEASEHOLD_SHARDED_PUBSUB", "no")).wait();
    for result in [from_flags, from_env] {
        assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
        assert!(result.stdout.contains("job: held by"), "{result:?}");
        assert!(
            result.stdout.contains("LEASEHOLD_SHARDED_PUBSUB=no"),
            "{result:?}"
        );
    }
    assert_eq!(server.calls("spublish").await, 0);
    assert!(server.calls("publish").await > 0);
    let result = fixture.exec(&["--map-address", "nowhere", "ls"]);
    assert_eq!(result.code, 64, "{result:?}");
}

/// Returns the URL of a link on which each reply takes `delay`, however many are on their way.
async fn start_slow_link(port: u16, delay: Duration) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("redis://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            let (mut from_client, mut to_client) = client.into_split();
            let (mut from_server, mut to_server) = server.into_split();
            let (sender, mut replies) = tokio::sync::mpsc::unbounded_channel();
            tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
            tokio::spawn(async move {
                let mut buffer = [0; 4096];
                while let Ok(length @ 1..) = from_server.read(&mut buffer).await {
                    let _ = sender.send((Instant::now() + delay, buffer[..length].to_vec()));
                }
            });
            tokio::spawn(async move {
                while let Some((due, bytes)) = replies.recv().await {
                    tokio::time::sleep_until(due).await;
                    let _ = to_client.write_all(&bytes).await;
                }
            });
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn longer_timeouts_allow_a_round_trip_of_two_seconds() {
    let server = Server::start().await;
    let url = start_slow_link(server.port(), Duration::from_secs(2)).await;
    let fixture = Fixture::local();
    let refused = fixture.exec(&["status", "job", "--url", &url]);
    assert_eq!(refused.code, 69, "{refused:?}");
    let timeouts = ["--connect-timeout", "12s", "--response-timeout", "4s"];
    let run = ["run", "-n", "job", "--url", &url, "--", "echo", "ran"];
    let result = fixture.exec(&[&timeouts[..], &run].concat());
    assert_eq!(
        (result.code, &*result.stdout, &*result.stderr),
        (0, "ran\n", "")
    );
    assert!(!server.query::<bool>(&["EXISTS", "job"]).await);
    let status = ["status", "job", "--url", &url, "--failover-grace", "1m"];
    let result = fixture.exec(&[&timeouts[..], &status].concat());
    assert!(
        result.code == 1 && !result.stderr.contains("cannot check"),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_response_timeout_is_the_per_node_timeout_of_a_red_lock() {
    let (mut servers, mut urls) = (vec![], vec![]);
    for _ in 0..3 {
        let server = Server::start_with(&leasehold_test::DURABLE).await;
        urls.push(start_slow_link(server.port(), Duration::from_millis(1100)).await);
        servers.push(server);
    }
    let mut args = vec!["--connect-timeout", "12s", "--response-timeout", "4s"];
    args.extend(urls.iter().flat_map(|url| ["--url", url]));
    let fixture = Fixture::local();
    let script = "echo up > up; exec sleep 600";
    let hold = ["run", "-w", "30s", "job", "--", "sh", "-c", script];
    let _holder = fixture.start(&[&args[..], &hold].concat());
    fixture.wait_for_file("up");
    let busy = fixture.exec(&[&args[..], &["run", "-n", "job", "--", "true"]].concat());
    assert!(busy.stderr.contains("; holder: "), "{busy:?}");
}
