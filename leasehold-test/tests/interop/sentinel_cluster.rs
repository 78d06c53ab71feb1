//! Interoperability with Redisson on Sentinel and Cluster.
//!
//! Both are slow to start, so all cases run in sequence on one deployment of each.

use std::sync::Arc;
use std::time::Duration;

use leasehold_test::{Cluster, Group, Library, Object, Peer, eventually};

use crate::fixture::{Fixture, LONG_MS, MEMBERS, Waiter, run_both_directions, shared_peer};
use crate::topology::Topology;
use crate::{fair, multi_lock, mutex, read_write, semaphores, table, tokens};

/// Runs cases from other modules, each in both directions.
macro_rules! run_cases {
    ($topology:ident, $($kind:ident: $($module:ident::$case:ident)+;)+) => {$($(
        let case = async |fixture: &Fixture| $module::$case(fixture).await;
        let (kind, name) = (stringify!($kind), stringify!($case));
        run_both_directions(&$topology, Library::Redisson, kind, name, case).await;
    )+)+};
}

/// Runs a sample of cases that covers every lock kind and every pub/sub channel.
async fn check_every_kind(topology: &Arc<Topology>) {
    run_cases! { topology,
        mutex:
            mutex::a_holder_excludes_the_other_library
            mutex::a_release_wakes_a_waiter
            mutex::hold_counts_are_compatible
            mutex::force_unlock_frees_the_other_librarys_lock
            mutex::a_killed_holder_blocks_for_at_most_its_ttl
            self::waiters_on_every_master_are_woken;
        async_mutex:
            mutex::a_release_wakes_a_waiter;
        fenced:
            mutex::a_release_wakes_a_waiter
            tokens::tokens_increase_across_libraries;
        spin:
            mutex::a_holder_excludes_the_other_library;
        fair:
            mutex::a_release_wakes_a_waiter
            mutex::force_unlock_frees_the_other_librarys_lock
            fair::a_mixed_queue_keeps_its_order
            fair::a_killed_waiter_is_skipped;
        read_write:
            read_write::readers_share_and_a_writer_waits_for_both
            read_write::a_write_release_wakes_all_readers
            read_write::force_unlock_frees_the_other_librarys_lock;
        multi:
            multi_lock::all_members_are_acquired_or_none
            multi_lock::opposite_lock_orders_do_not_deadlock
            mutex::a_release_wakes_a_waiter;
        semaphore:
            semaphores::both_libraries_share_the_permits
            semaphores::releasing_a_permit_wakes_a_waiter;
        permits:
            semaphores::both_libraries_share_the_permits
            semaphores::releasing_a_permit_wakes_a_waiter;
        latch:
            semaphores::the_last_count_down_wakes_a_waiter;
        counter:
            semaphores::both_libraries_update_the_same_counter;
        float:
            semaphores::both_libraries_update_the_same_counter;
    }
}

/// Uses enough lock names to reach every master of a cluster.
async fn waiters_on_every_master_are_woken(fixture: &Fixture) -> Option<Duration> {
    let names = (0..12).map(|number| format!("it:{number}"));
    let mut waiting = vec![];
    for (actor, name) in (1..).zip(names) {
        let lock = Object::new("mutex", &name).lease(LONG_MS);
        fixture.holder.lock(&lock).await;
        let peer = fixture.other.other(actor);
        let one = Waiter::begin(&peer, &lock);
        let channel = format!("redisson_lock__channel:{{{name}}}");
        eventually("the waiter has subscribed", async || {
            fixture.topology.subscribers(&channel).await == 1
        })
        .await;
        waiting.push((lock, peer, one));
    }
    let mut longest = Duration::ZERO;
    for (lock, peer, one) in waiting {
        let released = fixture.holder.try_call("unlock", &lock).await;
        let released = released.expect("the holder releases").began;
        longest = longest.max(Duration::from_nanos(one.held().await.ended - released));
        peer.unlock(&lock).await;
    }
    Some(longest)
}

/// Kills the master while each library holds one lock and waits for the other's.
async fn both_libraries_survive_a_failover(mut topology: Topology) {
    let ours = shared_peer(Library::Leasehold, &topology).await;
    let theirs = shared_peer(Library::Redisson, &topology).await;
    let ways = [(&ours, &theirs, MEMBERS[0]), (&theirs, &ours, MEMBERS[1])];
    let mut waiting = vec![];
    for (holder, other, name) in ways {
        let lock = Object::new("mutex", name).lease(LONG_MS);
        holder.lock(&lock).await;
        waiting.push(Waiter::begin(&other.other(1), &lock));
        wait_for_subscriber(&topology, topology.master_of(name).await, name).await;
    }
    let master = topology.fail_over("{it}").await;
    for ((holder, other, name), waiting) in ways.into_iter().zip(waiting) {
        let lock = Object::new("mutex", name).lease(LONG_MS);
        let held = try_lock_with_retry(other, &lock).await;
        assert!(!held, "the new master has lost the lock");
        wait_for_subscriber(&topology, master, name).await;
        let released = holder.try_call("unlock", &lock).await;
        let released = released.expect("the holder releases").began;
        let waited = Duration::from_nanos(waiting.held().await.ended - released);
        assert!(
            !holder.try_lock(&lock).await,
            "the waiter should hold the lock"
        );
        other.other(1).unlock(&lock).await;
        assert!(holder.try_lock(&lock).await, "the lock should be free");
        let pair = [holder.library, other.library];
        let case = "both_libraries_survive_a_failover";
        table::passed(topology.name(), pair, "mutex", case, Some(waited));
    }
    tokio::join!(ours.close(), theirs.close());
}

/// Tries to acquire the lock, and retries on errors. Redisson fails a call without retrying if it
/// is closing its connections to the old master at that moment.
async fn try_lock_with_retry(peer: &Peer, lock: &Object) -> bool {
    let mut held = None;
    eventually("the client uses the new master", async || {
        let reply = peer.try_call("lock", &lock.with("wait", 0)).await;
        held = reply.ok().map(|reply| reply.value != false);
        held.is_some()
    })
    .await;
    held == Some(true)
}

/// Waits until a waiter for the mutex has subscribed on this server.
async fn wait_for_subscriber(topology: &Topology, server: usize, name: &str) {
    let channel = format!("redisson_lock__channel:{name}");
    eventually("the waiter has subscribed", async || {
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
async fn interoperates_with_redisson_on_sentinel() {
    let topology = Arc::new(Topology::Sentinel(Group::start().await));
    check_every_kind(&topology).await;
    assert_eq!(calls(&topology, "spublish").await, 0);
    let topology = Arc::into_inner(topology).expect("all fixtures are dropped");
    both_libraries_survive_a_failover(topology).await;
}

#[tokio::test]
async fn interoperates_with_redisson_on_cluster() {
    let topology = Arc::new(Topology::Cluster(Cluster::start().await));
    check_every_kind(&topology).await;
    // All clients agree on whether the cluster supports sharded pub/sub.
    let unsharded = calls(&topology, "publish").await;
    let sharded = calls(&topology, "spublish").await;
    assert!(
        (unsharded == 0) != (sharded == 0),
        "{unsharded} and {sharded}"
    );
    let topology = Arc::into_inner(topology).expect("all fixtures are dropped");
    both_libraries_survive_a_failover(topology).await;
}
