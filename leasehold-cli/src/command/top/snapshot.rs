//! The locks that the scans have found, and how current they are.

use std::collections::BTreeMap;
use std::rc::Rc;

use leasehold::Status;
use tokio::time::Instant;

use super::column::Column;
use super::lock::Lock;
use super::purpose::Purpose;
use super::width::width;

/// Limits memory even if the locks have long names or many holders.
const MAX_BYTES: usize = 128_000_000;
const MAX_OVERFLOW_BYTES: usize = MAX_BYTES / 4;

#[derive(Default)]
pub(super) struct Snapshot {
    /// Each lock by name, with the number of the last scan that found it.
    locks: BTreeMap<String, (Rc<Lock>, u64)>,
    limit: usize,
    /// The locks that did not fit. They replace those that the current scan does not find again.
    overflow: BTreeMap<String, Lock>,
    overflow_bytes: usize,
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

    pub(super) fn add_page(
        &mut self,
        locks: Vec<(Status, Purpose)>,
        keys_scanned: u64,
        read_at: Instant,
    ) {
        for (status, purpose) in locks {
            self.insert(status, purpose, read_at);
        }
        self.has_page = true;
        self.keys_scanned = keys_scanned;
        self.error = None;
    }

    /// Removes the locks that the scan did not find.
    pub(super) fn finish_scan(&mut self, started: Instant) {
        self.locks.retain(|_, (_, scan)| *scan == self.scan);
        self.bytes = self.locks().map(|lock| lock.size()).sum();
        self.overflow_bytes = 0;
        for lock in std::mem::take(&mut self.overflow).into_values() {
            self.list(lock);
        }
        self.scan += 1;
        self.changed = true;
        self.has_page = true;
        self.as_of = Some(started);
        self.error = None;
    }

    pub(super) fn insert(&mut self, status: Status, purpose: Purpose, read_at: Instant) {
        self.remove(&status.name);
        let lock = Lock::new(status, purpose, read_at);
        let has_room = self.overflow.len() < self.limit && self.overflow_bytes < MAX_OVERFLOW_BYTES;
        // The first scan has nothing to replace.
        if self.is_full(&lock) && self.scan > 0 && has_room {
            self.overflow_bytes += lock.size();
            self.overflow.insert(lock.status.name.clone(), lock);
        } else {
            self.list(lock);
        }
    }

    fn list(&mut self, lock: Lock) {
        if self.is_full(&lock) {
            self.truncated_in = Some(self.scan);
            return;
        }
        for (widest, column) in self.widths.iter_mut().zip(Column::ALL) {
            *widest = width(&column.text(&lock)).max(*widest);
        }
        self.bytes += lock.size();
        let name = lock.status.name.clone();
        self.locks.insert(name, (Rc::new(lock), self.scan));
    }

    fn is_full(&self, new: &Lock) -> bool {
        self.len() >= self.limit || self.bytes + new.size() > MAX_BYTES
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.overflow.remove(name);
        if let Some((lock, _)) = self.locks.remove(name) {
            self.bytes -= lock.size();
        }
        self.changed = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn find(snapshot: &mut Snapshot, name: &str) {
        let mutex = leasehold::Client::memory().mutex(name);
        let _guard = mutex.lock().await.unwrap();
        let status = mutex.status().await.unwrap().unwrap();
        snapshot.add_page(vec![(status, Purpose::Lock)], 1, Instant::now());
    }

    #[tokio::test]
    async fn a_full_list_keeps_its_rows_while_a_lock_is_replaced() {
        let mut snapshot = Snapshot::new(3);
        for (scan, names) in ["a b old", "new a b"].into_iter().enumerate() {
            for name in names.split(' ') {
                find(&mut snapshot, name).await;
                assert!(scan == 0 || snapshot.len() == 3, "{name}");
            }
            snapshot.finish_scan(Instant::now());
            assert!(names.split(' ').all(|name| snapshot.get(name).is_some()));
            assert!(!snapshot.is_truncated());
        }
        for name in ["extra", "a", "b", "new"] {
            find(&mut snapshot, name).await;
        }
        snapshot.finish_scan(Instant::now());
        assert!(snapshot.is_truncated() && snapshot.len() == 3);
    }
}
