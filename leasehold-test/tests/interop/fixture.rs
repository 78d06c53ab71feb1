//! Where they meet, one who holds and one who wants, of two libraries.

use std::sync::Arc;
use std::time::Duration;

use leasehold_test::peer::Answer;
use leasehold_test::{Driver, HANG, Library, Peer, Server, Thing, eventually};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::table;
use crate::topology::Topology;

pub(crate) const OURS: &str = env!("CARGO_BIN_EXE_peer");

/// The TTL of leases that are renewed.
pub(crate) const TTL: Duration = Duration::from_millis(SHORT);
/// A lease whose expiry a test waits for, in ms.
pub(crate) const SHORT: u64 = 3_000;
/// A lease that outlasts every test, in ms: who is not woken hangs.
pub(crate) const LONG: u64 = 600_000;
/// What a lock of several is about. In a cluster they share a slot, and are where `it` is.
pub(crate) const BOTH: [&str; 2] = ["{it}:a", "{it}:b"];
/// The timeout of a call that must report a busy lock, in ms. Leasehold returns an error instead if
/// the first reply takes longer than this.
pub(crate) const WAIT: u64 = 1_500;
/// Servers count in whole milliseconds.
pub(crate) const TICK: Duration = Duration::from_millis(2);

/// Where a fact is tested.
pub(crate) struct Scene {
    pub(crate) topology: Arc<Topology>,
    /// Which of its servers has the locks.
    master: usize,
    /// Who holds first.
    pub(crate) holder: Peer,
    pub(crate) other: Peer,
    /// What they contend for, and its kind.
    pub(crate) lock: Thing,
    pub(crate) kind: String,
}

impl Scene {
    /// On servers from which everything of earlier ones is gone.
    async fn new(topology: &Arc<Topology>, kind: &str, holder: Library, other: Library) -> Self {
        let master = topology.master_of("it").await;
        topology.servers()[master].query::<()>(&["FLUSHALL"]).await;
        let name = lock_name([holder, other]);
        // Redisson's asynchronous calls, with the actor's number for that of a thread.
        let (kind, lock) = match kind.strip_prefix("async_") {
            Some(kind) => (kind, Thing::new(kind, name).with("async", true)),
            None if kind == "multi" => (kind, Thing::several(&BOTH)),
            None => (kind, Thing::new(kind, name)),
        };
        Self {
            holder: shared(holder, topology).await,
            other: shared(other, topology).await,
            lock,
            kind: kind.to_owned(),
            master,
            topology: Arc::clone(topology),
        }
    }

    /// The one that has the locks.
    pub(crate) fn server(&self) -> &Server {
        &self.topology.servers()[self.master]
    }

    /// A client in a process of its own, which can be killed.
    pub(crate) async fn alone(&self, library: Library) -> (Arc<Driver>, Peer) {
        let driver = Driver::start(library, OURS);
        let peer = driver.connect(library, &self.topology.url(), TTL).await;
        (driver, peer)
    }

    /// Asserts that the lock's keys expire within [`TTL`] unless the holder renews them.
    pub(crate) async fn assert_expires_within_ttl(&self) {
        let keys = match self.kind.as_str() {
            "multi" => BOTH.to_vec(),
            _ => vec![lock_name([self.holder.library, self.other.library])],
        };
        for key in keys {
            let left: i64 = self.server().query(&["PTTL", key]).await;
            let expires = u64::try_from(left).is_ok_and(|left| left <= SHORT);
            assert!(expires, "the PTTL of {key} is {left}");
        }
    }

    /// Asserts that a sorted set has `count` deadlines, all at most `millis` from now.
    pub(crate) async fn assert_deadlines_within(&self, key: &str, count: u64, millis: u64) {
        // Read the clock second: a heartbeat between the two commands moves the deadlines.
        let range = ["ZRANGE", key, "0", "-1", "WITHSCORES"];
        let deadlines: Vec<(Vec<u8>, u64)> = self.server().query(&range).await;
        let (seconds, micros): (u64, u64) = self.server().query(&["TIME"]).await;
        let latest = seconds * 1_000 + micros.div_ceil(1_000) + millis;
        assert_eq!(deadlines.len() as u64, count, "{key}: {deadlines:?}");
        for (_, deadline) in deadlines {
            assert!(deadline <= latest, "{key}: {deadline} is after {latest}");
        }
    }

