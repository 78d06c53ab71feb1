//! Tries every pair of settings and checks the rejected pairs against the manual.

use std::time::Duration;

use leasehold::{
    Backoff, Client, Error, FairMutex, Memory, MultiLock, Mutex, OptionalExtension,
    PermitSemaphore, Result, RwLock, Wait, Wire,
};

const SECOND: Duration = Duration::from_secs(1);

/// The settings that every leased lock kind has.
macro_rules! common {
    ($lock:ty; $($more:expr),* $(,)?) => {
        vec![
            ("fixed_lease", |lock: $lock, _| lock.fixed_lease(SECOND)),
            ("ttl", |lock: $lock, _| lock.ttl(SECOND)),
            ("max_hold", |lock: $lock, _| lock.max_hold(SECOND)),
            ("outage", |lock: $lock, _| lock.outage(SECOND)),
            ("wait", |lock: $lock, _| lock.wait(Wait::Poll(Backoff::constant(SECOND)))),
            $($more),*
        ]
    };
}

type Settings<L> = Vec<(&'static str, fn(L, &Client) -> L)>;

/// Returns the pairs of settings that the lock rejects.
async fn rejected_pairs<L: Clone>(
    lock: impl Fn(&Client) -> L,
    settings: Settings<L>,
    acquire: impl AsyncFn(L) -> Result<()>,
) -> Vec<[&'static str; 2]> {
    let client = Client::memory();
    let mut rejected = vec![];
    for (one, first) in &settings {
        for (two, second) in &settings {
            let set = second(first(lock(&client), &client), &client);
            match acquire(set).await {
                Ok(()) => {}
                Err(Error::Config(_)) => rejected.push([*one, *two]),
                Err(other) => panic!("{one}, {two}: {other}"),
            }
        }
    }
    // A pair is rejected in both orders or in neither.
    for [one, two] in &rejected {
        assert!(rejected.contains(&[two, one]), "{one}, {two}");
    }
    rejected.retain(|[one, two]| one < two);
    rejected.sort_unstable();
    rejected
}

/// Returns the rows of the table of incompatible settings.
fn documented() -> impl Iterator<Item = &'static str> {
    let page = include_str!("../../../leasehold/src/manual/choosing.md");
    let rows = page.split("## Incompatible settings").nth(1).unwrap();
    rows.lines().filter(|line| line.starts_with("| "))
}

#[tokio::test(start_paused = true)]
async fn the_rejected_pairs_of_settings_are_documented() {
    let mutex = rejected_pairs(
        |client| client.mutex("m"),
        common![Mutex;
            ("owner", |lock: Mutex, client: &Client| lock.owner(&client.owner())),
            ("fenced", |lock: Mutex, _| lock.fenced()),
            ("wire", |lock: Mutex, _| lock.wire(Wire::Plain)),
        ],
        async |lock| lock.lock().await?.release().await,
    );
    let fair = rejected_pairs(
        |client| client.fair_mutex("m"),
        common![FairMutex;
            ("owner", |lock: FairMutex, client: &Client| lock.owner(&client.owner())),
            ("fenced", |lock: FairMutex, _| lock.fenced()),
            ("keep_place", |lock: FairMutex, _| lock.keep_place(2 * SECOND)),
        ],
        async |lock| lock.lock().await?.release().await,
    );
    let read_write = rejected_pairs(
        |client| client.rw_lock("m"),
        common![RwLock;
            ("owner", |lock: RwLock, client: &Client| lock.owner(&client.owner())),
            ("fenced", |lock: RwLock, _| lock.fenced()),
        ],
        async |lock| {
            lock.read().await?.release().await?;
            lock.write().await?.release().await
        },
    );
    let permits = rejected_pairs(
        |client| client.permit_semaphore("s"),
        common![PermitSemaphore;],
        async |semaphore| {
            semaphore.try_set_permits(1).await?;
            semaphore.acquire().await?.release().await
        },
    );
    let multi = rejected_pairs(
        |client| client.multi_lock(["a", "b"]),
        common![MultiLock;],
        async |locks| locks.lock().await?.release().await,
    );
    let fixed = ["fixed_lease", "max_hold"];
    let owned = ["max_hold", "owner"];
    assert_eq!(mutex.await, [fixed, owned, ["owner", "wire"]]);
    assert_eq!(fair.await, [fixed, ["keep_place", "wait"], owned]);
    assert_eq!(read_write.await, [fixed, owned]);
    assert_eq!(permits.await, [fixed]);
    assert_eq!(multi.await, [fixed]);
    for pair in [fixed, owned, ["owner", "wire"], ["keep_place", "wait"]] {
        let documents = |row: &str| pair.iter().all(|name| row.contains(name));
        assert!(documented().any(documents), "{pair:?}");
    }
}

fn is_rejected<T>(result: &Result<T>) -> bool {
    matches!(result, Err(Error::Config(_)))
}

#[tokio::test(start_paused = true)]
async fn invalid_uses_of_owners_and_holds_are_rejected() {
    let memory = Memory::new();
    let client = Client::builder().memory(&memory);
    let other = Client::builder().memory(&memory);
    let owner = client.owner();
    let mutex = client.mutex("m");
    assert!(is_rejected(&other.mutex("m").owner(&owner).lock().await));
    // Settings that the outermost acquisition determines.
    let first = mutex.clone().owner(&owner).lock().await.unwrap();
    let fenced = mutex.clone().owner(&owner).fenced().lock().await;
    assert!(is_rejected(&fenced));
    assert!(is_rejected(&first.extend(SECOND).await));
    first.release().await.unwrap();
    // Adopting with an owner, with fencing, or in the client that already has the hold.
    let held = other.mutex("m").lock().await.unwrap();
    let hold = || held.hold_id().clone();
    assert!(is_rejected(
        &mutex.clone().owner(&owner).adopt(hold()).await
    ));
    assert!(is_rejected(&mutex.clone().fenced().adopt(hold()).await));
    assert!(is_rejected(&other.mutex("m").adopt(hold()).await));
    // Self-deadlocks.
    let lock = client.rw_lock("rw").owner(&owner);
    let _reads = lock.read().await.unwrap();
    assert!(is_rejected(&lock.write().await));
    assert!(matches!(lock.try_write().await.optional(), Ok(None)));
    let twice = MultiLock::of([client.mutex("a"), other.mutex("a")]);
    assert!(is_rejected(&twice.lock().await));
    let twice = MultiLock::of([client.mutex("a"), client.mutex("a").ttl(SECOND)]);
    assert!(is_rejected(&twice.lock().await));
}
