//! Administrative calls that take a name without knowing its kind of lock.

mod breaking;
mod looking;

macro_rules! on_all_stores {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

on_all_stores! {
    looking::status_reports_a_mutex_and_its_holder,
    looking::a_free_name_has_no_status,
    looking::handles_report_permit_holders_and_fair_waiters,
    breaking::force_unlock_removes_a_mutex_of_either_format,
    breaking::an_invalid_name_is_rejected,
}

/// Tests that write keys directly, as Redisson would. The local store does not support that.
mod foreign {
    use super::{breaking, looking};

    macro_rules! on_writable_stores {
        ($($tests:tt)*) => {
            on!(memory Memory; $($tests)*);
            on!(redis Redis; $($tests)*);
        };
    }

    on_writable_stores! {
        looking::status_detects_the_kind_from_the_stored_keys,
        looking::status_rejects_non_lock_keys,
        looking::status_truncates_large_locks_but_reports_full_counts,
        looking::list_includes_every_kind_of_held_lock,
        breaking::force_unlock_removes_every_kind_of_lock,
        breaking::force_unlock_leaves_non_lock_keys_unchanged,
        breaking::force_unlock_reclaims_the_permits_of_a_semaphore,
    }
}
