//! Reads the workers' logs while the workers are still writing them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use super::{Event, EventKind, History};

/// An incremental reader of the logs in one directory.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The number of bytes consumed from each worker's log.
    offsets: BTreeMap<String, u64>,
    /// The events of calls that have not dropped their guard yet, by worker and call.
    pending: BTreeMap<(String, u64), Vec<Event>>,
    completed: Vec<Event>,
    /// The number of holds so far.
    pub(crate) holds: usize,
    /// The workers that have acquired a lock.
    pub(crate) holders: BTreeSet<String>,
}

impl Tail {
    /// Reads the lines that `worker` has appended since the last call.
    pub(crate) fn read(&mut self, dir: &Path, worker: &str) {
        let Ok(mut file) = File::open(dir.join(format!("{worker}.jsonl"))) else {
            // The worker is still starting.
            return;
        };
        let offset = self.offsets.entry(worker.to_owned()).or_default();
        let mut bytes = vec![];
        file.seek(SeekFrom::Start(*offset))
            .and_then(|_| file.read_to_end(&mut bytes))
            .expect("failed to read a log");
        let Some(end) = bytes.iter().rposition(|byte| *byte == b'\n') else {
            return;
        };
        *offset += end as u64 + 1;
        for event in serde_json::Deserializer::from_slice(&bytes[..end]).into_iter() {
            self.record(event.expect("invalid event in a log"));
        }
    }

    fn record(&mut self, event: Event) {
        let call = (event.by.clone(), event.op);
        match event.what {
            EventKind::Acquired { .. } => {
                self.holds += 1;
                self.holders.insert(event.by.clone());
                self.pending.insert(call, vec![event]);
            }
            EventKind::Lost { .. } | EventKind::Effect(_) => {
                self.pending.entry(call).or_default().push(event);
            }
            EventKind::Releasing { .. } => {
                self.completed
                    .extend(self.pending.remove(&call).unwrap_or_default());
                self.completed.push(event);
            }
            _ => {}
        }
    }

    /// Returns the holds that have ended, with their effects. Later events cannot change these, so
    /// an overlap or lost update among them is also in the final history.
    pub(crate) fn completed_holds(&self) -> History {
        History::new(self.completed.clone())
    }
}
