//! Prints the library's configuration warnings on stderr.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use crate::cli::Sources;
use crate::output;

const TARGET: &str = "leasehold::config";

/// The warnings that are not printed yet, while a [`Deferred`] exists.
static DEFERRED: Mutex<Option<Vec<String>>> = Mutex::new(None);

/// Starts printing warnings. Each is printed once, however often the command retries connecting.
pub(super) fn install(sources: Sources) {
    let printed = Mutex::default();
    // This fails only if a subscriber is already installed.
    let _ = tracing::subscriber::set_global_default(Printer { sources, printed });
}

/// Prints a warning of the CLI in the same way.
pub(super) fn warn(message: &str) {
    tracing::warn!(target: TARGET, "{message}");
}

/// Collects warnings while a full-screen view uses the terminal, and prints them on drop.
pub(super) struct Deferred {
    returned: usize,
}

impl Deferred {
    pub(super) fn start() -> Self {
        *deferred() = Some(Vec::new());
        Self { returned: 0 }
    }

    /// Returns the oldest warning that this method has not returned yet.
    pub(super) fn next_warning(&mut self) -> Option<String> {
        let line = deferred().as_ref()?.get(self.returned)?.clone();
        self.returned += 1;
        Some(line)
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        for line in deferred().take().unwrap_or_default() {
            output::print_stderr(&line);
        }
    }
}

fn deferred() -> MutexGuard<'static, Option<Vec<String>>> {
    DEFERRED.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Printer {
    sources: Sources,
    printed: Mutex<BTreeSet<String>>,
}

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target() == TARGET
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &Field, message: &dyn Debug| {
            let line = self.sources.translate(&format!("warning: {message:?}"));
            let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
            if printed.insert(line.clone()) {
                match deferred().as_mut() {
                    Some(lines) => lines.push(line),
                    None => output::print_stderr(&line),
                }
            }
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
