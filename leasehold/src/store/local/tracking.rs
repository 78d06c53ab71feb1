//! Reports when a tracked key loses a hold, as `CLIENT TRACKING` does on a server.
//!
//! A file can be deleted without a notification, so a task polls the files' metadata, and reads
//! those that have changed.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Bound;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::task::AbortHandle;

use super::file::Record;
use crate::model::HoldId;
use crate::op::Keyspace;
use crate::store::{Clock, Event, EventHandler};
use crate::sync::Mutex;

const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// The maximum number of files per poll. With more files, each is polled less often.
const MAX_FILES_PER_POLL: usize = 200;

pub(super) struct Tracker {
    boot_id: String,
    events: Arc<dyn EventHandler>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    files: BTreeMap<PathBuf, TrackedFile>,
    /// The latest file that `track` has read, so that concurrent requests share one read.
    last_read: Option<(Version, Keyspace)>,
    /// The last file of the previous poll.
    cursor: PathBuf,
    /// The polling task, which runs while any file is tracked.
    task: Option<AbortHandle>,
}

#[derive(Default)]
struct TrackedFile {
    /// The version that was last read.
    version: Option<Version>,
    /// The holds that each tracked key had then.
    holds: HashMap<String, HashSet<HoldId>>,
}

/// A file's inode, length and modification time.
type Version = (u64, u64, i64, i64);

fn version(path: &Path) -> Option<Version> {
    let file = path.metadata().ok()?;
    Some((file.ino(), file.len(), file.mtime(), file.mtime_nsec()))
}

impl Tracker {
    pub(super) fn new(boot_id: &str, events: Arc<dyn EventHandler>) -> Arc<Self> {
        Arc::new(Self {
            boot_id: boot_id.to_owned(),
            events,
            state: Mutex::default(),
        })
    }

    /// Tracks the holds of `keys` in the file at `path`. Polls on the caller's runtime.
    pub(super) fn track(self: &Arc<Self>, path: PathBuf, keys: &[&str]) {
        let mut state = self.state.lock();
        let State {
            files, last_read, ..
        } = &mut *state;
        let version = version(&path);
        if last_read.as_ref().map(|(version, _)| *version) != version {
            *last_read = version.zip(self.read(&path));
        }
        let file = files.entry(path).or_default();
        file.version = None;
        for &key in keys {
            // If the file was being written, the next poll finds the holds.
            let holds = last_read
                .iter()
                .flat_map(|(_, keyspace)| keyspace.holds(key));
            file.holds.entry(key.to_owned()).or_default().extend(holds);
        }
        if state.task.as_ref().is_none_or(AbortHandle::is_finished) {
            state.task = Some(tokio::spawn(run(Arc::downgrade(self)).boxed()).abort_handle());
        }
    }

    /// Polls the next files. Returns `false` if none is tracked any more.
    fn poll(&self) -> bool {
        let mut state = self.state.lock();
        state.last_read = None;
        let State { files, cursor, .. } = &mut *state;
        let later = files.range::<Path, _>((Bound::Excluded(&**cursor), Bound::Unbounded));
        let paths = later.map(|(path, _)| path).chain(files.keys());
        let count = MAX_FILES_PER_POLL.min(files.len());
        let paths: Vec<_> = paths.take(count).cloned().collect();
        for path in paths {
            if let Some(file) = files.get_mut(&path) {
                self.poll_file(&path, file);
                if file.holds.is_empty() {
                    files.remove(&path);
                }
            }
            *cursor = path;
        }
        if files.is_empty() {
            state.task = None;
        }
        state.task.is_some()
    }

    fn poll_file(&self, path: &Path, file: &mut TrackedFile) {
        let version = version(path);
        if version.is_some() && version == file.version {
            return;
        }
        let Some(keyspace) = self.read(path) else {
            return;
        };
        file.version = version;
        file.holds.retain(|key, known| {
            let current: HashSet<_> = keyspace.holds(key).into_iter().collect();
            let is_intact = !current.is_empty() && known.is_subset(&current);
            *known = current;
            if !is_intact {
                self.events.on_event(Event::Invalidated(key));
            }
            is_intact
        });
    }

    /// Returns `None` if the file cannot be read now. A missing file has no keys.
    fn read(&self, path: &Path) -> Option<Keyspace> {
        let record = Record::peek(path, &self.boot_id).ok()?;
        Some(record.unwrap_or_default().state)
    }
}

async fn run(tracker: Weak<Tracker>) {
    loop {
        let next_poll = Clock::Boot.now().after(POLL_INTERVAL);
        Clock::Boot.sleep_until(next_poll).await;
        if !tracker.upgrade().is_some_and(|tracker| tracker.poll()) {
            return;
        }
    }
}
