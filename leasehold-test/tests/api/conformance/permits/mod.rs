//! The semaphore whose permits have leases.

mod counts;
mod leases;
mod taking;
mod waiting;

use leasehold::{Client, PermitSemaphore};
use leasehold_test::{Backend, Kind};

/// A store with two clients, and a semaphore of so many permits.
async fn semaphore(kind: Kind, permits: u64) -> (Backend, Client, Client) {
    let store = Backend::start(kind).await;
    let (one, two) = store.clients().await;
    assert!(of(&one).try_set_permits(permits).await.unwrap());
    (store, one, two)
}

fn of(client: &Client) -> PermitSemaphore {
    client.permit_semaphore("s")
}

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    taking::as_many_as_there_are_are_given_out,
    taking::many_permits_are_taken_and_given_back_together,
    taking::work_under_permits_never_exceeds_their_number,
    taking::work_under_one_permit_never_overlaps,
    taking::work_under_several_permits_at_once_never_exceeds_their_number,
    taking::a_dropped_permit_comes_back,
    taking::a_dropped_acquire_leaves_nothing,
    taking::bad_input_is_refused_before_anything_is_sent,
    taking::a_permit_is_passed_to_another_process_by_its_id,
    taking::what_is_no_permit_is_not_adopted,
    counts::a_semaphore_that_nobody_set_up_has_no_permits,
    counts::the_number_is_set_once,
    counts::the_number_can_be_changed_while_permits_are_out,
    counts::permits_can_be_added_and_taken_away,
    counts::a_deleted_semaphore_takes_no_permit_back,
    counts::semaphores_and_locks_of_other_names_do_not_mix,
    leases::a_fixed_lease_ends_and_the_permit_comes_back,
    leases::a_late_release_says_lost_and_gives_nothing_back_twice,
    leases::a_renewed_permit_outlives_its_ttl,
    leases::an_extension_prolongs_one_permit_alone,
    leases::several_permits_of_one_hold_end_together,
    leases::a_permit_of_a_deleted_semaphore_is_lost,
    waiting::a_waiter_is_woken_by_a_release,
    waiting::a_waiter_gets_a_permit_when_a_lease_ends,
    waiting::a_bounded_wait_ends_in_its_time,
    waiting::a_bounded_wait_gets_a_permit_that_is_released_in_its_time,
    waiting::who_waits_for_the_number_is_woken_when_it_is_set,
    waiting::one_release_of_many_lets_many_in,
    waiting::who_wants_one_passes_by_who_wants_many,
    waiting::an_uncontended_permit_never_listens,
}
