//! `leasehold run` on several servers that know nothing of each other.

use std::process::{Command, Output};

use leasehold_test::Server;

/// The command on these servers.
fn leasehold(servers: &[Server], args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leasehold"));
    for server in servers {
        command.args(["--url", &server.url()]);
    }
    command.args(args).output().unwrap()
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
    let run = ["run", "-n", "--fenced", "x", "--"];
    let inner = format!(
        "echo $LEASEHOLD_TOKEN; {} run -n x -- true; echo $?",
        env!("CARGO_BIN_EXE_leasehold")
    );
    let shell = ["sh", "-c", &inner];
    for _ in 0..2 {
        // The one inside finds the same servers by its environment.
        let output = leasehold(&servers, &[&run[..], &shell].concat());
        assert!(output.status.success(), "{output:?}");
        let said = String::from_utf8(output.stdout).unwrap();
        let lines: Vec<_> = said.lines().collect();
        assert!(lines[0].parse::<u64>().unwrap() > 1 << 50, "{said}");
        assert_eq!(lines[1], "75", "{said}");
        servers[1].kill();
    }
    servers[2].kill();
    let output = leasehold(&servers, &["run", "-n", "x", "--", "true"]);
    assert_eq!(output.status.code(), Some(69), "{output:?}");
    let said = String::from_utf8(output.stderr).unwrap();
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
        assert_eq!(output.status.code(), Some(64), "{args:?}: {output:?}");
    }
    let output = leasehold(&servers, &["doctor"]);
    let said = String::from_utf8(output.stdout).unwrap();
    for server in &servers {
        assert!(said.contains(&server.port().to_string()), "{said}");
    }
}
