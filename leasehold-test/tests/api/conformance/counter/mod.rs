//! Numbers that many change.

mod float;
mod whole;

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    whole::a_number_that_is_not_there_is_zero,
    whole::a_number_is_added_to_and_taken_from,
    whole::a_number_is_exchanged_if_it_is_the_one_expected,
    whole::a_number_is_set_if_it_lies_within_a_range,
    whole::a_number_is_deleted_if_it_lies_within_a_range,
    whole::the_greater_or_lesser_number_stays,
    whole::an_overflow_is_an_error_and_changes_nothing,
    whole::the_largest_numbers_are_told_apart,
    whole::no_change_of_many_clients_is_lost,
    float::a_fraction_that_is_not_there_is_zero,
    float::fractions_add_up_the_same_on_every_store,
    float::a_fraction_is_exchanged_if_it_is_the_one_expected,
    float::zero_is_neither_above_nor_below_itself,
    float::what_is_no_finite_number_is_refused,
    float::an_infinite_sum_is_an_error_and_changes_nothing,
    float::no_fraction_of_many_clients_is_lost,
}

/// Where somebody else can write under a counter's name.
mod foreign {
    use super::{float, whole};
    on!(memory Memory;
        whole::a_key_that_holds_no_number_is_refused_and_left_alone,
        float::a_key_that_holds_no_fraction_is_refused_and_left_alone,
        float::an_exponent_of_others_is_read,
    );
    on!(redis Redis;
        whole::a_key_that_holds_no_number_is_refused_and_left_alone,
        float::a_key_that_holds_no_fraction_is_refused_and_left_alone,
        float::an_exponent_of_others_is_read,
    );
}
