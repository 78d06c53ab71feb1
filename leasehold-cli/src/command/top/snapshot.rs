//! The locks that the scans have found, and how current they are.

use std::collections::BTreeMap;
use std::rc::Rc;

use leasehold::Status;
use ratatui::text::Span;
use tokio::time::Instant;

use super::column::Column;
use super::lock::Lock;

/// Limits memory even if the locks have long names or many holders.
const MAX_BYTES: usize = 128_000_000;

#[derive(Default)]
pub(super) struct Snapshot {
    /// Each lock by name, with the number of the last scan that found it.
    locks: BTreeMap<String, (Rc<Lock>, u64)>,
    limit: usize,
    /// Whether `locks` may contain some that the current scan has not found yet.
    has_unconfirmed: bool,
    bytes: usize,
    /// The number of the current scan.
    scan: u64,
    /// The number of the last scan that omitted a lock.
    truncated_in: Option<u64>,
    /// Whether `locks` has changed since the table was built.
    pub(super) changed: bool,
    /// The widest text so far in each column. It never shrinks, so that columns stay in place.
    pub(super) widths: [usize; Column::ALL.len()],
    /// Whether any page has been read.
    pub(super) has_page: bool,
    /// The number of keys that the current scan has covered.
    pub(super) keys_scanned: u64,
    /// When the last complete scan started. No lock was read before this.
    pub(super) as_of: Option<Instant>,
    /// The error of the last request, if it failed.
    pub(super) error: Option<String>,
}

impl Snapshot {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }

    pub(super) fn len(&self) -> usize {
        self.locks.len()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Rc<Lock>> {
        self.locks.get(name).map(|(lock, _)| lock)
    }

    /// Returns the locks in the order of their names.
    pub(super) fn locks(&self) -> impl Iterator<Item = &Rc<Lock>> {
        self.locks.values().map(|(lock, _)| lock)
    }

    /// Returns `true` if the current scan or the one before it omitted a lock.
    pub(super) fn is_truncated(&self) -> bool {
        self.truncated_in.is_some_and(|scan| scan + 1 >= self.scan)
    }

    pub(super) fn add_page(&mut self, locks: Vec<Status>, keys_scanned: u64, read_at: Instant) {
        for status in locks {
            self.insert(status, read_at);
        }
        self.has_page = true;
        self.keys_scanned = keys_scanned;
        self.error = None;
    }

    /// Removes the locks that the scan did not find.
    pub(super) fn finish_scan(&mut self, started: Instant) {
        self.drop_unconfirmed();
        self.has_unconfirmed = true;
        self.scan += 1;
        self.changed = true;
        self.has_page = true;
        self.as_of = Some(started);
        self.error = None;
    }

    pub(super) fn insert(&mut self, status: Status, read_at: Instant) {
        self.remove(&status.name);
        let lock = Lock::new(status, read_at);
        if self.is_full(&lock) && std::mem::take(&mut self.has_unconfirmed) {
            // Locks of the previous scan, which may be gone, must not displace those of this one.
            self.drop_unconfirmed();
        }
        if self.is_full(&lock) {
            self.truncated_in = Some(self.scan);
            return;
        }
        for (width, column) in self.widths.iter_mut().zip(Column::ALL) {
            *width = Span::raw(column.text(&lock)).width().max(*width);
        }
        self.bytes += lock.size();
        let name = lock.status.name.clone();
        self.locks.insert(name, (Rc::new(lock), self.scan));
    }

    fn is_full(&self, new: &Lock) -> bool {
        self.len() >= self.limit || self.bytes + new.size() > MAX_BYTES
    }

    fn drop_unconfirmed(&mut self) {
        self.locks.retain(|_, (_, scan)| *scan == self.scan);
        self.bytes = self.locks().map(|lock| lock.size()).sum();
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some((lock, _)) = self.locks.remove(name) {
            self.bytes -= lock.size();
        }
        self.changed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn released_locks_do_not_count_toward_the_limit() {
        let (client, mut snapshot) = (leasehold::Client::memory(), Snapshot::new(1));
        for name in ["old", "new"] {
            let _guard = client.mutex(name).lock().await.unwrap();
            snapshot.add_page(client.list(name).await.unwrap(), 1, Instant::now());
            snapshot.finish_scan(Instant::now());
            assert!(snapshot.get(name).is_some() && !snapshot.is_truncated());
        }
    }
}
