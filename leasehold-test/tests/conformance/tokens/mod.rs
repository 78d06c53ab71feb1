//! Fencing tokens.

mod expiry;

on_all_stores! {
    expiry::every_kind_of_lock_leaves_no_counter_and_its_tokens_increase,
    expiry::a_reentrant_hold_keeps_its_token_after_the_counter_expires,
    expiry::a_counter_outlasts_what_its_other_users_need,
    expiry::a_red_lock_leaves_no_counter_on_a_server_that_is_behind,
    expiry::an_invalid_token_ttl_is_rejected,
}
