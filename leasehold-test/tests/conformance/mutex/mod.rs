//! The reentrant lock.

mod close;
mod config;
mod exclusion;
mod lease;
mod loss;
mod owners;
mod queries;
mod records;
mod runtime;
mod waiting;

/// Tests that depend on both the store and the variant: either key format, fenced, or fair.
macro_rules! common_mutex_tests {
    ($run:ident $($store:tt)*) => {
        $run! {
            $($store)*
            exclusion::two_clients_exclude_each_other,
            exclusion::critical_sections_never_overlap,
            exclusion::try_lock_on_a_busy_lock_returns_none_immediately,
            exclusion::a_timed_acquire_times_out,
            exclusion::try_lock_for_acquires_a_lock_that_is_released_in_time,
            exclusion::try_lock_for_with_a_zero_timeout_tries_once,
            exclusion::names_do_not_block_each_other,
            exclusion::names_with_hash_tags_work_like_other_names,
            waiting::a_waiter_of_the_same_client_is_woken_by_a_release,
            waiting::dropping_a_guard_releases_the_lock_and_wakes_a_waiter,
            waiting::lease_expiry_wakes_a_waiter,
            waiting::an_uncontended_lock_never_subscribes,
            waiting::a_polling_waiter_acquires_without_subscribing,
            waiting::a_timed_out_waiter_does_not_affect_the_next,
            waiting::a_cancelled_waiter_passes_its_wakeup_to_the_next,
            waiting::try_lock_does_not_queue_behind_waiters,
            waiting::a_dropped_waiter_leaks_nothing,
            waiting::a_release_during_the_subscription_is_not_missed,
            lease::a_fixed_lease_expires,
            lease::a_fixed_lease_is_not_renewed,
            lease::try_lock_for_honors_a_fixed_lease,
            lease::a_late_release_returns_lost_and_does_not_affect_the_next_holder,
            lease::a_renewed_lease_outlives_its_ttl,
            lease::extend_lengthens_a_lease_and_never_shortens_it,
            lease::extend_after_a_loss_returns_lost,
            lease::a_forgotten_hold_expires_after_its_ttl,
            lease::renewal_stops_after_a_release,
            loss::a_deleted_lock_is_lost_within_a_third_of_its_ttl,
            loss::renewal_never_recreates_a_deleted_lock,
            loss::one_lost_lock_does_not_stop_the_renewal_of_others,
            loss::a_lock_can_be_reacquired_after_a_loss,
            loss::force_unlock_frees_the_lock_and_wakes_a_waiter,
            loss::force_unlock_on_a_free_lock_returns_false,
            queries::status_reports_the_hold_count_and_remaining_ttl,
            queries::a_free_lock_has_no_status,
            config::a_lease_of_a_hundred_years_is_accepted,
            close::close_aborts_the_clients_waiters,
            close::close_flushes_queued_releases,
            close::close_reports_outstanding_holds_without_releasing_them,
            close::close_and_release_marks_holds_lost_and_unlocks_immediately,
            runtime::try_lock_succeeds_right_after_the_guard_is_dropped,
        }
    };
}

/// Tests of logic in the client, which no store treats differently for a variant. They run on every
/// store with the standard mutex, and in memory with each other variant.
macro_rules! client_mutex_tests {
    ($run:ident $($store:tt)*) => {
        $run! {
            $($store)*
            exclusion::two_callers_of_one_client_exclude_each_other,
            exclusion::joined_futures_of_one_task_exclude_each_other,
            lease::renewal_stops_at_max_hold,
            lease::extend_rejects_a_renewed_lease_and_a_zero_duration,
            lease::the_last_guard_of_a_hold_releases_it,
            lease::a_deeply_reentered_hold_is_released_with_its_last_guard,
            lease::ends_within_returns_before_the_lease_expires,
            lease::settings_of_one_handle_do_not_leak_into_another,
            loss::a_loss_is_final,
            loss::a_loss_cancels_with_and_while_held,
            loss::with_and_while_held_return_the_result_if_the_lock_stays_held,
            config::bad_input_is_rejected_before_any_request,
            close::calls_after_close_return_closed,
            close::renewal_stops_after_close,
            runtime::without_the_renewal_thread_a_blocked_runtime_loses_its_holds,
        }
    };
}

/// Tests that require every holder to publish its release.
macro_rules! pubsub_mutex_tests {
    ($run:ident) => {
        $run! {
            waiting::a_waiter_is_woken_by_a_release,
            queries::list_returns_the_names_that_match_the_pattern,
            waiting::waiters_of_one_client_acquire_in_order_and_share_a_subscription,
        }
    };
}

/// Tests that cancel a pending request. The memory store has none: it replies at the first poll.
macro_rules! canceled_request_tests {
    ($run:ident $($store:tt)*) => {
        $run! {
            $($store)*
            waiting::a_dropped_lock_future_leaks_nothing,
            waiting::a_dropped_release_future_still_releases,
        }
    };
}

common_mutex_tests!(on_all_stores);

mod canceled {
    use super::waiting;
    canceled_request_tests!(on local Local;);
    canceled_request_tests!(on redis Redis;);

