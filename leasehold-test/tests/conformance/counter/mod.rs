//! Atomic counters.

mod float;
mod integer;

on_all_stores! {
    integer::a_missing_integer_is_zero,
    integer::fetch_add_and_fetch_sub_return_the_previous_value,
    integer::compare_exchange_requires_the_expected_value,
    integer::store_if_requires_a_value_in_range,
    integer::delete_if_requires_a_value_in_range,
    integer::fetch_max_and_fetch_min_keep_the_extreme_value,
    integer::an_overflow_is_an_error_and_changes_nothing,
    integer::large_integers_compare_exactly,
    integer::concurrent_integer_updates_are_not_lost,
    float::a_missing_float_is_zero,
    float::float_addition_matches_f64_arithmetic,
    float::conditional_float_updates_compare_exactly,
    float::exclusive_bounds_at_zero_exclude_zero,
    float::non_finite_arguments_are_rejected,
    float::an_infinite_sum_is_an_error_and_changes_nothing,
    float::concurrent_float_updates_are_not_lost,
}

/// Tests that write a counter's key directly. The local store does not support that.
mod foreign {
    use super::{float, integer};
    on!(memory Memory;
        integer::a_non_integer_value_is_rejected_and_left_unchanged,
        float::a_non_float_value_is_rejected_and_left_unchanged,
        float::scientific_notation_from_other_clients_is_parsed,
    );
    on!(redis Redis;
        integer::a_non_integer_value_is_rejected_and_left_unchanged,
        float::a_non_float_value_is_rejected_and_left_unchanged,
        float::scientific_notation_from_other_clients_is_parsed,
    );
}
