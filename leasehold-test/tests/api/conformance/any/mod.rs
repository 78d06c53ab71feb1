//! What can be asked of a name without knowing which kind of lock it is.

mod breaking;
mod looking;

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    looking::a_mutex_is_found_with_its_holder,
    looking::a_free_name_has_no_status,
    looking::a_handle_tells_who_has_permits_and_who_waits,
    breaking::a_mutex_of_either_format_is_broken,
    breaking::a_name_that_no_lock_can_have_is_refused,
}

/// Where somebody else can write, as Redisson would.
mod foreign {
    use super::{breaking, looking};

    macro_rules! where_others_write {
        ($($tests:tt)*) => {
            on!(memory Memory; $($tests)*);
            on!(redis Redis; $($tests)*);
        };
    }

    where_others_write! {
        looking::each_kind_is_told_by_its_state,
        looking::what_is_no_lock_is_refused,
        looking::of_very_many_some_are_told_and_all_are_counted,
        looking::a_list_has_every_kind_that_is_held,
        breaking::each_kind_is_broken_and_leaves_nothing,
        breaking::what_is_no_lock_is_left_alone,
        breaking::the_permits_of_a_semaphore_are_taken_back,
    }
}
