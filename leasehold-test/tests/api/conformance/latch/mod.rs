//! Latches, which open when they were counted down.

mod counting;
mod waiting;

macro_rules! everywhere {
    ($($tests:tt)*) => {
        on!(memory Memory; $($tests)*);
        on!(local Local; $($tests)*);
        on!(redis Redis; $($tests)*);
    };
}

everywhere! {
    counting::a_latch_is_set_once,
    counting::a_latch_counts_down_to_nothing_and_no_further,
    counting::a_latch_that_is_not_there_counts_zero,
    counting::a_deleted_latch_is_gone,
    counting::bad_input_is_refused_before_anything_is_sent,
    counting::the_largest_count_is_exact,
    counting::a_dropped_count_down_still_counts,
    waiting::a_latch_that_was_never_set_keeps_nobody,
    waiting::everybody_goes_on_at_zero,
    waiting::many_wait_and_many_count_down,
    waiting::deleting_a_latch_lets_everybody_go_on,
    waiting::a_bounded_wait_sees_the_end_in_its_time,
    waiting::a_bounded_wait_gives_up_in_its_time,
    waiting::a_dropped_wait_leaves_nothing,
}

/// Where somebody else can write under a latch's name.
mod foreign {
    use super::counting;
    on!(memory Memory; counting::a_key_that_holds_no_number_is_refused_and_left_alone);
    on!(redis Redis; counting::a_key_that_holds_no_number_is_refused_and_left_alone);
}
