//! A mutex with a value.

mod abandoned;
mod paused;
mod single_flight;
mod writes;

on_all_stores! {
    abandoned::a_panic_a_loss_and_a_close_abandon_the_lock,
    abandoned::a_hold_without_a_guard_does_not_hide_an_abandonment,
    single_flight::waiters_read_a_value_without_acquiring_the_lock,
    single_flight::one_waiter_takes_over_from_a_caller_that_stores_nothing,
    single_flight::only_the_waiters_with_the_setting_share_a_failure,
    single_flight::a_refresh_learns_what_it_replaces,
    single_flight::waiters_accept_a_result_that_is_stale_at_once,
    writes::any_bytes_pass_from_holder_to_holder,
    writes::floats_in_json_read_back_exactly,
    writes::a_stale_holder_changes_nothing,
    writes::a_holder_whose_name_a_plain_lock_has_taken_is_lost,
    writes::a_writer_can_store_and_a_reader_cannot,
    writes::each_write_sets_or_removes_the_expiry,
    writes::a_value_that_nobody_could_read_is_refused,
    writes::an_undecodable_value_stays_and_its_lock_is_released,
}
