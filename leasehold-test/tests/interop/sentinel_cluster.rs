//! The same beyond one server: a master that sentinels name, and the masters of a cluster.
//!
//! One group and one cluster for all facts, one after the other: both take their time to start.

use std::sync::Arc;
use std::time::Duration;

use leasehold_test::{Cluster, Group, Library, Peer, Thing, eventually};

use crate::fixture::{BOTH, LONG, Scene, Waiting, both_ways, shared};
use crate::topology::Topology;
use crate::{fair, multi_lock, mutex, read_write, semaphores, table, tokens};

/// Tests facts of other modules, each both ways.
macro_rules! show {
    ($topology:ident, $($kind:ident: $($module:ident::$fact:ident)+;)+) => {$($(
        let fact = async |scene: &Scene| $module::$fact(scene).await;
        let (kind, name) = (stringify!($kind), stringify!($fact));
        both_ways(&$topology, Library::Redisson, kind, name, fact).await;
    )+)+};
}

/// Something of each kind, and of each channel.
async fn every_kind(topology: &Arc<Topology>) {
    show! { topology,
        mutex:
            mutex::who_holds_keeps_others_out
            mutex::a_release_wakes_who_waits
            mutex::entries_are_counted_alike
            mutex::a_lock_that_is_broken_is_free_for_all
            mutex::a_killed_holder_blocks_for_its_ttl_at_most
            self::names_of_every_master_are_woken;
        async_mutex:
            mutex::a_release_wakes_who_waits;
        fenced:
            mutex::a_release_wakes_who_waits
            tokens::tokens_of_both_rise;
        spin:
            mutex::who_holds_keeps_others_out;
        fair:
            mutex::a_release_wakes_who_waits
            mutex::a_lock_that_is_broken_is_free_for_all
            fair::a_mixed_queue_keeps_its_order
            fair::a_killed_waiter_is_passed_by;
        read_write:
            read_write::readers_share_and_a_writer_waits_for_both
            read_write::a_writer_that_goes_lets_all_readers_in
            read_write::a_lock_that_is_broken_is_free_for_all;
        multi:
            multi_lock::all_are_taken_or_none
            multi_lock::opposite_orders_never_block_each_other
            mutex::a_release_wakes_who_waits;
        semaphore:
            semaphores::permits_are_taken_by_both
            semaphores::a_permit_that_is_given_back_wakes_who_waits;
        permits:
            semaphores::permits_are_taken_by_both
            semaphores::a_permit_that_is_given_back_wakes_who_waits;
        latch:
            semaphores::the_last_to_count_down_wakes_who_waits;
        counter:
            semaphores::both_count_one_number;
        float:
            semaphores::both_count_one_number;
    }
}

/// Names enough that every master of a cluster has some.
async fn names_of_every_master_are_woken(scene: &Scene) -> Option<Duration> {
    let names = (0..12).map(|number| format!("it:{number}"));
    let mut waiting = vec![];
    for (actor, name) in (1..).zip(names) {
        let lock = Thing::new("mutex", &name).lease(LONG);
        scene.holder.lock(&lock).await;
        let peer = scene.other.other(actor);
        let one = Waiting::begin(&peer, &lock);
        let channel = format!("redisson_lock__channel:{{{name}}}");
        eventually("it listens", async || {
            scene.topology.subscribers(&channel).await == 1
        })
        .await;
        waiting.push((lock, peer, one));
    }
    let mut longest = Duration::ZERO;
    for (lock, peer, one) in waiting {
        let released = scene.holder.attempt("unlock", &lock).await;
        let released = released.expect("it holds").began;
        longest = longest.max(Duration::from_nanos(one.held().await.ended - released));
        peer.unlock(&lock).await;
    }
    Some(longest)
}

/// The master is killed while each side holds one lock, and wants that of the other.
async fn a_killed_master_is_followed_by_both(mut topology: Topology) {
    let ours = shared(Library::Leasehold, &topology).await;
    let theirs = shared(Library::Redisson, &topology).await;
    let ways = [(&ours, &theirs, BOTH[0]), (&theirs, &ours, BOTH[1])];
    let mut waiting = vec![];
    for (holder, other, name) in ways {
        let lock = Thing::new("mutex", name).lease(LONG);
        holder.lock(&lock).await;
        waiting.push(Waiting::begin(&other.other(1), &lock));
        listens(&topology, topology.master_of(name).await, name).await;
    }
    let master = topology.fail_over("{it}").await;
    for ((holder, other, name), waiting) in ways.into_iter().zip(waiting) {
        let lock = Thing::new("mutex", name).lease(LONG);
        let held = try_lock_anew(other, &lock).await;
        assert!(!held, "the new master knows it");
        listens(&topology, master, name).await;
        let released = holder.attempt("unlock", &lock).await;
        let released = released.expect("it holds").began;
        let waited = Duration::from_nanos(waiting.held().await.ended - released);
        assert!(!holder.try_lock(&lock).await, "it is the other's");
        other.other(1).unlock(&lock).await;
        assert!(holder.try_lock(&lock).await, "nobody holds");
        let pair = [holder.library, other.library];
        let fact = "a_killed_master_is_followed_by_both";
        table::passed(topology.word(), pair, "mutex", fact, Some(waited));
    }
    tokio::join!(ours.close(), theirs.close());
}

/// Asks once, but again if that fails: a call of Redisson can meet the moment in which it closes
/// the connections to the old master, and is not repeated then.
async fn try_lock_anew(peer: &Peer, lock: &Thing) -> bool {
    let mut held = None;
    eventually("it follows the new master", async || {
        let answer = peer.attempt("lock", &lock.with("wait", 0)).await;
        held = answer.ok().map(|answer| answer.value != false);
        held.is_some()
    })
    .await;
    held == Some(true)
}

/// Returns once somebody waits for the mutex at this server.
async fn listens(topology: &Topology, server: usize, name: &str) {
    let channel = format!("redisson_lock__channel:{name}");
    eventually("it listens", async || {
        topology.servers()[server].subscribers(&channel).await == 1
    })
    .await;
}

async fn calls(topology: &Topology, command: &str) -> u64 {
    let mut sum = 0;
    for server in topology.servers() {
        sum += server.calls(command).await;
    }
    sum
}

#[tokio::test]
async fn by_sentinels_they_exclude_and_wake_each_other() {
    let topology = Arc::new(Topology::Sentinel(Group::start().await));
    every_kind(&topology).await;
    assert_eq!(calls(&topology, "spublish").await, 0);
    let topology = Arc::into_inner(topology).expect("all scenes are over");
    a_killed_master_is_followed_by_both(topology).await;
}

#[tokio::test]
async fn in_a_cluster_they_exclude_and_wake_each_other() {
    let topology = Arc::new(Topology::Cluster(Cluster::start().await));
    every_kind(&topology).await;
    // Everybody found that channels have slots here, or that they have none.
    let whole = calls(&topology, "publish").await;
    let sharded = calls(&topology, "spublish").await;
    assert!((whole == 0) != (sharded == 0), "{whole} and {sharded}");
    let topology = Arc::into_inner(topology).expect("all scenes are over");
    a_killed_master_is_followed_by_both(topology).await;
}
