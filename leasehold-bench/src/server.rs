//! The Redis server used by a run.

use std::ffi::OsString;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use crate::run::BoxError;

/// The arguments of a server that persists every write.
pub(crate) const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// A Redis server. If the benchmark started it, it is killed on drop.
pub(crate) struct Server {
    url: String,
    connection: MultiplexedConnection,
    /// The process and its data directory.
    child: Option<(Child, TempDir)>,
}

impl Server {
    /// Connects to a running server.
    pub(crate) async fn at(url: String) -> Result<Self, BoxError> {
        let connection = connect(&url).await?;
        let child = None;
        Ok(Self {
            url,
            connection,
            child,
        })
    }

    /// Starts [`program`] on a free port of the loopback interface.
    pub(crate) async fn start() -> Result<Self, BoxError> {
        Self::start_with(Command::new(program())).await
    }

    /// Starts a server that persists every write, so that `RedLock` counts it immediately.
    pub(crate) async fn start_durable() -> Result<Self, BoxError> {
        let mut command = Command::new(program());
        command.args(DURABLE);
        Self::start_with(command).await
    }

    /// Starts a server with `command`, to which it adds the address and the data directory.
    pub(crate) async fn start_with(command: Command) -> Result<Self, BoxError> {
        let server = Self::spawn(command, free_port()?).await?;
        server.open_era().await;
        Ok(server)
    }

    /// Starts [`program`] on `port`, and writes nothing to it.
    pub(crate) async fn start_empty(port: u16) -> Result<Self, BoxError> {
        Self::spawn(Command::new(program()), port).await
    }

    async fn spawn(mut command: Command, port: u16) -> Result<Self, BoxError> {
        // Prefer tmpfs, to exclude disk latency.
        let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?;
        let program = command.get_program().to_owned();
        let mut child = command
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
            .args(["--save", ""])
            .arg("--dir")
            .arg(directory.path())
            .stdout(Stdio::null())
            .spawn()
            .map_err(|error| format!("cannot start {program:?}: {error}"))?;
        let begun = Instant::now();
        let url = format!("redis://127.0.0.1:{port}/");
        loop {
            if let Ok(mut server) = Self::at(url.clone()).await {
                server.child = Some((child, directory));
                return Ok(server);
            }
            if begun.elapsed() > Duration::from_secs(10) || child.try_wait()?.is_some() {
                let _ = child.kill();
                return Err(format!("{program:?} exited or was not ready within 10s").into());
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Spares the first lock the pause of a new server. A cluster node or a replica rejects the key.
    async fn open_era(&self) {
        for words in leasehold::testing::open_era_commands("") {
            let mut command = redis::Cmd::new();
            let _ = command.arg(words).exec_async(&mut self.connection()).await;
        }
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the process ID, if the benchmark started the server.
    #[cfg(feature = "rivals")]
    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(|(child, _)| child.id())
    }

    /// Returns the connection used for statistics.
    pub(crate) fn connection(&self) -> MultiplexedConnection {
        self.connection.clone()
    }

    pub(crate) async fn ping(&self) -> Result<(), BoxError> {
        Ok(redis::cmd("PING")
            .query_async(&mut self.connection())
            .await?)
    }

    /// Runs a command and discards its reply.
    pub(crate) async fn execute(&self, args: &[&str]) -> Result<(), BoxError> {
        let mut command = redis::Cmd::new();
        command.arg(args);
        Ok(command.exec_async(&mut self.connection()).await?)
    }

    /// Returns one section of `INFO`.
    pub(crate) async fn info(&self, section: &str) -> Result<String, BoxError> {
        let mut info = redis::cmd("INFO");
        info.arg(section);
        Ok(info.query_async(&mut self.connection()).await?)
    }

    /// Returns the server's total CPU time in microseconds.
    pub(crate) async fn cpu_time(&self) -> Result<f64, BoxError> {
        let info = self.info("cpu").await?;
        let of = |name: &str| {
            let seconds = info.lines().find_map(|line| line.strip_prefix(name));
            seconds.and_then(|seconds| seconds.parse::<f64>().ok())
        };
        let (system, user) = (of("used_cpu_sys:"), of("used_cpu_user:"));
        let seconds = system.zip(user).map(|(system, user)| system + user);
        Ok(seconds.ok_or("INFO cpu lacks used_cpu_sys or used_cpu_user")? * 1e6)
    }
}

/// Returns `LEASEHOLD_REDIS_SERVER`, or redis-server.
pub(crate) fn program() -> OsString {
    std::env::var_os("LEASEHOLD_REDIS_SERVER").unwrap_or_else(|| "redis-server".into())
}

pub(crate) fn free_port() -> std::io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(listener.local_addr()?.port())
}

async fn connect(url: &str) -> Result<MultiplexedConnection, BoxError> {
    let client = redis::Client::open(url)?;
    // Use a long timeout so that a load spike does not abort the run.
    let patient =
        redis::AsyncConnectionConfig::new().set_response_timeout(Some(Duration::from_secs(10)));
    let connection = client.get_multiplexed_async_connection_with_config(&patient);
    Ok(connection.await?)
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some((child, _)) = &mut self.child {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}
