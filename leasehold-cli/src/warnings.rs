//! Prints the library's configuration warnings and long waits on stderr and, with `--log`, its other events.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io::{IsTerminal, stderr};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::cli::Sources;
use crate::output::{self, notice, status_line};

const TARGET: &str = "leasehold::config";
/// The most lines that are kept while a [`Deferred`] exists.
const MAX_DEFERRED: usize = 10_000;

/// The warnings that are not printed yet, while a [`Deferred`] exists.
static DEFERRED: Mutex<Option<Vec<String>>> = Mutex::new(None);

/// Starts printing warnings. Each is printed once, however often the command retries connecting.
/// Only successive failover graces can repeat one.
pub(crate) fn install(sources: Sources, log: Option<Level>) {
    let printed = Mutex::default();
    // This fails only if a subscriber is already installed.
    let _ = tracing::subscriber::set_global_default(Printer {
        sources,
        log,
        printed,
    });
}

/// Prints a warning of the CLI in the same way.
pub(crate) fn warn(message: &str) {
    tracing::warn!(target: TARGET, "{message}");
}

/// Collects warnings, and prints them on drop.
pub(crate) struct Deferred {
    returned: usize,
}

impl Deferred {
    pub(crate) fn start() -> Self {
        *deferred() = Some(Vec::new());
        Self { returned: 0 }
    }

    /// Returns the oldest warning that this method has not returned yet.
    pub(crate) fn next_warning(&mut self) -> Option<String> {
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

fn print(line: String) {
    match deferred().as_mut() {
        Some(lines) if lines.len() >= MAX_DEFERRED => {}
        Some(lines) => lines.push(line),
        None => output::print_stderr(&line),
    }
}

struct Printer {
    sources: Sources,
    log: Option<Level>,
    printed: Mutex<BTreeSet<String>>,
}

impl Printer {
    fn is_logged(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("leasehold")
            && self.log.is_some_and(|max| *metadata.level() <= max)
    }
}

/// Returns `true` for an event that is printed even without `--log`.
fn is_warning(metadata: &Metadata<'_>) -> bool {
    // On a terminal, the status line already names the holder.
    let reports_waits = || !notice::is_quiet() && !stderr().is_terminal();
    metadata.target() == TARGET || (metadata.name() == "long_wait" && reports_waits())
}

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // Each lock of the CLI has its own TTL.
        metadata.is_event()
            && metadata.name() != "long_default_ttl"
            && (is_warning(metadata) || self.is_logged(metadata))
    }

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let is_log_line = metadata.target() != TARGET && self.is_logged(metadata);
        let (mut message, mut fields, mut is_grace) = (String::new(), vec![], false);
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => message = format!("{value:?}"),
            "event" if !is_log_line => {}
            // Only the event of a failover grace has this field, which its message repeats.
            "remaining_ms" => {
                let millis = format!("{value:?}").parse().unwrap_or(0);
                status_line::record_grace(Duration::from_millis(millis));
                is_grace = true;
            }
            name => fields.push(format!(" {name}={value:?}")),
        });
        // The CLI validates its settings on an in-memory store.
        if fields.iter().any(|field| field == " store=\"memory\"") {
            return;
        }
        let text = self.sources.translate(&(message + &fields.concat()));
        if is_log_line {
            #[expect(clippy::disallowed_methods, reason = "only people read this time")]
            let now = humantime::format_rfc3339_millis(SystemTime::now());
            let line = format!("{now} {} {text}", metadata.level());
            // A redirected log does not disturb a full-screen view.
            if stderr().is_terminal() {
                print(line);
            } else {
                output::print_stderr(&line);
            }
            return;
        }
        let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
        if is_grace || printed.insert(text.clone()) {
            print(format!("warning: {text}"));
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
