//! Finding the master when sentinels, nodes, addresses or name servers are wrong.

mod cluster;
mod dialing;
mod large_cluster;
mod logins;
mod refusals;
mod sentinel;

use leasehold_sim::Client;
use leasehold_sim::sim::time::now;

use super::support::App;
use crate::world::server::Server;

async fn connect(url: &str) -> App {
    App::connect(Client::builder(), url).await
}

/// Asserts that `server` grants the next lock of `app`.
async fn assert_uses(app: &App, server: Server) {
    let name = format!("lock:{}", now().as_nanos());
    let guard = app.client.mutex(&name).try_lock().await.unwrap();
    assert!(
        server.has_key(&name).await,
        "the client uses another server"
    );
    guard.release().await.unwrap();
}
