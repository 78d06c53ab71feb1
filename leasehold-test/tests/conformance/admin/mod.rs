//! Administrative calls that take a name without knowing its kind of lock.

mod force_unlock;
mod status;
mod wait;

on_all_stores! {
    status::status_reports_a_mutex_and_its_holder,
    status::a_free_name_has_no_status,
    status::handles_report_permit_holders_and_fair_waiters,
    force_unlock::force_unlock_removes_a_mutex_of_either_format,
    force_unlock::force_unlock_hold_spares_a_newer_holder,
    wait::a_release_of_any_kind_ends_the_wait,
    wait::an_expiry_ends_the_wait,
    force_unlock::an_invalid_name_is_rejected,
}

/// Tests that write keys directly, as Redisson would. The local store does not support that.
mod foreign {
    use super::{force_unlock, status};

    macro_rules! on_writable_stores {
        ($($tests:tt)*) => {
            on!(memory Memory; $($tests)*);
            on!(redis Redis; $($tests)*);
        };
    }

    on_writable_stores! {
        status::status_detects_the_kind_from_the_stored_keys,
        status::status_rejects_non_lock_keys,
        status::status_truncates_large_locks_but_reports_full_counts,
        status::list_includes_every_kind_of_held_lock,
        force_unlock::force_unlock_removes_every_kind_of_lock,
        force_unlock::force_unlock_leaves_non_lock_keys_unchanged,
        force_unlock::force_unlock_reclaims_the_permits_of_a_semaphore,
    }
}
