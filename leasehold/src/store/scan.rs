//! The types that describe a scan of a store's keys.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The approximate number of keys or files that a store visits for one page.
pub(crate) const PAGE_SIZE: usize = 1000;

/// What a scan looks for. A store may return other keys too.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sought {
    Locks,
    /// Those, and the strings that may be plain locks.
    LocksAndStrings,
    /// The claims and run records of jobs.
    Jobs,
}

/// The position of a scan.
#[derive(Debug)]
pub(crate) enum Cursor {
    Start,
    /// The lock files of the local store at the start, and how many of them have been read.
    Files(Arc<[PathBuf]>, usize),
    Masters(Masters),
}

/// The position of a scan on Redis.
#[derive(Debug)]
pub(crate) enum Masters {
    /// The `SCAN` cursors of each master that the scan has reached, by connection ID.
    At(HashMap<u64, MasterCursors>),
    /// Reconnects have restarted the scan too often.
    Abandoned,
}

/// The cursors for hashes, sorted sets and strings. Each is `None` if its scan is complete or not needed.
pub(crate) type MasterCursors = [Option<String>; 3];

/// The result of one step of a scan.
#[derive(Debug)]
pub(crate) struct KeyPage {
    /// The names that may be locks. Some may not match the pattern.
    pub(crate) names: Vec<String>,
    /// An estimate of the number of keys visited.
    pub(crate) scanned: usize,
    /// `None` if the scan is complete.
    pub(crate) next: Option<Cursor>,
}

impl KeyPage {
    /// Creates the page of a scan that needs only one.
    pub(super) fn only(names: Vec<String>) -> Self {
        Self {
            scanned: names.len(),
            names,
            next: None,
        }
    }
}
