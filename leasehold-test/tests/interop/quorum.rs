//! A RedLock on five independent servers, shared with other libraries.

use std::cell::Cell;
use std::time::Duration;

use leasehold::{Client, OptionalExtension, RedLock, RedLockGuard, Wire};
use leasehold_test::time::eventually_within;
use leasehold_test::{DURABLE, Driver, HANG, Library, Object, Peer, Server, spawn};
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::PEER_BINARY;
use crate::table;

/// The lease of both libraries. No test waits for it to expire.
const TTL: Duration = Duration::from_secs(30);
/// The per-node timeout. A busy machine can exceed the default of one second.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for a waiter to make its first attempt.
const FIRST_ATTEMPT_DELAY: Duration = Duration::from_millis(300);
/// The number of wake-up latency samples.
const ROUNDS: usize = 5;
/// The length of a contended hold.
const HOLD: Duration = Duration::from_millis(10);

macro_rules! test_libraries {
    ($($module:ident: $library:ident)+) => {$(
        mod $module {
            test_libraries! { @ $library:
                a_holder_excludes_the_other_library
                a_waiter_acquires_after_a_release
                the_lock_tolerates_two_of_five_servers_down
            }
        }
    )+};
    (@ $library:ident: $($case:ident)+) => {$(
        #[tokio::test]
        async fn $case() {
            let library = leasehold_test::Library::$library;
            super::run_both_directions(library, stringify!($case), super::$case).await;
        }
    )+};
}

test_libraries! {
    rslock: Rslock
    redsync: Redsync
    pottery: Pottery
    redlock: Redlock
    redisson: Redisson
}

#[tokio::test]
async fn polling_libraries_get_holds_beside_ours() {
    for library in [Library::Rslock, Library::Redsync] {
        run_both_directions(
            library,
            "both_libraries_get_holds",
            both_libraries_get_holds,
        )
        .await;
    }
}

/// One library's handle to the lock.
#[derive(Clone)]
enum Side {
    Ours(RedLock),
    Theirs(Peer, Object),
}

enum Hold {
    Ours(RedLockGuard),
    Theirs(Peer, Object),
}

impl Side {
    async fn lock(&self) -> Hold {
        match self {
            Self::Ours(lock) => {
                // `HANG` is below `TTL`, so an expiry cannot pass for a release.
                let guard = timeout(HANG, lock.lock())
                    .await
                    .expect("the lock is released");
                Hold::Ours(guard.expect("a majority replies"))
            }
            Self::Theirs(peer, lock) => {
                peer.lock(lock).await;
                Hold::Theirs(peer.clone(), lock.clone())
            }
        }
    }

    async fn try_lock(&self) -> Option<Hold> {
        match self {
            Self::Ours(lock) => {
                let guard = lock
                    .try_lock()
                    .await
                    .optional()
                    .expect("a majority replies");
                guard.map(Hold::Ours)
            }
            Self::Theirs(peer, lock) => {
                let acquired = peer.try_lock(lock).await;
                acquired.then(|| Hold::Theirs(peer.clone(), lock.clone()))
            }
        }
    }
}

impl Hold {
    async fn release(self) {
        match self {
            Self::Ours(guard) => guard.release().await.expect("the lock is still held"),
            Self::Theirs(peer, lock) => peer.unlock(&lock).await,
        }
    }
}

/// The servers and clients of one case.
struct Fixture {
    /// The servers that are still running.
    servers: Vec<Server>,
    /// The side that acquires first.
    holder: Side,
    other: Side,
}

