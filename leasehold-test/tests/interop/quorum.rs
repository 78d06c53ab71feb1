//! A lock that most of five independent servers have to grant, beside the same of other libraries.

use std::time::Duration;

use leasehold::{Client, RedLock, RedLockGuard, Wire};
use leasehold_test::time::soon;
use leasehold_test::{DURABLE, Driver, HANG, Library, Peer, Server, Thing};
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::OURS;
use crate::table;

/// The lease on both sides. It ends in none of these tests.
const TTL: Duration = Duration::from_secs(30);
/// The per-node timeout. A busy machine can exceed the default of one second.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// Within which a waiter has asked, and waits as long as it takes.
const LULL: Duration = Duration::from_millis(300);
/// How often a wake-up is measured.
const ROUNDS: usize = 5;

macro_rules! with {
    ($($module:ident: $library:ident)+) => {$(
        mod $module {
            with! { @ $library:
                who_holds_keeps_others_out
                a_release_lets_in_who_waits
                two_of_five_may_be_killed
            }
        }
    )+};
    (@ $library:ident: $($fact:ident)+) => {$(
        #[tokio::test]
        async fn $fact() {
            let library = leasehold_test::Library::$library;
            super::both_ways(library, stringify!($fact), super::$fact).await;
        }
    )+};
}

with! {
    rslock: Rslock
    redsync: Redsync
    pottery: Pottery
    redlock: Redlock
    redisson: Redisson
}

/// The lock, as one of the two libraries has it.
#[derive(Clone)]
enum Side {
    Ours(RedLock),
    Theirs(Peer, Thing),
}

enum Hold {
    Ours(RedLockGuard),
    Theirs(Peer, Thing),
}

impl Side {
    async fn lock(&self) -> Hold {
        match self {
            Self::Ours(lock) => {
                // `HANG` is below `TTL`, so an expiry cannot pass for a release.
                let guard = timeout(HANG, lock.lock())
                    .await
                    .expect("the lock is released");
                Hold::Ours(guard.expect("most servers answer"))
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
                let guard = lock.try_lock().await.expect("most servers answer");
                guard.map(Hold::Ours)
            }
            Self::Theirs(peer, lock) => {
                let had = peer.try_lock(lock).await;
                had.then(|| Hold::Theirs(peer.clone(), lock.clone()))
            }
        }
    }
}

impl Hold {
    async fn release(self) {
        match self {
            Self::Ours(guard) => guard.release().await.expect("it was held all the while"),
            Self::Theirs(peer, lock) => peer.unlock(&lock).await,
        }
    }
}

/// Where a fact is tested.
struct Scene {
    /// Those that live.
    servers: Vec<Server>,
    /// Who holds first.
    holder: Side,
    other: Side,
}

/// Tests a fact with either side as the one who holds first, and puts it into the table.
async fn both_ways(
    library: Library,
    name: &str,
    fact: impl AsyncFn(&mut Scene) -> Option<Duration>,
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
            clients.push(client.expect("the server is there"));
            servers.push(server);
        }
        let urls: Vec<_> = servers.iter().map(Server::url).collect();
        let driver = Driver::shared(library, OURS);
        let peer = driver.connect(library, &urls.join(" "), TTL).await;
        let ours = RedLock::new(&clients, lock).wire(wire).ttl(TTL);
        let ours = Side::Ours(ours.answer_timeout(NODE_TIMEOUT));
        let theirs = Side::Theirs(peer.clone(), Thing::new(kind, lock));
        let [holder, other] = match pair {
            [Library::Leasehold, _] => [ours, theirs],
            _ => [theirs, ours],
        };
        let mut scene = Scene {
            servers,
            holder,
            other,
        };
        let time = fact(&mut scene).await;
        // Pottery sends each request on its own thread and returns once a majority has replied. A
        // late `SET` can therefore follow the release, and that key stays until it expires.
        let cleanup = match library {
            Library::Pottery => TTL + HANG,
            _ => HANG,
        };
        scene.has_the_lock(false, cleanup).await;
        table::passed("5 servers", pair, kind, name, time);
        peer.close().await;
    }
}

impl Scene {
    /// Returns once every server has a key, or none has any.
    async fn has_the_lock(&self, held: bool, limit: Duration) {
        for server in &self.servers {
            let keys = async || server.keys().await.is_empty() != held;
            soon(limit, "all servers agree", keys).await;
        }
    }

    /// From the hold that the first of them has, each keeps the other out.
    async fn takes_turns(&self, hold: Hold) {
        // An acquisition returns on a majority; wait for the requests that are still in flight.
        self.has_the_lock(true, HANG).await;
        assert!(self.other.try_lock().await.is_none(), "somebody holds");
        hold.release().await;
        let hold = self.other.try_lock().await.expect("nobody holds");
        assert!(self.holder.try_lock().await.is_none(), "somebody holds");
        hold.release().await;
    }
}

async fn who_holds_keeps_others_out(scene: &mut Scene) -> Option<Duration> {
    scene.takes_turns(scene.holder.lock().await).await;
    None
}

/// From before the release to after the `lock` of the other: the median.
async fn a_release_lets_in_who_waits(scene: &mut Scene) -> Option<Duration> {
    let mut times = vec![];
    for _ in 0..ROUNDS {
        let hold = scene.holder.lock().await;
        let other = scene.other.clone();
        let waiting = tokio::spawn(async move { (other.lock().await, Instant::now()) });
        sleep(LULL).await;
        assert!(!waiting.is_finished(), "somebody holds");
        let released = Instant::now();
        hold.release().await;
        let (hold, had) = waiting.await.expect("it only waits");
        times.push(had - released);
        hold.release().await;
    }
    times.sort_unstable();
    Some(times[ROUNDS / 2])
}

async fn two_of_five_may_be_killed(scene: &mut Scene) -> Option<Duration> {
    let hold = scene.holder.lock().await;
    scene.has_the_lock(true, HANG).await;
    for at in [3, 0] {
        drop(scene.servers.remove(at));
    }
    scene.takes_turns(hold).await;
    scene.takes_turns(scene.holder.lock().await).await;
    None
}
