//! The fair lock.

use leasehold_test::eventually;

use crate::protocol_page::example::{Example, is_near};
use crate::protocol_page::mutex::Mutex;
use crate::protocol_page::page::Section;
use crate::protocol_page::scene::{A, B, C, Scene, Stranger, holders};

const QUEUE: &str = "redisson_lock_queue:{m}";

struct Fair<'a> {
    section: &'a Section,
    stranger: &'a Stranger,
    name: &'a str,
}

impl Fair<'_> {
    async fn run(&self, title: &str, args: &[&str]) -> Option<i64> {
        let begin = self.section.script("fair: prelude for both scripts");
        let script = format!("{begin}{}", self.section.script(title));
        let key = |what: &str| format!("{what}:{{{}}}", self.name);
        let others = [
            "redisson_lock_queue",
            "redisson_lock_timeout",
            "leasehold_waiting",
        ]
        .map(key);
        let [queue, scores, alive] = &others;
        let keys = [self.name, queue, scores, alive];
        let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).collect();
        self.stranger.run(&script, &keys, &args).await
    }

    async fn take(&self, hold: &str, place: &str) -> Option<i64> {
        self.run("fair: acquire or enqueue", &[hold, "30000", place])
            .await
    }

    async fn release(&self, hold: &str) -> bool {
        let channel = format!("redisson_lock__channel:{{{}}}", self.name);
        let reply = self.run("fair: release or cancel", &[hold, &channel]).await;
        reply == Some(1)
    }
}

pub(crate) async fn run(section: &Section) {
    follow(section).await;
    contend(section).await;
}

async fn follow(section: &Section) {
    let mut example = Example::begin(section).await;
    let lock = Fair {
        section,
        stranger: &Stranger::of(&example.server).await,
        name: "lock:orders",
    };
    assert_eq!(lock.take(A, "5000").await, None);
    for hold in [B, C] {
        is_near(30_000, lock.take(hold, "5000").await.unwrap());
    }
    example
        .shows("A holds the lock for 30 s; B and C queue; now is N")
        .await;
    assert!(lock.release(A).await);
    example.shows("A releases").await;
    assert_eq!(lock.take(C, "5000").await, Some(-2));
    assert_eq!(lock.take(B, "5000").await, None);
    example
        .shows("C retries and receives -2; B retries and acquires")
        .await;
    assert!(!lock.release(C).await);
    assert!(lock.release(B).await);
    example
        .shows("C cancels and B releases: no keys remain")
        .await;
    example.ends();
}

/// A stranger holds; one of ours, a stranger and one of ours wait.
async fn contend(section: &Section) {
    let scene = Scene::new().await;
    let (stranger, mutex) = (&scene.stranger, scene.ours.fair_mutex("m"));
    let lock = Fair {
        section,
        stranger,
        name: "m",
    };
    let wait = || {
        let mutex = mutex.clone();
        tokio::spawn(async move { mutex.lock().await.unwrap() })
    };
    let is_long = async |length: u64| {
        let stands = async || scene.server.query::<u64>(&["LLEN", QUEUE]).await == length;
        eventually("the queue is as long as it should be", stands).await;
    };
    assert_eq!(lock.take(A, "0").await, None);
    let first = wait();
    is_long(1).await;
    assert!(lock.take(B, "60000").await.is_some());
    let third = wait();
    is_long(3).await;
    // It is entered again as a mutex is.
    let page = Section::find("Mutex");
    let again = Mutex::new(&page, stranger, "m");
    assert_eq!(again.take(A, "2", "30000").await, None);
    assert!(again.renew(A, "30000").await);
    let status = mutex.status().await.unwrap();
    assert_eq!(holders(status.as_ref()), [(A, 2)]);
    assert!(mutex.try_lock().await.unwrap().is_none());

    scene.is_listening().await;
    assert!(lock.release(A).await);
    let guard = scene.woken(first).await;
    let channel = format!("redisson_lock__channel:{{m}}:{B}");
    let mut heard = scene.server.listen(&channel).await;
    assert!(lock.take(B, "60000").await.is_some());
    guard.release().await.unwrap();
    assert_eq!(heard.next().await, "0");
    assert!(mutex.try_lock().await.unwrap().is_none(), "it is B's turn");
    assert_eq!(lock.take(B, "60000").await, None);
    assert!(!third.is_finished());
    assert!(lock.release(B).await);
    scene.woken(third).await.release().await.unwrap();
    // Who gives up at its turn hands it on.
    assert_eq!(lock.take(A, "0").await, None);
    assert!(lock.take(B, "60000").await.is_some());
    let next = wait();
    is_long(2).await;
    scene.is_listening().await;
    assert!(lock.release(A).await);
    assert!(!next.is_finished());
    assert!(!lock.release(B).await);
    scene.woken(next).await.release().await.unwrap();
}
