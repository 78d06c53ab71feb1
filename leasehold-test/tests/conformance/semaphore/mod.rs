//! The counting semaphore, whose permits have no holder or lease.

mod cancellation;
mod permits;
mod waiting;

on_all_stores! {
    permits::permits_are_set_once,
    permits::a_semaphore_with_a_ttl_expires,
    permits::released_permits_can_be_acquired_without_initialization,
    permits::a_release_initializes_a_missing_semaphore,
    permits::available_permits_tracks_acquires_and_releases,
    permits::added_permits_are_available_immediately,
    permits::removing_permits_can_make_the_count_negative,
    permits::drain_permits_acquires_all_available_permits,
    permits::release_if_exists_requires_an_existing_semaphore,
    permits::a_deleted_semaphore_can_be_initialized_again,
    permits::bad_input_is_rejected_before_any_request,
    permits::i32_max_permits_can_be_acquired_and_released,
    permits::names_do_not_share_permits,
    waiting::a_waiter_is_woken_by_a_release,
    waiting::a_waiter_for_several_permits_acquires_once_enough_are_available,
    waiting::adding_permits_wakes_a_waiter,
    waiting::setting_permits_wakes_a_waiter,
    waiting::a_timed_acquire_times_out,
    waiting::try_acquire_for_acquires_permits_that_are_released_in_time,
    waiting::releasing_several_permits_wakes_several_waiters,
    waiting::a_waiter_for_one_permit_overtakes_a_waiter_for_several,
    waiting::a_single_permit_provides_mutual_exclusion,
    waiting::acquiring_all_permits_excludes_single_permit_holders,
    waiting::an_uncontended_acquire_never_subscribes,
    waiting::close_aborts_the_clients_waiters,
    cancellation::a_dropped_wait_acquires_nothing,
    cancellation::a_dropped_release_still_releases,
    cancellation::random_cancellation_preserves_the_permit_count,
}

/// Tests that write a semaphore's key directly. The local store does not support that.
mod foreign {
    use super::permits;
    on!(memory Memory; permits::a_non_integer_value_is_rejected_and_left_unchanged);
    on!(redis Redis; permits::a_non_integer_value_is_rejected_and_left_unchanged);
}
