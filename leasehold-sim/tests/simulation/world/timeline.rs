//! The account of a simulation: a readable timeline, and a digest that tells two runs apart.
//!
//! `TIMELINE=events` prints faults, calls, connections and the logs of clients and servers.
//! `TIMELINE=bytes` adds what they send.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;
use std::time::Duration;

use leasehold_sim::sim::Host;
use leasehold_sim::sim::socket::ConnectionId;
use leasehold_sim::sim::time::peek;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::link::Node;

/// The number of characters that the timeline shows of a write, and of each word in it.
const MAX_LINE: usize = 400;
const MAX_WORD: usize = 60;

static LEVEL: LazyLock<String> = LazyLock::new(|| {
    let level = std::env::var("TIMELINE").unwrap_or_default();
    assert!(
        ["", "events", "bytes"].contains(&level.as_str()),
        "TIMELINE must be `events` or `bytes`, got {level:?}"
    );
    level
});

thread_local! {
    static DIGEST: RefCell<DefaultHasher> = RefCell::default();
    static WARNINGS: RefCell<Vec<String>> = RefCell::default();
    static LOSSES: RefCell<BTreeMap<String, Duration>> = RefCell::default();
}

pub(crate) fn is_enabled() -> bool {
    !LEVEL.is_empty()
}

/// Adds a line to the timeline. The arguments must not affect the simulation.
macro_rules! note {
    ($($argument:tt)*) => {
        if $crate::world::timeline::is_enabled() {
            let seconds = leasehold_sim::sim::time::peek().as_secs_f64();
            eprintln!("{seconds:10.4}  {}", format!($($argument)*));
        }
    };
}
pub(crate) use note;

/// Records a write on a client's connection.
pub(super) fn record_bytes(sender: Node, connection: ConnectionId, bytes: &[u8]) {
    DIGEST.with_borrow_mut(|digest| {
        (peek(), connection).hash(digest);
        // Some replies describe the real process, such as its directory and memory usage.
        if let Node::Client(_) = sender {
            bytes.hash(digest);
        }
    });
    if *LEVEL == "bytes" {
        note!(
            "{sender} #{connection} ({} B) {:.MAX_LINE$}",
            bytes.len(),
            words(bytes)
        );
    }
}

/// Returns a hash of every request, and of the time of every request and reply.
pub(super) fn digest() -> u64 {
    DIGEST.with_borrow(Hasher::finish)
}

/// Removes the framing of RESP.
fn words(bytes: &[u8]) -> String {
    let mut words = String::new();
    for line in String::from_utf8_lossy(bytes).split("\r\n") {
        if line.starts_with('*') {
            words.push_str("| ");
        } else if !line.starts_with('$') {
            write!(words, "{:.MAX_WORD$} ", line.replace('\n', " ")).unwrap();
        }
    }
    words
}

/// Counts the warnings and errors of all clients that contain `text`.
pub(crate) fn count_warnings(text: &str) -> usize {
    WARNINGS.with_borrow(|warnings| warnings.iter().filter(|line| line.contains(text)).count())
}

/// Returns when each `lost` event was emitted, by its hold ID.
pub(crate) fn reported_losses() -> BTreeMap<String, Duration> {
    LOSSES.with_borrow(Clone::clone)
}

/// Adds the library's log to the timeline.
pub(super) struct LibraryLog;

impl Subscriber for LibraryLog {
    /// The library must run the same code whether or not the timeline is printed.
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::INFO
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            write!(fields, " {field}={value:?}").unwrap();
        });
        note!("{} {}{fields}", Host::current(), event.metadata().level());
        if fields.contains(r#" event="lost""#) {
            let (_, rest) = fields.split_once(r#" hold=""#).unwrap();
            let (hold, _) = rest.split_once('"').unwrap();
            LOSSES.with_borrow_mut(|losses| losses.insert(hold.to_owned(), peek()));
        }
        if *event.metadata().level() <= Level::WARN {
            WARNINGS.with_borrow_mut(|warnings| warnings.push(fields));
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        unreachable!("spans are disabled")
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
