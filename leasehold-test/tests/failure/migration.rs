//! Every multi-key operation, with every subset of its lock's keys migrated to another node.
//!
//! The keys migrate in two batches, and the operation starts between them. Each scenario runs once
//! for every way to split its keys. All cases run concurrently in one slot, so that they need only
//! one cluster and one migration.

use std::cell::RefCell;

use futures_util::future::{FutureExt, LocalBoxFuture, join_all};
use leasehold::{Client, Error, OptionalExtension, PermitSemaphore, RwLock, Wire};
use leasehold_test::{Cluster, LONG, assert_busy, eventually, long_timeouts, spawn, step, within};
use tokio::sync::Barrier;

/// A name, the number of keys that exist when the migration starts, and the test itself.
type Scenario = (&'static str, usize, fn(Case<'_>) -> LocalBoxFuture<'_, ()>);

macro_rules! scenarios {
    ($($name:ident: $keys:literal,)+) => {
        &[$((stringify!($name), $keys, |case| $name(case).boxed_local())),+]
    };
}

const SCENARIOS: &[Scenario] = scenarios! {
    one_of_two_readers_releases: 3,
    a_writer_that_also_reads_releases: 2,
    a_reentrant_reader_releases_once: 3,
    a_reentrant_reader_extends: 3,
    a_second_reader_acquires: 2,
    a_writer_is_excluded_by_a_reader: 2,
    a_reader_is_inspected: 2,
    a_reader_is_adopted: 2,
    a_fenced_mutex_is_tried: 2,
    a_fenced_plain_mutex_is_tried: 2,
    a_token_is_issued: 1,
    a_fair_mutex_is_released: 4,
    the_last_fair_waiter_cancels: 4,
    a_multi_lock_is_tried: 2,
    a_permit_is_tried: 2,
    a_permit_is_extended: 2,
    the_last_permit_is_released: 2,
    a_semaphore_is_acquired: 2,
    a_latch_is_counted_down: 2,
};

/// When a key migrates, relative to the start of the operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Batch {
    Before,
    After,
}

/// Returns every way to assign `keys` keys to the batches.
fn splits(keys: usize) -> Vec<Vec<Batch>> {
    if keys == 0 {
        return vec![vec![]];
    }
    let mut all = vec![];
    for batch in [Batch::Before, Batch::After] {
        for mut split in splits(keys - 1) {
            split.push(batch);
            all.push(split);
        }
    }
    all
}

/// One migration, which all cases share.
struct Migration {
    cluster: Cluster,
    source: usize,
    /// The keys to migrate first.
    first: RefCell<Vec<String>>,
    /// Synchronizes the cases with the test that migrates the keys.
    phase: Barrier,
}

/// One scenario with one split of its keys.
struct Case<'a> {
    migration: &'a Migration,
    client: &'a Client,
    rival: &'a Client,
    name: String,
    /// The batch of each key, from the shortest key to the longest.
    split: Vec<Batch>,
}

impl Case<'_> {
    /// Starts `action` while the slot is half migrated. Returns once both have completed.
    async fn during_migration<T>(&self, action: impl Future<Output = T>) -> T {
        let Migration {
            cluster,
            source,
            first,
            phase,
        } = self.migration;
        let mut keys = cluster.servers[*source].keys().await;
        keys.retain(|key| key.contains(&self.name));
        assert_eq!(keys.len(), self.split.len(), "{keys:?}");
        // Hold ids end in a serial number, so this order is the same in every case.
        keys.sort_by_key(|key| (key.len(), key.clone()));
        let chosen = keys
            .into_iter()
            .zip(&self.split)
            .filter(|(_, batch)| **batch == Batch::Before);
        first.borrow_mut().extend(chosen.map(|(key, _)| key));
        // Wait until every case has chosen its keys, and then until those have migrated.
        phase.wait().await;
        phase.wait().await;
        tokio::join!(action, phase.wait()).0
    }

    fn rw_lock(&self) -> RwLock {
        self.client.rw_lock(&self.name).fixed_lease(LONG)
    }

    async fn single_permit(&self) -> PermitSemaphore {
        let semaphore = self.client.permit_semaphore(&self.name).fixed_lease(LONG);
        assert!(semaphore.try_set_permits(1).await.unwrap());
        semaphore
    }

    async fn assert_excludes_writers(&self) {
        let writer = self
            .rival
            .rw_lock(&self.name)
            .try_write()
            .await
            .optional()
            .unwrap();
        assert!(writer.is_none(), "{}: a writer entered", self.name);
    }

    async fn wait_for_queue_length(&self, length: usize) {
        eventually("the fair queue has the expected length", async || {
            let status = self.client.status(&self.name).await.unwrap().unwrap();
            status.waiters.len() == length
        })
        .await;
    }
}

