//! Clients that write and lock during a failover.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::{Client, MutexGuard};
use leasehold_test::{HANG, Server, TaskSet, eventually};
use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;
use tokio::time::{Instant, interval};

use crate::shard::{GRACE, Shard};

/// The set that receives the writes.
const WRITES: &str = "writes";
/// The time between two requests of a client.
const INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Record {
    acknowledged: BTreeSet<u64>,
    guards: Vec<(String, MutexGuard)>,
    longest_wait: Duration,
    errors: Vec<leasehold::Error>,
}

/// One client that adds numbers to a set, and one that acquires new locks and keeps them.
pub(crate) struct Load {
    tasks: TaskSet<()>,
    record: Arc<Mutex<Record>>,
}

impl Load {
    /// Starts a load on a shard whose nodes need no password.
    pub(crate) async fn on(shard: &Shard) -> Self {
        Self::start(shard.client().await, shard.node_urls()).await
    }

    /// `urls` are those of the nodes. The writer stays with a node for as long as it accepts writes.
    pub(crate) async fn start(client: Client, urls: Vec<String>) -> Self {
        let record = Arc::default();
        let mut tasks = TaskSet::default();
        tasks.spawn(write(urls, Arc::clone(&record)));
        tasks.spawn(lock(client, Arc::clone(&record)));
        let load = Self { tasks, record };
        load.wait_for_write().await;
        load.wait_for_lock().await;
        load
    }

    pub(crate) async fn wait_for_write(&self) {
        let count = || self.record.lock().unwrap().acknowledged.len();
        let before = count();
        eventually("a write succeeds", async || count() > before + 1).await;
    }

    pub(crate) async fn wait_for_lock(&self) {
        let count = || self.record.lock().unwrap().guards.len();
        let before = count();
        eventually("a lock is granted", async || count() > before + 1).await;
    }

    pub(crate) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }

    pub(crate) fn acknowledged(&self) -> BTreeSet<u64> {
        self.record.lock().unwrap().acknowledged.clone()
    }

    pub(crate) fn longest_wait(&self) -> Duration {
        self.record.lock().unwrap().longest_wait
    }

    pub(crate) fn errors(&self) -> Vec<leasehold::Error> {
        self.record.lock().unwrap().errors.clone()
    }

    /// Waits for a further write, and stops. Panics if `master` lacks an acknowledged write.
    pub(crate) async fn assert_no_write_is_lost(&mut self, master: &Server) {
        self.wait_for_write().await;
        self.stop().await;
        let writes = writes_on(master).await;
        assert_eq!(self.acknowledged().difference(&writes).next(), None);
    }

    /// Panics if `rival` gets a lock that is still held. Returns how many it has found busy.
    pub(crate) async fn assert_exclusive(&self, rival: &Client) -> usize {
        let held: Vec<_> = {
            let record = self.record.lock().unwrap();
            let guards = record.guards.iter();
            Vec::from_iter(guards.map(|(name, guard)| (name.clone(), guard.lease())))
        };
        let mut busy = 0;
        for (name, lease) in held {
            match rival.mutex(&name).try_lock().await {
                Ok(Some(_)) => assert!(!lease.is_held(), "{name} has two holders"),
                Ok(None) => busy += 1,
                // The master is down, or in its grace.
                Err(_) => break,
            }
        }
        busy
    }
}

/// Returns the writes that `server` has.
pub(crate) async fn writes_on(server: &Server) -> BTreeSet<u64> {
    let mut connection = server.connection().await;
    // Only a cluster node knows this command.
    let _ = redis::cmd("READONLY").exec_async(&mut connection).await;
    let mut members = redis::cmd("SMEMBERS");
    let members = members.arg(WRITES).query_async(&mut connection).await;
    members.unwrap_or_default()
}

async fn write(urls: Vec<String>, record: Arc<Mutex<Record>>) {
    let (mut ticks, mut number) = (interval(INTERVAL), 0);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for url in urls.iter().cycle() {
        ticks.tick().await;
        let Some(mut connection) = connect(url).await else {
            continue;
        };
        loop {
            number += 1;
            let mut add = redis::cmd("SADD");
            let add = add.arg(WRITES).arg(number);
            if add.exec_async(&mut connection).await.is_err() {
                break;
            }
            record.lock().unwrap().acknowledged.insert(number);
            ticks.tick().await;
        }
    }
}

async fn connect(url: &str) -> Option<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new().set_response_timeout(Some(HANG));
    let client = redis::Client::open(url).unwrap();
    let connection = client.get_multiplexed_async_connection_with_config(&config);
    connection.await.ok()
}

/// The leases are fixed, so a holder never learns that a master has forgotten its lock.
async fn lock(client: Client, record: Arc<Mutex<Record>>) {
    let mut ticks = interval(INTERVAL * 5);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for number in 0.. {
        ticks.tick().await;
        let (name, started) = (format!("lock:{number}"), Instant::now());
        let result = client.mutex(&name).fixed_lease(GRACE).lock().await;
        let mut record = record.lock().unwrap();
        record.longest_wait = record.longest_wait.max(started.elapsed());
        match result {
            Ok(guard) => record.guards.push((name, guard)),
            Err(error) => record.errors.push(error),
        }
    }
}
