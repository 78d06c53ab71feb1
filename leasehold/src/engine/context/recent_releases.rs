//! The latest releases of a client, which a promoted replica may lack.

use std::collections::VecDeque;
use std::sync::OnceLock;

use crate::engine::spec::hold::HoldSpec;
use crate::model::Timestamp;
use crate::store::Clock;
use crate::sync::Mutex;

/// Limits the memory, and the requests after a failover.
const MAX_RELEASES: usize = 1024;

/// Each release with the time at which its key would have expired. The list exists once the client has seen a replica.
#[derive(Default)]
pub(in crate::engine) struct RecentReleases(OnceLock<Mutex<VecDeque<(HoldSpec, Timestamp)>>>);

impl RecentReleases {
    pub(in crate::engine) fn start_recording(&self) {
        self.0.get_or_init(Mutex::default);
    }

    /// Records a release that the store has confirmed.
    pub(in crate::engine) fn record(&self, spec: &HoldSpec, clock: Clock) {
        let Some(list) = self.0.get() else { return };
        let ttl = spec.initial_ttl();
        if spec.lease(ttl, false).is_none() {
            return;
        }
        // A commit may be lost with its release, so the next holder must find the value abandoned.
        let spec = HoldSpec {
            value: None,
            file: None,
            entry: None,
            ..spec.clone()
        };
        let (mut list, now) = (list.lock(), clock.now());
        if list.len() == MAX_RELEASES {
            list.pop_front();
        }
        list.push_back((spec, now.after(ttl.as_duration())));
    }

    pub(in crate::engine) fn unexpired(&self, now: Timestamp) -> Vec<HoldSpec> {
        let Some(list) = self.0.get() else {
            return vec![];
        };
        let list = list.lock();
        let releases = list.iter().filter(|(_, end)| now < *end);
        releases.map(|(spec, _)| spec.clone()).collect()
    }
}
