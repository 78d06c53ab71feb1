//! Histories: what several processes say that they did, and what can be told from it.
//!
//! Every process writes one line for each event. The checkers are functions of the whole, so a
//! history that was kept can be judged again.

mod counts;
mod effects;
mod entry;
pub mod event;
mod exclusion;
mod keys;
#[cfg(test)]
mod sample;
mod tail;
mod tokens;
mod verdict;
mod waits;
mod work;

use std::collections::BTreeMap;
use std::path::Path;

pub use counts::miscounts;
pub use effects::{lost_updates, refused, stale_effects};
pub use entry::Entry;
pub use event::{Effect, Event, Log, What};
pub use exclusion::overlaps;
pub use keys::{leaks, zombies};
pub(crate) use tail::Tail;
pub use tokens::disorder;
pub use verdict::Verdict;
pub use waits::{idle, timers, wrong_answers};
pub use work::overruns;

/// The name of the fault that ends a process.
pub const KILLED: &str = "killed";

/// Everything that was told of one run, in the order of time.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The events.
    pub events: Vec<Event>,
}

/// From when to when, in nanoseconds since boot.
pub type Span = (u64, u64);

/// Who stands still only when the whole machine does.
pub const MACHINE: &str = "machine";

/// One strike of a nemesis, or of the machine.
#[derive(Clone, Copy, Debug)]
pub struct Fault<'a> {
    /// The process that stood still; empty if the fault hit the store.
    victim: &'a str,
    /// From its begin to its end.
    pub span: Span,
}

impl Fault<'_> {
    /// Whether this process stood still meanwhile.
    #[must_use]
    pub fn stops(&self, process: &str) -> bool {
        self.victim == process || self.victim == MACHINE
    }
}

impl History {
    /// Puts events in their order.
    #[must_use]
    pub fn new(mut events: Vec<Event>) -> Self {
        events.sort_by_key(|event| event.at);
        Self { events }
    }

    /// Reads every file of a directory. The last line of a process that was killed may be torn.
    ///
    /// # Panics
    ///
    /// When a file cannot be read, or a line in its midst is no event.
    #[must_use]
    pub fn read(dir: &Path) -> Self {
        let files = std::fs::read_dir(dir).expect("a history is a directory");
        let mut events = Vec::new();
        for file in files {
            let path = file.expect("the directory can be read").path();
            let text = std::fs::read_to_string(&path).expect("a history can be read");
            let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
            let parse = |line| match serde_json::from_str::<Event>(line) {
                Ok(event) => event,
                Err(error) => panic!("{}: {error}: {line}", path.display()),
            };
            events.extend(whole.lines().map(parse));
        }
        Self::new(events)
    }

    /// The TTL of the run's leases and how late anybody may be.
    ///
    /// # Panics
    ///
    /// When the history does not say it.
    #[must_use]
    pub fn bounds(&self) -> (u64, u64) {
        let bounds = self.events.iter().find_map(|event| match event.what {
            What::Run { ttl, slack, .. } => Some((ttl, slack)),
            _ => None,
        });
        bounds.expect("a history says its TTL")
    }

    /// The processes that were killed, and when.
    #[must_use]
    pub fn killed(&self) -> BTreeMap<&str, u64> {
        let killed = self.events.iter().filter_map(|event| match &event.what {
            What::Fault { name, victim, .. } if name == KILLED => Some((victim.as_str(), event.at)),
            _ => None,
        });
        killed.collect()
    }

    /// Every fault, in the order in which they began. One that does not end is an instant.
    #[must_use]
    pub fn faults(&self) -> Vec<Fault<'_>> {
        let mut faults: Vec<Fault<'_>> = vec![];
        let mut open = BTreeMap::new();
        for event in &self.events {
            let now = (event.at, event.at);
            match &event.what {
                What::Fault {
                    name,
                    victim,
                    begins: true,
                } => {
                    open.insert((name, victim), faults.len());
                    faults.push(Fault { victim, span: now });
                }
                What::Fault { name, victim, .. } => {
                    if let Some(begun) = open.remove(&(name, victim)) {
                        faults[begun].span.1 = event.at;
                    }
                }
                What::Stalled { since } => faults.push(Fault {
                    victim: &event.by,
                    span: (*since, event.at),
                }),
                _ => {}
            }
        }
        faults.sort_by_key(|fault| fault.span);
        faults
    }
}
