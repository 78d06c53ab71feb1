//! A cluster master loses a lock whose slot is moving to another master.

use std::time::Duration;

use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Error, Lease};

use super::{Loss, USUAL_PAUSE, lock};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::{Effect, Scope};
use crate::world::runner::simulate;
use crate::world::server::Server;
use crate::world::wire;

const LOCK: &str = "lock";

/// Returns the cluster, the master of [`LOCK`], a holder and a rival. Both masters have an open era.
async fn start(key_tracking: bool) -> (Deployment, Server, App, App) {
    let servers = Deployment::with_shards(2, Topology::Cluster, "").await;
    connect(servers, key_tracking, "").await
}

/// Returns a cluster whose second master has no slot.
async fn with_empty_master() -> Deployment {
    let mut servers = Deployment::with_shards(1, Topology::Cluster, "").await;
    servers.add_shard().await;
    servers
}

/// Adds the master of [`LOCK`], a holder and a rival. Each master that has a roster has an open era.
async fn connect(
    servers: Deployment,
    key_tracking: bool,
    prefix: &str,
) -> (Deployment, Server, App, App) {
    let (url, builder) = (&servers.urls()[0], || Client::builder().prefix(prefix));
    let holder = App::connect(builder().key_tracking(key_tracking), url).await;
    let rival = App::connect(builder(), url).await;
    for index in 0..8 {
        drop(lock(&rival, &format!("unused:{index}")).await);
    }
    let (source, _) = servers.masters_by_owner(LOCK).await;
    (servers, source, holder, rival)
}

/// The reason why only the slot of [`LOCK`] can have the roster of its master.
#[derive(Clone, Copy, Debug)]
enum OnlySlot {
    TaggedPrefix,
    LastSlot,
}

impl OnlySlot {
    const ALL: [Self; 2] = [Self::TaggedPrefix, Self::LastSlot];

    async fn start(self) -> (Deployment, Server, App, App) {
        match self {
            Self::TaggedPrefix => {
                let servers = Deployment::with_shards(2, Topology::Cluster, "").await;
                connect(servers, true, &format!("{{{LOCK}}}:")).await
            }
            Self::LastSlot => {
                let servers = with_empty_master().await;
                servers.migrate(LOCK, millis(1)).await;
                connect(servers, true, "").await
            }
        }
    }
}

/// Returns the name of another lock that `master` serves.
async fn name_on(servers: &Deployment, master: Server) -> String {
    let mut name = "other".to_owned();
    while servers.masters_by_owner(&name).await.0.port != master.port {
        name.push('x');
    }
    name
}

/// Flushes the source in an open migration, and checks that `take` succeeds only once `guard` is dropped.
async fn assert_survives(
    (servers, source): (&Deployment, Server),
    (lease, guard): (Lease, impl Sized),
    take: impl Future<Output: Sized>,
) {
    let work = async {
        servers.migrate(LOCK, secs(4)).await;
        sleep(secs(40)).await;
        assert!(lease.is_held());
        drop(guard);
        now()
    };
    let rival = async {
        sleep(secs(1)).await;
        Loss::FlushAll.inject(source).await;
        let _guard = take.await;
        now()
    };
    let (released_at, taken_at) = tokio::join!(work, rival);
    assert!((released_at..released_at + USUAL_PAUSE).contains(&taken_at));
}

#[test]
fn a_read_lock_survives_a_flush_in_an_open_migration() {
    for key_tracking in [true, false] {
        simulate(async move {
            let (servers, source, holder, rival) = start(key_tracking).await;
            let guard = holder.client.rw_lock(LOCK).read().await.unwrap();
            let take = async { rival.client.rw_lock(LOCK).write().await.unwrap() };
            assert_survives((&servers, source), (guard.lease(), guard), take).await;
        });
    }
}

#[test]
fn a_permit_survives_a_flush_in_an_open_migration() {
    for key_tracking in [true, false] {
        simulate(async move {
            let (servers, source, holder, rival) = start(key_tracking).await;
            let semaphore = |app: &App| app.client.permit_semaphore(LOCK).size(1);
            let guard = semaphore(&holder).acquire().await.unwrap();
            let take = async { semaphore(&rival).acquire().await.unwrap() };
            assert_survives((&servers, source), (guard.lease(), guard), take).await;
        });
    }
}

