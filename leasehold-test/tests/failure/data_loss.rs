//! Clients with the default settings on a server that restarts, is flushed, or evicts keys.
//!
//! The simulation checks the lengths of the pauses. These tests also run on the other server versions.

use std::time::Duration;

use leasehold::{Client, Error, MutexGuard, OptionalExtension, cli_support};
use leasehold_test::{Cluster, Server, assert_busy, eventually, within};

const EVICTING: [&str; 4] = ["--maxmemory", "1gb", "--maxmemory-policy", "volatile-ttl"];

#[derive(Clone, Copy, Debug)]
enum Loss {
    FlushAll,
    FlushDb,
    EmptyRestart,
    RestartFromSnapshot,
    Eviction,
}

/// Returns a server that has just lost a lock, and the guard of that lock.
async fn lose_lock(loss: Loss, parameters: &str) -> (Server, MutexGuard) {
    let args: &[&str] = if matches!(loss, Loss::Eviction) {
        &EVICTING
    } else {
        &[]
    };
    let mut server = Server::start_unused(args).await;
    let client = Client::connect(&(server.url() + parameters)).await.unwrap();
    // A fresh server pauses its first lock, which a call that does not wait outlasts.
    let first = client
        .mutex("lock:first")
        .try_lock()
        .await
        .optional()
        .unwrap();
    first.unwrap().release().await.unwrap();
    if matches!(loss, Loss::RestartFromSnapshot) {
        server.query::<()>(&["SAVE"]).await;
    }
    let guard = client.mutex("lock:x").lock().await.unwrap();
    match loss {
        Loss::FlushAll => server.query(&["FLUSHALL"]).await,
        Loss::FlushDb => server.query(&["FLUSHDB"]).await,
        Loss::EmptyRestart | Loss::RestartFromSnapshot => server.restart().await,
        Loss::Eviction => {
            server
                .query::<()>(&["CONFIG", "SET", "maxmemory", "1"])
                .await;
            server.query::<()>(&["PING"]).await;
            server
                .query::<()>(&["CONFIG", "SET", "maxmemory", "1gb"])
                .await;
        }
    }
    (server, guard)
}

async fn assert_restored_only_by_default(loss: Loss) {
    within("the test", async {
        let (server, guard) = lose_lock(loss, "").await;
        let rival = Client::connect(&server.url()).await.unwrap();
        // A rival's key that is in the way after an eviction ends the hold.
        if matches!(loss, Loss::Eviction) {
            eventually("the lock is restored", async || {
                server.query(&["EXISTS", "lock:x"]).await
            })
            .await;
        }
        assert_busy!(rival.mutex("lock:x").try_lock().await);
        let _other = rival.mutex("lock:y").lock().await.unwrap();
        assert_busy!(rival.mutex("lock:x").try_lock().await);
        guard.release().await.unwrap();

        let off = "?failover_grace=off";
        let (server, _guard) = lose_lock(loss, off).await;
        let rival = Client::connect(&(server.url() + off)).await.unwrap();
        drop(rival.mutex("lock:x").try_lock().await.unwrap());
    })
    .await;
}

#[tokio::test]
async fn a_lock_survives_flushall() {
    assert_restored_only_by_default(Loss::FlushAll).await;
}

#[tokio::test]
async fn a_lock_survives_flushdb() {
    assert_restored_only_by_default(Loss::FlushDb).await;
}

#[tokio::test]
async fn a_lock_survives_an_empty_restart() {
    assert_restored_only_by_default(Loss::EmptyRestart).await;
}

#[tokio::test]
async fn a_lock_survives_a_restart_from_a_snapshot() {
    assert_restored_only_by_default(Loss::RestartFromSnapshot).await;
}

#[tokio::test]
async fn a_lock_survives_its_eviction() {
    assert_restored_only_by_default(Loss::Eviction).await;
}

#[tokio::test]
async fn a_damaged_roster_stops_no_lock() {
    for damage in [
        &["SET", "leasehold:roster", "text"][..],
        &["HSET", "leasehold:roster", "other", "data"],
        &[
            "HSET",
            "leasehold:roster",
            "open",
            "-",
            "state",
            "era_id=1 floor=99999999999999 x=y",
        ],
        &[
            "HSET",
            "leasehold:roster",
            "open",
            "-",
            "state",
            "\n=",
            "unlocked",
            "1",
            "a",
            "1 2",
        ],
    ] {
        let server = Server::start_unused(&[]).await;
        server.query::<redis::Value>(damage).await;
        let client = Client::connect(&server.url()).await.unwrap();
        let _guard = within("the lock", client.mutex("lock:x").lock())
            .await
            .unwrap();
        assert!(
            client
                .list("*")
                .await
                .unwrap()
                .iter()
                .all(|it| it.name != "leasehold:roster" || damage[0] == "SET")
        );
    }
}

/// Returns a lock name that the master with this index serves.
async fn name_on(cluster: &Cluster, master: usize) -> String {
    for number in 0.. {
        let name = format!("lock:{number}");
        if cluster.master_of(&name, None).await == master {
            return name;
        }
    }
    unreachable!()
}

