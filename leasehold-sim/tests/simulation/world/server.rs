//! Starts, stops and queries one real server.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::time::Duration;

use leasehold_sim::sim::time::{START, peek, sleep};
use redis::FromRedisValue;

use super::link::Node;
use super::network::with_network;
use super::process::Process;
use super::timeline::note;

const FIRST_PORT: u16 = 7000;
/// How long a query waits for a server that is blocked.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps all work on the main thread, or in a child process that needs no help from it.
const DATA_SETTINGS: &str = "save \"\"
jemalloc-bg-thread no
repl-diskless-sync no
repl-diskless-load swapdb";

/// The settings with which a server keeps every write across a restart.
pub(crate) const DURABLE: &str = "appendonly yes\nappendfsync always";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Server {
    pub(crate) port: u16,
}

impl Server {
    /// Starts a server with these additional lines in its configuration file.
    pub(crate) async fn start(settings: &str) -> Self {
        let server = Self::start_unused(settings).await;
        for command in leasehold_sim::testing::open_era_commands("") {
            // A replica and a cluster node refuse the key.
            let _ = server
                .try_query::<()>(&Vec::from_iter(command.iter().map(String::as_str)))
                .await;
        }
        server
    }

    /// Starts a server that no client has used, so that its first locks pause.
    pub(crate) async fn start_unused(settings: &str) -> Self {
        let server = Self::configure(&format!("{DATA_SETTINGS}\n{settings}"));
        server.launch(&[]);
        server.check_clock().await;
        server
    }

    pub(crate) fn start_sentinel(settings: &str) -> Self {
        let server = Self::configure(settings);
        server.launch(&["--sentinel"]);
        server
    }

    fn configure(settings: &str) -> Self {
        let mut servers = (FIRST_PORT..).map(|port| Self { port });
        let server = servers.find(|server| !server.directory().exists()).unwrap();
        server.create_directory(settings);
        server
    }

    fn create_directory(self, settings: &str) {
        std::fs::create_dir(self.directory()).unwrap();
        // The simulator would block in `connect` if the backlog of a paused server were full.
        let settings = format!(
            "bind 127.0.0.1\nport {}\ntcp-backlog 4096\n{settings}\n",
            self.port
        );
        std::fs::write(self.directory().join("server.conf"), settings).unwrap();
    }

    /// Replaces the process with a sentinel that knows only `settings`.
    pub(super) fn recreate_sentinel(self, settings: &str) {
        self.kill();
        std::fs::remove_dir_all(self.directory()).unwrap();
        self.create_directory(settings);
        self.launch(&["--sentinel"]);
    }

    pub(super) fn directory(self) -> PathBuf {
        self.port.to_string().into()
    }

    /// Starts the process of a server that is not running.
    pub(crate) fn launch(self, arguments: &[&str]) {
        note!(":{} starts", self.port);
        let mut process =
            Process::start(&self.directory(), &[&["server.conf"], arguments].concat());
        // It may already have opened connections.
        process.wake();
        with_network(|network| network.servers.insert(self.port, process));
    }

    /// A server that read the real time could still pass most tests, but not repeatably.
    async fn check_clock(self) {
        let cycles = async || self.info("server", "lru_clock").await;
        let before = cycles().await;
        sleep(Duration::from_millis(1200)).await;
        let (seconds, _): (u64, u64) = self.query(&["TIME"]).await;
        assert_eq!(
            seconds,
            (START + peek()).as_secs(),
            "the server reads the real clock"
        );
        assert_ne!(
            before,
            cycles().await,
            "the server's timers use the real clock"
        );
    }

