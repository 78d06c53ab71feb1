//! What a client's background tasks share with its calls.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use super::exit::{Awaited, EXIT_TIMEOUT};
use super::reaper::{Cleanup, Reaper};
use super::repeats::Repeats;
use super::retry::retry;
use super::shutdown::Shutdown;
use crate::error::{Error, Result};
use crate::model::{Name, Timestamp, Ttl, grace};
use crate::store::{Clock, Outcome, Purpose, RequestOptions, Response, Store};
use crate::sync::Runtime;
use crate::telemetry::{Telemetry, WakeCause};

/// How long the client's runtime may take to run a task before it counts as blocked.
const RUNTIME_TIMEOUT: Duration = Duration::from_millis(100);

/// The store and its surroundings. Tasks hold this instead of the `Engine`, so that they do not
/// keep the client open.
pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) clock: Clock,
    pub(crate) shutdown: Shutdown,
    /// Limits a call that does not wait for a lock, including its retries.
    pub(crate) call_timeout: Duration,
    /// The time that a request gets for its reply, even if the caller's wait ends earlier.
    pub(crate) min_request_time: Duration,
    /// Set if the client has a failover grace.
    pub(crate) longest_lease: Option<Duration>,
    pub(crate) reaper: Arc<Reaper>,
    /// The runtime of the watchdog, unless that is the client's own.
    renewal_runtime: Option<Handle>,
    /// Whether requests may make the store report changes to their keys.
    pub(crate) key_tracking: bool,
    /// Only tests turn this off.
    pub(crate) slow_poll: AtomicBool,
    /// Ends the shutdown detector when it is dropped.
    pub(crate) alive: watch::Sender<()>,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) repeats: Repeats,
    pub(crate) counters: Counters,
}

impl Shared {
    #[track_caller]
    pub(crate) fn new(
        store: Store,
        call_timeout: Duration,
        min_request_time: Duration,
        longest_lease: Option<Duration>,
        renewal_thread: bool,
        key_tracking: bool,
        reconnects: watch::Receiver<()>,
    ) -> Self {
        Self {
            key_tracking,
            repeats: Repeats::new(store.clock(), reconnects),
            slow_poll: AtomicBool::new(slow_poll_default()),
            reaper: Reaper::new(Runtime::current()),
            renewal_runtime: if renewal_thread {
                store.renewal_runtime()
            } else {
                None
            },
            alive: watch::Sender::new(()),
            clock: store.clock(),
            telemetry: Arc::new(Telemetry::new(store.label())),
            store,
            shutdown: Shutdown::default(),
            call_timeout,
            min_request_time,
            longest_lease,
            counters: Counters::default(),
        }
    }

    /// Returns `true` if waiters poll although their subscription is active.
    pub(crate) fn has_slow_poll(&self) -> bool {
        self.slow_poll.load(Ordering::Relaxed)
    }

