//! Random choices, from the generator that the runner has seeded.

use std::time::Duration;

pub(super) fn one_in(count: u32) -> bool {
    fastrand::u32(..count) == 0
}

pub(super) fn one_of<T: Copy>(choices: &[T]) -> T {
    choices[fastrand::usize(..choices.len())]
}

/// Returns `count` different choices, or all of them if there are fewer.
pub(super) fn some_of<T: Copy>(choices: &[T], count: usize) -> Vec<T> {
    let mut chosen = choices.to_vec();
    fastrand::shuffle(&mut chosen);
    chosen.truncate(count);
    chosen
}

/// Returns a time of at most `max`. All are equally likely.
pub(super) fn up_to(max: Duration) -> Duration {
    max.mul_f64(fastrand::f64())
}

/// Returns a time from about `max / 2^halvings` to `max`. All magnitudes are equally likely.
pub(super) fn any_scale(max: Duration, halvings: u32) -> Duration {
    (max + up_to(max)) / (2 << fastrand::u32(..halvings))
}
