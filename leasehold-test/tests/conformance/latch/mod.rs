//! The countdown latch.

mod counting;
mod waiting;

on_all_stores! {
    counting::a_latch_is_set_once,
    counting::a_latch_counts_down_to_zero_and_no_further,
    counting::a_missing_latch_has_a_count_of_zero,
    counting::delete_resets_a_latch_to_zero,
    counting::bad_input_is_rejected_before_any_request,
    counting::the_largest_count_is_exact,
    counting::a_dropped_count_down_still_decrements,
    waiting::an_unset_latch_does_not_block,
    waiting::all_waiters_wake_at_zero,
    waiting::concurrent_count_downs_wake_all_waiters,
    waiting::deleting_a_latch_wakes_all_waiters,
    waiting::try_wait_for_succeeds_if_the_latch_opens_in_time,
    waiting::try_wait_for_times_out,
    waiting::a_dropped_wait_leaks_nothing,
}

/// Tests that write a latch's key directly. The local store does not support that.
mod foreign {
    use super::counting;
    on!(memory Memory; counting::a_non_integer_value_is_rejected_and_left_unchanged);
    on!(redis Redis; counting::a_non_integer_value_is_rejected_and_left_unchanged);
}