#[tokio::test]
async fn every_kind_survives_every_order_of_key_migration() {
    let cluster = Cluster::start_with(2, &[]).await;
    let client = &long_timeouts().connect(&cluster.url()).await.unwrap();
    let rival = &long_timeouts().connect(&cluster.url()).await.unwrap();
    // The first use of a master has a pause, which a half-migrated lock would prolong. Each has one of these slots.
    for name in ["a", "b"] {
        drop(client.mutex(name).lock().await.unwrap());
    }
    let count: usize = SCENARIOS
        .iter()
        .map(|&(_, keys, _)| splits(keys).len())
        .sum();
    let migration = &Migration {
        source: cluster.master_of("x", None).await,
        cluster,
        first: RefCell::default(),
        phase: Barrier::new(count + 1),
    };
    let cases = SCENARIOS.iter().flat_map(|&(scenario, keys, run)| {
        splits(keys).into_iter().map(move |split| {
            let batches: Vec<_> = split.iter().map(|batch| format!("{batch:?}")).collect();
            let name = format!("{{x}}:{scenario}:{}", batches.join("-"));
            run(Case {
                migration,
                client,
                rival,
                name,
                split,
            })
        })
    });
    let migrate = async {
        let Migration {
            cluster,
            source,
            first,
            phase,
        } = migration;
        let (from, to) = (*source, 1 - source);
        phase.wait().await;
        cluster.mark_migrating("x", from, to).await;
        cluster.migrate(&first.take(), from, to).await;
        phase.wait().await;
        // An action that gets TRYAGAIN cannot complete yet. These requests visit both nodes and
        // queue behind those of the actions, so every action has been attempted after them.
        for client in [client, rival].repeat(10) {
            assert!(!client.mutex("{x}:unused").is_locked().await.unwrap());
        }
        cluster.begin_migration("x", from, to).await;
        cluster.finish_migration("x", from, to).await;
        phase.wait().await;
    };
    within("the cases", async {
        tokio::join!(join_all(cases), migrate)
    })
    .await;
}

async fn one_of_two_readers_releases(case: Case<'_>) {
    let remaining = case.rw_lock().read().await.unwrap();
    let leaving = case.rw_lock().read().await.unwrap();
    case.during_migration(leaving.release()).await.unwrap();
    case.assert_excludes_writers().await;
    remaining.release().await.unwrap();
}

async fn a_writer_that_also_reads_releases(case: Case<'_>) {
    let lock = case.rw_lock().owner(&case.client.owner());
    let writer = lock.write().await.unwrap();
    let reader = lock.read().await.unwrap();
    case.during_migration(writer.release()).await.unwrap();
    case.assert_excludes_writers().await;
    reader.release().await.unwrap();
}

async fn a_reentrant_reader_releases_once(case: Case<'_>) {
    let lock = case.rw_lock().owner(&case.client.owner());
    let (outer, inner) = (lock.read().await.unwrap(), lock.read().await.unwrap());
    case.during_migration(inner.release()).await.unwrap();
    case.assert_excludes_writers().await;
    outer.release().await.unwrap();
}

async fn a_reentrant_reader_extends(case: Case<'_>) {
    let lock = case.rw_lock().owner(&case.client.owner());
    let (outer, _inner) = (lock.read().await.unwrap(), lock.read().await.unwrap());
    case.during_migration(outer.extend(LONG * 2)).await.unwrap();
    assert!(lock.remaining().await.unwrap().unwrap() > LONG);
}

async fn a_second_reader_acquires(case: Case<'_>) {
    let first = case.rw_lock().read().await.unwrap();
    let second = case.during_migration(case.rw_lock().read()).await.unwrap();
    first.release().await.unwrap();
    case.assert_excludes_writers().await;
    second.release().await.unwrap();
}

async fn a_writer_is_excluded_by_a_reader(case: Case<'_>) {
    let reader = case.rw_lock().read().await.unwrap();
    case.during_migration(case.assert_excludes_writers()).await;
    reader.release().await.unwrap();
}

async fn a_reader_is_inspected(case: Case<'_>) {
    let lock = case.rw_lock();
    let _reader = lock.read().await.unwrap();
    let locked = case.during_migration(lock.is_read_locked()).await.unwrap();
    assert!(locked, "{}", case.name);
}

async fn a_reader_is_adopted(case: Case<'_>) {
    let hold = case.rw_lock().read().await.unwrap().forget();
    let lock = case.rival.rw_lock(&case.name).fixed_lease(LONG * 2);
    let reader = case.during_migration(lock.adopt_read(hold)).await.unwrap();
    assert!(reader.lease().remaining() < LONG);
    reader.release().await.unwrap();
}

async fn a_fenced_mutex_is_tried(case: Case<'_>) {
    try_fenced(case, Wire::default()).await;
}

async fn a_fenced_plain_mutex_is_tried(case: Case<'_>) {
    try_fenced(case, Wire::Plain).await;
}

