//! Merges adjacent script calls into one, which saves the server the cost of starting each script.
//!
//! A merged script takes the keys of the calls that it replaces, and then their arguments. It only
//! handles the common case. The caller of an entry that it skips sends its own script.

use std::sync::LazyLock;
use std::time::Duration;

use crate::model::Timestamp;
use crate::op::{Merge, Raw};
use crate::store::Clock;
use crate::store::redis::resp::{Commands, Value, Words};
use crate::store::redis::script::{self, Source};

/// By [`Merge`].
const SCRIPTS: [&str; 2] = [
    concat!(
        include_str!("../../../../op/fragments/probe_hash.lua"),
        include_str!("../../../../op/fragments/hold_count.lua"),
        include_str!("../../../../op/fragments/hold.lua"),
        include_str!("acquire_mutex.lua")
    ),
    include_str!("release_plain.lua"),
];
static HASHES: LazyLock<[String; 2]> = LazyLock::new(|| SCRIPTS.map(script::hash));

/// How long nothing is merged after the server has rejected a merged script. Whatever the reason,
/// such as one denied key, the other callers then lose a round trip only once.
const PAUSE: Duration = Duration::from_secs(10);

/// Equal for the requests that can be merged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct MergeKey {
    pub(crate) script: Merge,
    pub(crate) slot: u16,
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
    is_loaded: [bool; 2],
    paused_until: Option<Timestamp>,
    merged: Commands,
}

impl Merger {
    pub(super) fn is_paused(&self, now: Timestamp) -> bool {
        Some(now) < self.paused_until
    }

    /// Returns the commands that replace `calls`, which are `EVALSHA`s with one key each.
    pub(super) fn merge(&mut self, script: Merge, calls: &mut [Words<'_>]) -> &Commands {
        const KEY: usize = 3;
        let index = script as usize;
        let (text, hash) = (SCRIPTS[index], &HASHES[index]);
        self.merged.clear();
        if !std::mem::replace(&mut self.is_loaded[index], true) {
            self.merged.append(&Source { text, hash }.load());
        }
        self.merged.cmd(&["EVALSHA", hash]).number(calls.len());
        for words in &mut *calls {
            self.merged.arg(words.nth(KEY).unwrap_or_default());
        }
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
