//! The fixture of a case: a holder and a contender that use different libraries.

use std::sync::Arc;
use std::time::Duration;

use leasehold_test::peer::Reply;
use leasehold_test::{Driver, HANG, Library, Object, Peer, Server, eventually, spawn};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::table;
use crate::topology::Topology;

pub(crate) const PEER_BINARY: &str = env!("CARGO_BIN_EXE_peer");

/// The TTL of leases that are renewed.
pub(crate) const TTL: Duration = Duration::from_millis(SHORT_MS);
/// A lease whose expiry a test waits for, in ms.
pub(crate) const SHORT_MS: u64 = 3_000;
/// A lease that outlasts every test, in ms, so that a missed wake-up hangs.
pub(crate) const LONG_MS: u64 = 600_000;
/// The members of the multi-lock. They hash to the same cluster slot as `it`.
pub(crate) const MEMBERS: [&str; 2] = ["{it}:a", "{it}:b"];
/// The timeout of a call that must report a busy lock, in ms. Leasehold returns an error instead if
/// the first reply takes longer than this.
pub(crate) const WAIT_MS: u64 = 1_500;
/// The tolerance for a server clock with millisecond resolution.
pub(crate) const TICK: Duration = Duration::from_millis(2);

/// The servers and clients of one case.
pub(crate) struct Fixture {
    pub(crate) topology: Arc<Topology>,
    /// The index of the server that stores the locks.
    master: usize,
    /// The client that acquires first.
    pub(crate) holder: Peer,
    pub(crate) other: Peer,
    /// The lock under test.
    pub(crate) lock: Object,
    pub(crate) kind: String,
}

impl Fixture {
    /// Flushes the master and connects both clients.
    async fn new(topology: &Arc<Topology>, kind: &str, holder: Library, other: Library) -> Self {
        let master = topology.master_of("it").await;
        topology.servers()[master].query::<()>(&["FLUSHALL"]).await;
        let name = lock_name([holder, other]);
        // Redisson's async API, with the actor number as the thread ID.
        let (kind, lock) = match kind.strip_prefix("async_") {
            Some(kind) => (kind, Object::new(kind, name).with("async", true)),
            None if kind == "multi" => (kind, Object::multi(&MEMBERS)),
            None => (kind, Object::new(kind, name)),
        };
        Self {
            holder: shared_peer(holder, topology).await,
            other: shared_peer(other, topology).await,
            lock,
            kind: kind.to_owned(),
            master,
            topology: Arc::clone(topology),
        }
    }

    /// Returns the server that stores the locks.
    pub(crate) fn server(&self) -> &Server {
        &self.topology.servers()[self.master]
    }

    /// Starts a client in its own process, which the test can kill.
    pub(crate) async fn spawn_peer(&self, library: Library) -> (Arc<Driver>, Peer) {
        let driver = Driver::start(library, PEER_BINARY);
        let peer = driver.connect(library, &self.topology.url(), TTL).await;
        (driver, peer)
    }

    /// Asserts that the lock's keys expire within [`TTL`] unless the holder renews them.
    pub(crate) async fn assert_expires_within_ttl(&self) {
        let keys = match self.kind.as_str() {
            "multi" => MEMBERS.to_vec(),
            _ => vec![lock_name([self.holder.library, self.other.library])],
        };
        for key in keys {
            let left: i64 = self.server().query(&["PTTL", key]).await;
            let expires = u64::try_from(left).is_ok_and(|left| left <= SHORT_MS);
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

    /// Starts an acquire, and returns once the peer is waiting for a notification.
    pub(crate) async fn start_waiter(&self, peer: &Peer, lock: &Object) -> Waiter {
        let attempts = async || self.server().calls("evalsha").await;
        let before = attempts().await;
        let waiting = Waiter::begin(peer, lock);
        // A waiter tries once before it subscribes and once after. It receives any later release.
        eventually("the waiter has tried twice", async || {
            attempts().await >= before + 2
        })
        .await;
        if peer.library == Library::Redisson && self.kind == "read_write" {
            // When a writer releases, Redisson wakes only the threads that are already parked. A
            // thread that is still handling its second reply sleeps until the lease would expire.
            eventually("the thread is parked", async || {
                peer.call("parked", lock).await == true
            })
            .await;
        }
        waiting
    }
}

/// The name of the lock under test. Pottery prefixes every key.
fn lock_name(libraries: [Library; 2]) -> &'static str {
    if libraries.contains(&Library::Pottery) {
        "redlock:it"
    } else {
        "it"
    }
}

/// A pending acquire.
pub(crate) struct Waiter {
    library: Library,
    task: JoinHandle<Result<Reply, String>>,
}

impl Waiter {
    pub(crate) fn begin(peer: &Peer, lock: &Object) -> Self {
        let (peer, lock) = (peer.clone(), lock.clone());
        Self {
            library: peer.library,
            task: spawn(async move { peer.try_call_unbounded("lock", &lock).await }),
        }
    }

    /// Waits for the lock. The hang guard starts here, so it excludes the steps since `begin`.
    pub(crate) async fn held(self) -> Reply {
        let hung = format!(
            "the {} waiter does not acquire the lock",
            self.library.name()
        );
        let joined = timeout(HANG, self.task).await.expect(&hung);
        let reply = joined.expect("the waiter task does not panic");
        reply.expect("an unbounded acquire succeeds")
    }
}

/// Connects a client in the driver process that all tests share.
pub(crate) async fn shared_peer(library: Library, topology: &Topology) -> Peer {
    let driver = Driver::shared(library, PEER_BINARY);
    driver.connect(library, &topology.url(), TTL).await
}

/// Runs a case with each library as the first holder, and records it in the table.
pub(crate) async fn run_both_directions(
    topology: &Arc<Topology>,
    theirs: Library,
    kind: &str,
    name: &str,
    case: impl AsyncFn(&Fixture) -> Option<Duration>,
) {
    for (holder, other) in [(Library::Leasehold, theirs), (theirs, Library::Leasehold)] {
        let fixture = Fixture::new(topology, kind, holder, other).await;
        let time = case(&fixture).await;
        table::passed(topology.name(), [holder, other], kind, name, time);
        tokio::join!(fixture.holder.close(), fixture.other.close());
    }
}

/// Generates a test for each combination of lock kind and case. A case is a function in the calling
/// module.
macro_rules! cases {
    ($library:ident, $($kind:ident)+: $cases:tt) => {$(
        mod $kind {
            $crate::fixture::cases!(@ $library, $kind, $cases);
        }
    )+};
    (@ $library:ident, $kind:ident, { $($case:ident)+ }) => {$(
        #[tokio::test]
        async fn $case() {
            let (library, kind) = (leasehold_test::Library::$library, stringify!($kind));
            let topology = std::sync::Arc::new($crate::topology::Topology::Standalone(
                leasehold_test::Server::start().await,
            ));
            let case = async |fixture: &crate::fixture::Fixture| super::$case(fixture).await;
            let name = stringify!($case);
            crate::fixture::run_both_directions(&topology, library, kind, name, case).await;
        }
    )+};
}
pub(crate) use cases;