async fn try_fenced(case: Case<'_>, wire: Wire) {
    let mutex = |client: &Client| client.mutex(&case.name).wire(wire).fenced().ttl(LONG);
    let guard = mutex(case.client).lock().await.unwrap();
    let second = case.during_migration(mutex(case.rival).try_lock()).await;
    assert_busy!(second, "{}", case.name);
    guard.release().await.unwrap();
}

async fn a_token_is_issued(case: Case<'_>) {
    let mutex = case.client.mutex(&case.name).fenced();
    let first = mutex.lock().await.unwrap();
    let token = first.token();
    first.release().await.unwrap();
    let second = case.during_migration(mutex.lock()).await.unwrap();
    assert!(second.token() > token);
}

async fn a_fair_mutex_is_released(case: Case<'_>) {
    let mutex = case.client.fair_mutex(&case.name).ttl(LONG);
    let guard = mutex.lock().await.unwrap();
    let rival = case.rival.fair_mutex(&case.name);
    let waiter = spawn(async move { rival.lock().await.unwrap() });
    case.wait_for_queue_length(1).await;
    case.during_migration(guard.release()).await.unwrap();
    assert_busy!(mutex.try_lock().await, "{}", case.name);
    step("the waiter", waiter)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}

async fn the_last_fair_waiter_cancels(case: Case<'_>) {
    let guard = case
        .client
        .fair_mutex(&case.name)
        .ttl(LONG)
        .lock()
        .await
        .unwrap();
    let rival = case.rival.fair_mutex(&case.name).keep_place(LONG);
    let waiter = spawn(async move { rival.lock().await.unwrap() });
    case.wait_for_queue_length(1).await;
    case.during_migration(async { waiter.abort() }).await;
    case.wait_for_queue_length(0).await;
    guard.release().await.unwrap();
}

async fn a_multi_lock_is_tried(case: Case<'_>) {
    let names = ["a", "b"].map(|member| format!("{}:{member}", case.name));
    let guard = case.client.multi_lock(&names).lock().await.unwrap();
    let second = case
        .during_migration(case.rival.multi_lock(&names).try_lock())
        .await;
    assert_busy!(second, "{}", case.name);
    guard.release().await.unwrap();
}

async fn a_permit_is_tried(case: Case<'_>) {
    let semaphore = case.single_permit().await;
    let permit = semaphore.acquire().await.unwrap();
    let second = case.during_migration(semaphore.try_acquire()).await;
    assert_busy!(second, "{}", case.name);
    permit.release().await.unwrap();
}

async fn a_permit_is_extended(case: Case<'_>) {
    let permit = case.single_permit().await.acquire().await.unwrap();
    case.during_migration(permit.extend(LONG * 2))
        .await
        .unwrap();
    permit.release().await.unwrap();
}

async fn the_last_permit_is_released(case: Case<'_>) {
    let semaphore = case.single_permit().await;
    let permit = semaphore.acquire().await.unwrap();
    case.during_migration(permit.release()).await.unwrap();
    assert_eq!(
        semaphore.available_permits().await.unwrap(),
        1,
        "{}",
        case.name
    );
}

async fn a_semaphore_is_acquired(case: Case<'_>) {
    let semaphore = case.client.counting_semaphore(&case.name);
    assert!(semaphore.try_set_permits(2).await.unwrap());
    case.during_migration(semaphore.acquire()).await.unwrap();
    assert_eq!(
        semaphore.available_permits().await.unwrap(),
        1,
        "{}",
        case.name
    );
}

async fn a_latch_is_counted_down(case: Case<'_>) {
    let latch = case.client.latch(&case.name);
    assert!(latch.try_set(2).await.unwrap());
    case.during_migration(latch.count_down()).await.unwrap();
    assert_eq!(latch.count().await.unwrap(), 1, "{}", case.name);
}

#[tokio::test]
async fn a_semaphore_collides_with_its_alias_wherever_that_count_is() {
    let cluster = Cluster::without_replicas(2, &[]).await;
    let client = long_timeouts().connect(&cluster.url()).await.unwrap();
    for (alias, first) in [("y", &["y"][..]), ("z", &["{z}", "{z}:timeout"])] {
        let other = client.permit_semaphore(&format!("{{{alias}}}"));
        other.set_permits(1).await.unwrap();
        let held = client.permit_semaphore(alias).size(1).fixed_lease(LONG);
        let _ = held.acquire().await.unwrap().forget();
        let source = cluster.master_of(alias, None).await;
        cluster.mark_migrating(alias, source, 1 - source).await;
        let first = Vec::from_iter(first.iter().map(|&key| key.to_owned()));
        cluster.migrate(&first, source, 1 - source).await;
        let refused = step("the acquire", other.try_acquire()).await;
        assert!(matches!(refused, Err(Error::Protocol(_))), "{refused:?}");
    }
}
