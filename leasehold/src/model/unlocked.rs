//! How the roster names a hold that must not be restored.

use std::fmt;

use super::{HoldId, Name};

/// The checksum of a lock's name and a hold ID. Redisson uses one ID for all locks of a thread, and the ID of a plain lock
/// can be any text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Unlocked(u32);

impl Unlocked {
    pub(crate) fn new(name: &Name, hold: &HoldId) -> Self {
        let mut checksum = crc32fast::Hasher::new();
        for part in [name.as_str(), " ", hold.as_str()] {
            checksum.update(part.as_bytes());
        }
        Self(checksum.finalize())
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        u32::from_str_radix(text, 16).ok().map(Self)
    }
}

impl fmt::Display for Unlocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}