    /// Rejects a lease that could outlast the failover grace.
    pub(crate) fn check_lease(&self, lease: Ttl) -> Result<()> {
        match self.longest_lease {
            Some(limit) => grace::check_lease(lease.as_duration(), limit, "failover_grace"),
            None => Ok(()),
        }
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn call_deadline(&self) -> Timestamp {
        self.clock.now().after(self.call_timeout)
    }

    /// Returns the time at which a `close` that starts now stops waiting for the store.
    pub(crate) fn close_deadline(&self) -> Timestamp {
        let now = self.clock.now();
        now.after(
            self.reaper
                .exit
                .shortened_wait(now)
                .unwrap_or(self.call_timeout),
        )
    }

    /// Waits until connecting has failed. Never returns if `name` has, or gets, a connection.
    pub(crate) async fn connect_error(&self, name: &Name) -> Error {
        match self
            .store
            .wait_for_connection(name, self.call_deadline())
            .await
        {
            Ok(()) => std::future::pending().await,
            Err(error) => error,
        }
    }

    /// Spawns a task that keeps holds alive: on the renewal thread if the client uses it, and on
    /// the client's runtime otherwise.
    pub(crate) fn spawn_renewal(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.renewal_runtime {
            Some(runtime) => drop(runtime.spawn(task)),
            None => self.reaper.spawn(task),
        }
    }

    /// Returns the options for a request of such a task. Its writes end the tracking of its keys,
    /// so it tracks them again.
    pub(crate) fn renewal_options(&self, deadline: Timestamp) -> RequestOptions {
        RequestOptions {
            purpose: Purpose::Renewal,
            track: self.key_tracking,
            ..RequestOptions::new(deadline)
        }
    }

    /// Moves work that the client's runtime has dropped unfinished to the renewal thread, and makes
    /// the exit wait for it. Fails if the client has disconnected, or has already waited for it.
    pub(crate) fn finish_at_exit(
        &self,
        cleanup: Cleanup,
        work: impl Future<Output = Result<()>> + Send + 'static,
    ) -> Result<()> {
        let closed = || Error::Closed("the store had not confirmed the request");
        if self.store.is_disconnected() {
            return Err(closed());
        } else if self.reaper.exit.was_flushed(cleanup.started_at) {
            return Err(Error::Timeout(self.call_timeout));
        }
        let runtime = self.store.renewal_runtime().ok_or_else(closed)?;
        let release = Awaited::Release(cleanup.name.clone());
        self.reaper.exit.wait_for(release, |exit| {
            runtime.spawn(async move {
                let result = work.await.map(|()| cleanup.confirm());
                let _ = exit.send(result);
            });
        });
        Ok(())
    }

    /// Returns the options for such work, which does not wait for a store that is down.
    pub(crate) fn exit_options(&self) -> RequestOptions {
        RequestOptions {
            fail_fast: true,
            purpose: Purpose::Release,
            ..RequestOptions::new(self.clock.now().after(EXIT_TIMEOUT))
        }
    }

    /// Submits a request and retries it until `deadline`. A request that is not idempotent is only
    /// retried if the store certainly did not execute it.
    pub(crate) async fn execute_until<T>(
        &self,
        deadline: Timestamp,
        purpose: Purpose,
        submit: impl Fn(&Store, RequestOptions) -> Response<T>,
    ) -> Result<T> {
        let mut options = RequestOptions::new(deadline);
        options.purpose = purpose;
        let attempt = || {
            let response = submit(&self.store, options.clone());
            let idempotent = response.idempotent;
            async move {
                match response.await {
                    Outcome::Unknown(error) if !idempotent => Outcome::Done(Err(error)),
                    outcome => outcome.map(Ok),
                }
            }
        };
        retry(self.clock, deadline, attempt).await?
    }

    /// Submits a request and retries it until the call timeout, or until the client is closed.
    pub(crate) async fn execute<T>(
        &self,
        submit: impl Fn(&Store, RequestOptions) -> Response<T>,
    ) -> Result<T> {
        let call = pin!(self.execute_until(self.call_deadline(), Purpose::Independent, submit));
        self.call(call).await
    }

    /// Runs a caller's requests until the client is closed.
    pub(crate) async fn call<T>(
        &self,
        requests: Pin<&mut impl Future<Output = Result<T>>>,
    ) -> Result<T> {
        let diagnosis = match self.shutdown.while_open(requests).await {
            Ok(reply) => return Ok(reply),
            Err(error) => self.diagnose(error),
        };
        Err(diagnosis.await)
    }

    /// Names the client's runtime as the cause of an outage if it runs no tasks, and so no I/O.
    pub(crate) fn diagnose(&self, error: Error) -> BoxFuture<'_, Error> {
        Box::pin(async move {
            let is_unexplained = match &error {
                // Calls can be nested. An error that wraps another is already its explanation.
                Error::Unavailable { source, .. } => {
                    !source.as_ref().is_some_and(|source| source.is::<Error>())
                }
                Error::Timeout(_) => true,
                _ => false,
            };
            if !is_unexplained || self.reaper.runtime().is_current() {
                return error;
            }
            let (probe, has_run) = oneshot::channel::<()>();
            self.reaper.spawn(async move { drop(probe) });
            let deadline = self.clock.now().after(RUNTIME_TIMEOUT);
            if self.clock.timeout_at(deadline, has_run).await.is_some() {
                return error;
            }
            Error::Unavailable {
                message: format!(
                    "the runtime that created the client is blocked or not running ({error})"
                ),
                outcome_unknown: error.outcome_is_unknown(),
                source: Some(Arc::new(error)),
            }
        })
    }
}

/// Returns `false` if a test suite has turned the slow poll off for the whole process.
fn slow_poll_default() -> bool {
    !cfg!(feature = "test-util")
        || std::env::var_os("LEASEHOLD_TEST_SLOW_POLL").is_none_or(|value| value != "off")
}

/// Counters for tests.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) wakeups: [AtomicU64; WakeCause::ALL.len()],
    pub(crate) renewal_batches: AtomicU64,
    pub(crate) checks: AtomicU64,
    pub(crate) yields_started: AtomicU64,
    pub(crate) yields_ended: AtomicU64,
}

impl Counters {
    pub(crate) fn count_wakeup(&self, cause: WakeCause) {
        self.wakeups[cause as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a waiter as yielding to other clients until the guard is dropped.
    pub(crate) fn count_yield(&self) -> YieldGuard<'_> {
        self.yields_started.fetch_add(1, Ordering::Relaxed);
        YieldGuard(self)
    }
}

pub(crate) struct YieldGuard<'a>(&'a Counters);

impl Drop for YieldGuard<'_> {
    fn drop(&mut self) {
        self.0.yields_ended.fetch_add(1, Ordering::Relaxed);
    }
}
