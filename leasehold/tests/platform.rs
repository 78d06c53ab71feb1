//! Smoke tests for the code that differs between operating systems.
//!
//! The test kit needs Linux, so these tests use the server in `LEASEHOLD_URL`. CONTRIBUTING.md
//! explains how to run them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::{Client, Error, OptionalExtension, RedLock, Result};
use tokio::task::JoinSet;
use tokio::time::timeout;

const TTL: Duration = Duration::from_secs(2);
/// Only a broken test waits this long.
const HANG: Duration = Duration::from_secs(60);

fn url() -> String {
    std::env::var("LEASEHOLD_URL").expect("LEASEHOLD_URL must be set to a Redis server")
}

async fn connect() -> Result<Client> {
    Client::connect(&url()).await
}

fn unique_name() -> String {
    format!("lock:platform-test:{:032x}", fastrand::u128(..))
}

async fn assert_excludes(holder: &Client, other: &Client) -> Result<()> {
    let name = unique_name();
    let guard = holder.mutex(&name).lock().await?;
    let mutex = other.mutex(&name);
    assert!(mutex.try_lock().await.optional()?.is_none());
    guard.release().await?;
    mutex.try_lock().await?.release().await
}

#[tokio::test]
async fn a_redis_lock_excludes_other_clients() -> Result<()> {
    assert_excludes(&connect().await?, &connect().await?).await
}

#[tokio::test]
async fn an_in_memory_lock_excludes_other_callers() -> Result<()> {
    let client = Client::memory();
    assert_excludes(&client, &client).await
}

#[cfg(unix)]
#[tokio::test]
async fn a_local_lock_excludes_other_clients() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("local:{}/locks", dir.path().display());
    assert_excludes(&Client::connect(&url).await?, &Client::connect(&url).await?).await
}

#[cfg(windows)]
#[tokio::test]
async fn local_and_unix_urls_are_rejected() {
    for url in [
        "local:",
        "local:/locks",
        r"local:C:\locks",
        "unix:///redis.sock",
    ] {
        let error = Client::connect(url).await.unwrap_err();
        assert!(matches!(error, Error::Config(_)), "{url}: {error}");
        assert!(error.to_string().contains("on Windows"), "{url}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn contending_clients_lose_no_update() -> Result<()> {
    let name = unique_name();
    let total = Arc::new(AtomicU32::new(0));
    let mut tasks = JoinSet::<Result<()>>::new();
    for _ in 0..4 {
        let mutex = connect().await?.mutex(&name);
        let total = Arc::clone(&total);
        tasks.spawn(async move {
            for _ in 0..25 {
                let guard = mutex.lock().await?;
                let before = total.load(Ordering::SeqCst);
                // The round trip gives a second holder time to interleave.
                assert!(mutex.is_locked().await?);
                total.store(before + 1, Ordering::SeqCst);
                guard.release().await?;
            }
            Ok(())
        });
    }
    for result in timeout(HANG, tasks.join_all()).await.unwrap() {
        result?;
    }
    assert_eq!(total.load(Ordering::SeqCst), 100);
    Ok(())
}

#[tokio::test]
async fn renewal_keeps_a_lock_past_its_ttl() -> Result<()> {
    let name = unique_name();
    let guard = connect().await?.mutex(&name).ttl(TTL).lock().await?;
    let other = connect().await?.mutex(&name);
    assert!(other.try_lock_for(2 * TTL).await.optional()?.is_none());
    guard.release().await
}

#[tokio::test]
async fn a_force_unlock_is_reported_as_a_loss() -> Result<()> {
    let name = unique_name();
    let guard = connect().await?.mutex(&name).ttl(TTL).lock().await?;
    assert!(connect().await?.mutex(&name).force_unlock().await?);
    timeout(HANG, guard.lost()).await.unwrap();
    assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    Ok(())
}

#[tokio::test]
async fn a_lease_expires_for_its_holder_before_another_client_acquires() -> Result<()> {
    let name = unique_name();
    let first = connect()
        .await?
        .mutex(&name)
        .fixed_lease(TTL)
        .lock()
        .await?;
    let second = connect()
        .await?
        .mutex(&name)
        .try_lock_for(HANG)
        .await
        .optional()?;
    assert!(!first.is_held());
    second.expect("expired").release().await
}

#[tokio::test]
async fn a_redlock_is_acquired_and_released() -> Result<()> {
    let lock = RedLock::new([connect().await?], &unique_name());
    let lock = lock.ttl(TTL).longest_lease(TTL).answer_timeout(TTL);
    let guard = lock.try_lock_for(HANG).await?;
    assert!(lock.is_locked().await?);
    guard.release().await
}

#[test]
fn the_blocking_api_needs_no_runtime() -> Result<()> {
    let mutex = leasehold::blocking::Client::connect(&url())?.mutex(&unique_name());
    let guard = mutex.lock()?;
    assert!(mutex.try_lock().optional()?.is_none());
    guard.release()
}
