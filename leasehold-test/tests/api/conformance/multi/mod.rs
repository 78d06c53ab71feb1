//! Several locks as one.
//!
//! Each fact is asked of locks that one step takes, and of locks that are taken one by one.

mod contention;
mod lease;
mod mixed;
mod settings;
mod together;

use leasehold::{Client, MultiLock, Mutex};

/// Of one hash tag, so that one step takes them on every store.
const NAMES: [&str; 3] = ["{t}:a", "{t}:b", "{t}:c"];

/// The same locks in one step, one by one, and where each has a queue.
fn ways(client: &Client) -> [MultiLock; 3] {
    let fair = NAMES.map(|name| client.fair_mutex(name));
    let single = one_by_one(client, &NAMES);
    [client.multi_lock(NAMES), single, MultiLock::of(fair)]
}

/// Fenced ones are taken one by one.
fn one_by_one(client: &Client, names: &[&str]) -> MultiLock {
    MultiLock::of(names.iter().map(|name| client.mutex(name).fenced()))
}

fn each(client: &Client) -> [Mutex; 3] {
    NAMES.map(|name| client.mutex(name))
}

/// How many of the locks are held by anybody.
async fn held(client: &Client) -> usize {
    client.list("{t}:*").await.unwrap().len()
}

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    together::all_are_taken_and_given_back,
    together::one_that_is_busy_keeps_all_free,
    together::a_waiter_gets_in_when_the_last_is_free,
    together::a_polling_waiter_gets_in_without_listening,
    together::a_bounded_wait_keeps_its_limit_and_leaves_nothing,
    together::a_dropped_wait_leaves_nothing,
    together::a_dropped_guard_frees_all,
    together::one_command_takes_all_of_a_slot,
    together::locks_of_several_clients_are_taken_together,
    lease::one_that_is_removed_is_a_loss_of_all_and_frees_the_rest,
    lease::a_release_frees_all_although_one_is_lost,
    lease::all_are_renewed,
    lease::a_fixed_lease_ends_for_all,
    lease::work_ends_when_one_is_lost,
    settings::a_lock_that_is_given_twice_is_taken_once,
    settings::what_cannot_work_is_refused_before_anything_is_sent,
    settings::an_owner_enters_what_it_holds,
    settings::each_fenced_member_has_its_token,
    contention::of_many_who_try_at_once_one_gets_all,
    contention::opposite_orders_never_wait_for_each_other,
    contention::everybody_gets_in_among_others_who_take_single_locks,
    mixed::members_of_every_kind_are_taken_and_given_back,
    mixed::one_busy_member_of_any_kind_keeps_all_free,
    mixed::a_waiter_gets_in_whichever_kind_was_busy,
    mixed::a_lost_member_of_any_kind_is_a_loss_of_all_and_frees_the_rest,
    mixed::who_would_wait_for_itself_is_told,
    mixed::opposite_orders_of_every_kind_never_wait_for_each_other,
}
