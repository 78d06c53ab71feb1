//! Searches the directory for abandoned files, and runs one task for each.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use tokio::sync::watch;

use super::listing;
use super::release::release;
use crate::engine::context::shared::Shared;
use crate::engine::context::sync_future::SyncFuture;
use crate::engine::spec::hold::HoldSpec;
use crate::error::{Error, Result};
use crate::model::{AbandonedFile, Backoff, Name};
use crate::store::recovery::{Entry, RecoveryDir, RecoveryFile};
use crate::sync::Mutex;
use crate::telemetry::log;

/// The time between two passes.
const INTERVAL: Duration = Duration::from_millis(200);
/// How many releases of one file are in flight, so that the client's own calls are not held up.
const MAX_IN_FLIGHT: usize = 128;
/// The pause before the failed releases are sent again.
const BACKOFF: Backoff = Backoff::exponential(Duration::from_millis(50), Duration::from_secs(1), 2);

/// A client's part in crash recovery.
pub(crate) struct Recovery {
    /// `None` if the disk had no room for it.
    own: Option<Arc<RecoveryFile>>,
    passes: Arc<Passes>,
}

/// The state of the tasks, which must not keep the client's own file open.
struct Passes {
    shared: Arc<Shared>,
    dir: RecoveryDir,
    in_progress: Mutex<HashMap<PathBuf, FileRecovery>>,
    recovered: AtomicU64,
}

/// The recovery of one file.
struct FileRecovery {
    delay: Duration,
    names: HashSet<String>,
    /// Sends each error that callers must see. It is dropped when the recovery has ended.
    failures: watch::Sender<Result<()>>,
}

impl Recovery {
    /// Starts to make passes on the client's runtime, until the client is closed.
    pub(in crate::engine) fn start(
        shared: &Arc<Shared>,
        (dir, own): (RecoveryDir, Option<RecoveryFile>),
    ) -> Self {
        let this = Self {
            own: own.map(Arc::new),
            passes: Arc::new(Passes {
                shared: Arc::clone(shared),
                dir,
                in_progress: Mutex::default(),
                recovered: AtomicU64::new(0),
            }),
        };
        let own = this.own.as_ref().map(Arc::downgrade).unwrap_or_default();
        this.passes.spawn(|passes| async move {
            loop {
                if let Err(error) = passes.begin(Duration::ZERO) {
                    passes.warn(&error);
                }
                if let Some(own) = own.upgrade() {
                    own.warn_if_removed();
                }
                passes.shared.clock.sleep(INTERVAL).await;
            }
        });
        this
    }

    /// Lists a hold before its first request, unless it is meant to outlast this process.
    pub(in crate::engine) fn list(&self, spec: &HoldSpec) -> Option<Arc<Entry>> {
        let entry = self.own.as_ref()?.list(&listing::describe(spec)?)?;
        Some(Arc::new(entry))
    }

    /// Returns a descriptor that keeps the client's file locked.
    pub(crate) fn file(&self) -> Result<Option<File>> {
        let file = self.own.as_ref().map(|own| own.duplicate()).transpose();
        file.map_err(|error| {
            Error::unavailable(format!(
                "cannot duplicate the recovery file's descriptor: {error}"
            ))
        })
    }

    /// Makes a pass, and waits until each file is recovered or has a failure. Returns how many
    /// locks the client has ever recovered.
    pub(crate) fn pass(&self) -> SyncFuture<'_, Result<u64>> {
        Box::pin(async move {
            self.passes.finish(Duration::MAX).await?;
            Ok(self.passes.recovered.load(Ordering::Relaxed))
        })
    }

    /// Makes a pass, and returns `true` if a file that lists `name` is not recovered yet.
    pub(crate) fn is_pending(&self, name: &Name) -> bool {
        // The periodic pass reports an error.
        let _ = self.passes.begin(Duration::ZERO);
        let files = self.passes.in_progress.lock();
        files
            .values()
            .any(|file| file.names.contains(name.as_str()))
    }

    /// Makes a pass, and waits only for what can be done within `limit`. The tasks report errors.
    pub(crate) async fn pass_within(&self, limit: Duration) {
        let clock = self.passes.shared.clock;
        let pass = self.passes.finish(limit);
        clock.timeout_at(clock.now().after(limit), pass).await;
    }
}

