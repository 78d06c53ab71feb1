//! HAProxy, twemproxy and Kvrocks processes on reserved loopback ports.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::{Port, eventually};

/// A proxy, or a server other than Redis. Dropping this kills the process.
#[derive(Debug)]
pub struct Daemon {
    child: Child,
    /// The client port, followed by any other port that the process listens on.
    ports: Vec<Port>,
    dir: TempDir,
}

impl Daemon {
    /// Starts HAProxy in TCP mode for a master and its replica. It routes to whichever reports the
    /// master role, and closes connections that are idle for 1.5 s.
    ///
    /// # Panics
    ///
    /// If `haproxy` is missing or does not start.
    pub async fn haproxy(servers: [u16; 2]) -> Self {
        let port = Port::reserve();
        let (number, [first, second]) = (port.number(), servers);
        let config = format!(
            r"global
    nbthread 1
    maxconn 200
listen redis
    bind 127.0.0.1:{number}
    mode tcp
    timeout connect 10s
    timeout check 10s
    timeout client 1500ms
    timeout server 1500ms
    option tcp-check
    tcp-check send INFO\ replication\r\nQUIT\r\n
    tcp-check expect string role:master
    default-server check inter 200ms rise 1 fall 2 on-marked-down shutdown-sessions
    server first 127.0.0.1:{first}
    server second 127.0.0.1:{second}
"
        );
        let mut command = Command::new(system_binary("haproxy"));
        command.args(["-db", "-f", "config"]);
        let daemon = Self::start(command, &config, vec![port]).await;
        // HAProxy routes to every server until its first check.
        let is_checked = async || daemon.log().contains("is DOWN");
        eventually("HAProxy has excluded the replica", is_checked).await;
        daemon
    }

    /// Starts twemproxy, which shards keys over `servers` by their hash tags. The password is
    /// required from clients and sent to the servers.
    ///
    /// # Panics
    ///
    /// If `nutcracker` is missing or does not start.
    pub async fn twemproxy(servers: &[u16], password: Option<&str>) -> Self {
        let (port, stats) = (Port::reserve(), Port::reserve());
        let mut config = format!(
            r#"locks:
  listen: 127.0.0.1:{}
  redis: true
  hash: murmur
  hash_tag: "{{}}"
  distribution: modula
  auto_eject_hosts: false
"#,
            port.number()
        );
        if let Some(password) = password {
            config += &format!("  redis_auth: {password}\n");
        }
        config += "  servers:\n";
        // The names make the placement of keys independent of the ports.
        for (index, server) in servers.iter().enumerate() {
            config += &format!("    - 127.0.0.1:{server}:1 shard{index}\n");
        }
        let mut command = Command::new(system_binary("nutcracker"));
        command.args(["--conf-file=config", "--output=/dev/stderr"]);
        command.arg("--stats-addr=127.0.0.1");
        command.arg(format!("--stats-port={}", stats.number()));
        Self::start(command, &config, vec![port, stats]).await
    }

    /// Starts Kvrocks with extra configuration lines. The binary is `LEASEHOLD_KVROCKS`, or
    /// `kvrocks` from `PATH`.
    ///
    /// # Panics
    ///
    /// If the binary is missing or does not start.
    pub async fn kvrocks(settings: &str) -> Self {
        let port = Port::reserve();
        let number = port.number();
        let config =
            format!("bind 127.0.0.1\nport {number}\ndir data\nlog-dir stdout\n{settings}\n");
        let binary = std::env::var("LEASEHOLD_KVROCKS").unwrap_or_else(|_| "kvrocks".into());
        let mut command = Command::new(binary);
        command.args(["--config", "config"]);
        let daemon = Self::start(command, &config, vec![port]).await;
        let is_ready = async || daemon.log().contains("Ready to accept connections");
        eventually("Kvrocks is ready", is_ready).await;
        daemon
    }

    /// Returns the port that clients connect to.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.ports[0].number()
    }

    /// Runs `command` in a new directory with the file `config`, and waits until it listens.
    async fn start(mut command: Command, config: &str, ports: Vec<Port>) -> Self {
        let dir = TempDir::new().expect("failed to create a temp directory");
        std::fs::write(dir.path().join("config"), config).expect("failed to write a file");
        let mut options = File::options();
        let log = options
            .append(true)
            .create(true)
            .open(dir.path().join("log"));
        let log = log.expect("failed to create the log");
        let child = command
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("failed to duplicate the log"))
            .stderr(log)
            .spawn();
        let program = command.get_program().display();
        let child = child.unwrap_or_else(|error| {
            panic!("{program} cannot be started ({error}); `./check services` installs it")
        });
        let mut daemon = Self { child, ports, dir };
        eventually(&format!("{program} listens"), async || {
            if let Ok(Some(status)) = daemon.child.try_wait() {
                panic!("{program} exited at startup, {status}:\n{}", daemon.log());
            }
            let address = ("127.0.0.1", daemon.port());
            TcpStream::connect(address).await.is_ok()
        })
        .await;
        daemon
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Looks for a program in `/usr/sbin`, which only root has in `PATH` on Debian, and then in `PATH`.
fn system_binary(name: &str) -> PathBuf {
    let path = PathBuf::from("/usr/sbin").join(name);
    if path.exists() { path } else { name.into() }
}
