//! Several locks as one, taken by two libraries in opposite orders.

use std::time::Duration;

use leasehold_test::{Peer, Thing, within};

use crate::fixture::{BOTH, Scene, facts};
use crate::mutex::{a_killed_holder_blocks_for_its_ttl_at_most, a_release_wakes_who_waits};

/// How often each takes them.
const ROUNDS: u32 = 20;

facts! { Redisson, multi: {
    all_are_taken_or_none
    opposite_orders_never_block_each_other
    a_release_wakes_who_waits
    a_killed_holder_blocks_for_its_ttl_at_most
} }

pub(crate) async fn all_are_taken_or_none(scene: &Scene) -> Option<Duration> {
    let Scene { holder, other, .. } = scene;
    let (both, [a, b]) = (Thing::several(&BOTH), BOTH.map(single));
    holder.lock(&both).await;
    for one in [&a, &b] {
        assert!(!other.try_lock(one).await, "{one:?} is one of them");
    }
    holder.unlock(&both).await;
    other.lock(&b).await;
    assert!(!holder.try_lock(&both).await, "somebody has one of them");
    assert!(other.try_lock(&a).await, "nothing is left of the try");
    None
}

fn single(name: &str) -> Thing {
    Thing::new("mutex", name)
}

pub(crate) async fn opposite_orders_never_block_each_other(scene: &Scene) -> Option<Duration> {
    let [a, b] = BOTH;
    let [forth, back] = [[a, b], [b, a]].map(|names| Thing::several(&names));
    let take = async |peer: &Peer, both: &Thing| {
        for _ in 0..ROUNDS {
            peer.lock(both).await;
            peer.unlock(both).await;
        }
    };
    let all = async { tokio::join!(take(&scene.holder, &forth), take(&scene.other, &back)) };
    within("taking both", all).await;
    None
}