impl Passes {
    fn spawn<F>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let shared = Arc::clone(&self.shared);
        let task = task(Arc::clone(self));
        self.shared.reaper.spawn(async move {
            tokio::select! {
                biased;
                _ = shared.shutdown.triggered() => {}
                () = task => {}
            }
        });
    }

    /// Starts to recover each file that is newly abandoned. Returns the failures of all files whose
    /// delay is shorter than `limit`.
    fn begin(self: &Arc<Self>, limit: Duration) -> Result<Vec<watch::Receiver<Result<()>>>> {
        let mut in_progress = self.in_progress.lock();
        for path in self.dir.files()? {
            if !in_progress.contains_key(&path)
                && let Some(file) = self.dir.read_if_abandoned(&path)
            {
                let delay = file.remaining_delay();
                let failures = watch::Sender::new(Ok(()));
                let names = file
                    .holds
                    .iter()
                    .map(|hold| hold.name.to_string())
                    .collect();
                in_progress.insert(
                    path.clone(),
                    FileRecovery {
                        delay,
                        names,
                        failures,
                    },
                );
                self.spawn(|this| async move {
                    this.recover(&path, file).await;
                    let _ = fs::remove_file(&path);
                    this.in_progress.lock().remove(&path);
                });
            }
        }
        let awaited = in_progress.values().filter(|file| file.delay < limit);
        Ok(awaited.map(|file| file.failures.subscribe()).collect())
    }

    async fn finish(self: &Arc<Self>, limit: Duration) -> Result<()> {
        let pass = pin!(async {
            let mut result = Ok(());
            for mut failures in self.begin(limit)? {
                if failures.changed().await.is_ok() {
                    result = failures.borrow().clone();
                }
            }
            result
        });
        self.shared.shutdown.watch().while_open(pass).await
    }

    /// Waits for the delay, and then releases the holds until all are gone or have expired.
    async fn recover(&self, path: &Path, file: AbandonedFile) {
        let clock = self.shared.clock;
        let mut holds = Vec::from_iter(file.holds.iter().filter_map(listing::parse));
        let ttl = holds.iter().map(|hold| hold.term.ttl().as_duration()).max();
        let Some(ttl) = ttl.filter(|&ttl| ttl > file.delay) else {
            return;
        };
        let expiry = clock.now().after(ttl.saturating_sub(file.age));
        clock.sleep(file.remaining_delay()).await;
        // The first client to finish removes the file.
        let is_needed = || clock.is_before(expiry) && path.exists();
        let call_deadline = self.shared.call_deadline();
        for attempt in 0.. {
            let Err(error) = self.release_all(&mut holds, is_needed).await else {
                return;
            };
            // Like any call, a pass outlasts a short outage.
            if !error.is_retryable() || !clock.is_before(call_deadline) {
                self.warn(&error);
                if let Some(progress) = self.in_progress.lock().get(path) {
                    let _ = progress.failures.send(Err(error));
                }
            }
            clock.sleep(BACKOFF.delay(attempt)).await;
        }
    }

    /// Makes one attempt for each hold. Keeps those that fail, and returns one of their errors.
    async fn release_all(
        &self,
        holds: &mut Vec<HoldSpec>,
        is_needed: impl Fn() -> bool,
    ) -> Result<()> {
        let unsent = std::mem::take(holds)
            .into_iter()
            .take_while(|_| is_needed());
        let releases = unsent.map(|hold| async { (release(&self.shared, &hold).await, hold) });
        let mut releases = stream::iter(releases).buffer_unordered(MAX_IN_FLIGHT);
        let mut result = Ok(());
        while let Some((released, hold)) = releases.next().await {
            match released {
                Ok(true) => {
                    self.recovered.fetch_add(1, Ordering::Relaxed);
                    self.shared.telemetry.recovered(&hold.name, &hold.id);
                }
                Ok(false) => {}
                Err(error) => {
                    holds.push(hold);
                    result = Err(error);
                }
            }
        }
        result
    }

    fn warn(&self, error: &Error) {
        if self.shared.repeats.is_first("recovery_failed") {
            log!(
                warn,
                recovery_failed,
                "cannot recover the locks of a dead process; retrying until they expire",
                error
            );
        }
    }
}
