//! What a client says of itself, shared by whoever writes it.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::model::Ttl;
use crate::op::record::WriteRecord;
use crate::sync::{Mutex, MutexGuard};

/// The record of this client, as it would be written now. The store writes it with the handshake
/// of every connection, the engine lets it live on.
#[derive(Debug)]
pub(crate) struct SharedClientInfo {
    record: Mutex<Option<WriteRecord>>,
    /// Whether somebody has asked for it, to write it.
    asked: AtomicBool,
}

impl SharedClientInfo {
    pub(crate) fn new(record: WriteRecord) -> Self {
        Self {
            record: Mutex::new(Some(record)),
            asked: AtomicBool::new(false),
        }
    }

    /// The record; none once it was withdrawn.
    pub(crate) fn record(&self) -> Option<WriteRecord> {
        self.asked.store(true, Ordering::Relaxed);
        self.lock().clone()
    }

    /// Whether a store may have it.
    pub(crate) fn may_be_there(&self) -> bool {
        self.asked.load(Ordering::Relaxed)
    }

    /// From now on it is written with this TTL.
    pub(crate) fn lasts(&self, ttl: Ttl) {
        if let Some(record) = &mut *self.lock() {
            record.ttl = ttl;
        }
    }

    /// The store said since when this client is there: that stays, whatever it forgets.
    pub(crate) fn written(&self, since: Option<u64>) {
        if let Some(record) = &mut *self.lock() {
            record.since = record.since.or(since);
        }
    }

    /// From now on it is not written any more. Its last state.
    pub(crate) fn withdraw(&self) -> Option<WriteRecord> {
        self.lock().take()
    }

    fn lock(&self) -> MutexGuard<'_, Option<WriteRecord>> {
        self.record.lock()
    }
}
