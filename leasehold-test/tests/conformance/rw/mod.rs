//! The read-write lock.

mod leases;
mod owners;
mod preference;
mod queries;
mod sharing;
mod upgrade;
mod waiting;

on_all_stores! {
    sharing::readers_share_the_lock_and_exclude_writers,
    sharing::a_writer_excludes_readers_and_writers,
    sharing::random_readers_and_writers_never_overlap,
    sharing::a_former_reader_does_not_weaken_the_next_write_lock,
    sharing::a_mutex_and_a_read_write_lock_reject_each_others_key,
    waiting::a_writer_is_woken_by_the_last_reader,
    waiting::all_waiting_readers_acquire_together,
    waiting::a_downgrade_admits_waiting_readers,
    waiting::writers_of_one_client_share_a_queue_and_acquire_in_turn,
    waiting::a_waiting_writer_notices_when_the_longest_reader_releases,
    waiting::cancelled_waiters_leak_nothing,
    leases::a_short_read_lease_does_not_shorten_a_longer_one,
    leases::the_lock_expires_with_its_longest_remaining_lease,
    leases::renewed_readers_outlive_their_ttl,
    leases::releasing_a_read_hold_does_not_affect_the_owners_write_hold,
    leases::the_read_lease_applies_after_a_downgrade,
    leases::force_unlock_is_a_loss_for_readers_and_writers,
    leases::a_downgrade_fails_after_an_intervening_writer,
    leases::a_late_read_or_write_release_returns_lost,
    owners::an_owner_can_read_while_it_writes,
    owners::an_owner_that_acquires_the_write_lock_admits_its_waiting_readers,
    owners::a_reading_owner_cannot_upgrade_to_write,
    owners::read_reentries_are_counted_and_leak_nothing,
    owners::a_read_hold_outlives_the_owners_write_hold,
    owners::a_downgrade_gives_the_owner_a_reentrant_read_hold,
    preference::only_a_writer_with_preference_gets_past_overlapping_readers,
    preference::readers_get_in_between_constant_writers,
    preference::a_waiting_writer_goes_before_new_readers,
    preference::a_nested_read_passes_a_waiting_writer,
    preference::short_waits_do_not_keep_a_dead_writers_intent,
    preference::a_live_writer_keeps_its_intent_and_a_dead_one_loses_it,
    preference::the_last_canceled_writer_wakes_the_readers,
    preference::a_writer_that_does_not_wait_any_more_blocks_nobody,
    preference::a_waiting_writer_does_not_block_the_current_holders,
    upgrade::the_sole_reader_upgrades_ahead_of_a_waiting_writer,
    upgrade::two_readers_that_both_try_to_upgrade_keep_their_read_locks,
    upgrade::an_upgrade_gets_a_new_token_if_the_handle_is_fenced,
    upgrade::a_read_lock_with_several_guards_is_not_upgraded,
    upgrade::a_lost_read_lock_is_not_upgraded,
    upgrade::an_expired_reader_does_not_prevent_an_upgrade,
    upgrade::both_locks_of_an_upgrade_are_renewed,
    queries::queries_report_readers_and_writers,
    queries::a_free_lock_has_no_status,
    queries::a_hold_can_be_adopted_only_in_its_own_mode,
    queries::only_fenced_writers_get_a_token,
    queries::invalid_settings_are_rejected,
}

/// Tests that cancel a pending request. The memory store has none: it replies at the first poll.
mod canceled {
    use super::upgrade;
    on!(local Local; upgrade::a_canceled_upgrade_keeps_the_read_lock);
    on!(redis Redis; upgrade::a_canceled_upgrade_keeps_the_read_lock);
}
