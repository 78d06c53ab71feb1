//! Each way to reach servers, named on the line and by the environment.

use crate::support::{Place, Running, SHORT_TTL};
use leasehold_test::{Authority, Cluster, Group, Server};

/// Does with a lock what people do with one. `more` are options of every command.
fn serves(url: &str, more: &[&str]) {
    let place = Place::local();
    let by_line = |words: &[&str]| place.start(&[&["--url", url], more, words].concat());
    let by_environment = |words: &[&str]| {
        let mut command = place.leasehold(&[more, words].concat());
        Running::spawn(command.env("LEASEHOLD_URL", url))
    };
    let script = "echo up > up; exec sleep 60";
    let run = by_line(&[&["run"], SHORT_TTL, &["job", "--", "sh", "-c", script]].concat());
    place.read("up");
    for words in [&["status", "job"][..], &["ls"]] {
        for done in [by_line(words).done(), by_environment(words).done()] {
            assert_eq!((done.code, done.err.as_str()), (0, ""), "{url}: {done:?}");
            assert!(done.out.contains("job: held by"), "{url}: {done:?}");
        }
    }
    let waiting = by_environment(&["wait", "job"]);
    let broken = by_line(&["unlock", "job", "--force"]).done();
    assert_eq!(broken.code, 0, "{url}: {broken:?}");
    assert_eq!(waiting.done().code, 0, "{url}");
    assert_eq!(run.done().code, 76, "{url}");
    let done = by_environment(&["run", "job", "--", "true"]).done();
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{url}: {done:?}");
    assert_eq!(by_line(&["status", "job"]).done().code, 1, "{url}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_server_several_and_sentinels_serve_the_command() {
    let group = Group::start().await;
    serves(&group.servers[0].url(), &[]);
    serves(&group.url_of_servers(), &[]);
    serves(&group.url(), &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_serves_the_command() {
    serves(&Cluster::start().await.url(), &[]);
}

/// Servers that want a password, under TLS; the file with their authority.
fn guarded(files: &Place) -> (Vec<String>, String) {
    let authority = Authority::new();
    let mut args = authority.serves(files.file("").as_path());
    let login = ["--requirepass", "sesame", "--masterauth", "sesame"];
    args.extend(login.map(str::to_owned));
    (args, files.file("ca.pem").display().to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_and_tls_serve_with_one_server_several_and_sentinels() {
    let files = Place::local();
    let (args, ca) = guarded(&files);
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let group = Group::start_with(&args, &[("auth-pass", "sesame")]).await;
    let several = group.url_of_servers();
    let one = several.split(',').next().expect("there is a first");
    for url in [one, &several, &group.url()] {
        let url = url.replacen("//", "//:sesame@", 1);
        assert!(url.starts_with("rediss"), "{url}");
        serves(&url, &["--cacert", &ca]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_and_tls_serve_in_a_cluster() {
    let files = Place::local();
    let (args, ca) = guarded(&files);
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let cluster = Cluster::start_with(3, &args).await;
    let url = cluster.url().replacen("//", "//:sesame@", 1);
    serves(&url, &["--cacert", &ca]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mapped_addresses_and_the_way_to_announce_reach_the_command_inside() {
    let hidden = ["--cluster-announce-ip", "127.0.0.99"];
    let server: Server = Cluster::of_one(&hidden).await;
    let url = server.url().replace("redis:", "redis-cluster:");
    let (place, map) = (Place::local(), "127.0.0.99=127.0.0.1");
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
    let named = place.done(&[&options[..], &run, &[inner]].concat());
    let mut command = place.leasehold(&[&run[..], &[inner]].concat());
    command.env("LEASEHOLD_URL", &url);
    command.env("LEASEHOLD_MAP_ADDRESS", format!("nowhere:7=there,{map}"));
    let around = Running::spawn(command.env("LEASEHOLD_SHARDED_PUBSUB", "no")).done();
    for done in [named, around] {
        assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
        assert!(done.out.contains("job: held by"), "{done:?}");
        assert!(done.out.contains("LEASEHOLD_SHARDED_PUBSUB=no"), "{done:?}");
    }
    assert_eq!(server.calls("spublish").await, 0);
    assert!(server.calls("publish").await > 0);
    let done = place.done(&["--map-address", "nowhere", "ls"]);
    assert_eq!(done.code, 64, "{done:?}");
}
