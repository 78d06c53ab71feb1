//! The multi-lock.
//!
//! The tests cover both members that are acquired atomically and members that are acquired
//! sequentially.

mod all_or_nothing;
mod contention;
mod lease;
mod mixed;
mod settings;

use leasehold::{Client, MultiLock, Mutex};

/// The names share a hash tag, so every store can acquire them atomically.
const NAMES: [&str; 3] = ["{t}:a", "{t}:b", "{t}:c"];

/// Returns three multi-locks over `NAMES`: atomic, sequential and fair.
fn variants(client: &Client) -> [MultiLock; 3] {
    let fair = NAMES.map(|name| client.fair_mutex(name));
    let single = sequential(client, &NAMES);
    [client.multi_lock(NAMES), single, MultiLock::of(fair)]
}

/// Returns a multi-lock of fenced mutexes, which are acquired sequentially.
fn sequential(client: &Client, names: &[&str]) -> MultiLock {
    MultiLock::of(names.iter().map(|name| client.mutex(name).fenced()))
}

fn mutexes(client: &Client) -> [Mutex; 3] {
    NAMES.map(|name| client.mutex(name))
}

/// Returns how many of the locks are held by any client.
async fn held_count(client: &Client) -> usize {
    client.list("{t}:*").await.unwrap().len()
}

on_all_stores! {
    all_or_nothing::all_members_are_acquired_and_released,
    all_or_nothing::a_busy_member_leaves_the_others_unlocked,
    all_or_nothing::a_waiter_acquires_when_the_last_member_is_released,
    all_or_nothing::a_polling_waiter_acquires_without_subscribing,
    all_or_nothing::try_lock_for_times_out_and_leaks_nothing,
    all_or_nothing::a_dropped_wait_leaks_nothing,
    all_or_nothing::dropping_the_guard_releases_all_members,
    all_or_nothing::one_command_acquires_all_members_in_a_slot,
    all_or_nothing::members_on_different_stores_are_acquired_together,
    lease::losing_one_member_loses_the_multi_lock_but_keeps_the_rest,
    lease::release_unlocks_all_members_even_if_one_is_lost,
    lease::all_members_are_renewed,
    lease::a_fixed_lease_expires_for_all_members,
    lease::with_cancels_its_closure_when_a_member_is_lost,
    settings::a_duplicate_member_is_acquired_once,
    settings::invalid_members_are_rejected_before_any_request,
    settings::an_owner_reenters_a_member_that_it_holds,
    settings::each_fenced_member_has_its_own_token,
    contention::exactly_one_concurrent_try_lock_succeeds,
    contention::opposite_lock_orders_do_not_deadlock,
    contention::single_lock_contention_does_not_starve_a_multi_lock,
    mixed::members_of_every_kind_are_acquired_and_released,
    mixed::a_busy_member_of_any_kind_leaves_the_others_unlocked,
    mixed::a_waiter_acquires_once_a_busy_member_of_any_kind_is_released,
    mixed::losing_a_member_of_any_kind_loses_the_multi_lock_but_keeps_the_rest,
    mixed::a_self_deadlock_is_rejected,
    mixed::opposite_orders_of_mixed_members_do_not_deadlock,
}
