//! `leasehold run` on a RedLock of independent servers.

use crate::support::{Fixture, Process, ProcessOutput};
use leasehold_test::Server;

/// Runs `leasehold` with one `--url` per server.
fn leasehold(servers: &[Server], args: &[&str]) -> ProcessOutput {
    let fixture = Fixture::local();
    let mut command = fixture.leasehold(&[]);
    for server in servers {
        command.args(["--url", &server.url()]);
    }
    Process::spawn(command.args(args)).wait()
}

async fn start_three_servers() -> Vec<Server> {
    let mut servers = vec![];
    for _ in 0..3 {
        let durable = ["--appendonly", "yes", "--appendfsync", "always"];
        servers.push(Server::start_with(&durable).await);
    }
    servers
}

#[tokio::test(flavor = "multi_thread")]
async fn run_tolerates_the_failure_of_one_of_three_servers() {
    let mut servers = start_three_servers().await;
    let run = ["run", "--fenced", "x", "--"];
    let inner = "echo $LEASEHOLD_TOKEN; $LEASEHOLD run -n x -- true; echo $?";
    let shell = ["sh", "-c", inner];
    for _ in 0..2 {
        // The nested `leasehold` inherits the same servers through its environment.
        let output = leasehold(&servers, &[&run[..], &shell].concat());
        assert_eq!(output.code, 0, "{output:?}");
        let text = output.stdout;
        let lines: Vec<_> = text.lines().collect();
        assert!(lines[0].parse::<u64>().unwrap() > 1 << 50, "{text}");
        assert_eq!(lines[1], "75", "{text}");
        servers[1].kill();
    }
    servers[2].kill();
    let output = leasehold(&servers, &["run", "-n", "x", "--", "true"]);
    assert_eq!(output.code, 69, "{output:?}");
    let text = output.stderr;
    assert_eq!(text.lines().count(), 4, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn single_server_features_reject_several_urls() {
    let servers = start_three_servers().await;
    for args in [
        &["status", "x"][..],
        &["ls"],
        &["run", "x", "y", "--", "true"],
        &["run", "--kind", "read", "x", "--", "true"],
    ] {
        let output = leasehold(&servers, args);
        assert_eq!(output.code, 64, "{args:?}: {output:?}");
    }
    let output = leasehold(&servers, &["doctor"]);
    let text = output.stdout;
    for server in &servers {
        assert!(text.contains(&server.port().to_string()), "{text}");
    }
}
