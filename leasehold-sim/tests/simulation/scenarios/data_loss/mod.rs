//! Clients with the default settings on a server that restarts, is flushed, or evicts keys.

mod absence;
mod counts;
mod eviction;
mod jobs;
mod kinds;
mod migrations;
mod observers;
mod pauses;
mod restoring;

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, MutexGuard};

use super::support::{App, is_busy, millis, secs};
use crate::world::server::Server;

/// The longest usual pause.
const USUAL_PAUSE: Duration = secs(3);

/// The ACL of release 0.1.6 lacks `INFO` and `CLIENT LIST`.
const OLD_ACL: &str = "+@all -info -client|list";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Loss {
    FlushAll,
    FlushDb,
    Restart,
}

impl Loss {
    const ALL: [Self; 3] = [Self::FlushAll, Self::FlushDb, Self::Restart];

    async fn inject(self, server: Server) {
        match self {
            Self::FlushAll => server.query(&["FLUSHALL"]).await,
            Self::FlushDb => server.query(&["FLUSHDB"]).await,
            Self::Restart => restart(server, millis(300)).await,
        }
    }
}

async fn restart(server: Server, downtime: Duration) {
    server.kill();
    sleep(downtime).await;
    server.launch(&[]);
}

async fn connect(server: Server) -> App {
    App::connect(Client::builder(), &server.url()).await
}

async fn lock(app: &App, name: &str) -> MutexGuard {
    app.client.mutex(name).lock().await.unwrap()
}

/// Returns how long it takes to acquire a lock that nobody else uses.
async fn time_to_lock(app: &App) -> Duration {
    let started = now();
    let guard = lock(app, "lock:unused").await;
    let elapsed = now() - started;
    guard.release().await.unwrap();
    elapsed
}