async fn assert_migrated_lock_survives_flush(is_finished: bool) {
    let cluster = Cluster::without_replicas(2, &[]).await;
    // No renewal is due during this test.
    let builder = Client::builder().ttl(Duration::from_secs(600));
    let client = builder.connect(&cluster.url()).await.unwrap();
    let name = name_on(&cluster, 0).await;
    let guard = client.mutex(&name).lock().await.unwrap();
    eventually("the holder tracks its key", async || {
        let info: String = cluster.servers[0].query(&["INFO", "stats"]).await;
        !info.contains("tracking_total_keys:0")
    })
    .await;
    cluster.begin_migration(&name, 0, 1).await;
    if is_finished {
        cluster.finish_migration(&name, 0, 1).await;
        // This read updates the holder's map, but does not make it active.
        assert!(client.mutex(&name).is_locked().await.unwrap());
    }
    let target = &cluster.servers[1];
    eventually("the holder is in the target's roster", async || {
        let rosters: Vec<String> = target.query(&["KEYS", "leasehold:roster*"]).await;
        !rosters.is_empty()
    })
    .await;
    target.query::<()>(&["FLUSHALL"]).await;
    let rival = Client::connect(&cluster.url()).await.unwrap();
    assert_busy!(rival.mutex(&name).try_lock().await);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn a_lock_that_has_migrated_survives_a_flush_of_its_new_master() {
    assert_migrated_lock_survives_flush(true).await;
}

#[tokio::test]
async fn a_lock_survives_a_flush_of_the_master_that_is_importing_its_slot() {
    assert_migrated_lock_survives_flush(false).await;
}

#[tokio::test]
async fn a_lock_survives_a_flush_of_the_master_that_is_exporting_its_slot() {
    for key_tracking in [true, false] {
        let cluster = Cluster::without_replicas(2, &[]).await;
        let name = name_on(&cluster, 0).await;
        let rival = Client::connect(&cluster.url()).await.unwrap();
        let builder = Client::builder().key_tracking(key_tracking);
        let client = builder.connect(&cluster.url()).await.unwrap();
        // The importing master has an open era, so its roster admits any grant.
        let (on_target, mutex) = (
            rival.mutex(&name_on(&cluster, 1).await),
            client.mutex(&name),
        );
        let (_other, guard) = tokio::try_join!(on_target.lock(), mutex.lock()).unwrap();
        cluster.mark_migrating(&name, 0, 1).await;
        cluster.servers[0].query::<()>(&["FLUSHALL"]).await;
        // The importing master's pause starts when the holder notices, so it can outlast `try_lock`.
        let contested = rival.mutex(&name);
        contested.try_lock().await.unwrap_err();
        drop(
            rival
                .mutex(&format!("{{{name}}}:free"))
                .lock()
                .await
                .unwrap(),
        );
        assert_busy!(contested.try_lock().await);
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_roster_that_migrates_does_not_make_its_new_master_wait_for_absent_clients() {
    const FIRST_ROSTER: &str = "leasehold:roster{0}";
    let cluster = Cluster::without_replicas(2, &[]).await;
    let source = cluster.master_of(FIRST_ROSTER, None).await;
    let target = 1 - source;
    let mut guards = vec![];
    for master in [source, target] {
        let client = Client::connect(&cluster.url()).await.unwrap();
        let mutex = client.mutex(&name_on(&cluster, master).await);
        guards.push(mutex.lock().await.unwrap());
    }
    cluster.move_slot(FIRST_ROSTER, target).await;

    let client = Client::connect(&cluster.url()).await.unwrap();
    let free = format!("{{{}}}:free", name_on(&cluster, target).await);
    drop(client.mutex(&free).try_lock().await.unwrap());
    let hold = guards[1].hold_id().to_string();
    let has_entry = ["HEXISTS", FIRST_ROSTER, hold.split_once(':').unwrap().0];
    eventually("the target's clients share one roster", async || {
        cluster.servers[target].query(&has_entry).await
    })
    .await;
    for guard in guards {
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn a_successor_keeps_an_era_closed_for_a_hold_that_it_has_not_adopted() {
    // This client stands for one whose restore is late.
    let (server, guard) = lose_lock(Loss::FlushAll, "?failover_grace=off").await;
    let (hold, url) = (guard.hold_id().clone(), server.url());
    let (id, _) = hold.as_str().split_once(':').unwrap();
    let builder =
        cli_support::with_client_id(Client::builder(), id, 1, Duration::from_secs(30)).unwrap();
    let successor = builder.connect(&url).await.unwrap();
    let adopted = successor.mutex("lock:x").adopt(hold).await;
    assert!(matches!(adopted, Err(Error::Lost(_))), "{adopted:?}");
    let rival = Client::connect(&url).await.unwrap().mutex("lock:x");
    let result = rival.try_lock_for(Duration::from_secs(4)).await;
    assert!(
        matches!(result, Err(Error::Unavailable { .. })),
        "{result:?}"
    );
}
