//! Runs all checkers and summarizes their results.

use std::fmt;

use super::{
    EventKind, History, disorder, idle, leaks, lost_updates, miscounts, overlaps, overruns,
    refused, stale_effects, timers, unexpected_errors, zombies,
};

/// A function that returns the violations in a history.
type Checker = fn(&History) -> Vec<String>;

/// Every checker, with its name.
const CHECKERS: [(&str, Checker); 11] = [
    ("overlaps", overlaps),
    ("stale", stale_effects),
    ("disorder", disorder),
    ("overruns", overruns),
    ("idle", idle),
    ("zombies", zombies),
    ("leaks", leaks),
    ("counts", miscounts),
    ("errors", unexpected_errors),
    // These two are violations only in a run without faults.
    ("timers", timers),
    ("lost", lost_updates),
];

/// The results of checking a history.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The number of acquire calls.
    pub calls: usize,
    /// The number of successful acquires.
    pub holds: usize,
    /// The number of recorded stalls.
    pub stalls: usize,
    /// The number of injected faults.
    pub faults: usize,
    /// The number of writes rejected for a stale token.
    pub refused: usize,
    /// The violations, by checker name.
    pub violations: Vec<(&'static str, Vec<String>)>,
}

impl Verdict {
    /// Runs every checker on a history.
    #[must_use]
    pub fn of(history: &History) -> Self {
        let acquiring = |what: &EventKind| matches!(what, EventKind::Acquiring { .. });
        let held = |what: &EventKind| matches!(what, EventKind::Acquired { .. });
        let stalled = |what: &EventKind| matches!(what, EventKind::Stalled { .. });
        let count = |predicate: fn(&EventKind) -> bool| {
            history.events.iter().filter(|e| predicate(&e.what)).count()
        };
        Self {
            calls: count(acquiring),
            holds: count(held),
            stalls: count(stalled),
            faults: count(|what| matches!(what, EventKind::Fault { begins: true, .. })),
            refused: refused(history),
            violations: CHECKERS.map(|(name, check)| (name, check(history))).into(),
        }
    }

    /// Returns the violations that one checker found.
    ///
    /// # Panics
    ///
    /// If there is no such checker.
    #[must_use]
    pub fn found_by(&self, checker: &str) -> &[String] {
        let named = self.violations.iter().find(|(name, _)| *name == checker);
        &named.expect("unknown checker").1
    }

    /// Returns the header of the results table.
    #[must_use]
    pub fn header() -> String {
        let names = CHECKERS.map(|(name, _)| format!("  {name}")).concat();
        format!("{:<44}  faults  calls  holds  refused  stalls{names}", "")
    }

    /// Formats this verdict as a row of the results table.
    #[must_use]
    pub fn row(&self, cell: &str) -> String {
        let count = |(name, found): &(&str, Vec<_>)| {
            let width = name.len() + 2;
            format!("{:>width$}", found.len())
        };
        let found: String = self.violations.iter().map(count).collect();
        let Self {
            faults,
            calls,
            holds,
            stalls,
            refused,
            ..
        } = self;
        format!("{cell:<44}{faults:>8}{calls:>7}{holds:>7}{refused:>9}{stalls:>8}{found}")
    }
}

/// Lists the first five violations of each checker.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, found) in self
            .violations
            .iter()
            .filter(|(_, found)| !found.is_empty())
        {
            writeln!(f, "{name}: {}", found.len())?;
            for one in found.iter().take(5) {
                writeln!(f, "    {one}")?;
            }
        }
        Ok(())
    }
}
