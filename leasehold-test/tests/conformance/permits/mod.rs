//! The semaphore whose permits have leases.

mod acquire;
mod counts;
mod leases;
mod size;
mod waiting;

use leasehold::{Client, PermitSemaphore};
use leasehold_test::{Backend, Kind};

/// Starts a store with two clients and a semaphore with `permits` permits.
async fn setup(kind: Kind, permits: u64) -> (Backend, Client, Client) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    assert!(handle(&one).try_set_permits(permits).await.unwrap());
    (store, one, two)
}

fn handle(client: &Client) -> PermitSemaphore {
    client.permit_semaphore("s")
}

on_all_stores! {
    acquire::no_more_permits_are_granted_than_exist,
    acquire::several_permits_are_acquired_and_released_atomically,
    acquire::concurrent_holders_never_exceed_the_permit_count,
    acquire::a_single_permit_provides_mutual_exclusion,
    acquire::concurrent_multi_permit_holders_never_exceed_the_permit_count,
    acquire::dropping_a_permit_releases_it,
    acquire::bad_input_is_rejected_before_any_request,
    acquire::a_permit_can_be_adopted_by_its_id,
    acquire::adopt_rejects_an_id_that_is_not_a_held_permit,
    counts::an_uninitialized_semaphore_has_no_permits,
    counts::try_set_permits_succeeds_only_once,
    counts::the_total_can_change_while_permits_are_held,
    counts::permits_can_be_added_and_removed,
    counts::releasing_a_permit_of_a_deleted_semaphore_returns_lost,
    counts::names_are_independent_and_kinds_cannot_share_one,
    leases::an_expired_permit_becomes_available,
    leases::a_late_release_returns_lost_and_adds_no_permit,
    leases::a_renewed_permit_outlives_its_ttl,
    leases::extend_affects_only_its_own_permit,
    leases::permits_of_one_hold_expire_together,
    leases::a_permit_of_a_deleted_semaphore_is_lost,
    size::the_first_acquires_create_the_semaphore_once,
    size::queries_report_the_size_without_creating_the_semaphore,
    size::the_lower_of_the_total_and_the_size_applies,
    size::a_restored_count_excludes_the_held_permits,
    size::a_waiter_restores_a_lost_count_after_a_release,
    size::a_sized_waiter_does_not_queue_behind_one_without_a_size,
    size::add_permits_adds_to_the_size_of_a_missing_semaphore,
    size::an_invalid_size_or_a_larger_request_is_rejected,
    waiting::a_waiter_is_woken_by_a_release,
    waiting::a_waiter_acquires_a_permit_when_a_lease_expires,
    waiting::try_acquire_for_times_out,
    waiting::try_acquire_for_acquires_a_permit_that_is_released_in_time,
    waiting::setting_or_adding_permits_wakes_a_waiter,
    waiting::releasing_several_permits_wakes_several_waiters,
    waiting::a_waiter_for_one_permit_overtakes_a_waiter_for_several,
    waiting::an_uncontended_acquire_never_subscribes,
}

/// Tests that cancel a pending request. The memory store has none: it replies at the first poll.
mod canceled {
    use super::acquire;
    on!(local Local; acquire::a_dropped_acquire_leaks_nothing);
    on!(redis Redis; acquire::a_dropped_acquire_leaks_nothing);
}
