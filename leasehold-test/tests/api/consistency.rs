//! The methods and conversions that a user guesses from another kind or from the standard library.

use std::time::Duration;

use leasehold::{
    Backoff, Client, Error, LeaseState, RedLock, StoreUrl, Token, Wait, WorkOutcome, blocking,
};
use leasehold_test::{Backend, Kind, LONG};
use serde_json::json;
use tokio::time::{Instant, sleep};

#[tokio::test]
async fn permits_elections_and_jobs_can_be_inspected_and_force_unlocked() {
    for kind in [Kind::Memory, Kind::Local, Kind::Redis] {
        let store = Backend::start(kind).await;
        let client = store.client().await;
        let (permits, election) = (client.permit_semaphore("p").size(2), client.election("e"));
        let job = client.job("j", LONG);
        let permit = permits.acquire().await.unwrap();
        let leader = election.campaign("").await.unwrap();
        let (_run, running) = job.try_start().await.unwrap();
        assert_eq!(permits.status().await.unwrap().unwrap().holding, 1);
        assert_eq!(
            election.status().await.unwrap().unwrap().holders[0].hold,
            *leader.hold_id()
        );
        client
            .permit_semaphore("e")
            .force_unlock()
            .await
            .unwrap_err();
        for was_held in [true, false] {
            assert_eq!(permits.force_unlock().await.unwrap(), was_held);
            assert_eq!(election.force_unlock().await.unwrap(), was_held);
            assert_eq!(job.force_unlock().await.unwrap(), was_held);
        }
        assert_eq!(permits.available_permits().await.unwrap(), 2);
        let led = leader.run(async |_| ()).await.into_result();
        for result in [permit.release().await, running.release().await, led] {
            assert!(matches!(result, Err(Error::Lost(_))));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_multi_lock_is_extended_until_a_member_is_lost() {
    let client = Client::memory();
    let guard = client
        .multi_lock(["a", "b"])
        .fixed_lease(LONG)
        .lock()
        .await
        .unwrap();
    guard.extend(LONG * 3).await.unwrap();
    sleep(LONG * 2).await;
    assert_eq!(guard.state(), LeaseState::Held);
    assert!(client.force_unlock("b").await.unwrap());
    for _ in 0..2 {
        assert!(matches!(guard.extend(LONG).await, Err(Error::Lost(_))));
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_token_counters_of_every_kind_can_expire() {
    let client = Client::memory();
    let locks = client.multi_lock(["a", "b"]).fenced().token_ttl(LONG);
    assert!(
        locks
            .with(async |lease| lease.member_token("b"))
            .await
            .unwrap()
            .is_some()
    );
    let job = client.job("j", LONG).fenced().token_ttl(LONG);
    job.run_next(async |_, _| ()).await.unwrap();
    client
        .election("e")
        .token_ttl(LONG)
        .run("", async |_| ())
        .await
        .unwrap();
    for expected in [4, 0] {
        let keys = leasehold::testing::keys(&client).unwrap();
        assert_eq!(
            keys.iter().filter(|key| key.contains("token")).count(),
            expected
        );
        sleep(LONG * 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_red_lock_can_poll() {
    let (interval, start) = (Duration::from_millis(200), Instant::now());
    let stores = [(); 3].map(|()| leasehold::Memory::new());
    // A release wakes the waiters of the same clients at once.
    let clients = || stores.iter().map(|store| Client::builder().memory(store));
    let guard = RedLock::new(clients(), "x").lock().await.unwrap();
    let lock = RedLock::new(clients(), "x").wait(Wait::Poll(Backoff::constant(interval)));
    let (_, next) = tokio::join!(guard.run(async |_| sleep(interval / 20).await), lock.lock());
    assert!(next.unwrap().is_held() && start.elapsed() >= interval / 2);
}

#[test]
fn blocking_kinds_have_timed_interruptible_waits_and_the_same_guard_methods() {
    let client = blocking::Client::connect_to(&"memory:consistency".parse().unwrap()).unwrap();
    let (rw, permits) = (client.rw_lock("rw"), client.permit_semaphore("p").size(1));
    let (red_lock, stop) = (
        blocking::RedLock::new([&client], "r"),
        blocking::Interrupt::new(),
    );
    let _writer = rw.try_write_for_interruptibly(LONG, &stop).unwrap();
    let _permit = permits.try_acquire_for_interruptibly(LONG, &stop).unwrap();
    let guard = red_lock.try_lock_for_interruptibly(LONG, &stop).unwrap();
    stop.interrupt();
    for error in [
        rw.try_read_for_interruptibly(LONG, &stop).unwrap_err(),
        rw.try_write_for_interruptibly(LONG, &stop).unwrap_err(),
        permits
            .try_acquire_for_interruptibly(LONG, &stop)
            .unwrap_err(),
        red_lock
            .try_lock_for_interruptibly(LONG, &stop)
            .unwrap_err(),
    ] {
        assert!(matches!(error, Error::Interrupted));
    }
    assert!(client.force_unlock_hold("r", &guard.hold_ids()[0]).unwrap());
    assert!(guard.lost_for(LONG) && guard.state() == LeaseState::Lost);
    let election = client.election("e");
    assert_eq!(
        election.campaign("").unwrap().run(|_| 7),
        WorkOutcome::Completed(7)
    );
    assert_eq!(election.leader().unwrap(), None);
}

#[test]
fn urls_and_tokens_convert_without_showing_a_secret() {
    for (text, shown) in [
        (
            "redis://app:secret@host/2",
            "redis://app:PASSWORD@host:6379/2",
        ),
        ("redis://secret@host", "redis://USER@host:6379"),
    ] {
        let url: StoreUrl = serde_json::from_value(json!(text)).unwrap();
        assert_eq!(url, StoreUrl::try_from(text).unwrap());
        assert_eq!(url.to_string(), shown);
    }
    let invalid = serde_json::from_value::<StoreUrl>(json!("redis://a:secret@host:port"));
    assert!(!invalid.unwrap_err().to_string().contains("secret"));
    assert_eq!(i64::try_from(Token::from(7)), Ok(7));
    assert_eq!(Token::try_from(7_i64).map(u64::from), Ok(7));
    assert!(i64::try_from(Token::from(u64::MAX)).is_err() && Token::try_from(-1_i64).is_err());
}
