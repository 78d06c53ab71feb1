//! What a client's background tasks share with its calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::counters::Counters;
use super::reaper::Reaper;
use super::recent_releases::RecentReleases;
use super::repeats::Repeats;
use super::shutdown::Shutdown;
use super::suspension::StoppedTime;
use crate::engine::spec::request::MIN_REQUEST_TIME;
use crate::error::{Error, Refusal, Result};
use crate::model::{Name, Timestamp, Ttl, grace};
use crate::store::{Clock, Purpose, RequestOptions, Store};
use crate::sync::Runtime;
use crate::telemetry::Telemetry;

/// The store and its surroundings. Tasks hold this instead of the `Engine`, so that they do not
/// keep the client open.
pub(crate) struct Shared {
    pub(crate) store: Store,
    /// The addresses in the URL, if the store has servers.
    pub(crate) address: Option<Arc<str>>,
    pub(crate) clock: Clock,
    pub(crate) shutdown: Shutdown,
    /// Limits a call that does not wait for a lock, including its retries.
    pub(crate) call_timeout: Duration,
    /// The time that a request gets for its reply, even if the caller's wait ends earlier.
    pub(crate) min_request_time: Duration,
    /// Set if the client has a failover grace.
    pub(crate) longest_lease: Option<Duration>,
    pub(crate) reaper: Arc<Reaper>,
    pub(in crate::engine) recent_releases: RecentReleases,
    /// The runtime of the watchdog, unless that is the client's own.
    renewal_runtime: Option<Handle>,
    pub(crate) stopped_time: Arc<StoppedTime>,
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

/// The settings that a client's tasks need.
pub(crate) struct SharedConfig {
    pub(crate) address: Option<Arc<str>>,
    pub(crate) call_timeout: Duration,
    pub(crate) min_request_time: Duration,
    pub(crate) longest_lease: Option<Duration>,
    pub(crate) renewal_thread: bool,
    pub(crate) key_tracking: bool,
}

impl Shared {
    #[track_caller]
    pub(crate) fn new(store: Store, config: SharedConfig, reconnects: watch::Receiver<()>) -> Self {
        let renewal_runtime = if config.renewal_thread {
            store.renewal_runtime()
        } else {
            None
        };
        Self {
            key_tracking: config.key_tracking,
            repeats: Repeats::new(store.clock(), reconnects),
            slow_poll: AtomicBool::new(slow_poll_default()),
            reaper: Reaper::new(Runtime::current()),
            recent_releases: RecentReleases::default(),
            stopped_time: Arc::new(match renewal_runtime {
                Some(_) => StoppedTime::recording(),
                None => StoppedTime::default(),
            }),
            renewal_runtime,
            alive: watch::Sender::new(()),
            clock: store.clock(),
            telemetry: Arc::new(Telemetry::new(store.label())),
            store,
            address: config.address,
            shutdown: Shutdown::default(),
            call_timeout: config.call_timeout,
            min_request_time: config.min_request_time,
            longest_lease: config.longest_lease,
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

    /// Returns the error for a store that has not replied within `duration`.
    pub(crate) fn timeout(&self, duration: Duration) -> Error {
        Error::timeout(duration).at(self.address.as_ref())
    }

    /// Returns `true` if the roster of the lock `name` is delaying requests, or has done so at most `age` ago.
    /// Without a name, the roster of any master counts.
    pub(crate) fn is_delayed_by_roster(&self, name: Option<&Name>, age: Duration) -> bool {
        let since = self.clock.now().before(age);
        let grace = self.store.grace();
        grace.is_some_and(|it| it.has_delayed(name, since))
    }

    /// Awaits the `result` of another task's request for `name` until `deadline`, or longer if the roster delays it.
    pub(crate) async fn await_request<T>(
        &self,
        name: Option<&Name>,
        deadline: Timestamp,
        result: impl Future<Output = T>,
    ) -> Option<T> {
        let expiry = async {
            self.clock.sleep_until(deadline).await;
            if self.is_delayed_by_roster(name, MIN_REQUEST_TIME) {
                self.clock
                    .sleep_until(deadline.after(MIN_REQUEST_TIME))
                    .await;
            }
        };
        tokio::select! {
            biased;
            result = result => Some(result),
            () = expiry => None,
        }
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn call_deadline(&self) -> Timestamp {
        self.clock.now().after(self.call_timeout)
    }

    /// Returns `true` if an error reply that the client does not know may have caused `error` on `name`.
    pub(crate) fn may_be_unknown_reply(&self, name: &Name, error: &Error) -> bool {
        let is_possible = matches!(
            error,
            Error::Protocol(_) | Error::Config(_) | Error::Refused(Refusal::ScriptsDisabled(_))
        );
        // The call that receives such a reply returns its error within this time.
        let recently = self.clock.now().before(self.call_timeout);
        let connections = self.store.connections();
        is_possible && connections.is_some_and(|it| it.has_unknown_error_since(name, recently))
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
            Some(runtime) => drop(runtime.spawn(task.boxed())),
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
}

/// Returns `false` if a test suite has turned the slow poll off for the whole process.
fn slow_poll_default() -> bool {
    !cfg!(feature = "__test-util")
        || std::env::var_os("LEASEHOLD_TEST_SLOW_POLL").is_none_or(|value| value != "off")
}
