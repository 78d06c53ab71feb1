//! Lets a client's concurrent readers of a value share one request, because it can be large.
//!
//! A caller never gets the reply to a request that was sent before its call. A task sends the
//! requests, so no caller depends on another one being polled.

use std::collections::HashMap;

use tokio::sync::oneshot;

use crate::error::Result;
use crate::model::{Name, Timestamp};
use crate::op::value::{Current, ReadMode};
use crate::sync::Mutex;

/// A caller's deadline, and where it expects the reply.
pub(super) type Reader = (Timestamp, oneshot::Sender<Result<Current>>);

/// The callers that wait for the next request. An entry exists while its task runs.
#[derive(Default)]
pub(super) struct ValueReads(Mutex<HashMap<(Name, ReadMode), Vec<Reader>>>);

impl ValueReads {
    /// Returns `true` if the caller must start the task.
    pub(super) fn join(&self, key: &(Name, ReadMode), reader: Reader) -> bool {
        let mut all = self.0.lock();
        let is_first = !all.contains_key(key);
        all.entry(key.clone()).or_default().push(reader);
        is_first
    }

    /// Takes the waiting callers. If there are none, the task must end.
    pub(super) fn take(&self, key: &(Name, ReadMode)) -> Vec<Reader> {
        let mut all = self.0.lock();
        let mut readers = all.get_mut(key).map(std::mem::take).unwrap_or_default();
        readers.retain(|(_, reply)| !reply.is_closed());
        if readers.is_empty() {
            all.remove(key);
        }
        readers
    }
}