#[test]
fn a_read_lock_survives_a_flush_in_the_migration_of_a_masters_first_slot() {
    for (key_tracking, ttl) in [(true, 30), (true, 12), (false, 30), (false, 9)] {
        simulate(async move {
            let servers = with_empty_master().await;
            let (servers, source, holder, rival) = connect(servers, key_tracking, "").await;
            let rw_lock = holder.client.rw_lock(LOCK).ttl(secs(ttl));
            let guard = rw_lock.read().await.unwrap();
            let take = async { rival.client.rw_lock(LOCK).write().await.unwrap() };
            assert_survives((&servers, source), (guard.lease(), guard), take).await;
        });
    }
}

#[test]
fn locks_work_while_the_only_slot_of_a_roster_migrates_and_survive_a_flush_afterwards() {
    for only_slot in OnlySlot::ALL {
        simulate(async move {
            let (servers, _, holder, rival) = only_slot.start().await;
            let guard = lock(&holder, LOCK).await;
            let contested = rival.client.mutex(LOCK);
            let free = rival.client.mutex(&format!("{{{LOCK}}}:free"));
            let compete = async |rounds| {
                for _ in 0..rounds {
                    drop(free.try_lock().await.unwrap());
                    let second = contested.try_lock().await;
                    assert!(
                        matches!(second, Err(Error::Busy)),
                        "{only_slot:?}: {second:?}"
                    );
                    sleep(millis(200)).await;
                }
            };
            tokio::join!(servers.migrate(LOCK, secs(3)), compete(100));
            let (target, _) = servers.masters_by_owner(LOCK).await;
            Loss::FlushAll.inject(target).await;
            compete(20).await;
            assert!(guard.is_held(), "{only_slot:?}");
        });
    }
}

/// No client can create a key on a master that exports its slot, so nothing can start a pause.
#[test]
fn a_flush_while_the_only_slot_of_a_roster_migrates_is_reported_as_a_loss() {
    for only_slot in OnlySlot::ALL {
        simulate(async move {
            let (servers, source, holder, rival) = only_slot.start().await;
            let guard = lock(&holder, LOCK).await;
            let flush = async {
                sleep(secs(2)).await;
                Loss::FlushAll.inject(source).await;
                sleep(secs(1)).await;
                assert!(!guard.is_held(), "{only_slot:?}");
                drop(rival.client.mutex(LOCK).try_lock().await.unwrap());
            };
            tokio::join!(servers.migrate(LOCK, secs(8)), flush);
        });
    }
}

#[test]
fn a_mutex_survives_a_flush_in_an_open_migration() {
    for key_tracking in [true, false] {
        simulate(async move {
            let (servers, source, holder, rival) = start(key_tracking).await;
            let guard = lock(&holder, LOCK).await;
            let take = lock(&rival, LOCK);
            assert_survives((&servers, source), (guard.lease(), guard), take).await;
        });
    }
}

#[test]
fn the_pause_of_a_stalled_migration_ends_with_the_lease_that_it_blocks() {
    const TTL: Duration = Duration::from_secs(12);
    for loss in [Loss::FlushAll, Loss::Restart] {
        simulate(async move {
            let (servers, source, holder, rival) = start(true).await;
            let guard = holder.client.rw_lock(LOCK).ttl(TTL).read().await.unwrap();
            let other_locks = async {
                sleep(secs(1)).await;
                loss.inject(source).await;
                let lost_at = now();
                sleep(USUAL_PAUSE).await;
                for index in 0..8 {
                    drop(lock(&rival, &format!("unused:{index}")).await);
                    assert!(!guard.is_held(), "{loss:?}");
                }
                now() - lost_at
            };
            let (_, pause) = tokio::join!(servers.migrate(LOCK, secs(60)), other_locks);
            assert!(pause < TTL + USUAL_PAUSE, "{loss:?}: {pause:?}");
        });
    }
}