    /// Asks for a lock, and returns once the peer is known to wait.
    pub(crate) async fn waits(&self, peer: &Peer, lock: &Thing) -> Waiting {
        let tries = async || self.server().calls("evalsha").await;
        let before = tries().await;
        let waiting = Waiting::begin(peer, lock);
        // One before it listens, and one after. What is announced from then on reaches it.
        eventually("it has tried twice", async || tries().await >= before + 2).await;
        if peer.library == Library::Redisson && self.kind == "read_write" {
            // When a writer releases, Redisson wakes only the threads that are already parked. A
            // thread that is still handling its second reply sleeps until the lease would expire.
            eventually("the thread is parked", async || {
                peer.does("parked", lock).await == true
            })
            .await;
        }
        waiting
    }
}

/// The name of the lock under test. Pottery prefixes every key.
fn lock_name(libraries: [Library; 2]) -> &'static str {
    match libraries.contains(&Library::Pottery) {
        true => "redlock:it",
        false => "it",
    }
}

/// One who waits for the lock.
pub(crate) struct Waiting {
    library: Library,
    task: JoinHandle<Result<Answer, String>>,
}

impl Waiting {
    pub(crate) fn begin(peer: &Peer, lock: &Thing) -> Self {
        let (peer, lock) = (peer.clone(), lock.clone());
        Self {
            library: peer.library,
            task: tokio::spawn(async move { peer.attempt_unbounded("lock", &lock).await }),
        }
    }

    /// Returns once it holds. The hang guard starts here, so it excludes the steps since `begin`.
    pub(crate) async fn held(self) -> Answer {
        let hung = format!(
            "the {} waiter does not acquire the lock",
            self.library.word()
        );
        let joined = timeout(HANG, self.task).await.expect(&hung);
        let answer = joined.expect("it only waits");
        answer.expect("who waits for ever gets it")
    }
}

/// A client in the process that all tests share.
pub(crate) async fn shared(library: Library, topology: &Topology) -> Peer {
    let driver = Driver::shared(library, OURS);
    driver.connect(library, &topology.url(), TTL).await
}

/// Tests a fact with either side as the one who holds first, and puts it into the table.
pub(crate) async fn both_ways(
    topology: &Arc<Topology>,
    theirs: Library,
    kind: &str,
    name: &str,
    fact: impl AsyncFn(&Scene) -> Option<Duration>,
) {
    for (holder, other) in [(Library::Leasehold, theirs), (theirs, Library::Leasehold)] {
        let scene = Scene::new(topology, kind, holder, other).await;
        let time = fact(&scene).await;
        table::passed(topology.word(), [holder, other], kind, name, time);
        tokio::join!(scene.holder.close(), scene.other.close());
    }
}

/// A test for each of the facts, which are functions of the module, about each of the kinds.
macro_rules! facts {
    ($library:ident, $($kind:ident)+: $facts:tt) => {$(
        mod $kind {
            $crate::fixture::facts!(@ $library, $kind, $facts);
        }
    )+};
    (@ $library:ident, $kind:ident, { $($fact:ident)+ }) => {$(
        #[tokio::test]
        async fn $fact() {
            let (library, kind) = (leasehold_test::Library::$library, stringify!($kind));
            let topology = std::sync::Arc::new($crate::topology::Topology::One(
                leasehold_test::Server::start().await,
            ));
            let fact = async |scene: &crate::fixture::Scene| super::$fact(scene).await;
            crate::fixture::both_ways(&topology, library, kind, stringify!($fact), fact).await;
        }
    )+};
}
pub(crate) use facts;
