//! The mutex, and its fencing tokens.

use leasehold_test::within;

use crate::protocol_page::example::{Example, is_near};
use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{A, B, Scene, Stranger, holders};

/// The scripts of a mutex, which other kinds use, too.
pub(crate) struct Mutex<'a> {
    section: &'a Section,
    stranger: &'a Stranger,
    name: &'a str,
}

impl<'a> Mutex<'a> {
    pub(crate) fn new(section: &'a Section, stranger: &'a Stranger, name: &'a str) -> Self {
        Self {
            section,
            stranger,
            name,
        }
    }

    pub(crate) async fn take(&self, hold: &str, count: &str, ttl: &str) -> Option<i64> {
        let (script, args) = (self.section.script("mutex: acquire"), [hold, count, ttl]);
        let args = args.map(str::as_bytes);
        self.stranger.run(script, &[self.name], &args).await
    }

    pub(crate) async fn release(&self, hold: &str, leave: &str) -> i64 {
        let channel = format!("redisson_lock__channel:{{{}}}", self.name);
        let args = [hold, leave, &channel].map(str::as_bytes);
        let script = self.section.script("mutex: release");
        self.stranger.run(script, &[self.name], &args).await
    }

    pub(crate) async fn renew(&self, hold: &str, ttl: &str) -> bool {
        let args = [hold, ttl].map(str::as_bytes);
        let script = self.section.script("mutex: renew");
        self.stranger.run(script, &[self.name], &args).await
    }

    /// Takes the lock with a token: one script is put into the other, as the page says.
    async fn take_fenced(&self, hold: &str) -> u64 {
        let (take, token) = ("mutex: acquire", "mutex: fencing token");
        let (take, token) = (self.section.script(take), self.section.script(token));
        let (before, after) = take.split_once("    redis.call('hset'").unwrap();
        let after = after.replacen("return nil", "return token", 1);
        let script = format!("{before}{token}    redis.call('hset'{after}");
        let keys = [self.name, &format!("redisson_lock_token:{{{}}}", self.name)];
        let args = [hold, "1", "30000"].map(str::as_bytes);
        self.stranger.run(&script, &keys, &args).await
    }
}

pub(crate) async fn run(section: &Section) {
    follow(section).await;
    exclude(section).await;
    wake(section).await;
    mint(section).await;
}

async fn follow(section: &Section) {
    let mut example = Example::begin(section).await;
    let connection = Stranger::of(&example.server).await;
    let lock = Mutex::new(section, &connection, "lock:orders");
    assert_eq!(lock.take(A, "1", "30000").await, None);
    example.shows("A acquires the lock for 30 s").await;
    assert_eq!(lock.take(A, "2", "30000").await, None);
    example.shows("A re-enters: the count is 2").await;
    let left = lock.take(B, "1", "30000").await.unwrap();
    let told = example
        .shows("B fails to acquire and receives the TTL N")
        .await;
    is_near(told[0], left);
    assert_eq!(lock.release(A, "1").await, 0);
    example.shows("A releases one level").await;
    assert_eq!(lock.release(A, "0").await, 1);
    example.shows("A releases the lock").await;
    example.ends();
}

async fn exclude(section: &Section) {
    let scene = Scene::new().await;
    let lock = Mutex::new(section, &scene.stranger, "m");
    let owner = scene.ours.owner();
    let mutex = scene.ours.mutex("m").owner(&owner);
    for count in ["1", "2", "3", "3"] {
        assert_eq!(lock.take(A, count, "30000").await, None);
        assert!(mutex.try_lock().await.unwrap().is_none());
    }
    assert_eq!(lock.take(A, "5", "30000").await, Some(-3));
    assert!(lock.renew(A, "90000").await);
    let status = mutex.status().await.unwrap();
    assert_eq!(holders(status.as_ref()), [(A, 3)]);
    is_near(90_000, scene.server.query(&["PTTL", "m"]).await);
    assert_eq!(lock.release(A, "0").await, 1);
    let guards = [mutex.lock().await.unwrap(), mutex.lock().await.unwrap()];
    let count: u64 = scene
        .server
        .query(&["HGET", "m", guards[0].hold_id().as_str()])
        .await;
    assert_eq!(count, 2);
    is_near(30_000, lock.take(A, "1", "90000").await.unwrap());
    assert_eq!(lock.release(A, "0").await, -3);
    assert!(!lock.renew(A, "90000").await);
    for guard in guards {
        guard.release().await.unwrap();
    }
    assert_eq!(lock.take(A, "1", "30000").await, None);
}

async fn wake(section: &Section) {
    let scene = Scene::new().await;
    let lock = Mutex::new(section, &scene.stranger, "m");
    assert_eq!(lock.take(A, "1", "30000").await, None);
    let mutex = scene.ours.mutex("m");
    let waiter = tokio::spawn(async move { mutex.lock().await.unwrap() });
    scene.is_listening().await;
    assert_eq!(lock.release(A, "0").await, 1);
    let guard = scene.woken(waiter).await;
    let mut heard = scene.server.listen("redisson_lock__channel:{m}").await;
    assert!(lock.take(A, "1", "30000").await.is_some());
    guard.release().await.unwrap();
    assert_eq!(heard.next().await, "0");
    assert_eq!(lock.take(A, "1", "30000").await, None);
}

async fn mint(section: &Section) {
    let scene = Scene::new().await;
    let lock = Mutex::new(section, &scene.stranger, "m");
    let mutex = scene.ours.mutex("m").fenced();
    let mut last = 0;
    for round in 0..6 {
        let token = if round % 2 == 0 {
            let token = lock.take_fenced(A).await;
            assert_eq!(lock.release(A, "0").await, 1);
            token
        } else {
            let guard = within("a free lock", mutex.lock()).await.unwrap();
            let token = guard.token().unwrap().get();
            guard.release().await.unwrap();
            token
        };
        assert!(token > last, "{token} comes after {last}");
        last = token;
    }
}
