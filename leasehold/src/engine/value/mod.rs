//! A mutex with a value that only its holder can write.

mod group;
mod hold;
mod read;
mod shared_reads;
mod single_flight;
mod waiter;
mod write;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::hold::watchdog::Watchdog;
use crate::engine::state::Engine;
use crate::model::Name;
use crate::sync::Mutex;

pub(crate) use hold::ValueHold;
pub(crate) use read::get;
pub(crate) use single_flight::{Flight, ValueCall, Written};
pub(crate) use write::store_as;

/// What a client's concurrent callers for one value share.
pub(crate) struct ValueTables {
    reads: shared_reads::ValueReads,
    waiters: group::ValueWaiters,
    /// The names whose last read has found a value within the size limit. Their next one may use commands that have none.
    within_limit: Mutex<BTreeSet<Name>>,
    watchdog: Arc<Watchdog>,
}

impl ValueTables {
    pub(crate) fn new(engine: &Engine) -> Arc<Self> {
        Arc::new(Self {
            reads: shared_reads::ValueReads::default(),
            waiters: group::ValueWaiters::default(),
            within_limit: Mutex::default(),
            watchdog: Arc::clone(&engine.watchdog),
        })
    }
}
