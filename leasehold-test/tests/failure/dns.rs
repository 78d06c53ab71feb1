//! The system's resolver with silent name servers, in private network and mount namespaces.

use std::process::Command;

use leasehold::Client;
use leasehold_test::{Server, TTL, assert_outlasts_ttl, isolated_with_network, step};
use tempfile::NamedTempFile;
use tokio::net::{TcpListener, UdpSocket};

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

/// Mounts a file with `content` over `path`.
fn replace(path: &str, content: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    run(Command::new("mount")
        .arg("--bind")
        .arg(file.path())
        .arg(path));
    file
}

#[tokio::test]
async fn a_hold_survives_a_reconnect_while_the_name_servers_are_silent() {
    isolated_with_network(async {
        run(Command::new("ip").args(["link", "set", "lo", "up"]));
        let _sources = replace("/etc/nsswitch.conf", "hosts: files dns\n");
        let _servers = replace("/etc/resolv.conf", "nameserver 127.0.0.1\n");
        let hosts = replace("/etc/hosts", "127.0.0.1 locks.test\n");
        let name_server = UdpSocket::bind("127.0.0.1:53").await.unwrap();
        let server = Server::start().await;
        let url = format!("redis://locks.test:{}", server.port());
        let client = Client::connect(&url).await.unwrap();
        let guard = client.mutex("x").ttl(5 * TTL).lock().await.unwrap();

        std::fs::write(&hosts, "").unwrap();
        server
            .query::<u64>(&["CLIENT", "KILL", "TYPE", "normal"])
            .await;
        step("a query", name_server.recv(&mut [0; 512]))
            .await
            .unwrap();
        let lease = guard.lease();
        let (refused, ()) = tokio::join!(Client::connect(&url), assert_outlasts_ttl(&lease));
        let error = refused.unwrap_err();
        assert!(error.to_string().contains("DNS"), "{error}");
        guard.release().await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn the_next_program_at_the_last_address_gets_no_password() {
    isolated_with_network(async {
        run(Command::new("ip").args(["link", "set", "lo", "up"]));
        let _sources = replace("/etc/nsswitch.conf", "hosts: files\n");
        let hosts = replace("/etc/hosts", "127.0.0.1 locks.test\n");
        let server = Server::start().await;
        let () = server
            .query(&[
                "ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all",
            ])
            .await;
        let port = server.port();
        let url = format!("redis://app:secret@locks.test:{port}");
        let client = Client::connect(&url).await.unwrap();

        std::fs::write(&hosts, "").unwrap();
        drop(server);
        let other_program = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let mutex = client.mutex("x");
        tokio::select! {
            result = mutex.try_lock_for(TTL) => assert!(result.unwrap_err().is_retryable()),
            _ = other_program.accept() => panic!("the client has connected"),
        }
    })
    .await;
}
