//! Decides how much disk space a lock file reserves, and which writes may use it on a full disk.
//!
//! A write needs room for the new record beside the current one. A file therefore has space for two
//! records, each with some *headroom* to grow. While the file cannot be extended, the holder that
//! can delete a value gets half of the headroom, releases get the rest, and new data gets none.

use std::collections::{BTreeMap, BTreeSet};

use super::format::file_len_for;
use crate::model::Name;
use crate::op::Keyspace;
use crate::op::keyspace::Value;

/// The usual unit of allocation. A file of this length uses no more space than a shorter one.
const BLOCK_LEN: usize = 4096;
/// The headroom without key names. With short names, a lock's file fits in one block.
const BASE_HEADROOM: usize = 1024;
/// An acquire adds up to four keys that contain the lock's name, and may use half of the headroom.
const KEY_NAMES_IN_HEADROOM: usize = 8;
/// The hash field that stores the value of a mutex or a leader.
const VALUE_FIELD: &str = "value";

/// Returns `true` if the lock at `key` has a value.
pub(super) fn has_value(state: &Keyspace, key: &str) -> bool {
    let fields = Name::new(key).and_then(|name| state.hash(&name.value_key()));
    fields.is_ok_and(|fields| fields.contains_key(VALUE_FIELD))
}

/// The space that a record needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Space {
    payload_len: usize,
    headroom: usize,
}

impl Space {
    pub(super) fn new(state: &Keyspace, payload_len: usize) -> Self {
        let longest_key = state.names().map(str::len).max().unwrap_or(0);
        Self {
            payload_len,
            headroom: BASE_HEADROOM + KEY_NAMES_IN_HEADROOM * longest_key,
        }
    }

    /// Returns the length to which the file is extended or truncated.
    pub(super) fn preferred_len(self) -> usize {
        file_len_for(self.payload_len + self.headroom).next_multiple_of(BLOCK_LEN)
    }

    /// Returns the file length without which the change from `old` to `new` must be refused.
    pub(super) fn required_len(self, old: Contents, new: Contents) -> usize {
        let headroom = if new.value_len > old.value_len {
            self.headroom
        } else if new.payload_len <= old.payload_len {
            // A file from an older client has no reserve, and must still be able to shrink.
            return 0;
        } else if new.value_holders > old.value_holders {
            self.headroom / 2
        } else if new.entries > old.entries {
            self.headroom
        } else {
            0
        };
        file_len_for(self.payload_len + headroom)
    }

    /// Returns `true` if a file of `file_len` should be truncated. The margin keeps an acquire and
    /// its release from resizing the file each time.
    pub(super) fn is_exceeded_by(self, file_len: usize) -> bool {
        let preferred = self.preferred_len();
        file_len > preferred + preferred / 4 + BLOCK_LEN
    }
}

/// The sizes that tell what a write adds to a record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contents {
    payload_len: usize,
    /// The encoded length of all values.
    value_len: usize,
    /// The number of holders of the locks that have a value.
    value_holders: usize,
    /// The number of holders, waiters and keys without a TTL. Releases and deletes add none: the
    /// keys that make them idempotent have a TTL.
    entries: usize,
}

impl Contents {
    pub(super) fn new(
        state: &Keyspace,
        waiters: &BTreeMap<String, BTreeSet<String>>,
        payload_len: usize,
    ) -> Self {
        let (mut value_len, mut value_holders) = (0, 0);
        let mut entries = waiters.values().map(BTreeSet::len).sum();
        for key in state.names() {
            let is_permanent = state.pttl(key, 0) == -1;
            let holders = state.holds(key).len();
            entries += usize::from(is_permanent) + holders;
            if has_value(state, key) {
                value_holders += holders;
            }
            match state.value(key) {
                Some(Value::Hash(fields)) => {
                    let encoded = fields.get(VALUE_FIELD).map(serde_json::to_vec);
                    value_len += encoded.and_then(Result::ok).map_or(0, |json| json.len());
                }
                Some(Value::List(items)) => entries += items.len(),
                Some(Value::SortedSet(members)) => entries += members.len(),
                Some(Value::String(_)) | None => {}
            }
        }
        Self {
            payload_len,
            value_len,
            value_holders,
            entries,
        }
    }
}
