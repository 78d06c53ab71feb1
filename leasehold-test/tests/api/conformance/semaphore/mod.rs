//! Semaphores, whose permits are numbers that nobody holds.

mod cancelling;
mod permits;
mod waiting;

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    permits::permits_are_set_once,
    permits::a_semaphore_with_a_ttl_ends,
    permits::permits_may_come_from_releases_alone,
    permits::a_release_makes_a_permit_from_nothing,
    permits::counts_follow_what_is_taken_and_given_back,
    permits::added_permits_are_free_at_once,
    permits::permits_taken_away_are_owed,
    permits::what_is_drained_is_taken,
    permits::a_release_may_depend_on_the_semaphore,
    permits::a_deleted_semaphore_may_be_set_anew,
    permits::bad_input_is_refused_before_anything_is_sent,
    permits::a_whole_int_of_permits_is_taken_and_given_back,
    permits::names_do_not_share_permits,
    waiting::a_waiter_is_woken_by_a_release,
    waiting::a_waiter_for_several_goes_on_when_there_are_enough,
    waiting::a_waiter_goes_on_when_permits_are_added,
    waiting::a_waiter_goes_on_when_permits_are_set,
    waiting::a_bounded_try_gives_up_in_its_time,
    waiting::a_bounded_try_gets_what_is_given_back_in_its_time,
    waiting::one_release_of_many_lets_as_many_go_on,
    waiting::who_wants_less_does_not_wait_for_who_wants_more,
    waiting::one_permit_is_mutual_exclusion,
    waiting::all_or_one_of_the_permits_exclude_each_other,
    waiting::an_uncontended_acquire_never_listens,
    waiting::waiters_end_when_their_client_is_closed,
    cancelling::a_dropped_wait_takes_nothing,
    cancelling::a_dropped_release_still_counts,
    cancelling::permits_are_never_more_nor_less_under_random_cancelling,
}

/// Where somebody else can write under a semaphore's name.
mod foreign {
    use super::permits;
    on!(memory Memory; permits::a_key_that_holds_no_number_is_refused_and_left_alone);
    on!(redis Redis; permits::a_key_that_holds_no_number_is_refused_and_left_alone);
}
