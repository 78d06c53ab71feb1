//! Unusual names, and names that are related to each other.

mod aliases;
mod characters;
mod replaced;
mod side_keys;

on_all_stores! {
    aliases::semaphores_that_are_aliases_never_exceed_their_size,
    aliases::deleting_one_of_two_aliases_ends_the_collision,
    aliases::a_counter_is_independent_of_a_semaphore_under_its_alias,
    characters::a_nul_byte_does_not_hide_a_reader_from_an_upgrade,
    replaced::a_dropped_guard_of_a_replaced_lock_leaves_nothing_to_release,
    replaced::every_guard_of_a_replaced_hold_learns_of_the_loss,
    side_keys::a_collision_with_a_side_key_names_both_names,
    side_keys::a_read_write_lock_leaves_locks_under_its_side_keys_alone,
    side_keys::a_record_is_not_written_into_a_lock,
}

/// Asserts that `result` is a protocol error that names each of `names`.
#[track_caller]
fn assert_names<T: std::fmt::Debug>(result: leasehold::Result<T>, names: [&str; 2]) {
    let Err(leasehold::Error::Protocol(message)) = result else {
        panic!("expected a collision, got {result:?}");
    };
    for name in names {
        assert!(message.contains(&format!("{name:?}")), "{message}");
    }
}
