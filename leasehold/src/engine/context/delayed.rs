//! The releases that a later acquire of the same client can overtake.
//!
//! A release can lose its place until its reply arrives: it may wait for a connection or a file
//! lock, or be sent again after an error, a redirect or a missing script.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use tokio::sync::Notify;

use crate::model::Name;
use crate::sync::Mutex;

/// Rises with each release that a client lists.
pub(crate) type ReleaseNumber = u64;

/// The background and RedLock releases that have no reply yet.
#[derive(Debug, Default)]
pub(crate) struct DelayedReleases {
    state: Mutex<State>,
    removed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// By the hash of the name, which is cheaper to compare. A collision only repeats a request.
    releases: BTreeSet<(u64, ReleaseNumber)>,
    hasher: foldhash::quality::RandomState,
    last: ReleaseNumber,
}

impl State {
    fn has_any(&self, name: &Name, last: ReleaseNumber) -> bool {
        if self.releases.is_empty() {
            return false;
        }
        let hash = self.hasher.hash_one(name);
        self.releases
            .range((hash, 0)..=(hash, last))
            .next()
            .is_some()
    }
}

impl DelayedReleases {
    /// Lists a release of `name` until the result is dropped.
    pub(in crate::engine) fn list(self: &Arc<Self>, name: &Name) -> ListedRelease {
        let state = &mut *self.state.lock();
        state.last += 1;
        let entry = (state.hasher.hash_one(name), state.last);
        state.releases.insert(entry);
        ListedRelease {
            all: Arc::clone(self),
            entry,
        }
    }

    /// Returns the number of the client's last release, if any of `names` has a delayed one.
    pub(crate) fn last_if_any<'a>(
        &self,
        mut names: impl Iterator<Item = &'a Name>,
    ) -> Option<ReleaseNumber> {
        let state = self.state.lock();
        names
            .any(|name| state.has_any(name, state.last))
            .then_some(state.last)
    }

    /// Waits for the releases of `names` up to `last`. Later ones do not prolong the wait.
    pub(crate) async fn finished<'a>(
        &self,
        names: impl Iterator<Item = &'a Name>,
        last: ReleaseNumber,
    ) {
        for name in names {
            loop {
                let removed = self.removed.notified();
                if !self.state.lock().has_any(name, last) {
                    break;
                }
                removed.await;
            }
        }
    }
}

/// Removes a release from [`DelayedReleases`] when dropped.
#[derive(Debug)]
pub(in crate::engine) struct ListedRelease {
    all: Arc<DelayedReleases>,
    entry: (u64, ReleaseNumber),
}

impl Drop for ListedRelease {
    fn drop(&mut self) {
        self.all.state.lock().releases.remove(&self.entry);
        self.all.removed.notify_waiters();
    }
}
