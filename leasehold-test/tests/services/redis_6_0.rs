//! Every call that the manual does not list under "Missing features" works on Azure's Redis 6.0.

use std::time::Duration;

use leasehold::{Client, MultiLock, OptionalExtension, RedLock, Result};
use leasehold_test::{HolderProcess, LONG, eventually, within};

use crate::profiles::azure_cache;

const NAME: &str = "lock:a";

/// Runs `calls` with two clients of the service.
async fn run(calls: impl AsyncFnOnce(&Client, &Client) -> Result<()>) {
    let service = azure_cache().await;
    let [first, second] = &service.clients().await;
    within("the calls", calls(first, second)).await.unwrap();
}

#[tokio::test]
async fn the_imitation_lacks_getex() {
    run(async |client, _| {
        let error = client.counter("a").fetch_add(1).await.unwrap_err();
        assert!(error.to_string().contains("Redis 6.2"), "{error}");
        Ok(())
    })
    .await;
}

/// Uses every request of a mutex or a fair mutex. The two handles share no trait.
macro_rules! use_mutex {
    ($first:expr, $second:expr, $handle:ident) => {{
        let owner = $first.owner();
        let (mutex, other) = ($first.$handle(NAME).owner(&owner), $second.$handle(NAME));
        let guard = mutex.clone().fenced().lock().await?;
        mutex.lock().await?.release().await?;
        assert!(
            other
                .try_lock_for(Duration::from_millis(50))
                .await
                .optional()?
                .is_none()
        );
        assert!(mutex.is_held_by(&owner).await? && other.is_locked().await?);
        assert_eq!(mutex.hold_count(&owner).await?, 1);
        assert!(other.remaining().await?.is_some() && other.status().await?.is_some());
        assert_eq!(other.holders().await?.len(), 1);
        other.adopt(guard.forget()).await?.release().await?;

        let id = mutex.clone().fixed_lease(LONG).lock().await?.forget();
        let adopted = other.clone().fixed_lease(LONG).adopt(id).await?;
        adopted.extend(LONG * 2).await?;
        assert!(mutex.force_unlock().await?);
    }};
}

#[tokio::test]
async fn mutexes_work() {
    run(async |first, second| {
        use_mutex!(first, second, mutex);
        use_mutex!(first, second, fair_mutex);
        let mutex = first.mutex(NAME).min_hold(LONG);
        mutex.lock().await?.release().await?;
        assert!(mutex.is_locked().await?);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn read_write_locks_work() {
    run(async |first, second| {
        let owner = first.owner();
        let lock = first.rw_lock(NAME).owner(&owner).fenced();
        let other = second.rw_lock(NAME).prefer_writers();
        let reader = lock.read().await?;
        assert!(
            other
                .try_write_for(Duration::from_millis(50))
                .await
                .optional()?
                .is_none()
        );
        reader.try_upgrade().await?.release().await?;
        assert!(other.is_read_locked().await? && !other.is_write_locked().await?);
        assert_eq!(lock.read_hold_count(&owner).await?, 1);
        assert!(other.remaining().await?.is_some() && other.status().await?.is_some());
        assert_eq!(other.holders().await?.len(), 1);
        other.adopt_read(reader.forget()).await?.release().await?;

        let id = lock.write().await?.forget();
        let _reader = other.adopt_write(id).await?.downgrade().await?;
        assert!(lock.force_unlock().await?);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn multi_locks_and_red_locks_work() {
    let services = [
        azure_cache().await,
        azure_cache().await,
        azure_cache().await,
    ];
    let mut clients = vec![];
    for service in &services {
        let [client, _] = service.clients().await;
        clients.push(client);
    }
    let members = clients.iter().map(|client| client.mutex(NAME));
    let guard = MultiLock::of(members).lock().await.unwrap();
    guard.release().await.unwrap();

    let lock = RedLock::new(&clients, NAME).ttl(Duration::from_secs(3));
    let guard = within("the lock", lock.lock()).await.unwrap();
    assert!(lock.is_locked().await.unwrap());
    assert_eq!(lock.status_by_server().await.unwrap().len(), 3);
    guard.release().await.unwrap();
    assert!(!lock.force_unlock().await.unwrap());
}

#[tokio::test]
async fn values_and_elections_work() {
    run(async |first, second| {
        let (mutex, other) = (first.value_mutex(NAME), second.value_mutex(NAME));
        let computed = mutex.get_or_compute(async |_| Ok::<_, ()>(vec![1])).await?;
        assert_eq!(other.get().await?, computed.ok());
        let mut guard = mutex.lock().await?;
        guard.store(vec![2]).await?;
        guard.clear().await?;
        other.store_as(guard.hold_id(), vec![3]).await?;
        guard.commit(vec![4]).await?;
        assert_eq!(other.get().await?, Some(vec![4]));

        let (election, other) = (first.election("leader"), second.election("leader"));
        let leader = election.campaign("a").await?;
        leader.set_value("b").await?;
        assert!(other.try_campaign("c").await.optional()?.is_none());
        assert!(other.leader().await?.is_some() && other.status().await?.is_some());
        assert!(other.observe().next().await?.is_some());
        leader.resign().await
    })
    .await;
}

#[tokio::test]
async fn the_calls_of_operators_work() {
    run(async |first, second| {
        second.check_health().await?;
        let guard = first.mutex(NAME).lock().await?;
        assert!(second.status(NAME).await?.is_some());
        assert_eq!(second.list("lock:*").await?.len(), 1);
        assert!(
            second
                .wait_until_free(NAME, Duration::ZERO)
                .await
                .optional()?
                .is_none()
        );
        assert!(second.force_unlock_hold(NAME, guard.hold_id()).await?);
        second.wait_until_free(NAME, LONG).await?;
        let _guard = first.mutex(NAME).lock().await?;
        assert!(second.force_unlock(NAME).await?);
        assert!(!second.examine().await?.is_empty());
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn recovery_releases_every_hold_but_an_adopted_one() {
    let (service, dir) = (azure_cache().await, tempfile::tempdir().unwrap());
    let (url, path) = (&service.urls[0], dir.path().to_str().unwrap());
    let mut holder = HolderProcess::spawn(env!("CARGO_BIN_EXE_crashing"), url, path, &[]);
    for kind in ["mutex", "fair", "read", "write", "leader"] {
        holder.take(kind, kind).await;
    }
    holder.kill().await;
    let [adopter, _] = service.clients().await;
    let mutex = adopter.mutex("mutex");
    let id = mutex.holders().await.unwrap().remove(0).hold;
    let guard = mutex.adopt(id).await.unwrap();

    let builder = service.builder().recovery_dir(path);
    let recovered = builder.connect(url).await.unwrap().recover().await;
    assert_eq!(recovered.unwrap(), 4);
    guard.release().await.unwrap();
    eventually("the adopter has deleted its custody key", async || {
        let is_left = |key: &String| key.contains("{mutex}");
        !service.keys().await.concat().iter().any(is_left)
    })
    .await;
}