/// Runs a case with each library as the first holder, and records it in the table.
async fn run_both_directions(
    library: Library,
    name: &str,
    case: impl AsyncFn(&mut Fixture) -> Option<Duration>,
) {
    let (kind, wire) = match library {
        Library::Redisson => ("mutex", Wire::Redisson),
        _ => ("plain", Wire::Plain),
    };
    let lock = match library {
        Library::Pottery => "redlock:it",
        _ => "it",
    };
    for pair in [[Library::Leasehold, library], [library, Library::Leasehold]] {
        let (mut servers, mut clients) = (vec![], vec![]);
        for _ in 0..5 {
            let server = Server::start_with(&DURABLE).await;
            let client = Client::connect(&server.url()).await;
            clients.push(client.expect("the server is reachable"));
            servers.push(server);
        }
        let urls: Vec<_> = servers.iter().map(Server::url).collect();
        let driver = Driver::shared(library, PEER_BINARY);
        let peer = driver.connect(library, &urls.join(" "), TTL).await;
        let ours = RedLock::new(&clients, lock).wire(wire).ttl(TTL);
        let ours = Side::Ours(ours.answer_timeout(NODE_TIMEOUT));
        let theirs = Side::Theirs(peer.clone(), Object::new(kind, lock));
        let [holder, other] = match pair {
            [Library::Leasehold, _] => [ours, theirs],
            _ => [theirs, ours],
        };
        let mut fixture = Fixture {
            servers,
            holder,
            other,
        };
        let time = case(&mut fixture).await;
        // Pottery sends each request on its own thread and returns once a majority has replied. A
        // late `SET` can therefore follow the release, and that key stays until it expires.
        let cleanup = match library {
            Library::Pottery => TTL + HANG,
            _ => HANG,
        };
        fixture.wait_until_held(false, cleanup).await;
        table::passed("5 servers", pair, kind, name, time);
        peer.close().await;
    }
}

impl Fixture {
    /// Waits until every server has a key if `held` is `true`, or until all are empty otherwise.
    async fn wait_until_held(&self, held: bool, limit: Duration) {
        for server in &self.servers {
            let keys = async || server.keys().await.is_empty() != held;
            eventually_within(limit, "all servers agree", keys).await;
        }
    }

    /// Asserts that each side excludes the other in turn, starting with the first holder's `hold`.
    async fn assert_mutual_exclusion(&self, hold: Hold) {
        // An acquisition returns on a majority; wait for the requests that are still in flight.
        self.wait_until_held(true, HANG).await;
        assert!(
            self.other.try_lock().await.is_none(),
            "the lock should be held"
        );
        hold.release().await;
        let hold = self
            .other
            .try_lock()
            .await
            .expect("the lock should be free");
        assert!(
            self.holder.try_lock().await.is_none(),
            "the lock should be held"
        );
        hold.release().await;
    }
}

async fn a_holder_excludes_the_other_library(fixture: &mut Fixture) -> Option<Duration> {
    fixture
        .assert_mutual_exclusion(fixture.holder.lock().await)
        .await;
    None
}

/// Returns the median time from the start of the release until the waiter holds the lock.
async fn a_waiter_acquires_after_a_release(fixture: &mut Fixture) -> Option<Duration> {
    let mut times = vec![];
    for _ in 0..ROUNDS {
        let hold = fixture.holder.lock().await;
        let other = fixture.other.clone();
        let waiting = spawn(async move { (other.lock().await, Instant::now()) });
        sleep(FIRST_ATTEMPT_DELAY).await;
        assert!(!waiting.is_finished(), "the lock should be held");
        let released = Instant::now();
        hold.release().await;
        let (hold, acquired) = waiting.await.expect("the waiter task does not panic");
        times.push(acquired - released);
        hold.release().await;
    }
    times.sort_unstable();
    Some(times[ROUNDS / 2])
}

async fn the_lock_tolerates_two_of_five_servers_down(fixture: &mut Fixture) -> Option<Duration> {
    let hold = fixture.holder.lock().await;
    fixture.wait_until_held(true, HANG).await;
    for at in [3, 0] {
        drop(fixture.servers.remove(at));
    }
    fixture.assert_mutual_exclusion(hold).await;
    fixture
        .assert_mutual_exclusion(fixture.holder.lock().await)
        .await;
    None
}

async fn both_libraries_get_holds(fixture: &mut Fixture) -> Option<Duration> {
    let holds = [Cell::new(0), Cell::new(0)];
    let is_held = Cell::new(false);
    let compete = async |side: &Side, own: &Cell<usize>| {
        while holds.iter().any(|count| count.get() < ROUNDS) {
            let hold = side.lock().await;
            assert!(!is_held.replace(true), "two holders");
            sleep(HOLD).await;
            own.set(own.get() + 1);
            is_held.set(false);
            hold.release().await;
            // A library that polls gets the lock only if it is sometimes free.
            sleep(HOLD).await;
        }
    };
    let both = async {
        tokio::join!(
            compete(&fixture.holder, &holds[0]),
            compete(&fixture.other, &holds[1])
        )
    };
    timeout(HANG, both).await.expect("neither library starves");
    None
}
