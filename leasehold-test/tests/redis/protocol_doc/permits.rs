//! Permits with leases.

use crate::protocol_page::example::{Example, is_near};
use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{Scene, Stranger};

struct Permits<'a> {
    section: &'a Section,
    stranger: &'a Stranger,
    name: &'a str,
}

impl Permits<'_> {
    async fn run(&self, title: &str, args: &[&[u8]]) -> Option<i64> {
        let out = format!("{{{}}}:timeout", self.name);
        let channel = format!("redisson_sc:{{{}}}", self.name);
        let args = [args, &[channel.as_bytes()]].concat();
        let script = self.section.script(title);
        self.stranger.run(script, &[self.name, &out], &args).await
    }

    async fn take(&self, id: &[u8], ttl: &str) -> Option<i64> {
        self.run("permit: acquire", &[id, ttl.as_bytes()]).await
    }

    async fn give_back(&self, id: &[u8]) -> bool {
        self.run("permit: release", &[id]).await == Some(1)
    }
}

pub(crate) async fn run(section: &Section) {
    follow(section).await;
    contend(section).await;
}

async fn follow(section: &Section) {
    const CLIENT: u128 = 0x1b22_5577_95d6_4e04_b591_cd00_0000_0000;
    let mut example = Example::begin(section).await;
    let pool = Permits {
        section,
        stranger: &Stranger::of(&example.server).await,
        name: "sem:orders",
    };
    let client = uuid::Uuid::from_u128(CLIENT);
    let id = (CLIENT + 5).to_be_bytes();
    example
        .server
        .query::<()>(&["SET", "sem:orders", "2"])
        .await;
    assert_eq!(pool.take(&id, "30000").await, None);
    let says = format!("client {client} acquires 1 of 2 permits for 30 s; now is N");
    example.shows(&says).await;
    assert!(pool.give_back(&id).await);
    example.shows("the permit is released").await;
    example.ends();
}

async fn contend(section: &Section) {
    let [one, two] = [b"sixteen bytes, 1", b"sixteen bytes, 2"];
    let scene = Scene::new().await;
    let pool = Permits {
        section,
        stranger: &scene.stranger,
        name: "s",
    };
    let ours = scene.ours.permit_semaphore("s");
    assert!(ours.try_set_permits(2).await.unwrap());
    for _ in 0..2 {
        assert_eq!(
            pool.take(one, "20000").await,
            None,
            "a repeat takes no more"
        );
    }
    assert_eq!(ours.available_permits().await.unwrap(), 1);
    let permit = ours.try_acquire().await.unwrap().unwrap();
    assert!(ours.try_acquire().await.unwrap().is_none());
    is_near(20_000, pool.take(two, "30000").await.unwrap());
    let (other, mut heard) = (ours.clone(), scene.server.listen("redisson_sc:{s}").await);
    let waiter = tokio::spawn(async move { other.acquire().await.unwrap() });
    scene.is_listening().await;
    assert!(pool.give_back(one).await);
    assert!(!pool.give_back(one).await);
    let second = scene.woken(waiter).await;
    assert_eq!(heard.next().await, "1");
    permit.release().await.unwrap();
    assert_eq!(heard.next().await, "1");
    // The lease of one who dies ends.
    assert_eq!(pool.take(one, "300").await, None);
    ours.acquire().await.unwrap().release().await.unwrap();
    assert!(!pool.give_back(one).await);
    second.release().await.unwrap();
    assert_eq!(ours.available_permits().await.unwrap(), 2);
}
