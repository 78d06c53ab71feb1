//! The client record, shared between the store and the engine.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::model::Ttl;
use crate::op::Operation;
use crate::op::record::WriteRecord;
use crate::sync::Mutex;

/// The record that tells operators who this client is. The store writes it in the handshake of
/// every connection, and the engine refreshes it.
#[derive(Debug)]
pub(crate) struct SharedClientInfo {
    record: Mutex<Option<WriteRecord>>,
    was_requested: AtomicBool,
}

impl SharedClientInfo {
    pub(crate) fn new(record: WriteRecord) -> Self {
        Self {
            record: Mutex::new(Some(record)),
            was_requested: AtomicBool::new(false),
        }
    }

    /// Creates the value for connections whose handshake writes no record.
    pub(crate) fn none() -> Self {
        Self {
            record: Mutex::new(None),
            was_requested: AtomicBool::new(false),
        }
    }

    /// Returns the request that writes the record, or `None` after [`withdraw`](Self::withdraw).
    pub(crate) fn record(&self) -> Option<WriteRecord> {
        self.was_requested.store(true, Ordering::Relaxed);
        self.record.lock().clone()
    }

    pub(crate) fn key(&self) -> Option<String> {
        let record = self.record.lock();
        record.as_ref().map(|record| record.keys()[0].to_owned())
    }

    /// Returns `true` if the store may have the record.
    pub(crate) fn may_be_stored(&self) -> bool {
        self.was_requested.load(Ordering::Relaxed)
    }

    /// Sets the TTL of later writes.
    pub(crate) fn set_ttl(&self, ttl: Ttl) {
        if let Some(record) = &mut *self.record.lock() {
            record.ttl = ttl;
        }
    }

    /// Keeps the start time that the first write returned, so that it survives a server restart.
    pub(crate) fn written(&self, since: Option<u64>) {
        if let Some(record) = &mut *self.record.lock() {
            record.since = record.since.or(since);
        }
    }

    /// Stops further writes, and returns the last state of the record.
    pub(crate) fn withdraw(&self) -> Option<WriteRecord> {
        self.record.lock().take()
    }
}
