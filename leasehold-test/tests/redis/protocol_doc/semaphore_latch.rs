//! The semaphore and the latch.

use crate::protocol_page::example::Example;
use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{Scene, Stranger};

/// What the table of the page says in words.
async fn take(stranger: &Stranger, name: &str, permits: &str) -> bool {
    let script = "if tonumber(redis.call('get', KEYS[1]) or '0') < tonumber(ARGV[1]) then \
            return 0 \
        end \
        redis.call('decrby', KEYS[1], ARGV[1]) \
        return 1";
    stranger.run(script, &[name], &[permits.as_bytes()]).await
}

async fn give_back(stranger: &Stranger, name: &str) {
    let channel = format!("redisson_sc:{{{name}}}");
    let script = "return redis.call('publish', ARGV[1], redis.call('incrby', KEYS[1], 1))";
    let _: u64 = stranger.run(script, &[name], &[channel.as_bytes()]).await;
}

pub(crate) async fn run_semaphore(section: &Section) {
    let mut example = Example::begin(section).await;
    let server = &example.server;
    server.query::<()>(&["SET", "sem:orders", "2", "NX"]).await;
    let told = ["PUBLISH", "redisson_sc:{sem:orders}", "2"];
    assert_eq!(server.query::<u64>(&told).await, 1);
    assert!(take(&example.stranger, "sem:orders", "2").await);
    example.shows("2 permits are created and acquired").await;
    give_back(&example.stranger, "sem:orders").await;
    example.shows("one permit is released").await;
    example.ends();

    let scene = Scene::new().await;
    let (ours, stranger) = (scene.ours.semaphore("s"), &scene.stranger);
    assert!(ours.try_set_permits(2).await.unwrap());
    assert!(take(stranger, "s", "1").await);
    assert_eq!(ours.available_permits().await.unwrap(), 1);
    assert!(ours.try_acquire().await.unwrap());
    assert!(!take(stranger, "s", "1").await);
    assert!(!ours.try_acquire().await.unwrap());
    let other = ours.clone();
    let waiter = tokio::spawn(async move { other.acquire().await.unwrap() });
    scene.is_listening().await;
    give_back(stranger, "s").await;
    scene.woken(waiter).await;
    let mut heard = scene.server.listen("redisson_sc:{s}").await;
    ours.release_many(2).await.unwrap();
    assert_eq!(heard.next().await, "2");
    assert!(take(stranger, "s", "2").await);
}

async fn count_down(section: &Section, stranger: &Stranger, name: &str) -> u64 {
    let channel = format!("redisson_countdownlatch__channel__{{{name}}}");
    let script = section.script("latch: count down");
    stranger.run(script, &[name], &[channel.as_bytes()]).await
}

pub(crate) async fn run_latch(section: &Section) {
    const CHANNEL: &str = "redisson_countdownlatch__channel__{latch:orders}";
    let mut example = Example::begin(section).await;
    let server = &example.server;
    server
        .query::<()>(&["SET", "latch:orders", "2", "NX"])
        .await;
    assert_eq!(server.query::<u64>(&["PUBLISH", CHANNEL, "1"]).await, 1);
    example.shows("the latch is set to 2").await;
    assert_eq!(
        count_down(section, &example.stranger, "latch:orders").await,
        1
    );
    example.shows("first countdown").await;
    assert_eq!(
        count_down(section, &example.stranger, "latch:orders").await,
        0
    );
    example.shows("second countdown: the latch opens").await;
    example.ends();

    let scene = Scene::new().await;
    let (ours, stranger) = (scene.ours.latch("l"), &scene.stranger);
    assert!(ours.try_set(2).await.unwrap());
    let other = ours.clone();
    let waiter = tokio::spawn(async move { other.wait().await.unwrap() });
    scene.is_listening().await;
    assert_eq!(count_down(section, stranger, "l").await, 1);
    assert_eq!(ours.count().await.unwrap(), 1);
    assert_eq!(count_down(section, stranger, "l").await, 0);
    scene.woken(waiter).await;
    assert_eq!(count_down(section, stranger, "l").await, 0);
    assert!(ours.try_set(1).await.unwrap());
    let mut heard = scene
        .server
        .listen("redisson_countdownlatch__channel__{l}")
        .await;
    ours.count_down().await.unwrap();
    assert_eq!(heard.next().await, "0");
}
