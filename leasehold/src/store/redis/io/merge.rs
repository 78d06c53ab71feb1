//! Merges adjacent script calls into one, which saves the server the cost of starting each script.
//!
//! A merged script takes the keys of the calls that it replaces, and then their arguments. It only
//! handles the common case. The caller of an entry that it skips sends its own script.

use std::sync::OnceLock;
use std::time::Duration;

use smallvec::SmallVec;

use crate::model::{Timestamp, Wire};
use crate::op::{Merge, Operation, Raw, Script, mutex, plain, rw};
use crate::store::Clock;
use crate::store::redis::resp::{Commands, Value, Words, parse_digits};
use crate::store::redis::script::{self, Source};

/// The position of the number of keys in an `EVALSHA`. The keys follow it.
const KEY_COUNT: usize = 2;
/// The number of merged scripts.
const SCRIPT_COUNT: usize = 6;

/// How long nothing is merged after the server has rejected a merged script. Whatever the reason,
/// such as one denied key, the other callers then lose a round trip only once.
const PAUSE: Duration = Duration::from_secs(10);
/// Dragonfly reads the flags of the readers' scripts only from the first line.
const READER_HEADER: &str = concat!(
    "--!df flags=allow-undeclared-keys\n",
    include_str!("../../../op/fragments/rw_hint.lua"),
);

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

/// Returns the index and source of the script that replaces calls of this kind.
fn source(kind: Merge) -> (usize, Source<'static>) {
    static SCRIPTS: [OnceLock<(String, String)>; SCRIPT_COUNT] =
        [const { OnceLock::new() }; SCRIPT_COUNT];
    let (index, parts): (usize, &[&str]) = match kind {
        Merge::AcquireMutex => (
            0,
            &[
                include_str!("../../../op/fragments/probe_hash.lua"),
                include_str!("../../../op/fragments/hold_count.lua"),
                include_str!("../../../op/fragments/hold.lua"),
                include_str!("../../../op/merged/acquire_mutex.lua"),
            ],
        ),
        Merge::ReleasePlain => (1, &[include_str!("../../../op/merged/release_plain.lua")]),
        Merge::AcquireReaders => (
            2,
            &wrap_script(
                READER_HEADER,
                rw::Read::SCRIPT,
                include_str!("../../../op/merged/acquire_readers.lua"),
            ),
        ),
        Merge::ReleaseReaders => (
            3,
            &wrap_script(
                READER_HEADER,
                rw::Release::SCRIPT,
                include_str!("../../../op/merged/release_readers.lua"),
            ),
        ),
        Merge::HandOff(wire) | Merge::TakeOver(wire) => {
            let (index, format, acquire) = match wire {
                Wire::Redisson => (4, "local is_plain = false\n", mutex::Acquire::SCRIPT),
                Wire::Plain => (5, "local is_plain = true\n", plain::Acquire::SCRIPT),
            };
            (
                index,
                &wrap_script(
                    format,
                    acquire,
                    include_str!("../../../op/merged/hand_off.lua"),
                ),
            )
        }
    };
    let (hash, text) = SCRIPTS[index].get_or_init(|| {
        let text = parts.concat();
        (script::hash(&text), text)
    });
    (index, Source { text, hash })
}

/// Returns the parts of a script whose `body` can call `own` as the function `own_script`.
fn wrap_script(header: &'static str, own: Script, body: &'static str) -> [&'static str; 5] {
    let start = "local function own_script(KEYS, ARGV)\n";
    [header, start, own.text, "end\n", body]
}

/// Returns the name of each script that can be merged, and the text of a merged form.
#[cfg(feature = "test-util")]
pub(crate) fn merged_scripts() -> [(&'static str, &'static str); SCRIPT_COUNT] {
    let kinds = [
        ("mutex_acquire", Merge::AcquireMutex),
        ("plain_release", Merge::ReleasePlain),
        ("rw_read", Merge::AcquireReaders),
        ("rw_release", Merge::ReleaseReaders),
        ("mutex_acquire", Merge::TakeOver(Wire::Redisson)),
        ("plain_acquire", Merge::TakeOver(Wire::Plain)),
    ];
    kinds.map(|(name, kind)| (name, source(kind).1.text))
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
    is_loaded: [bool; SCRIPT_COUNT],
    paused_until: Option<Timestamp>,
    merged: Commands,
}

impl Merger {
    pub(super) fn is_paused(&self, now: Timestamp) -> bool {
        Some(now) < self.paused_until
    }

    /// Returns the commands that replace `calls`, which are `EVALSHA`s.
    pub(super) fn merge(&mut self, kind: Merge, calls: &mut [Words<'_>]) -> &Commands {
        let (index, source) = source(kind);
        self.merged.clear();
        if !std::mem::replace(&mut self.is_loaded[index], true) {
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
        self.is_loaded.fill(false);
        vec![rejection; count]
    }
}
