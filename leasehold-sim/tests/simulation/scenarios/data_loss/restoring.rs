//! When a holder writes its lock back, and when it must not.

use leasehold_sim::sim::dns;
use leasehold_sim::sim::time::{now, sleep};
use leasehold_sim::{Client, Error};
use leasehold_test::assert_busy;

use super::{Loss, OLD_ACL, USUAL_PAUSE, connect, is_busy, lock, restart, time_to_lock};
use crate::scenarios::support::{App, millis, secs};
use crate::world::deployment::{Deployment, Topology};
use crate::world::link::Effect;
use crate::world::runner::simulate;
use crate::world::server::{DURABLE, Server};
use crate::world::timeline::count_warnings;

#[test]
fn a_lock_stays_held_and_exclusive() {
    simulate(async {
        for (restores, loss) in (1..).zip(Loss::ALL) {
            let server = Server::start("").await;
            let (holder, rival) = (connect(server).await, connect(server).await);
            let guard = lock(&holder, "lock:x").await;
            time_to_lock(&rival).await;
            loss.inject(server).await;
            assert!(is_busy(&rival, "lock:x").await, "{loss:?}");
            assert!(time_to_lock(&rival).await <= USUAL_PAUSE, "{loss:?}");
            sleep(secs(60)).await;
            assert!(is_busy(&rival, "lock:x").await, "{loss:?}");
            assert_eq!(count_warnings(r#"event="restored""#), restores);
            guard.release().await.unwrap();
        }
    });
}

#[test]
fn a_lost_lock_has_two_holders_without_the_protection() {
    simulate(async {
        for loss in Loss::ALL {
            let server = Server::start("").await;
            let url = format!("{}?failover_grace=off", server.url());
            let holder = App::connect(Client::builder(), &url).await;
            let rival = App::connect(Client::builder().failover_grace_off(), &server.url()).await;
            let _guard = lock(&holder, "lock:x").await;
            loss.inject(server).await;
            assert!(!is_busy(&rival, "lock:x").await, "{loss:?}");
        }
    });
}

#[test]
fn a_release_just_after_a_loss_succeeds() {
    simulate(async {
        for loss in Loss::ALL {
            let server = Server::start("").await;
            let holder = connect(server).await;
            let guard = lock(&holder, "lock:x").await;
            loss.inject(server).await;
            guard.release().await.unwrap();
            sleep(USUAL_PAUSE).await;
            assert!(!server.has_key("lock:x").await, "{loss:?}");
        }
    });
}

#[test]
fn an_extension_and_a_reentry_just_after_a_flush_succeed() {
    simulate(async {
        let server = Server::start("").await;
        let app = connect(server).await;
        let fixed = app.client.mutex("lock:x").fixed_lease(secs(10));
        let fixed = fixed.lock().await.unwrap();
        Loss::FlushAll.inject(server).await;
        fixed.extend(secs(20)).await.unwrap();

        let reentrant = app.client.mutex("lock:y").owner(&app.client.owner());
        let first = reentrant.lock().await.unwrap();
        Loss::FlushAll.inject(server).await;
        let second = reentrant.lock().await.unwrap();
        assert_eq!(first.hold_id(), second.hold_id());
        assert!(fixed.is_held());
    });
}

#[test]
fn a_snapshot_neither_shortens_a_lease_nor_revives_a_released_lock() {
    simulate(async {
        let server = Server::start("").await;
        let (first, second) = (connect(server).await, connect(server).await);
        let released = lock(&first, "lock:x").await;
        let extended = second.client.mutex("lock:y").fixed_lease(secs(5));
        let extended = extended.lock().await.unwrap();
        let () = server.query(&["SAVE"]).await;
        released.release().await.unwrap();
        let guard = lock(&second, "lock:x").await;
        extended.extend(secs(60)).await.unwrap();

        restart(server, millis(300)).await;
        assert!(time_to_lock(&first).await <= USUAL_PAUSE);
        sleep(secs(8)).await;
        assert!(is_busy(&first, "lock:x").await && is_busy(&first, "lock:y").await);
        guard.release().await.unwrap();
    });
}

#[test]
fn the_open_era_of_a_snapshot_admits_no_lock() {
    simulate(async {
        let server = Server::start("").await;
        let (holder, rival) = (connect(server).await, connect(server).await);
        time_to_lock(&rival).await;
        let () = server.query(&["SAVE"]).await;
        let guard = lock(&holder, "lock:x").await;
        let _slow = holder.impair(Effect::Delay(millis(100)));
        restart(server, millis(10)).await;
        assert!(is_busy(&rival, "lock:x").await);
        assert!(guard.is_held());
    });
}

#[test]
fn a_foreign_lock_is_not_replaced_and_the_lost_guard_delays_the_others() {
    simulate(async {
        let server = Server::start("").await;
        let (holder, rival) = (connect(server).await, connect(server).await);
        let guard = lock(&holder, "lock:x").await;
        let foreign = "00000000-0000-4000-8000-000000000000:1";
        let silence = holder.impair(Effect::Silence);
        restart(server, millis(10)).await;
        let () = server.query(&["HSET", "lock:x", foreign, "1"]).await;
        drop(silence);
        guard.lost().await;
        assert!(server.query::<bool>(&["HEXISTS", "lock:x", foreign]).await);

        let () = server.query(&["DEL", "lock:x"]).await;
        let stop_working = async {
            sleep(secs(10)).await;
            drop(guard);
            now()
        };
        let take = async { (lock(&rival, "lock:x").await, now()).1 };
        let (dropped_at, taken_at) = tokio::join!(stop_working, take);
        assert!((dropped_at..dropped_at + secs(1)).contains(&taken_at));
    });
}

#[test]
fn a_lost_guard_that_is_never_dropped_delays_the_others_for_30_seconds() {
    simulate(async {
        let server = Server::start("").await;
        let holder = App::connect(Client::builder().ttl(secs(100)), &server.url()).await;
        let guard = lock(&holder, "lock:x").await;
        let silence = holder.impair(Effect::Silence);
        restart(server, millis(10)).await;
        let foreign = "00000000-0000-4000-8000-000000000000:1";
        let () = server.query(&["HSET", "lock:x", foreign, "1"]).await;
        drop(silence);
        guard.lost().await;
        let pause = time_to_lock(&connect(server).await).await;
        assert!((secs(29)..secs(31)).contains(&pause), "{pause:?}");
    });
}

#[test]
fn a_force_unlock_is_not_undone_by_a_later_flush() {
    simulate(async {
        let server = Server::start("").await;
        let builder = Client::builder().key_tracking(false).prefix("app:");
        let (holder, operator) = (
            App::connect(builder, &server.url()).await,
            connect(server).await,
        );
        let guard = lock(&holder, "x").await;
        assert!(operator.client.force_unlock("app:x").await.unwrap());
        sleep(millis(1100)).await;
        Loss::FlushAll.inject(server).await;
        sleep(USUAL_PAUSE).await;
        assert!(!guard.is_held() && !server.has_key("app:x").await);
    });
}

#[test]
fn a_holder_that_was_stopped_through_two_flushes_restores_nothing() {
    simulate(async {
        let server = Server::start("").await;
        let (holder, rival) = (connect(server).await, connect(server).await);
        let guard = lock(&holder, "lock:x").await;
        let stop = holder.host.pause();
        Loss::FlushAll.inject(server).await;
        lock(&rival, "lock:x").await.release().await.unwrap();
        sleep(secs(5)).await;
        Loss::FlushAll.inject(server).await;
        drop(stop);
        sleep(secs(2)).await;
        assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    });
}

#[test]
fn a_holder_that_returns_after_the_opening_restores_nothing() {
    simulate(async {
        let server = Server::start("").await;
        let holder = connect(server).await;
        let guard = lock(&holder, "lock:x").await;
        let silence = holder.impair(Effect::Silence);
        restart(server, millis(10)).await;
        lock(&connect(server).await, "lock:x")
            .await
            .release()
            .await
            .unwrap();
        drop(silence);
        sleep(secs(5)).await;
        assert!(!guard.is_held() && !server.has_key("lock:x").await);
    });
}

#[test]
fn a_grant_that_is_read_after_a_flush_does_not_count() {
    simulate(async {
        let server = Server::start("").await;
        let (slow, rival) = (connect(server).await, connect(server).await);
        let _active = lock(&slow, "lock:y").await;
        let mutex = slow.client.mutex("lock:x");
        let mut call = std::pin::pin!(mutex.try_lock());
        assert!(futures_util::poll!(&mut call).is_pending());
        sleep(millis(10)).await;
        assert!(server.has_key("lock:x").await);
        Loss::FlushAll.inject(server).await;
        let _guard = lock(&rival, "lock:x").await;
        assert_busy!(call.await);
    });
}

#[test]
fn a_user_without_info_restores_locks_too() {
    simulate(async {
        let server = Server::start(&format!("user old on >secret ~* &* {OLD_ACL}")).await;
        let url = format!("redis://old:secret@{}", server.address());
        let holder = App::connect(Client::builder(), &url).await;
        let rival = App::connect(Client::builder(), &url).await;
        time_to_lock(&holder).await;
        let guard = lock(&holder, "lock:x").await;
        for loss in Loss::ALL {
            loss.inject(server).await;
            sleep(millis(10)).await;
            assert!(is_busy(&rival, "lock:x").await, "{loss:?}");
            time_to_lock(&rival).await;
        }
        // This snapshot has the open roster, but not the next lock.
        let () = server.query(&["SAVE"]).await;
        let newer = lock(&holder, "lock:y").await;
        restart(server, millis(10)).await;
        sleep(secs(1)).await;
        assert!(is_busy(&rival, "lock:y").await);
        assert!(guard.is_held() && newer.is_held());
        assert_eq!(count_warnings("limited_protection"), 2);
    });
}

#[test]
fn locks_work_for_a_user_who_may_not_use_the_roster() {
    simulate(async {
        let server = Server::start("user default on nopass ~lock:* &* +@all").await;
        let app = connect(server).await;
        for _ in 0..3 {
            assert!(time_to_lock(&app).await < millis(100));
            sleep(secs(40)).await;
        }
        assert_eq!(count_warnings("limited_protection"), 1);
    });
}

#[test]
fn a_holder_that_was_cut_off_does_not_undo_a_force_unlock() {
    simulate(async {
        let server = Server::start(DURABLE).await;
        let (holder, operator) = (connect(server).await, connect(server).await);
        let guard = lock(&holder, "lock:x").await;
        let silence = holder.impair(Effect::Silence);
        assert!(operator.client.force_unlock("lock:x").await.unwrap());
        let successor = lock(&operator, "lock:x").await;
        sleep(secs(15)).await;
        restart(server, millis(300)).await;
        drop(silence);
        sleep(secs(8)).await;
        assert!(!guard.is_held());
        successor.release().await.unwrap();
    });
}

#[test]
fn an_adopted_lease_is_restored_beyond_the_time_that_its_caller_has_requested() {
    simulate(async {
        let server = Server::start("").await;
        let (first, holder) = (connect(server).await, connect(server).await);
        let mutex = first.client.mutex("lock:x").fixed_lease(secs(100));
        let id = mutex.lock().await.unwrap().forget();
        let mutex = holder.client.mutex("lock:x").fixed_lease(secs(5));
        let guard = mutex.adopt(id).await.unwrap();
        sleep(secs(20)).await;
        Loss::FlushAll.inject(server).await;
        assert!(is_busy(&first, "lock:x").await);
        guard.release().await.unwrap();
    });
}

#[test]
fn a_release_reports_a_deletion_that_follows_a_restore() {
    simulate(async {
        let server = Server::start("").await;
        let app = App::connect(Client::builder().key_tracking(false), &server.url()).await;
        let mutex = app.client.mutex("lock:x").fixed_lease(secs(60));
        let guard = mutex.lock().await.unwrap();
        Loss::FlushAll.inject(server).await;
        guard.extend(secs(60)).await.unwrap();
        sleep(USUAL_PAUSE).await;
        assert_eq!(server.query::<u8>(&["DEL", "lock:x"]).await, 1);
        assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    });
}

#[test]
fn a_permit_is_restored_although_a_snapshot_has_a_released_one_in_its_place() {
    simulate(async {
        let server = Server::start("").await;
        let app = connect(server).await;
        let semaphore = app.client.permit_semaphore("lock:x").size(1);
        let released = semaphore.acquire().await.unwrap();
        let () = server.query(&["SAVE"]).await;
        released.release().await.unwrap();
        let permit = semaphore.acquire().await.unwrap();
        restart(server, millis(300)).await;
        sleep(secs(40)).await;
        assert_busy!(semaphore.try_acquire().await);
        permit.release().await.unwrap();
        assert_eq!(semaphore.available_permits().await.unwrap(), 1);
    });
}

#[test]
fn a_holder_follows_a_name_in_time_although_the_old_address_is_silent() {
    for offset in 0..16 {
        simulate(async move {
            let (old, new) = (Server::start("").await, Server::start_unused("").await);
            dns::set_name("locks.test", &[old.port]);
            let holder = App::connect(Client::builder(), "redis://locks.test").await;
            let guard = lock(&holder, "lock:x").await;
            old.set_paused(true);
            // The silence of this request begins before that of the next reading.
            let mutex = holder.client.mutex("lock:x");
            holder.host.spawn(async move {
                sleep(millis(900)).await;
                let _ = mutex.is_locked().await;
            });
            sleep(millis(300) + millis(600) * offset).await;
            dns::set_name("locks.test", &[new.port]);
            assert!(is_busy(&connect(new).await, "lock:x").await, "{offset}");
            guard.release().await.unwrap();
        });
    }
}

#[test]
fn a_lost_guard_delays_new_locks_after_a_second_flush_too() {
    simulate(async {
        let server = Server::start("").await;
        let (holder, rival) = (connect(server).await, connect(server).await);
        let guard = lock(&holder, "lock:x").await;
        let take_over = "redis.call('flushall') redis.call('hset', KEYS[1], 'other:1', 1)";
        let () = server.query(&["EVAL", take_over, "1", "lock:x"]).await;
        sleep(secs(5)).await;
        assert!(!guard.is_held());
        Loss::FlushAll.inject(server).await;
        let work = async {
            sleep(secs(10)).await;
            drop(guard);
            now()
        };
        let take = async { (lock(&rival, "lock:x").await, now()).1 };
        let (dropped_at, taken_at) = tokio::join!(work, take);
        assert!((dropped_at..dropped_at + USUAL_PAUSE).contains(&taken_at));
    });
}

#[test]
fn a_lock_is_restored_on_a_master_that_its_holder_has_not_used_before() {
    simulate(async {
        let servers = Deployment::with_shards(2, Topology::Cluster, "").await;
        let builder = Client::builder().key_tracking(false);
        let holder = App::connect(builder, &servers.urls()[0]).await;
        let guard = lock(&holder, "lock").await;
        servers.migrate("lock", millis(1)).await;
        let (target, _) = servers.masters_by_owner("lock").await;
        Loss::FlushAll.inject(target).await;
        sleep(secs(40)).await;
        guard.release().await.unwrap();
    });
}

#[test]
fn a_flush_at_any_moment_of_an_adoption_leaves_one_holder() {
    simulate(async {
        for delay in (0..400).step_by(10) {
            let server = Server::start("").await;
            let first = connect(server).await;
            let hold = lock(&first, "lock:x").await.forget();
            let adopter = connect(server).await;
            let _slow = adopter.impair(Effect::Delay(millis(40)));
            let mutex = adopter.client.mutex("lock:x");
            let flush = async {
                sleep(millis(delay)).await;
                Loss::FlushAll.inject(server).await;
            };
            match tokio::join!(mutex.adopt(hold), flush).0 {
                Ok(guard) => {
                    assert!(is_busy(&first, "lock:x").await, "{delay} ms");
                    guard.release().await.unwrap();
                }
                Err(error) => assert!(matches!(error, Error::Lost(_)), "{delay} ms: {error}"),
            }
        }
    });
}