#[test]
fn a_check_closes_the_master_that_has_got_the_slot_since_the_flush() {
    simulate(async {
        let (servers, source, holder, rival) = start(true).await;
        let guard = lock(&holder, LOCK).await;
        sleep(secs(2)).await;
        let _slow = wire::impair(
            Scope::Link(holder.host, source.port),
            Effect::Delay(millis(100)),
        );
        Loss::FlushAll.inject(source).await;
        servers.migrate(LOCK, millis(1)).await;
        sleep(secs(1)).await;
        // The new master was open meanwhile, so the holder may report a loss.
        let second = rival.client.mutex(LOCK).try_lock_for(secs(10)).await;
        assert!(second.is_err(), "{second:?}");
        drop(guard);
        let started = now();
        let _second = lock(&rival, LOCK).await;
        assert!(now() - started < USUAL_PAUSE);
    });
}

#[test]
fn a_renewal_that_notices_the_flush_waits_for_the_restore_on_the_new_master() {
    for offset in [0, 125] {
        simulate(async move {
            let (servers, source, holder, _rival) = start(false).await;
            let (_, targets) = servers.masters_by_owner(LOCK).await;
            let _other = lock(&holder, &name_on(&servers, targets[0]).await).await;
            let semaphore = holder.client.permit_semaphore(LOCK).size(1);
            sleep(millis(300)).await;
            let permit = semaphore.ttl(secs(12)).acquire().await.unwrap();
            let flush = async {
                sleep(secs(4) - millis(20)).await;
                Loss::FlushAll.inject(source).await;
            };
            tokio::join!(servers.migrate(LOCK, secs(5) + millis(offset)), flush);
            // This refreshes the slot map, so the old master's next check omits the permit.
            let counter = holder.client.counter(&format!("{{{LOCK}}}:count"));
            counter.load().await.unwrap();
            sleep(secs(20)).await;
            assert!(permit.is_held(), "{offset} ms");
        });
    }
}

#[test]
fn a_migration_to_an_unused_master_leaves_the_old_one_open() {
    simulate(async {
        let servers = Deployment::with_shards(2, Topology::Cluster, "").await;
        let builder = Client::builder().key_tracking(false);
        let holder = App::connect(builder, &servers.urls()[0]).await;
        let (source, _) = servers.masters_by_owner(LOCK).await;
        let neighbor = name_on(&servers, source).await;
        // The newest key moves first, so the mutex is renewed on the new master while the read lock is split.
        let reader = holder.client.rw_lock(LOCK).read().await.unwrap();
        let mutex = holder.client.mutex(&format!("{{{LOCK}}}:mutex"));
        let guard = mutex.ttl(secs(15)).lock().await.unwrap();
        let other_locks = async {
            for _ in 0..100 {
                let started = now();
                drop(lock(&holder, &neighbor).await);
                assert!(now() - started < millis(100));
                sleep(millis(100)).await;
            }
        };
        tokio::join!(servers.migrate(LOCK, secs(2)), other_locks);
        assert!(reader.is_held() && guard.is_held());
    });
}

/// One master has opened its era without the holder, while the other waits for its restore.
#[test]
fn the_check_of_one_master_decides_nothing_for_the_locks_of_another() {
    for offset in (0..600).step_by(150) {
        simulate(async move {
            let (servers, waiting, holder, rival) = start(true).await;
            let opened = servers.masters_by_owner(LOCK).await.1[0];
            let name = name_on(&servers, opened).await;
            let (kept, taken) = (lock(&holder, LOCK).await, lock(&holder, &name).await);
            let _slow = holder.impair(Effect::Delay(millis(200)));
            sleep(secs(2)).await;
            let silence = wire::impair(Scope::Link(holder.host, opened.port), Effect::Silence);
            Loss::FlushAll.inject(opened).await;
            lock(&rival, &name).await.release().await.unwrap();
            Loss::FlushAll.inject(waiting).await;
            sleep(millis(offset)).await;
            drop(silence);
            sleep(secs(10)).await;
            assert_eq!(
                (kept.is_held(), taken.is_held()),
                (true, false),
                "{offset} ms"
            );
        });
    }
}
