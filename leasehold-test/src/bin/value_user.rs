//! Increments a counter or computes a value, in a process that tests can pause and kill.
//!
//! `value_user URL NAME guarded|unguarded|compute`
//!
//! - `guarded` and `unguarded` increment the lock's value, or the key `count` with `GET` and `SET`.
//!   They print `read` once they hold the lock, and write at the next input line. They then print
//!   `acknowledged`, `unknown`, `lost` or `failed`, and wait for another line. The input
//!   `unchecked` skips the client's own check of the lease.
//! - `compute INDEX` runs ten callers, and prints their results. A computation appends INDEX to the
//!   list `computing`, waits for the latch `finish`, and returns INDEX.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test helper that reports on stdout and fails by panicking"
)]

use std::time::Duration;

use leasehold::{Client, Error};
use leasehold_test::{TTL, long_timeouts};
use redis::{FromRedisValue, RedisResult};
use tokio::task::{JoinSet, spawn_blocking};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let (url, name, mode) = (&args[0], &args[1], &args[2]);
    if mode == "compute" {
        return compute(url, name, &args[3]).await;
    }
    let builder = Client::builder()
        .replicas(1)
        .ttl(Duration::from_millis(500));
    let client = builder.lazy().connect(url).await.unwrap();
    loop {
        let outcome = if mode == "guarded" {
            guarded(&client, name).await
        } else {
            unguarded(&client, name, url).await
        };
        prompt(outcome).await;
    }
}

async fn prompt(line: &str) -> String {
    println!("{line}");
    let reply = spawn_blocking(|| std::io::stdin().lines().next());
    reply.await.unwrap().unwrap().unwrap()
}

async fn query<T: FromRedisValue>(url: &str, command: &[&str]) -> RedisResult<T> {
    let config = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let client = redis::Client::open(url)?;
    let mut connection = client
        .get_multiplexed_async_connection_with_config(&config)
        .await?;
    redis::Cmd::new()
        .arg(command)
        .query_async(&mut connection)
        .await
}

async fn guarded(client: &Client, name: &str) -> &'static str {
    let mutex = client.value_mutex(name).json::<u32>();
    let guard = mutex.lock().await.unwrap();
    let next = guard.value().map_or(1, |count| count + 1);
    let result = if prompt("read").await == "unchecked" {
        mutex.store_as(guard.hold_id(), next).await
    } else {
        guard.commit(next).await
    };
    match result {
        Ok(()) => "acknowledged",
        Err(Error::Lost(_)) => "lost",
        Err(error) if error.outcome_is_unknown() => "unknown",
        Err(_) => "failed",
    }
}

async fn unguarded(client: &Client, name: &str, url: &str) -> &'static str {
    let _guard = client.mutex(name).lock().await.unwrap();
    let count = query::<Option<u32>>(url, &["GET", "count"]).await;
    prompt("read").await;
    let Ok(count) = count else { return "failed" };
    let next = count.map_or(1, |count| count + 1).to_string();
    let result = query::<()>(url, &["SET", "count", &next]).await;
    result.map_or("unknown", |()| "acknowledged")
}

async fn compute(url: &str, name: &str, index: &str) {
    let client = long_timeouts().ttl(TTL * 3).connect(url).await.unwrap();
    let call = |_| {
        let (mutex, finish) = (client.value_mutex(name).json(), client.latch("finish"));
        let (url, index) = (url.to_owned(), index.to_owned());
        let work = async move |_| {
            query::<()>(&url, &["RPUSH", "computing", &index])
                .await
                .unwrap();
            finish.wait().await.map(|()| index)
        };
        async move { mutex.get_or_compute(work).await.unwrap().unwrap() }
    };
    let values = (0..10)
        .map(call)
        .collect::<JoinSet<String>>()
        .join_all()
        .await;
    println!("{}", values.concat());
}
