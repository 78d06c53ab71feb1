//! The released behavior of the binary. See `docs/compatibility.md`.

mod environment;
mod exit_codes;
mod json;

use leasehold_test::{DURABLE, Port, Server};

use crate::support::{Fixture, ProcessOutput};

fn leasehold(fixture: &Fixture, line: &str) -> ProcessOutput {
    fixture.exec(&line.split(' ').collect::<Vec<_>>())
}

/// Runs each line in order, and checks its exit code.
#[track_caller]
fn assert_codes(fixture: &Fixture, lines: &[(i32, &str)]) {
    for (code, line) in lines {
        let result = leasehold(fixture, line);
        assert_eq!(result.code, *code, "{line}: {result:?}");
    }
}

/// A RedLock of two servers that count toward the quorum at once, and one that is down.
struct RedLock {
    /// The `--url` option of each server. The last server is the one that is down.
    urls: [String; 3],
    _servers: [Server; 2],
    _closed: Port,
}

impl RedLock {
    async fn start() -> Self {
        let start = || Server::start_with(&DURABLE);
        let servers: [_; 2] = tokio::join!(start(), start()).into();
        let closed = Port::reserve();
        let ports = [servers[0].port(), servers[1].port(), closed.number()];
        Self {
            urls: ports.map(|port| format!("--url=redis://127.0.0.1:{port}")),
            _servers: servers,
            _closed: closed,
        }
    }

    /// Returns `line` with the URLs of all servers.
    fn on_all(&self, line: &str) -> String {
        format!("{} {line}", self.urls.join(" "))
    }

    /// Leaves the lock `k` held on one server.
    fn hold_on(&self, fixture: &Fixture, server: usize) {
        let line = format!("{} acquire k --lease 1h", self.urls[server]);
        assert_codes(fixture, &[(0, &line)]);
    }
}
