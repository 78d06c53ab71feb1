//! Routine messages, which `--quiet` suppresses. Errors and warnings never go through here.

use std::sync::atomic::{AtomicBool, Ordering};

use super::print_stderr;

static QUIET: AtomicBool = AtomicBool::new(false);

pub(crate) fn set_quiet(quiet: bool) {
    QUIET.store(quiet, Ordering::Relaxed);
}

pub(crate) fn is_quiet() -> bool {
    QUIET.load(Ordering::Relaxed)
}

/// Prints `line` on stderr, unless `--quiet` is set.
pub(crate) fn print(line: &str) {
    if !is_quiet() {
        print_stderr(line);
    }
}

/// Tells a user who has found the lock `name` free that it was not expanded, if it looks like a pattern.
pub(crate) fn if_pattern(name: &str) {
    if name.contains(['*', '?']) {
        print(&format!(
            "{name:?} was taken as one name; only `leasehold ls` takes patterns"
        ));
    }
}
