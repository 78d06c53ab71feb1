//! A real server on a free loopback port.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, FromRedisValue, RedisResult};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::time::soon;
use crate::{HANG, Port, clock, process};

/// The argument that makes a server a sentinel.
pub(crate) const SENTINEL: &str = "--sentinel";
/// The argument that makes a server a replica, with a host and a port behind it.
pub(crate) const REPLICA_OF: &str = "--replicaof";
/// The argument that gives a server a certificate, and with it a second port.
pub(crate) const CERTIFICATE: &str = "--tls-cert-file";
/// Where files are in memory, on most machines.
const MEMORY: &str = "/dev/shm";

/// A `redis-server` of one test: own port, own directory, nothing kept on disk unless asked.
///
/// The binary is that of `LEASEHOLD_REDIS_SERVER`, else `redis-server` from the `PATH`.
/// Dropping it kills the process.
#[derive(Debug)]
pub struct Server {
    child: Child,
    port: Port,
    tls_port: Option<Port>,
    args: Vec<String>,
    dir: TempDir,
}

impl Server {
    /// Starts a server and waits until it answers.
    ///
    /// # Panics
    ///
    /// When there is no server to start, or it does not answer.
    pub async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// Starts a server with further arguments, as on its command line.
    ///
    /// # Panics
    ///
    /// As [`Server::start`].
    pub async fn start_with(args: &[&str]) -> Self {
        Self::launch(args, false).await
    }

    /// Starts a server whose wall clock can be [moved](Server::shift_clock).
    ///
    /// # Panics
    ///
    /// As [`Server::start`]; without libfaketime; with a server that does not bear it, as those
    /// that are linked against a shared jemalloc.
    pub async fn start_with_clock(args: &[&str]) -> Self {
        Self::launch(args, true).await
    }

    /// Moves the wall clock of the server by so many seconds.
    pub fn shift_clock(&self, seconds: i64) {
        clock::shift(self.dir.path(), seconds);
    }

    async fn launch(args: &[&str], with_clock: bool) -> Self {
        let mut args: Vec<_> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let tls_port = args
            .iter()
            .any(|arg| arg == CERTIFICATE)
            .then(Port::reserve);
        if let Some(port) = &tls_port {
            args.extend(["--tls-port".to_owned(), port.number().to_string()]);
        }
        let dir = directory();
        if with_clock {
            clock::shift(dir.path(), 0);
        }
        let port = Port::reserve();
        let mut server = Self {
            child: spawn(port.number(), &args, dir.path()),
            port,
            tls_port,
            args,
            dir,
        };
        server.wait_until_ready().await;
        server
    }

