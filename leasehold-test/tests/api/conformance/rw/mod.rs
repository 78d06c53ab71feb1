//! The read-write lock.

mod leases;
mod owners;
mod queries;
mod sharing;
mod waiting;

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    sharing::readers_share_and_keep_writers_out,
    sharing::a_writer_keeps_everybody_out,
    sharing::readers_and_writers_at_random_never_overlap,
    sharing::a_reader_that_went_opens_nothing,
    sharing::a_mutex_and_a_read_write_lock_refuse_each_others_key,
    waiting::a_writer_is_woken_by_the_last_reader,
    waiting::all_who_want_to_read_come_in_together,
    waiting::a_downgrade_lets_the_waiting_readers_in,
    waiting::writers_of_one_client_go_one_by_one,
    waiting::a_writer_learns_that_the_longest_reader_left,
    waiting::whoever_gives_up_leaves_nothing,
    leases::no_lease_cuts_another_short,
    leases::the_longest_that_stays_decides_how_long_the_lock_lasts,
    leases::renewed_readers_outlive_their_ttl,
    leases::a_reader_goes_without_harm_to_its_own_write_hold,
    leases::after_a_downgrade_the_readers_lease_counts,
    leases::a_broken_lock_is_lost_on_both_sides,
    leases::nobody_reads_on_after_a_writer_that_came_between,
    leases::a_late_release_says_lost_on_both_sides,
    owners::an_owner_reads_where_it_writes,
    owners::an_owner_that_comes_to_write_lets_its_waiting_readers_in,
    owners::an_owner_that_reads_is_not_let_in_to_write,
    owners::entries_of_a_reader_are_counted_and_leave_nothing,
    owners::a_read_hold_outlives_the_write_hold_that_let_it_in,
    owners::an_owners_downgrade_leaves_it_a_reader,
    queries::each_side_tells_who_has_it,
    queries::a_free_lock_says_so,
    queries::holds_are_adopted_on_their_own_side,
    queries::a_fenced_writer_has_a_token_and_a_reader_none,
    queries::settings_that_cannot_work_are_refused,
}