    mod fenced {
        use super::waiting;
        canceled_request_tests!(on redis Redis Fenced;);
    }

    mod plain {
        use super::waiting;
        canceled_request_tests!(on local Local Plain;);
        canceled_request_tests!(on redis Redis Plain;);
    }

    mod fair {
        use super::waiting;
        canceled_request_tests!(on local Local Fair;);
        canceled_request_tests!(on redis Redis Fair;);
    }
}

mod pubsub {
    use super::{queries, waiting};
    pubsub_mutex_tests!(on_all_stores);
}

/// Skips the local store, which executes the same operations as the memory store.
mod fenced {
    use super::{close, config, exclusion, lease, loss, queries, runtime, waiting};
    common_mutex_tests!(on memory Memory Fenced;);
    common_mutex_tests!(on redis Redis Fenced;);
}

mod plain {
    use super::{close, config, exclusion, lease, loss, queries, runtime, waiting};
    common_mutex_tests!(on memory Memory Plain;);
    common_mutex_tests!(on local Local Plain;);
    common_mutex_tests!(on redis Redis Plain;);
}

mod fair {
    use super::{close, config, exclusion, lease, loss, queries, runtime, waiting};
    common_mutex_tests!(on memory Memory Fair;);
    common_mutex_tests!(on local Local Fair;);
    common_mutex_tests!(on redis Redis Fair;);
}

mod client {
    use super::{close, config, exclusion, lease, loss, runtime};
    client_mutex_tests!(on_all_stores);
    client_mutex_tests!(on fenced_memory Memory Fenced;);
    client_mutex_tests!(on plain_memory Memory Plain;);
    client_mutex_tests!(on fair_memory Memory Fair;);
}

/// Tests that run only with the default mutex settings.
mod defaults {
    use super::{exclusion, loss, owners, records};
    on_all_stores! {
        exclusion::a_hundred_clients_each_acquire_once,
        exclusion::mixed_timed_and_untimed_waits_on_many_names_all_finish,
        loss::renewal_never_extends_the_next_holders_lease,
        owners::an_owner_reenters_and_the_store_counts_each_acquisition,
        owners::each_outermost_acquisition_has_a_new_hold_id,
        owners::two_owners_exclude_each_other,
        owners::tasks_of_one_owner_share_the_hold,
        owners::an_owners_waiter_reenters_when_the_owner_acquires_elsewhere,
        owners::the_hold_count_is_exact_through_a_thousand_reentries,
        owners::guards_can_be_dropped_in_any_order,
        owners::a_lost_hold_is_lost_for_every_reentrant_guard,
        owners::releasing_an_inner_guard_detects_a_loss,
        owners::random_reentries_leak_nothing,
        owners::reentry_never_shortens_the_lease,
        owners::invalid_uses_of_an_owner_are_rejected,
        owners::forgetting_one_guard_forgets_the_whole_hold,
        owners::close_and_release_unlocks_reentered_holds,
        owners::a_closed_client_rejects_reentry,
        owners::an_adopted_hold_is_renewed_and_released_by_the_adopter,
        owners::a_java_threads_hold_is_adopted_with_its_full_count,
        owners::adopting_with_a_fixed_lease_keeps_the_remaining_ttl,
        records::a_holder_is_identified_by_host_process_and_label,
        records::a_closed_client_leaves_no_record,
        records::a_hold_that_outlives_its_client_keeps_its_record,
        records::a_prefix_is_applied_once_and_hidden_from_results,
        records::a_prefix_is_matched_literally_and_may_be_a_hash_tag,
    }
}

macro_rules! on_all_stores_sync {
    ($($tests:tt)*) => {
        mod threads {
            use super::runtime;
            on_threads!(memory Memory; $($tests)*);
            on_threads!(local Local; $($tests)*);
            on_threads!(redis Redis; $($tests)*);
        }
    };
}

on_all_stores_sync! {
    runtime::dropping_a_guard_on_a_plain_thread_releases_the_lock,
    runtime::dropping_a_guard_while_unwinding_releases_the_lock,
    runtime::dropping_a_guard_after_runtime_shutdown_releases_the_lock,
    runtime::a_client_returns_closed_after_runtime_shutdown,
}

/// The memory store follows tokio's clock, so it has no renewal thread.
mod renewal_thread {
    use super::runtime;
    on_threads!(local Local; runtime::a_lease_is_renewed_while_the_runtime_is_blocked);
    on_threads!(redis Redis; runtime::a_lease_is_renewed_while_the_runtime_is_blocked);
}

/// Tests that write a lock's key directly. The local store does not support that.
mod foreign {
    use super::queries;
    on!(memory Memory;
        queries::a_key_of_another_type_is_rejected_and_left_unchanged,
        queries::list_skips_non_lock_keys,
        queries::a_key_overwritten_with_another_type_is_a_loss,
    );
    on!(redis Redis;
        queries::a_key_of_another_type_is_rejected_and_left_unchanged,
        queries::list_skips_non_lock_keys,
        queries::a_key_overwritten_with_another_type_is_a_loss,
    );
}
