//! Scoped calls, and the client's default TTL, on every kind of leased lock.

mod client_ttl;
mod forms;
mod nesting;
mod outcomes;

on_all_stores! {
    forms::try_with_runs_work_only_if_the_lock_is_free,
    forms::the_lease_has_the_fencing_token,
    nesting::a_wait_that_cannot_end_is_an_error,
    nesting::a_red_lock_within_itself_is_an_error,
    nesting::a_wait_that_can_end_is_no_error,
    forms::a_multi_lock_lease_has_the_token_of_each_member,
    outcomes::run_cancels_work_when_the_lock_is_removed,
    client_ttl::the_client_ttl_applies_unless_a_handle_overrides_it,
}
