//! `leasehold run` on several servers that know nothing of each other.

use crate::support::{Done, Place, Running};
use leasehold_test::Server;

/// The command on these servers.
fn leasehold(servers: &[Server], args: &[&str]) -> Done {
    let place = Place::local();
    let mut command = place.leasehold(&[]);
    for server in servers {
        command.args(["--url", &server.url()]);
    }
    Running::spawn(command.args(args)).done()
}

async fn three() -> Vec<Server> {
    let mut servers = vec![];
    for _ in 0..3 {
        let durable = ["--appendonly", "yes", "--appendfsync", "always"];
        servers.push(Server::start_with(&durable).await);
    }
    servers
}

#[tokio::test(flavor = "multi_thread")]
async fn run_goes_on_without_one_of_three() {
    let mut servers = three().await;
    let run = ["run", "--fenced", "x", "--"];
    let inner = "echo $LEASEHOLD_TOKEN; $LEASEHOLD run -n x -- true; echo $?";
    let shell = ["sh", "-c", inner];
    for _ in 0..2 {
        // The one inside finds the same servers by its environment.
        let output = leasehold(&servers, &[&run[..], &shell].concat());
        assert_eq!(output.code, 0, "{output:?}");
        let said = output.out;
        let lines: Vec<_> = said.lines().collect();
        assert!(lines[0].parse::<u64>().unwrap() > 1 << 50, "{said}");
        assert_eq!(lines[1], "75", "{said}");
        servers[1].kill();
    }
    servers[2].kill();
    let output = leasehold(&servers, &["run", "-n", "x", "--", "true"]);
    assert_eq!(output.code, 69, "{output:?}");
    let said = output.err;
    assert_eq!(said.lines().count(), 4, "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_needs_one_server_says_so() {
    let servers = three().await;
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
    let said = output.out;
    for server in &servers {
        assert!(said.contains(&server.port().to_string()), "{said}");
    }
}
