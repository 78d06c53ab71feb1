//! The outages of a MultiLock's stores, which continue from one round to the next.

use super::acquisition::MultiAcquisition;
use super::member::address_of;
use crate::engine::spec::request::WaitLimit;
use crate::model::Timestamp;

/// A request of a round that has failed for a transient reason.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    /// The index of its step.
    pub(super) step: usize,
    /// The start of the outage: when a non-waiting acquire was sent, or when a waiting one failed.
    pub(super) since: Timestamp,
}

impl MultiAcquisition {
    pub(super) fn on_failure(&mut self, step: usize, since: Timestamp) {
        let client = address_of(&self.steps[step].engine);
        let outage = Outage { step, since };
        let ends_later = |known: &Outage| self.end_of(*known) > self.end_of(outage);
        if self.outages.get(&client).is_none_or(ends_later) {
            self.outages.insert(client, outage);
        }
    }

    /// Returns when `outage` ends the call.
    pub(super) fn end_of(&self, outage: Outage) -> Timestamp {
        let step = &self.steps[outage.step];
        match step.limit {
            WaitLimit::NoWait { .. } => outage.since.after(step.engine.shared.call_timeout),
            limit => self.stopped_time().deadline(outage.since, limit.outage()),
        }
    }

    /// Returns the outage that ends the call first. None does if the call has a timeout.
    pub(super) fn first_outage(&self) -> Option<Outage> {
        let outages = self.outages.values().copied();
        let first = outages.min_by_key(|outage| (self.end_of(*outage), outage.step));
        first.filter(|_| !matches!(self.budget.limit, WaitLimit::Timeout(_)))
    }
}