    pub(crate) fn address(self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(crate) fn url(self) -> String {
        format!("redis://{}", self.address())
    }

    pub(crate) fn kill(self) {
        note!(":{} is killed", self.port);
        with_network(|network| {
            network.servers.remove(&self.port);
            network.close_sockets(Node::Server(self.port));
        });
    }

    /// Stops or continues the process. Its kernel still accepts connections and data.
    pub(crate) fn set_paused(self, is_paused: bool) {
        note!(
            ":{} is {}",
            self.port,
            if is_paused { "paused" } else { "resumed" }
        );
        with_network(|network| network.servers.get_mut(&self.port).unwrap().is_paused = is_paused);
    }

    pub(crate) async fn set_config(self, setting: &str, value: &str) {
        let () = self.query(&["CONFIG", "SET", setting, value]).await;
    }

    /// Makes a server with a memory limit evict every key that its policy allows.
    pub(crate) async fn evict_all(self) {
        self.set_config("maxmemory", "1").await;
        // One command evicts only for a limited time, but the simulated clock stands still.
        let () = self.query(&["PING"]).await;
        self.set_config("maxmemory", "1gb").await;
    }

    /// Makes a server with the policy `volatile-ttl` evict a key that is no lock.
    pub(crate) async fn evict_one(self) {
        let () = self.query(&["SETRANGE", "ballast", "8000000", "x"]).await;
        // Both the TTL and the idle time make it the server's first choice.
        let age = "redis.call('restore', KEYS[1], 5, redis.call('dump', KEYS[1]), 'replace', 'idletime', 86400)";
        let () = self.query(&["EVAL", age, "1", "ballast"]).await;
        self.set_config("maxmemory", "7mb").await;
        let () = self.query(&["PING"]).await;
        self.set_config("maxmemory", "1gb").await;
    }

    /// Runs a command that must succeed.
    pub(crate) async fn query<T: FromRedisValue>(self, command: &[&str]) -> T {
        let reply = self.try_query(command).await;
        reply.unwrap_or_else(|error| panic!("{command:?} failed on :{}: {error}", self.port))
    }

    /// Runs a command on a connection that no fault affects. That takes no time unless it blocks.
    pub(crate) async fn try_query<T: FromRedisValue>(self, command: &[&str]) -> Result<T, String> {
        let request = redis::Cmd::new().arg(command).get_packed_command();
        let stream = with_network(|network| {
            let process = network.servers.get_mut(&self.port);
            let mut stream = process
                .filter(|process| !process.is_paused)?
                .connect(self.port);
            stream.write_all(&request).unwrap();
            network.step_server(self.port);
            Some(stream)
        });
        let mut stream = stream.ok_or("the server is not running")?;
        let deadline = peek() + QUERY_TIMEOUT;
        let mut received = vec![];
        loop {
            let is_closed = stream.read_to_end(&mut received).is_ok();
            if let Ok(value) = redis::parse_redis_value(&received) {
                let value = value.extract_error().map_err(|error| error.to_string())?;
                return T::from_redis_value(value).map_err(|error| error.to_string());
            }
            if is_closed || peek() > deadline {
                return Err("no reply".to_owned());
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Returns `true` if this cluster node has exactly one slot, and none is migrating.
    pub(crate) async fn has_one_slot(self) -> bool {
        let nodes: String = self.query(&["CLUSTER", "NODES"]).await;
        let own = nodes.lines().find(|it| it.contains("myself")).unwrap();
        let (_, slots) = own.split_once(" connected").unwrap();
        slots.trim().parse::<u16>().is_ok()
    }

    /// Returns `true` if the server has `key`, whatever its role and slots are.
    pub(crate) async fn has_key(self, key: &str) -> bool {
        let keys = self.try_query::<Vec<String>>(&["KEYS", key]).await;
        keys.is_ok_and(|keys| !keys.is_empty())
    }

    /// Returns a field of `INFO`, or an empty string if there is none.
    pub(crate) async fn info(self, section: &str, field: &str) -> String {
        let info: String = self.try_query(&["INFO", section]).await.unwrap_or_default();
        let mut values = info
            .lines()
            .filter_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        values.next().unwrap_or_default().to_owned()
    }
}
