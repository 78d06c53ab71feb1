//! A master with replicas, and sentinels that make another one the master when it fails.

use std::time::Duration;

use crate::server::{REPLICA_OF, SENTINEL};
use crate::{Server, eventually};

/// What the sentinels call the group.
const SERVICE: &str = "locks";
/// For how many milliseconds a server may be silent that a test has silenced.
pub(crate) const SHORT_SILENCE: &str = "500";
/// The same for all others, which may be silent because the machine is busy.
pub(crate) const LONG_SILENCE: &str = "60000";
/// The hang guard for a failover. A sentinel that stalls for 2 s enters TILT mode for 30 s.
pub(crate) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(90);

/// Servers of one test, the first of which is the master at first.
#[derive(Debug)]
pub struct Group {
    /// The master and its replicas.
    pub servers: Vec<Server>,
    /// Who watches them.
    pub sentinels: Vec<Server>,
}

impl Group {
    /// A master, two replicas and three sentinels that know of each other.
    pub async fn start() -> Self {
        Self::start_with(&[], &[]).await
    }

    /// The same with further arguments for the servers, and settings of what the sentinels watch.
    /// With a certificate, sentinels have it as well.
    ///
    /// # Panics
    ///
    /// When one of them does not start, or they do not find each other.
    pub async fn start_with(args: &[&str], settings: &[(&str, &str)]) -> Self {
        let servers = replicated(2, args).await;
        let port = servers[0].secure_port().to_string();
        let mut sentinels = vec![];
        let is_tls = |pair: &&[&str]| pair[0].starts_with("--tls");
        let tls = args.chunks(2).filter(is_tls).flatten().copied();
        let options: Vec<_> = tls.chain([SENTINEL]).collect();
        for _ in 0..3 {
            let sentinel = Server::start_with(&options).await;
            let monitor = ["SENTINEL", "MONITOR", SERVICE, "127.0.0.1", &port, "2"];
            sentinel.query::<()>(&monitor).await;
            let usual = [
                ("down-after-milliseconds", LONG_SILENCE),
                ("failover-timeout", "3000"),
            ];
            for (name, value) in usual.iter().chain(settings) {
                let set = ["SENTINEL", "SET", SERVICE, name, value];
                sentinel.query::<()>(&set).await;
            }
            sentinels.push(sentinel);
        }
        let group = Self { servers, sentinels };
        eventually("all know of each other", async || {
            for sentinel in &group.sentinels {
                let master: Vec<String> = sentinel.query(&["SENTINEL", "MASTER", SERVICE]).await;
                let is = |name: &str, count: &str| {
                    master
                        .chunks(2)
                        .any(|pair| pair[0] == name && pair[1] == count)
                };
                if !is("num-slaves", "2") || !is("num-other-sentinels", "2") {
                    return false;
                }
            }
            true
        })
        .await;
        group
    }

    /// A master and a replica that nobody watches: an operator changes between them.
    pub async fn pair() -> Self {
        Self {
            servers: replicated(1, &[]).await,
            sentinels: vec![],
        }
    }

    /// The URL for a client.
    #[must_use]
    pub fn url(&self) -> String {
        match self.sentinels.as_slice() {
            [] => self.url_of_servers(),
            sentinels => format!("{}/{SERVICE}", several("-sentinel", sentinels)),
        }
    }

    /// The URL for a client that is told of no sentinel.
    #[must_use]
    pub fn url_of_servers(&self) -> String {
        several("", &self.servers)
    }

    /// Where the first sentinel says that the master is; its place among the servers. Without
    /// sentinels they say it themselves.
    ///
    /// # Panics
    ///
    /// When it is none of them.
    pub async fn master(&self) -> usize {
        if self.sentinels.is_empty() {
            // Some may be busy.
            for number in (0..self.servers.len()).cycle().take(20) {
                if self.servers[number].is_master().await {
                    return number;
                }
            }
            panic!("none of the servers is a master");
        }
        let ask = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE];
        let (_, port): (String, u16) = self.sentinels[0].query(&ask).await;
        let mut servers = self.servers.iter();
        let found = servers.position(|server| server.secure_port() == port);
        found.expect("it is one of the servers")
    }

    /// Has the sentinels make another server the master, and returns once they have. Without
    /// sentinels the servers change their places by themselves, and forget nothing.
    pub async fn fail_over(&self) {
        let before = self.master().await;
        if self.sentinels.is_empty() {
            self.servers[before].query::<()>(&["FAILOVER"]).await;
            eventually("they have changed their places", async || {
                self.servers[1 - before].is_master().await
                    && !self.servers[before].is_master().await
            })
            .await;
            return;
        }
        let mut connection = self.sentinels[0].connection().await;
        eventually("the sentinels are ready for a change", async || {
            let mut change = redis::cmd("SENTINEL");
            let change = change.arg("FAILOVER").arg(SERVICE);
            change.exec_async(&mut connection).await.is_ok()
        })
        .await;
        self.is_moved_from(before).await;
    }

    /// After how many milliseconds of silence a sentinel takes a server for dead.
    pub(crate) async fn replace_after(&self, millis: &str) {
        for sentinel in &self.sentinels {
            let set = [
                "SENTINEL",
                "SET",
                SERVICE,
                "down-after-milliseconds",
                millis,
            ];
            sentinel.query::<()>(&set).await;
        }
    }

    /// Makes another server the master where nobody watches; else the sentinels see to it.
    ///
    /// Returns once there is one.
    pub async fn takes_over_from(&self, before: usize) {
        if self.sentinels.is_empty() {
            let other = &self.servers[1 - before];
            other.query::<()>(&["REPLICAOF", "NO", "ONE"]).await;
            return;
        }
        self.has_another_master_than(before).await;
    }

    /// Returns once the sentinels have replaced a master that is silent. From then on they replace
    /// whoever is silent for half a second.
    ///
    /// # Panics
    ///
    /// When they do not.
    pub async fn has_another_master_than(&self, before: usize) {
        self.replace_after(SHORT_SILENCE).await;
        self.is_moved_from(before).await;
    }

    async fn is_moved_from(&self, before: usize) {
        let moved = async {
            while self.master().await == before {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let moved = tokio::time::timeout(FAILOVER_TIMEOUT, moved).await;
        moved.expect("the sentinels choose another master");
    }
}

/// A master with so many replicas that are in step with it.
async fn replicated(replicas: usize, args: &[&str]) -> Vec<Server> {
    let args = [args, &["--repl-diskless-sync-delay", "0"]].concat();
    let mut servers = vec![Server::start_with(&args).await];
    let port = servers[0].secure_port().to_string();
    for _ in 0..replicas {
        let of = [REPLICA_OF, "127.0.0.1", &port];
        servers.push(Server::start_with(&[&args, &of[..]].concat()).await);
    }
    // A sentinel asks the master at once, and then every ten seconds only.
    let connected = format!("connected_slaves:{replicas}");
    eventually("the replicas are connected", async || {
        let info: String = servers[0].query(&["INFO", "replication"]).await;
        info.contains(&connected)
    })
    .await;
    servers
}

/// A URL that names several servers, under TLS if they have certificates.
pub(crate) fn several(kind: &str, servers: &[Server]) -> String {
    let secure = if servers[0].is_secure() { "s" } else { "" };
    let place = |server: &Server| format!("127.0.0.1:{}", server.secure_port());
    let places: Vec<_> = servers.iter().map(place).collect();
    format!("redis{secure}{kind}://{}", places.join(","))
}
