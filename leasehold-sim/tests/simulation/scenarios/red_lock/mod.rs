//! Acquires of a RedLock whose servers fail, are slow or disagree.

mod fencing;
mod losses;
mod missing_keys;
mod own_release;
mod progress;
mod rates;
mod ties;
mod turns;
mod waiters;
mod workload;

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_sim::sim::Host;
use leasehold_sim::{Client, RedLock, testing};

use super::support::secs;
use crate::world::link::{Effect, Scope};
use crate::world::server::{DURABLE, Server};
use crate::world::wire;

const NAME: &str = "lock:x";
const OTHER_HOLD: &str = "00000000-0000-4000-8000-000000000000:1";
/// The default per-node timeout.
const NODE_TIMEOUT: Duration = secs(1);

/// A RedLock with its own clients, on a host of its own.
struct Caller {
    host: Host,
    lock: RedLock,
}

impl Caller {
    async fn connect(servers: &[Server]) -> Self {
        let host = Host::start();
        let urls: Vec<_> = servers.iter().map(|server| server.url()).collect();
        let lock = host.spawn(async move {
            let clients = try_join_all(urls.iter().map(|url| Client::connect(url)));
            let clients = clients.await.unwrap();
            for client in &clients {
                testing::set_slow_poll(client, true);
            }
            let lock = RedLock::new(clients, NAME);
            lock.lock().await.unwrap().release().await.unwrap();
            lock
        });
        let lock = lock.await.unwrap();
        Self { host, lock }
    }

    /// Adds `round_trip` to its connections to `server`.
    fn delay(&self, server: Server, round_trip: Duration) -> wire::Impairment {
        wire::impair(
            Scope::Link(self.host, server.port),
            Effect::Delay(round_trip),
        )
    }
}

/// Connects `count` callers. `round_trip` takes the indexes of a caller and of a server.
async fn connect_callers(
    servers: &[Server],
    count: usize,
    round_trip: impl Fn(usize, usize) -> Duration,
) -> (Vec<Caller>, Vec<wire::Impairment>) {
    let (mut callers, mut links) = (vec![], vec![]);
    for position in 0..count {
        let caller = Caller::connect(servers).await;
        for (index, server) in servers.iter().enumerate() {
            links.push(caller.delay(*server, round_trip(position, index)));
        }
        callers.push(caller);
    }
    (callers, links)
}

async fn start_servers(count: usize) -> Vec<Server> {
    let mut servers = vec![];
    for _ in 0..count {
        servers.push(Server::start(DURABLE).await);
    }
    servers
}

/// Stores an abandoned hold on the servers at the `stale` positions, and frees the others.
async fn set_stale_keys(servers: &[Server], stale: &[usize]) {
    for (index, server) in servers.iter().enumerate() {
        let () = server.query(&["DEL", NAME]).await;
        if stale.contains(&index) {
            let () = server.query(&["HSET", NAME, OTHER_HOLD, "1"]).await;
        }
    }
}

async fn notify_waiters(server: Server) {
    let channel = format!("redisson_lock__channel:{{{NAME}}}");
    let () = server.query(&["PUBLISH", &channel, "0"]).await;
}
