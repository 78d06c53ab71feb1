//! The read-write lock.

use leasehold::Client;

use crate::protocol_page::example::{Example, is_near};
use crate::protocol_page::mutex::Mutex;
use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{A, B, Scene, Stranger, holders};

struct ReadWrite<'a> {
    section: &'a Section,
    stranger: &'a Stranger,
    name: &'a str,
}

impl ReadWrite<'_> {
    /// `under` is the field of a write hold, or nothing.
    async fn read(&self, hold: &str, count: &str, ttl: &str, under: &str) -> Option<i64> {
        let key = |count: &str| format!("{{{}}}:{hold}:rwlock_timeout:{count}", self.name);
        let keys = [self.name, &key("1"), &key(count)];
        let args = [hold, count, ttl, under].map(str::as_bytes);
        let script = self.section.script("rw: acquire read");
        self.stranger.run(script, &keys, &args).await
    }

    async fn write(&self, hold: &str) -> Option<i64> {
        let field = format!("{hold}:write");
        let args = [field.as_str(), "30000"].map(str::as_bytes);
        let script = self.section.script("rw: acquire write");
        self.stranger.run(script, &[self.name], &args).await
    }

    async fn release(&self, field: &str) -> bool {
        let stem = format!("{{{}}}:", self.name);
        let channel = format!("redisson_rwlock:{{{}}}", self.name);
        let payload = if field.ends_with(":write") { "1" } else { "0" };
        let args = [field, &stem, &channel, payload].map(str::as_bytes);
        let script = self.section.script("rw: release");
        self.stranger.run(script, &[self.name], &args).await
    }
}

pub(crate) async fn run(section: &Section) {
    follow(section).await;
    read_together(section).await;
    write_alone(section).await;
}

async fn follow(section: &Section) {
    let mut example = Example::begin(section).await;
    let lock = ReadWrite {
        section,
        stranger: &Stranger::of(&example.server).await,
        name: "lock:orders",
    };
    assert_eq!(lock.read(A, "1", "30000", "").await, None);
    assert_eq!(lock.read(B, "1", "10000", "").await, None);
    example
        .shows("A acquires a read lock for 30 s, B for 10 s")
        .await;
    assert!(lock.release(A).await);
    example
        .shows("A releases: the TTL drops to B's lease")
        .await;
    assert!(lock.release(B).await);
    example.shows("B releases: no keys remain").await;
    assert_eq!(lock.write(A).await, None);
    example.shows("A acquires the write lock").await;
    let writes = format!("{A}:write");
    assert_eq!(lock.read(A, "1", "30000", &writes).await, None);
    example.shows("A also acquires a read lock").await;
    assert!(lock.release(&writes).await);
    example
        .shows("A releases the write lock, which admits other readers")
        .await;
    example.ends();
}

async fn read_together(section: &Section) {
    let scene = Scene::new().await;
    let (stranger, owner) = (&scene.stranger, scene.ours.owner());
    let lock = ReadWrite {
        section,
        stranger,
        name: "m",
    };
    let ours = scene.ours.rw_lock("m").owner(&owner);
    for count in ["1", "2", "2"] {
        assert_eq!(lock.read(A, count, "60000", "").await, None);
    }
    let status = ours.status().await.unwrap();
    assert_eq!(holders(status.as_ref()), [(A, 2)]);
    let guards = [ours.read().await.unwrap(), ours.read().await.unwrap()];
    let hold = guards[0].hold_id().as_str();
    let count: u64 = scene.server.query(&["HGET", "m", hold]).await;
    assert_eq!(count, 2);
    // Who reads keeps writers out, and who goes leaves the others alone.
    for guard in guards {
        assert!(lock.write(B).await.is_some());
        guard.release().await.unwrap();
    }
    is_near(60_000, lock.write(B).await.unwrap());
    let writer = Client::connect(&scene.server.url()).await.unwrap();
    assert!(writer.rw_lock("m").try_write().await.unwrap().is_none());
    let ours = scene.ours.rw_lock("m");
    let waiter = tokio::spawn(async move { ours.write().await.unwrap() });
    scene.is_listening().await;
    assert!(lock.release(A).await);
    scene.woken(waiter).await.release().await.unwrap();
}

async fn write_alone(section: &Section) {
    let scene = Scene::new().await;
    let stranger = &scene.stranger;
    let lock = ReadWrite {
        section,
        stranger,
        name: "m",
    };
    let ours = scene.ours.rw_lock("m");
    assert_eq!(lock.write(A).await, None);
    // It is entered again and renewed as a mutex is.
    let (page, writes) = (Section::find("Mutex"), format!("{A}:write"));
    let again = Mutex::new(&page, stranger, "m");
    assert_eq!(again.take(&writes, "2", "30000").await, None);
    assert_eq!(again.release(&writes, "1").await, 0);
    assert!(again.renew(&writes, "90000").await);
    is_near(90_000, lock.write(B).await.unwrap());
    assert!(ours.try_write().await.unwrap().is_none());
    assert!(ours.try_read().await.unwrap().is_none());
    let reader = ours.clone();
    let waiter = tokio::spawn(async move { reader.read().await.unwrap() });
    scene.is_listening().await;
    assert!(lock.release(&writes).await);
    scene.woken(waiter).await.release().await.unwrap();
    let guard = ours.write().await.unwrap();
    let mut heard = scene.server.listen("redisson_rwlock:{m}").await;
    is_near(30_000, lock.read(A, "1", "30000", "").await.unwrap());
    guard.release().await.unwrap();
    assert_eq!(heard.next().await, "1");
    assert_eq!(lock.read(A, "1", "30000", "").await, None);
}
