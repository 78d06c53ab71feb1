//! Format 1 of a recovery file, as `docs/protocol.md` describes it.
//!
//! The header and each slot are one line: a checksum, a space, and JSON. JSON escapes line breaks,
//! so no lock name can form a line of its own.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::model::millis;
use crate::platform;
use crate::store::clock;

pub(super) const VERSION: u32 = 1;
/// No client reads a longer file.
pub(super) const MAX_FILE_LEN: u64 = 64 << 20;
/// Leaves room for the [`Found`] line.
pub(super) const MAX_SLOTS_END: u64 = MAX_FILE_LEN - 1024;
/// Replaces the checksum of a slot that is no longer in use.
pub(super) const ERASED: &[u8; 8] = b"--------";
/// Lines have this length times a power of two, so that few sizes of free slots accumulate.
const MIN_LINE_LEN: usize = 256;

#[derive(Deserialize, Serialize)]
pub(super) struct Header {
    pub(super) version: u32,
    pub(super) delay_ms: u64,
    pub(super) place: Place,
}

/// When a client first found the file abandoned. Clients that run only briefly can then still
/// outlast the delay and the TTL between them.
#[derive(Deserialize, Serialize)]
pub(super) struct Found {
    unix_ms: u64,
    boot_ms: u64,
}

impl Found {
    pub(super) fn now() -> Self {
        Self {
            unix_ms: millis(clock::unix_time()),
            boot_ms: millis(platform::monotonic_time()),
        }
    }

    /// The wall clock can jump, and a time namespace shifts the other, so the smaller time counts.
    pub(super) fn age(&self) -> Duration {
        let now = Self::now();
        let by_wall_clock = now.unix_ms.saturating_sub(self.unix_ms);
        Duration::from_millis(by_wall_clock.min(now.boot_ms.saturating_sub(self.boot_ms)))
    }
}

/// Distinguishes a file from its copies, which are unlocked while the holder lives.
#[derive(Deserialize, PartialEq, Serialize)]
pub(super) struct Place {
    pub(super) boot_id: String,
    device: u64,
    inode: u64,
    /// A restored backup can get the inode number of its deleted original.
    created_ns: Option<u128>,
}

impl Place {
    pub(super) fn new(boot_id: &str, file: &Metadata) -> Self {
        let created = file.created().ok();
        let created = created.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Self {
            boot_id: boot_id.to_owned(),
            device: file.dev(),
            inode: file.ino(),
            created_ns: created.map(|time| time.as_nanos()),
        }
    }
}

/// Encodes and decodes lines. The default one is for the header.
#[derive(Clone, Default)]
pub(super) struct Codec(crc32fast::Hasher);

impl Codec {
    /// Returns the codec of the slots. Their checksums cover the header too, so a slot is invalid
    /// in any other file.
    pub(super) fn after(header: &[u8]) -> Self {
        let mut codec = Self::default();
        codec.0.update(header);
        codec
    }

    pub(super) fn encode(&self, value: &impl Serialize) -> io::Result<Vec<u8>> {
        let mut line = Vec::with_capacity(MIN_LINE_LEN);
        line.resize(ERASED.len() + 1, b' ');
        serde_json::to_writer(&mut line, value)?;
        let length = (line.len() + 1).next_power_of_two().max(MIN_LINE_LEN);
        line.resize(length - 1, b' ');
        line.push(b'\n');
        let (checksum, rest) = line.split_at_mut(ERASED.len());
        checksum.copy_from_slice(self.checksum(rest).as_bytes());
        Ok(line)
    }

    /// Returns `None` for a line that is erased, incomplete or damaged.
    pub(super) fn decode<T: DeserializeOwned>(&self, line: &[u8]) -> Option<T> {
        let (checksum, rest) = line.split_at_checked(ERASED.len())?;
        if checksum != self.checksum(rest).as_bytes() {
            return None;
        }
        serde_json::from_slice(rest).ok()
    }

    fn checksum(&self, bytes: &[u8]) -> String {
        let mut hasher = self.0.clone();
        hasher.update(bytes);
        format!("{:08x}", hasher.finalize())
    }
}
