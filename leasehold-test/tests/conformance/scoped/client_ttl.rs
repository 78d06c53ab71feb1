//! The client's default TTL.

use std::time::Duration;

use leasehold::{Client, Error, Lease, Memory, MultiLock, OptionalExtension, RedLock};
use leasehold_test::{Backend, Kind, LONG, TTL};
use tokio::time::sleep;

/// Tells a lease of `ttl` from one of half or twice that length.
#[track_caller]
fn assert_ttl(remaining: Duration, ttl: Duration) {
    assert!(
        remaining > ttl / 2 && remaining <= ttl,
        "{remaining:?} of {ttl:?}"
    );
}

async fn remaining(lease: Lease) -> Duration {
    lease.remaining()
}

fn client_with(ttl: Duration) -> Client {
    Client::builder().ttl(ttl).memory(&Memory::new())
}

pub(super) async fn the_client_ttl_applies_unless_a_handle_overrides_it(kind: Kind) {
    let store = Backend::start(kind).await;
    let client = store.build(Client::builder().ttl(LONG)).await;
    let (mutex, permits) = (client.mutex("m"), client.permit_semaphore("s"));
    permits.try_set_permits(1).await.unwrap();
    for result in [
        mutex.with(remaining).await,
        client.fair_mutex("f").with(remaining).await,
        client.rw_lock("rw").with_read(remaining).await,
        client.rw_lock("rw").with_write(remaining).await,
        permits.with(remaining).await,
        client.multi_lock(["a", "b"]).with(remaining).await,
    ] {
        assert_ttl(result.unwrap(), LONG);
    }
    let stored = mutex.with(async |_| mutex.remaining().await).await;
    // The store rounds up to a millisecond.
    assert_ttl(stored.unwrap().unwrap().unwrap(), LONG + TTL);

    let (shorter, longer) = (mutex.clone().ttl(LONG / 4), mutex.fixed_lease(LONG * 4));
    assert_ttl(shorter.with(remaining).await.unwrap(), LONG / 4);
    assert_ttl(longer.with(remaining).await.unwrap(), LONG * 4);
}

#[tokio::test(start_paused = true)]
async fn each_multi_lock_member_is_renewed_with_the_ttl_of_its_client() {
    let (short, long) = (client_with(TTL).mutex("a"), client_with(LONG).mutex("b"));
    let guard = MultiLock::of([short.clone(), long.clone()])
        .lock()
        .await
        .unwrap();
    sleep(TTL * 5).await;
    assert_ttl(short.remaining().await.unwrap().unwrap(), TTL);
    assert_ttl(long.remaining().await.unwrap().unwrap(), LONG);
    guard.release().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_red_lock_needs_one_ttl_within_its_longest_lease() {
    let lock = |ttls: [Duration; 3]| RedLock::new(ttls.map(client_with), "m");
    let rejection = async |lock: &RedLock| match lock.try_lock().await.optional() {
        Err(Error::Config(invalid)) => invalid.to_string(),
        other => panic!("{other:?}"),
    };
    assert_ttl(lock([TTL; 3]).with(remaining).await.unwrap(), TTL);

    let mixed = lock([TTL, TTL, LONG]);
    assert!(rejection(&mixed).await.contains("different TTLs"));
    assert_ttl(mixed.ttl(TTL * 4).with(remaining).await.unwrap(), TTL * 4);

    let long = lock([LONG; 3]);
    assert!(rejection(&long).await.contains("longest_lease"));
    assert_ttl(
        long.longest_lease(LONG).with(remaining).await.unwrap(),
        LONG,
    );
}

#[tokio::test]
async fn an_invalid_client_ttl_is_rejected() {
    for ttl in [Duration::ZERO, Duration::from_millis(149), Duration::MAX] {
        let connected = Client::builder().ttl(ttl).connect("memory:").await;
        assert!(matches!(connected, Err(Error::Config(why)) if why.to_string().contains("`ttl`")));
        let overridden = client_with(ttl)
            .mutex("m")
            .ttl(TTL)
            .try_lock()
            .await
            .optional();
        assert!(matches!(overridden, Err(Error::Config(_))));
    }
}
