//! The identity of a hold, which exists before its first request is sent.

use std::num::NonZeroU64;
use std::sync::Arc;

use super::kind::Kind;
use crate::model::{HoldId, LeaseTerm, Name, Timestamp, Ttl};
use crate::store::{HoldFile, InFlight, RequestOptions};

/// Everything that is needed to acquire, renew or release one hold.
#[derive(Clone, Debug)]
pub(super) struct HoldSpec {
    pub(super) kind: Kind,
    pub(super) name: Name,
    pub(super) id: HoldId,
    pub(super) term: LeaseTerm,
    pub(super) fenced: bool,
    pub(super) token_ttl: Option<Ttl>,
    pub(super) size: Option<NonZeroU64>,
    /// The store may have a writer's intent under this ID, which a rollback must remove.
    pub(super) records_intent: bool,
    pub(super) in_flight: Arc<InFlight>,
    /// On the local store, the file that ties the hold to this process.
    pub(super) file: Option<Arc<HoldFile>>,
}

impl HoldSpec {
    pub(super) fn new(kind: Kind, name: &Name, id: HoldId, term: LeaseTerm) -> Self {
        Self {
            kind,
            name: name.clone(),
            id,
            term,
            fenced: false,
            token_ttl: None,
            size: None,
            records_intent: false,
            in_flight: Arc::default(),
            file: None,
        }
    }

    /// Returns the options for a request that belongs to this hold.
    pub(super) fn options(&self, deadline: Timestamp) -> RequestOptions {
        RequestOptions::tracked(&self.in_flight, deadline)
    }

    /// Removes the hold file. If the store still has the hold, it then lasts until its TTL expires.
    pub(super) fn unregister(&self) {
        if let Some(file) = &self.file {
            file.remove();
        }
    }
}