    /// The URL for a client.
    #[must_use]
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}/", self.port())
    }

    /// The port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The port on 127.0.0.1 for those who use the certificate that the server was given, else
    /// that for everybody.
    #[must_use]
    pub fn secure_port(&self) -> u16 {
        self.tls_port.as_ref().unwrap_or(&self.port).number()
    }

    /// Whether it was given a certificate.
    #[must_use]
    pub fn is_secure(&self) -> bool {
        self.tls_port.is_some()
    }

    /// The server's own directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.dir.path()
    }

    /// Stops the process without ending it: connections stay, answers do not come.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Lets a paused process go on.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Kills the process as a power cut would.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Starts it again on the same port, killing it first if it runs.
    ///
    /// # Panics
    ///
    /// If the server does not start.
    pub async fn restart(&mut self) {
        self.kill();
        self.child = spawn(self.port(), &self.args, self.dir.path());
        self.wait_until_ready().await;
    }

    /// Starts it again as a replica of the server on that port, whatever it was before.
    ///
    /// # Panics
    ///
    /// As [`Server::restart`].
    pub async fn restart_as_replica_of(&mut self, port: u16) {
        if let Some(at) = self.args.iter().position(|arg| arg == REPLICA_OF) {
            self.args.drain(at..at + 3);
        }
        let port = port.to_string();
        let of = [REPLICA_OF, "127.0.0.1", &port];
        self.args.extend(of.map(str::to_owned));
        self.restart().await;
    }

    /// Starts it again as after a power cut under `appendfsync everysec`: without what it wrote
    /// within the last second, which no disk need have.
    ///
    /// # Panics
    ///
    /// As [`Server::restart`]; when it keeps no append-only file.
    pub async fn restart_without_last_second(&mut self) {
        let dirs = [
            self.dir.path().to_owned(),
            self.dir.path().join("appendonlydir"),
        ];
        let entries = dirs.iter().flat_map(std::fs::read_dir).flatten().flatten();
        let is_log = |path: &PathBuf| path.extension().is_some_and(|end| end == "aof");
        let logs = entries.map(|entry| entry.path()).filter(is_log);
        let open = |path: PathBuf| File::options().write(true).open(path);
        let logs: Vec<_> = logs
            .map(|path| open(path).expect("it can be written"))
            .collect();
        assert!(!logs.is_empty(), "the server keeps no append-only file");
        let length = |log: &File| log.metadata().expect("a file has a length").len();
        let synced: Vec<_> = logs.iter().map(length).collect();
        tokio::time::sleep(Duration::from_millis(950)).await;
        self.kill();
        for (log, length) in logs.iter().zip(synced) {
            log.set_len(length).expect("it can be cut");
        }
        self.restart().await;
    }

    /// A connection of the test's own.
    ///
    /// # Panics
    ///
    /// When the server does not take it.
    pub async fn connection(&self) -> MultiplexedConnection {
        let password = self.args.iter().skip_while(|arg| *arg != "--requirepass");
        let login = password.take(2).nth(1);
        let login = login.map_or_else(String::new, |password| format!(":{password}@"));
        let url = format!("redis://{login}127.0.0.1:{}/", self.port());
        let client = redis::Client::open(url).expect("the URL is well formed");
        // A machine that is busy with other tests must not fail this one.
        let patient = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(HANG))
            .set_response_timeout(Some(HANG));
        client
            .get_multiplexed_async_connection_with_config(&patient)
            .await
            .unwrap_or_else(|error| panic!("cannot connect: {error}; log:\n{}", self.log()))
    }

    /// Runs one command, on a connection of its own.
    ///
    /// # Panics
    ///
    /// When the command fails, or the reply is of another type.
    pub async fn query<T: FromRedisValue>(&self, command: &[&str]) -> T {
        ask(&mut self.connection().await, command).await
    }

    /// Whether it says that it is a master; not if it says nothing.
    pub async fn is_master(&self) -> bool {
        let role = async {
            let client = redis::Client::open(self.url()).ok()?;
            let mut connection = client.get_multiplexed_async_connection().await.ok()?;
            let role = redis::cmd("ROLE").query_async(&mut connection).await;
            let role: Vec<redis::Value> = role.ok()?;
            redis::from_redis_value::<String>(role.into_iter().next()?).ok()
        };
        let role = tokio::time::timeout(Duration::from_secs(1), role).await;
        role.is_ok_and(|role| role.as_deref() == Some("master"))
    }

    /// Returns once so many replicas have all that this master has.
    ///
    /// # Panics
    ///
    /// When they do not get it.
    pub async fn is_replicated_to(&self, replicas: usize) {
        // A replica whose first sync with a new master fails retries only after several seconds.
        soon(HANG * 2, "the replicas are in step", async || {
            let mut connection = self.connection().await;
            // `WAIT` speaks of what there was at its connection's last command.
            ask::<String>(&mut connection, &["PING"]).await;
            let wait = ["WAIT", &replicas.to_string(), "100"];
            ask::<usize>(&mut connection, &wait).await >= replicas
        })
        .await;
    }

    /// Every key but the records of clients, sorted.
    pub async fn keys(&self) -> Vec<String> {
        let mut keys: Vec<String> = self.query(&["KEYS", "*"]).await;
        keys.retain(|key| !key.starts_with("leasehold:client:"));
        keys.sort();
        keys
    }

    /// How often a command was called since the server started.
    pub async fn calls(&self, command: &str) -> u64 {
        let info: String = self.query(&["INFO", "commandstats"]).await;
        let prefix = format!("cmdstat_{command}:calls=");
        let count = info.lines().find_map(|line| line.strip_prefix(&prefix));
        let digits = count.and_then(|rest| rest.split(',').next());
        digits.map_or(0, |digits| digits.parse().expect("a count is a number"))
    }

    /// How many connections listen to a channel, whether it has a slot or not.
    pub async fn subscribers(&self, channel: &str) -> u64 {
        let mut connection = self.connection().await;
        let mut sum = 0;
        for count in ["NUMSUB", "SHARDNUMSUB"] {
            let mut ask = redis::cmd("PUBSUB");
            let ask = ask.arg(count).arg(channel);
            // Old servers have no channels with slots.
            let reply: RedisResult<(String, u64)> = ask.query_async(&mut connection).await;
            sum += reply.map_or(0, |(_, count)| count);
        }
        sum
    }

    /// Every channel that somebody listens to, whether it has a slot or not.
    pub async fn channels(&self) -> Vec<String> {
        let mut connection = self.connection().await;
        let mut all = vec![];
        for list in ["CHANNELS", "SHARDCHANNELS"] {
            let mut ask = redis::cmd("PUBSUB");
            // Old servers have no channels with slots.
            let reply = ask.arg(list).query_async(&mut connection).await;
            all.extend(reply.unwrap_or_else(|_| Vec::<String>::new()));
        }
        all
    }

    /// Listens to one channel over a connection of its own.
    ///
    /// # Panics
    ///
    /// When the server does not take it.
    pub async fn listen(&self, channel: &str) -> Listener {
        let stream = TcpStream::connect(("127.0.0.1", self.port()))
            .await
            .expect("the server takes a connection");
        let mut listener = Listener(BufReader::new(stream));
        let command = format!(
            "*2\r\n$9\r\nSUBSCRIBE\r\n${}\r\n{channel}\r\n",
            channel.len()
        );
        listener
            .0
            .write_all(command.as_bytes())
            .await
            .expect("the command is sent");
        let kind = listener.array().await;
        assert_eq!(kind, "subscribe");
        listener
    }

    fn signal(&self, signal: Signal) {
        process::signal(self.child.id(), signal);
    }

    async fn wait_until_ready(&mut self) {
        let started = tokio::time::Instant::now();
        while !self.answers().await {
            if let Ok(Some(status)) = self.child.try_wait() {
                panic!("the server exited at startup, {status}:\n{}", self.log());
            }
            assert!(
                started.elapsed() < HANG,
                "the server does not reply:\n{}",
                self.log()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Whether this very process answers, not another one on the same port.
    async fn answers(&self) -> bool {
        let info = async {
            let client = redis::Client::open(self.url())?;
            let mut connection = client.get_multiplexed_async_connection().await?;
            let info: RedisResult<String> = redis::cmd("INFO")
                .arg("server")
                .query_async(&mut connection)
                .await;
            info
        };
        match tokio::time::timeout(Duration::from_secs(2), info).await {
            Ok(Ok(info)) => {
                let mine = format!("process_id:{}", self.child.id());
                info.lines().any(|line| line == mine)
            }
            Ok(Err(error)) => error.code() == Some("NOAUTH"),
            Err(_) => false,
        }
    }

    fn log(&self) -> String {
        let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        match clock::of(self.dir.path()).is_empty() {
            true => log,
            false => {
                log + "libfaketime is loaded into it, which not every server bears: \
                       `./check faults` chooses one that does"
            }
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Who hears what is published on one channel.
#[derive(Debug)]
pub struct Listener(BufReader<TcpStream>);

impl Listener {
    /// The next message.
    ///
    /// # Panics
    ///
    /// When none comes.
    pub async fn next(&mut self) -> String {
        let wait = tokio::time::timeout(HANG, self.array());
        let kind = wait.await.expect("a message comes");
        assert_eq!(kind.split(' ').next(), Some("message"));
        kind.split_once(' ')
            .map(|(_, payload)| payload.to_owned())
            .expect("a message has a payload")
    }

    /// Reads an array of three: its first item, and its last unless that is a number.
    async fn array(&mut self) -> String {
        assert_eq!(self.line().await, "*3");
        let kind = self.item().await;
        self.item().await;
        let last = self.item().await;
        if kind == "subscribe" {
            return kind;
        }
        format!("{kind} {last}")
    }

    async fn item(&mut self) -> String {
        let head = self.line().await;
        if head.starts_with('$') {
            return self.line().await;
        }
        head
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        let read = self.0.read_line(&mut line).await;
        assert!(
            read.expect("the server can be read") > 0,
            "the server hung up"
        );
        line.trim_end().to_owned()
    }
}

/// Runs one command on a connection.
///
/// # Panics
///
/// When the command fails, or the reply is of another type.
pub async fn ask<T: FromRedisValue>(connection: &mut MultiplexedConnection, command: &[&str]) -> T {
    let mut cmd = redis::Cmd::new();
    for word in command {
        cmd.arg(word);
    }
    match cmd.query_async(connection).await {
        Ok(reply) => reply,
        Err(error) => panic!("{command:?} failed: {error}"),
    }
}

/// A directory for a server: one that writes every step is not held up by a disk that is busy.
fn directory() -> TempDir {
    let dir = TempDir::new_in(MEMORY).or_else(|_| TempDir::new());
    dir.expect("a temporary directory can be made")
}

fn spawn(port: u16, args: &[String], dir: &Path) -> Child {
    let binary = std::env::var("LEASEHOLD_REDIS_SERVER").unwrap_or_else(|_| "redis-server".into());
    let port = port.to_string();
    let mut command = Command::new(&binary);
    if args.iter().any(|arg| arg == SENTINEL) {
        // A sentinel writes down what it knows, and keeps no keys.
        let file = dir.join("sentinel.conf");
        File::options()
            .append(true)
            .create(true)
            .open(&file)
            .expect("a file can be made");
        command.arg(file);
    } else {
        command.args(["--save", "", "--appendonly", "no"]);
    }
    command
        .args(["--port", &port, "--bind", "127.0.0.1"])
        // In full: some versions open it before they go to their directory.
        .arg("--logfile")
        .arg(dir.join("log"))
        .arg("--dir")
        .arg(dir)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .envs(clock::of(dir));
    match command.spawn() {
        Ok(child) => child,
        Err(error) => panic!(
            "tests need a Redis or Valkey server: {binary:?} cannot be started ({error}); \
             install redis-server, or name one in LEASEHOLD_REDIS_SERVER"
        ),
    }
}
