//! Routine messages, which `--quiet` suppresses. Errors and warnings never go through here.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::output::print_stderr;

static QUIET: AtomicBool = AtomicBool::new(false);

pub(super) fn set_quiet(quiet: bool) {
    QUIET.store(quiet, Ordering::Relaxed);
}

/// Prints `line` on stderr, unless `--quiet` is set.
pub(super) fn print(line: &str) {
    if !QUIET.load(Ordering::Relaxed) {
        print_stderr(line);
    }
}
