//! Leader election.

mod campaign;
mod observe;
mod run;
mod succession;

on_all_stores! {
    campaign::one_candidate_leads_and_the_next_gets_a_higher_term,
    campaign::a_new_value_keeps_the_term,
    campaign::a_deposed_leader_is_not_reported_and_cannot_publish,
    campaign::the_leader_holds_an_ordinary_mutex,
    campaign::any_text_is_a_value,
    campaign::a_delayed_write_cannot_restore_an_older_value,
    campaign::bad_election_settings_are_rejected_before_any_request,
    campaign::a_dropped_campaign_leaves_no_leader,
    observe::an_observer_is_notified_of_every_kind_of_change,
    observe::an_observer_notices_an_expired_leader,
    observe::a_slow_observer_skips_to_the_latest_state,
    observe::closing_the_client_ends_the_stream,
    observe::observers_do_not_keep_candidates_from_taking_turns,
    run::run_cancels_its_work_at_a_loss_and_campaigns_again,
    run::run_campaigns_again_if_the_resignation_finds_a_loss,
    run::a_term_ends_after_the_maximum_hold_time,
    run::dropping_run_resigns,
    succession::a_standby_replaces_a_hung_leader_in_twenty_elections,
    succession::a_standby_follows_a_leader_that_resigns_and_campaigns_again,
    succession::a_leader_outlasts_failures_and_finishes_its_work_at_a_shutdown,
}

/// Tests that need the paused clock, or write to the store directly.
mod in_memory {
    use super::{campaign, observe, succession};
    on! {
        memory Memory;
        campaign::the_record_lasts_as_long_as_its_leader_and_then_expires,
        campaign::a_campaign_that_loses_the_lock_before_publishing_starts_over,
        campaign::a_campaign_that_cannot_publish_releases_the_lock,
        observe::an_observer_misses_no_change_before_its_subscription_is_active,
        succession::a_sole_candidate_campaigns_again_without_a_pause,
    }
}
