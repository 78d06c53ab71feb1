//! Reconstructs successful acquires from their events.

use std::collections::BTreeMap;

use super::{EventKind, History, Span};

/// One successful acquire, and everything up to its release.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The process name.
    pub by: String,
    /// The lock name.
    pub lock: String,
    /// The call's ID within its process.
    pub op: u64,
    /// The hold ID, which reentrant acquires share.
    pub hold: String,
    /// The fencing token.
    pub token: Option<u64>,
    /// When the acquire started.
    pub requested_at: u64,
    /// When the acquire returned the guard.
    pub since: u64,
    /// The last lease deadline that the holder recorded.
    pub until: u64,
    /// The maximum number of concurrent holders.
    pub max_holders: u64,
    /// When the holder was notified of the loss.
    pub lost: Option<u64>,
    /// When the guard was released or dropped, or its process was killed.
    pub left: Option<u64>,
    /// When the release was acknowledged.
    pub released: Option<u64>,
    /// The critical sections: whether each watched the lease, and its time span.
    pub works: Vec<(bool, Span)>,
}

impl Entry {
    /// Returns the span in which the holder considered the hold valid: from the acquire until the
    /// release, loss or lease deadline, whichever came first.
    #[must_use]
    pub fn valid_span(&self) -> Span {
        let ends = [Some(self.until), self.lost, self.left];
        let end = ends.into_iter().flatten().min();
        (self.since, end.unwrap_or(self.since))
    }

    fn apply(&mut self, at: u64, what: &EventKind) {
        match what {
            EventKind::Enter { watches } => self.works.push((*watches, (at, u64::MAX))),
            EventKind::Exit => {
                let open = self
                    .works
                    .iter_mut()
                    .rev()
                    .find(|(_, work)| work.1 == u64::MAX);
                if let Some((_, work)) = open {
                    work.1 = at;
                }
            }
            EventKind::Lost { .. } => self.lost = self.lost.or(Some(at)),
            EventKind::Releasing { until } => (self.until, self.left) = (*until, Some(at)),
            EventKind::Released { error: None } => self.released = Some(at),
            _ => {}
        }
    }
}

impl History {
    /// Returns all successful acquires, in order of completion.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        let mut requested_at = BTreeMap::new();
        let mut indices = BTreeMap::new();
        let mut entries: Vec<Entry> = vec![];
        for event in &self.events {
            let call = (event.by.as_str(), event.op);
            match &event.what {
                EventKind::Acquiring { .. } => {
                    requested_at.insert(call, event.at);
                }
                EventKind::Acquired {
                    hold,
                    token,
                    until,
                    max_holders,
                } => {
                    indices.insert(call, entries.len());
                    entries.push(Entry {
                        by: event.by.clone(),
                        lock: event.lock.clone(),
                        op: event.op,
                        hold: hold.clone(),
                        token: *token,
                        requested_at: requested_at.get(&call).copied().unwrap_or(event.at),
                        since: event.at,
                        until: *until,
                        max_holders: *max_holders,
                        lost: None,
                        left: None,
                        released: None,
                        works: vec![],
                    });
                }
                what => {
                    if let Some(&index) = indices.get(&call) {
                        entries[index].apply(event.at, what);
                    }
                }
            }
        }
        let killed = self.killed();
        for entry in &mut entries {
            entry.left = entry
                .left
                .or_else(|| killed.get(entry.by.as_str()).copied());
        }
        entries
    }
}
