//! The plain format.

use leasehold::Wire;
use leasehold_test::within;

use crate::protocol_page::example::Example;
use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{A, B, Scene, Stranger, holders};

async fn take(stranger: &Stranger, name: &str, hold: &str) -> bool {
    let set = "return redis.call('set', KEYS[1], ARGV[1], 'nx', 'px', 30000)";
    let reply: Option<String> = stranger.run(set, &[name], &[hold.as_bytes()]).await;
    reply.is_some()
}

async fn release(section: &Section, stranger: &Stranger, name: &str, hold: &str) -> bool {
    let channel = format!("leasehold_plain:{{{name}}}");
    let args = [hold, &channel].map(str::as_bytes);
    let script = section.script("plain: release");
    stranger.run(script, &[name], &args).await
}

pub(crate) async fn run(section: &Section) {
    let mut example = Example::begin(section).await;
    assert!(take(&example.stranger, "lock:orders", A).await);
    example.shows("A acquires the lock").await;
    assert!(release(section, &example.stranger, "lock:orders", A).await);
    example.shows("A releases the lock").await;
    example.ends();

    let scene = Scene::new().await;
    let (mutex, stranger) = (scene.ours.mutex("m").wire(Wire::Plain), &scene.stranger);
    assert!(take(stranger, "m", A).await);
    assert!(mutex.try_lock().await.unwrap().is_none());
    assert!(!release(section, stranger, "m", B).await);
    assert_eq!(
        holders(mutex.status().await.unwrap().as_ref()),
        [(A, 1)],
        "only who has it can free it"
    );
    let other = mutex.clone();
    let waiter = tokio::spawn(async move { other.lock().await.unwrap() });
    scene.is_listening().await;
    assert!(release(section, stranger, "m", A).await);
    let guard = within("the waiter", waiter).await.unwrap();
    assert!(!take(stranger, "m", A).await);
    assert!(!release(section, stranger, "m", A).await);
    let mut heard = scene.server.listen("leasehold_plain:{m}").await;
    guard.release().await.unwrap();
    assert_eq!(heard.next().await, "0");
    assert!(take(stranger, "m", A).await);
}
