//! Tells the helper processes the hold IDs of a RedLock, which keeps acquiring servers after they have started.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::atomic::Ordering::SeqCst;

use leasehold::HoldId;

use crate::locking::locks::AnyGuard;
use crate::platform::platform;
use crate::platform::sys::SharedMemory;
use crate::supervise::Descriptor;

/// Room for the hold IDs of nine servers.
const LEN: usize = 9 * 64;

/// The current IDs, as text in shared memory.
#[derive(Debug)]
pub(super) struct RedLockIds {
    file: File,
    memory: SharedMemory<LEN>,
}

impl RedLockIds {
    pub(super) fn new() -> io::Result<Self> {
        Self::in_file(platform().memory_file()?)
    }

    /// Lets the next program that this process starts [resume](Self::resume) publishing.
    pub(super) fn pass(&self) -> io::Result<Descriptor> {
        Descriptor::pass(&self.file)
    }

    pub(super) fn resume(passed: Descriptor) -> io::Result<Self> {
        Self::in_file(passed.take()?)
    }

    fn in_file(file: File) -> io::Result<Self> {
        let memory = SharedMemory::in_file(&file)?;
        Ok(Self { file, memory })
    }

    /// Replaces the ID of each server on which `guard` has a hold. The others keep theirs, which a keeper may have
    /// yet to adopt. An interrupted call leaves fragments, which name no hold.
    pub(super) fn publish(&self, guard: &AnyGuard) {
        let earlier = self.read();
        let current = Vec::from_iter(guard.holds().into_iter().map(|(hold, _)| hold));
        // Each server has its own client.
        let mut by_client = BTreeMap::new();
        for id in earlier.iter().chain(&current).map(HoldId::as_str) {
            by_client.insert(id.split(':').next(), id);
        }
        let text = format!("{:LEN$}", Vec::from_iter(by_client.into_values()).join(" "));
        for (cell, byte) in self.memory.iter().zip(text.bytes()) {
            cell.store(byte.into(), SeqCst);
        }
    }

    pub(super) fn read(&self) -> Vec<HoldId> {
        let bytes = self
            .memory
            .iter()
            .map(|cell| cell.load(SeqCst).to_le_bytes()[0]);
        let text = String::from_iter(bytes.map(char::from));
        text.split_whitespace().flat_map(str::parse).collect()
    }
}
