//! The upgrade of a read lock whose other readers have crashed.

use futures_util::future::try_join_all;
use leasehold_sim::Client;
use leasehold_sim::sim::time::sleep;

use super::support::{App, secs};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

#[test]
fn only_a_live_reader_prevents_an_upgrade_however_many_have_expired() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder(), &server.url()).await;
        for count in [100, 200, 3000] {
            let name = format!("lock:{count}");
            let reader = app.client.rw_lock(&name).read().await.unwrap();
            let crashing = App::connect(Client::builder().ttl(secs(3)), &server.url()).await;
            let lock = crashing.client.rw_lock(&name);
            let _short = try_join_all((0..count).map(|_| lock.read())).await.unwrap();
            let _long = lock.ttl(secs(10)).read().await.unwrap();
            wire::kill(crashing.host);
            sleep(secs(7)).await;
            assert!(reader.try_upgrade().await.unwrap().is_none(), "{count}");
            sleep(secs(7)).await;
            assert!(reader.try_upgrade().await.unwrap().is_some(), "{count}");
            // The mode, and this client's read hold. The write hold is released.
            sleep(secs(1)).await;
            assert_eq!(server.query::<u32>(&["HLEN", &name]).await, 2);
        }
    });
}
