//! Merges adjacent script calls into one, which saves the server the cost of starting each script.
//!
//! A merged script takes the keys of the calls that it replaces, and then their arguments. It only
//! handles the common case. The caller of an entry that it skips sends its own script.

use std::collections::BTreeSet;
use std::time::Duration;

use smallvec::SmallVec;

use crate::model::Timestamp;
use crate::op::{Merge, Raw};
use crate::store::Clock;
use crate::store::redis::resp::{Commands, Value, Words, parse_digits};
use crate::store::redis::script;

/// The position of the number of keys in an `EVALSHA`. The keys follow it.
const KEY_COUNT: usize = 2;

/// How long nothing is merged after the server has rejected a merged script. Whatever the reason,
/// such as one denied key, the other callers then lose a round trip only once.
const PAUSE: Duration = Duration::from_secs(10);

/// Tells which requests can be merged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct MergeKey {
    pub(crate) script: Merge,
    pub(crate) slot: u16,
}

impl MergeKey {
    pub(crate) fn is_hand_off(self) -> bool {
        matches!(self.script, Merge::HandOff(_))
    }
}

/// The encoded commands of a request. With a key, they are one `EVALSHA`.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) key: Option<MergeKey>,
    pub(super) encoded: &'a [u8],
}

impl Entry<'_> {
    /// Returns `true` if `next` can follow this request in one script.
    pub(super) fn merges_with(self, next: Self) -> bool {
        let lock = |entry: Self| Words::new(entry.encoded).nth(KEY_COUNT + 1);
        self.key.is_some_and(|key| match key.script {
            Merge::AcquireMutex | Merge::ReleasePlain => next.key == self.key,
            Merge::AcquireReaders | Merge::ReleaseReaders => {
                next.key == self.key && lock(next) == lock(self)
            }
            Merge::HandOff(wire) => {
                next.key
                    .is_some_and(|key| key.script == Merge::TakeOver(wire))
                    && lock(next) == lock(self)
            }
            Merge::TakeOver(_) => false,
        })
    }
}

/// Converts an entry's reply into that of its own script. Returns `None` if it was skipped.
pub(crate) fn script_reply(entry: i64) -> Option<Raw> {
    match entry {
        0 => None,
        -1 => Some(Raw::Nil),
        reply => Some(Raw::Int(reply)),
    }
}

/// The state of one connection.
#[derive(Default)]
pub(super) struct Merger {
    /// The indexes of the scripts that this connection has loaded.
    loaded: BTreeSet<usize>,
    paused_until: Option<Timestamp>,
    merged: Commands,
}

impl Merger {
    pub(super) fn is_paused(&self, now: Timestamp) -> bool {
        Some(now) < self.paused_until
    }

    /// Returns the commands that replace `calls`, which are `EVALSHA`s.
    pub(super) fn merge(&mut self, kind: Merge, calls: &mut [Words<'_>]) -> &Commands {
        let source = script::source(kind.script());
        self.merged.clear();
        if self.loaded.insert(kind.script().index) {
            self.merged.append(&source.load());
        }
        let mut keys = SmallVec::<[&[u8]; 32]>::new();
        for words in &mut *calls {
            let count = words.nth(KEY_COUNT).map_or(0, parse_digits);
            keys.extend(words.take(count));
        }
        self.merged
            .cmd(&["EVALSHA", source.hash])
            .number(keys.len())
            .args(&keys);
        for args in calls {
            self.merged.copy_args(args.clone());
        }
        &self.merged
    }

    /// Returns the reply for each of `count` entries: its own, or the rejection of them all.
    pub(super) fn split_reply(&mut self, reply: Value, count: usize) -> Vec<Value> {
        let rejection = match reply {
            Value::Array(entries) if entries.len() == count => return entries,
            rejection @ Value::ServerError(_) => rejection,
            _ => Value::Nil,
        };
        self.paused_until = Some(Clock::Boot.now().after(PAUSE));
        self.loaded.clear();
        vec![rejection; count]
    }
}
