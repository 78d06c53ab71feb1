//! Reads under a write hold, and downgrades, within a grace.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Error, OptionalExtension, RwLock};

use super::{builder, connect, era_start};
use crate::scenarios::support::{App, millis, secs};
use crate::world::link::Effect;
use crate::world::marker::GRACE_SLACK;
use crate::world::runner::simulate;
use crate::world::server::{DURABLE, Server};

const LEASE: Duration = secs(9);

/// Returns a server that keeps its locks across a restart, and its client.
async fn start() -> (Server, App) {
    let server = Server::start(DURABLE).await;
    (server, connect(builder(LEASE), &server.url()).await)
}

fn rw_lock(app: &App, name: &str) -> RwLock {
    app.client.rw_lock(name).fixed_lease(LEASE)
}

/// Restarts `server`, and returns when the client has started the new era.
async fn restart(server: Server) -> Duration {
    server.kill();
    server.launch(&[]);
    sleep(millis(500)).await;
    era_start(server).await
}

#[test]
fn a_read_is_not_granted_if_its_write_lease_expires_in_flight() {
    simulate(async {
        let (server, app) = start().await;
        let lock = rw_lock(&app, "lock:x").owner(&app.client.owner());
        let writer = lock.write().await.unwrap();
        restart(server).await;
        sleep(GRACE_SLACK).await;
        let _slow = app.impair(Effect::Delay(millis(600)));
        let reader = lock.try_read().await.unwrap();
        reader.release().await.unwrap();
        sleep(writer.lease().remaining() - millis(400)).await;
        let error = lock.try_read().await.optional().unwrap_err();
        assert!(error.grace_remaining().is_some(), "{error}");
        sleep(secs(1)).await;
        assert!(!server.has_key("*rwlock_timeout*").await);
    });
}

#[test]
fn a_downgrade_fails_if_its_write_hold_was_lost_with_the_data() {
    simulate(async {
        let server = Server::start("").await;
        let app = connect(builder(LEASE).key_tracking(false), &server.url()).await;
        let writer = rw_lock(&app, "lock:x").write().await.unwrap();
        let () = server.query(&["FLUSHALL"]).await;
        app.client
            .mutex("lock:y")
            .try_lock()
            .await
            .optional()
            .unwrap_err();
        sleep(GRACE_SLACK + secs(1)).await;
        // The holder has restored the key once, and does not know of this loss yet.
        assert_eq!(server.query::<u8>(&["DEL", "lock:x"]).await, 1);
        assert!(writer.lease().is_held());
        let error = writer.downgrade().await.unwrap_err();
        assert!(matches!(error, Error::Lost(_)), "{error}");
        sleep(millis(100)).await;
        assert!(!server.has_key("lock:x").await);
    });
}

#[test]
fn a_valid_writer_can_downgrade_after_the_first_two_seconds() {
    simulate(async {
        let (server, app) = start().await;
        let early = rw_lock(&app, "lock:early").write().await.unwrap();
        let alone = rw_lock(&app, "lock:alone").write().await.unwrap();
        let owned = rw_lock(&app, "lock:owned").owner(&app.client.owner());
        let owned = owned.write().await.unwrap();
        let counts_at = restart(server).await + GRACE_SLACK;
        // The call retries until its reply counts.
        let _reader = early.downgrade().await.unwrap();
        let returned_at = now();
        assert!((counts_at..counts_at + millis(600)).contains(&returned_at));
        for writer in [alone, owned] {
            let reader = writer.downgrade().await.unwrap();
            assert!(now() < returned_at + millis(10));
            assert!(reader.lease().is_held());
            // No other reader may join before the end of the grace.
            let error = rw_lock(&app, reader.name())
                .try_read()
                .await
                .optional()
                .unwrap_err();
            assert!(error.grace_remaining().is_some(), "{error}");
        }
    });
}
