//! Multi-locks shared with Redisson.

use std::time::Duration;

use leasehold_test::{Object, Peer, within};

use crate::fixture::{Fixture, MEMBERS, cases};
use crate::mutex::{a_killed_holder_blocks_for_at_most_its_ttl, a_release_wakes_a_waiter};

/// The number of acquisitions by each library.
const ROUNDS: u32 = 20;

cases! { Redisson, multi: {
    all_members_are_acquired_or_none
    opposite_lock_orders_do_not_deadlock
    a_release_wakes_a_waiter
    a_killed_holder_blocks_for_at_most_its_ttl
} }

pub(crate) async fn all_members_are_acquired_or_none(fixture: &Fixture) -> Option<Duration> {
    let Fixture { holder, other, .. } = fixture;
    let (both, [a, b]) = (Object::multi(&MEMBERS), MEMBERS.map(single));
    holder.lock(&both).await;
    for one in [&a, &b] {
        assert!(!other.try_lock(one).await, "{one:?} should be held");
    }
    holder.unlock(&both).await;
    other.lock(&b).await;
    assert!(!holder.try_lock(&both).await, "one member is held");
    assert!(
        other.try_lock(&a).await,
        "the failed attempt was not rolled back"
    );
    None
}

fn single(name: &str) -> Object {
    Object::new("mutex", name)
}

pub(crate) async fn opposite_lock_orders_do_not_deadlock(fixture: &Fixture) -> Option<Duration> {
    let [a, b] = MEMBERS;
    let [forward, reverse] = [[a, b], [b, a]].map(|names| Object::multi(&names));
    let contend = async |peer: &Peer, both: &Object| {
        for _ in 0..ROUNDS {
            peer.lock(both).await;
            peer.unlock(both).await;
        }
    };
    let all = async {
        tokio::join!(
            contend(&fixture.holder, &forward),
            contend(&fixture.other, &reverse)
        )
    };
    within("the contenders", all).await;
    None
}
