//! The local store removes the files of names that are no longer used.

use std::fs;
use std::path::Path;
use std::time::Duration;

use leasehold::Client;
use leasehold_test::{Backend, Kind, eventually};
use tokio::time::sleep;

/// The sizes of the files in `dir` whose names start with `prefix`.
fn sizes(dir: &Path, prefix: &str) -> Vec<u64> {
    let entries = fs::read_dir(dir).unwrap().map(Result::unwrap);
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.metadata().unwrap().len())
        .collect()
}

async fn next_token(client: &Client, name: &str) -> u64 {
    let guard = client.mutex(name).fenced().lock().await.unwrap();
    let token = guard.token().unwrap().get();
    guard.release().await.unwrap();
    token
}

#[tokio::test]
async fn short_lived_clients_sweep_expired_names_in_bounded_steps() {
    let store = Backend::start(Kind::Local).await;
    let client = store.client().await;
    let dir = client.directory().unwrap();
    for index in 0..100 {
        let counter = client.counter(&format!("count{index}"));
        counter.store(7).await.unwrap();
    }
    let guard = client.mutex("held").lock().await.unwrap();
    let lease = Duration::from_millis(200);
    let mutex = client.mutex("expired").fixed_lease(lease);
    let _id = mutex.lock().await.unwrap().forget();
    let name = format!("expired-{:08x}", crc32fast::hash(b"expired"));
    let bytes = fs::read(dir.join(name)).unwrap();
    sleep(lease).await;
    for index in 0..400 {
        fs::write(dir.join(format!("expired-{index:08x}")), &bytes).unwrap();
    }
    let url = store.url().unwrap();
    let mut short_lived = Client::connect(&url).await.unwrap();
    let left = sizes(dir, "expired").len();
    assert!((200..400).contains(&left), "{left} files after one step");
    for _ in (0..100).take_while(|_| !sizes(dir, "expired").is_empty()) {
        short_lived.close().await;
        short_lived = Client::connect(&url).await.unwrap();
    }
    assert_eq!(sizes(dir, "expired").len(), 0);
    assert_eq!(sizes(dir, "count").len(), 100);
    guard.release().await.unwrap();
}

#[tokio::test]
async fn fenced_names_leave_a_bounded_number_of_files_and_their_tokens_increase() {
    let store = Backend::start(Kind::Local).await;
    let client = store.client().await;
    let mut tokens = vec![];
    for index in 0..600 {
        tokens.push(next_token(&client, &format!("job{index}")).await);
    }
    let files = sizes(client.directory().unwrap(), "job").len();
    assert!(files < 256, "{files} files");
    for (index, last) in tokens.into_iter().enumerate().step_by(10) {
        // The stored value keeps tokens increasing if the clock steps back.
        let stored = client.counter(&format!("redisson_lock_token:{{job{index}}}"));
        assert!(stored.load().await.unwrap().unsigned_abs() >= last);
        assert!(next_token(&client, &format!("job{index}")).await > last);
    }
}

#[tokio::test]
async fn the_file_of_an_expired_token_counter_is_removed() {
    let store = Backend::start(Kind::Local).await;
    let client = store.client().await;
    next_token(&client, "kept").await;
    let mutex = client.mutex("job").fenced();
    let mutex = mutex.token_ttl(Duration::from_secs(1));
    mutex.lock().await.unwrap().release().await.unwrap();
    let dir = client.directory().unwrap();
    eventually("a sweep removes the file", async || {
        store.client().await.close().await;
        sizes(dir, "job").is_empty()
    })
    .await;
    assert_eq!(sizes(dir, "kept").len(), 1);
}

#[tokio::test]
async fn fenced_names_with_one_hash_tag_leave_a_bounded_file() {
    let store = Backend::start(Kind::Local).await;
    let client = store.client().await;
    let held = client.mutex("{job}held").fenced().lock().await.unwrap();
    for index in 0..400 {
        next_token(&client, &format!("{{job}}{index}")).await;
    }
    let size = sizes(client.directory().unwrap(), "job")[0];
    assert!(size < 40_000, "{size} bytes");
    let stored = client.counter("redisson_lock_token:{job}held");
    let stored = stored.load().await.unwrap().unsigned_abs();
    assert_eq!(stored, held.token().unwrap().get());
}
