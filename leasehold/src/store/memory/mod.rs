//! The memory store: a [`Keyspace`] behind a mutex.

mod failures;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;

use super::clock::unix_time;
use super::{Clock, Event, EventHandler, Master, Outcome, RequestOptions, SharedClientInfo, glob};
use crate::error::Result;
use crate::error::{Error, PauseKind};
use crate::model::Now;
use crate::model::Timestamp;
use crate::model::roster::FLOOR;
use crate::model::roster::Restore;
use crate::model::roster::{Era, Moment};
use crate::op::keyspace::Notification;
use crate::op::{Keyspace, Operation};
use crate::sync::{self, Mutex, MutexGuard};
use failures::Failures;
use futures_util::FutureExt;
use tokio::task::unconstrained;

/// The connection ID of every request: the keyspace's mutex orders them all.
const CONNECTION: u64 = 1;

/// The end of the year 2200.
const MAX_TIME: Duration = Duration::from_secs(7_289_654_400);

/// The stores of `memory:` URLs, by name. Like a server, they outlive their clients.
static NAMED: Mutex<BTreeMap<String, Memory>> = Mutex::new(BTreeMap::new());

/// An in-memory store, shared by all clients that are created from it or its clones.
///
/// It uses tokio's clock, so a test with paused time can expire a lease without waiting for it.
/// It can also simulate an [outage](Self::set_available), [lost replies](Self::lose_replies) and
/// [lost data](Self::lose_data).
///
/// To select an in-memory store by configuration instead, use a
/// [`memory:` URL](crate::manual::testing#memory-urls).
#[doc(alias = "InMemory", alias = "mock")]
#[derive(Clone, Debug)]
pub struct Memory {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    clock: Clock,
    /// The Unix time in µs at the clock's origin. Deriving the time of day from it follows a
    /// paused clock.
    origin: AtomicI64,
    failures: Failures,
    clients: Mutex<Vec<Weak<dyn EventHandler>>>,
    keyspace: Mutex<Keyspace>,
    subscribers: Mutex<Handlers>,
    /// The clients that track each key. Locked after `keyspace`.
    trackers: Mutex<Handlers>,
}

type Handlers = HashMap<String, Vec<Weak<dyn EventHandler>>>;

impl Memory {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::with_clock(Clock::tokio(), unix_time())
    }

    /// Sets the store's date and time, which then advance with tokio's clock.
    ///
    /// Use it to test a [`Job`](crate::Job) on a given day. Set it before acquiring anything: like
    /// a step of a server's clock, it can reorder fair waiters, and a step back can lower new
    /// fencing tokens. A job that is already waiting notices it within a minute. A time before 1970
    /// or after 2200 counts as that limit.
    #[doc(alias = "set_date")]
    pub fn set_time(&self, time: SystemTime) {
        let since_epoch = time
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .min(MAX_TIME);
        let origin = micros(since_epoch) - micros(self.inner.clock.now().since_origin());
        self.inner.origin.store(origin, Ordering::Relaxed);
    }

    /// Starts or ends a simulated outage.
    ///
    /// While the store is unavailable, it executes no request. Calls retry as they do with a
    /// server, and then return [`Unavailable`](crate::Error::Unavailable). Leases become
    /// uncertain, and expire.
    pub fn set_available(&self, available: bool) {
        if self
            .inner
            .failures
            .is_down
            .swap(!available, Ordering::Relaxed)
            == available
        {
            self.notify_clients();
        }
    }

    /// Makes the store execute the next `count` requests, but lose their replies.
    ///
    /// Renewals and other background requests count too. The client retries most requests, so pass
    /// `usize::MAX` to make a call fail with an
    /// [unknown outcome](crate::Error::outcome_is_unknown), and then 0 to end that.
    pub fn lose_replies(&self, count: usize) {
        self.inner
            .failures
            .replies_to_lose
            .store(count, Ordering::Relaxed);
    }

    /// Deletes everything, as the restart of a server without persistence does.
    ///
    /// Holders [restore](crate::manual::failover) their locks and the claims of their jobs, and new locks pause for two seconds. To test
    /// the loss of a lock, use [`force_unlock`](crate::Client::force_unlock) instead. The store's date
    /// advances by a second, so that fencing tokens keep rising on a paused clock.
    #[doc(alias = "clear", alias = "flush", alias = "restart")]
    pub fn lose_data(&self) {
        self.inner.origin.fetch_add(1_000_000, Ordering::Relaxed);
        let failures = &self.inner.failures;
        failures.restarts.fetch_add(1, Ordering::SeqCst);
        failures.losses.fetch_add(1, Ordering::SeqCst);
        *failures.data_lost_at.lock() = Some(self.inner.clock.now());
        self.with(|keyspace, _| {
            let keys: Vec<_> = keyspace.names().map(str::to_owned).collect();
            for key in keys {
                keyspace.remove(&key);
            }
        });
        let clients = self.inner.clients.lock().clone();
        for holder in clients.iter().filter_map(|it| it.upgrade()?.holder()) {
            // This store replies at once, and the budget of the caller's task must not interrupt that.
            unconstrained(holder.check(Master(None), Restore::Once, true)).now_or_never();
            unconstrained(holder.on_new_era(Master(None), failures.era())).now_or_never();
        }
        failures.restarts.fetch_sub(1, Ordering::SeqCst);
        self.notify_clients();
    }

    /// Makes waiters and holders send a request, as a change of their connections would.
    fn notify_clients(&self) {
        let subscribers = self.inner.subscribers.lock().clone();
        for (channel, handlers) in &subscribers {
            for handler in handlers.iter().filter_map(Weak::upgrade) {
                handler.on_event(Event::Lagged(channel));
            }
        }
        let clients = self.inner.clients.lock().clone();
        for client in clients.iter().filter_map(Weak::upgrade) {
            client.on_event(Event::Reconnected);
        }
    }

    /// Returns the store of the URL `memory:NAME`, creating it on first use.
    ///
    /// It uses the OS clock, because clients on any runtime can reach it. With tokio's clock, a
    /// runtime that skips ahead would expire leases that their holders still consider valid.
    pub(crate) fn named(name: &str) -> Self {
        let create = || {
            let origin = unix_time().saturating_sub(Clock::Boot.now().since_origin());
            Self::with_clock(Clock::Boot, origin)
        };
        let mut stores = NAMED.lock();
        stores.entry(name.to_owned()).or_insert_with(create).clone()
    }

    fn with_clock(clock: Clock, origin: Duration) -> Self {
        Self {
            inner: Arc::new(Inner {
                clock,
                origin: AtomicI64::new(micros(origin)),
                failures: Failures::default(),
                clients: Mutex::default(),
                keyspace: Mutex::default(),
                subscribers: Mutex::default(),
                trackers: Mutex::default(),
            }),
        }
    }

    fn now(&self) -> Now {
        let now = self.inner.clock.now();
        let since_epoch = self.inner.origin.load(Ordering::Relaxed) + micros(now.since_origin());
        Now::new(
            now,
            Duration::from_micros(since_epoch.try_into().unwrap_or(0)),
        )
    }

    /// Runs `change` on the keyspace, then delivers the notifications that it published.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Keyspace, Now) -> T) -> T {
        let now = self.now();
        let mut keyspace = self.inner.keyspace.lock();
        keyspace.expire(now.mono_ms);
        let result = change(&mut keyspace, now);
        self.unlock_and_notify(keyspace);
        result
    }

    fn unlock_and_notify(&self, mut keyspace: MutexGuard<'_, Keyspace>) {
        let keys = keyspace.take_invalidated().into_iter();
        let invalidated = keys.filter_map(|key| self.inner.trackers.lock().remove_entry(&key));
        let invalidated: Vec<_> = invalidated.collect();
        let notifications = keyspace.take_notifications();
        drop(keyspace);
        for (key, handlers) in invalidated {
            for handler in handlers.iter().filter_map(Weak::upgrade) {
                handler.on_event(Event::Invalidated(&key));
            }
        }
        self.deliver(&notifications);
    }

    fn deliver(&self, notifications: &[Notification]) {
        for Notification { channel, .. } in notifications {
            let subscribers = self.inner.subscribers.lock().get(channel).cloned();
            for handler in subscribers.iter().flatten().filter_map(Weak::upgrade) {
                handler.on_event(Event::Message(channel));
            }
        }
    }
}

/// Returns the `result` of a request, unless its `delivery` fails.
async fn reply<T>(result: Result<T>, delivery: Result<()>, options: RequestOptions) -> Outcome<T> {
    sync::reply_latency().await;
    if let Err(error) = delivery {
        return Outcome::Unknown(error);
    }
    options.in_flight.completed(CONNECTION);
    result.into()
}

fn micros(time: Duration) -> i64 {
    time.as_micros().try_into().unwrap_or(i64::MAX)
}

impl Default for Memory {
    fn default() -> Self {
        Self::new()
    }
}

/// One client's view of a [`Memory`].
pub(crate) struct MemoryStore {
    memory: Memory,
    events: Arc<dyn EventHandler>,
    /// The subscriptions that a test is delaying, as a slow server would.
    delayed: Mutex<Option<Vec<String>>>,
    /// A test's callback, which runs between the next operation and its reply.
    #[cfg(feature = "__test-util")]
    before_reply: Mutex<Option<Callback>>,
}

#[cfg(feature = "__test-util")]
type Callback = Box<dyn FnOnce() + Send>;

impl MemoryStore {
    pub(crate) fn new(memory: &Memory, events: Arc<dyn EventHandler>) -> Self {
        let mut clients = memory.inner.clients.lock();
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Arc::downgrade(&events));
        Self {
            memory: memory.clone(),
            events,
            delayed: Mutex::default(),
            #[cfg(feature = "__test-util")]
            before_reply: Mutex::default(),
        }
    }

    pub(super) fn failures(&self) -> &Failures {
        &self.memory.inner.failures
    }

    pub(super) fn era(&self) -> Option<Era> {
        let failures = self.failures();
        self.events.holder().map(|_| Era {
            seen: Moment {
                era: failures.era(),
                server_time: 0,
            },
            kept: None,
            began_at: failures
                .data_lost_at()
                .unwrap_or(Timestamp::from_origin(Duration::ZERO)),
            ends_at_restart: true,
            _watch: Arc::default(),
        })
    }

    pub(super) fn clock(&self) -> Clock {
        self.memory.inner.clock
    }

    /// Executes `op` at once. As on Redis, the request is in flight until the caller reads the
    /// reply.
    pub(super) fn submit<O: Operation>(
        &self,
        op: O,
        options: RequestOptions,
    ) -> BoxFuture<'static, Outcome<O::Reply>> {
        let delivery = match self.admit(&options) {
            Ok(delivery) => delivery,
            Err(error) => return Box::pin(std::future::ready(Outcome::NotExecuted(error))),
        };
        options.in_flight.sent(CONNECTION);
        let result = self.memory.with(|keyspace, now| {
            if options.track {
                self.track(keyspace, &op.keys());
            }
            op.apply(keyspace, now)
        });
        #[cfg(feature = "__test-util")]
        if let Some(callback) = { self.before_reply.lock().take() } {
            callback();
        }
        Box::pin(reply(result, delivery, options))
    }

    /// Fails if the store does not execute a request now. Otherwise returns whether its reply arrives.
    fn admit(&self, options: &RequestOptions) -> Result<Result<()>> {
        let failures = self.failures();
        if failures.restarts.load(Ordering::SeqCst) > 0 {
            let restarting = || Error::unavailable("the in-memory store simulates a restart");
            return options.is_recovery.then_some(Ok(())).ok_or_else(restarting);
        }
        failures.check_available()?;
        if options.lease.is_some_and(|lease| lease.is_new)
            && let Some(end) = failures.data_lost_at().map(|at| at.after(FLOOR))
            && self.clock().is_before(end)
            && self.events.holder().is_some()
        {
            let remaining = end.since(self.clock().now());
            let message = format!(
                "the in-memory store has lost its data, and grants no lock for another {remaining:.1?}"
            );
            return Err(Error::paused(
                message,
                PauseKind::Restoring,
                remaining,
                crate::error::never,
            ));
        }
        Ok(failures.deliver_reply())
    }

    fn track(&self, keyspace: &mut Keyspace, keys: &[&str]) {
        let own = Arc::downgrade(&self.events);
        for &key in keys.iter().filter(|key| keyspace.track(key)) {
            let mut trackers = self.memory.inner.trackers.lock();
            let handlers = trackers.entry(key.to_owned()).or_default();
            if !handlers.iter().any(|handler| handler.ptr_eq(&own)) {
                handlers.push(Weak::clone(&own));
            }
        }
    }

    pub(crate) fn write_client_record(&self, info: &SharedClientInfo) {
        if let Some(record) = info.record() {
            let since = self
                .memory
                .with(|keyspace, now| record.apply(keyspace, now));
            info.written(since.unwrap_or_default());
        }
    }

    pub(super) fn subscribe(&self, channel: &str) {
        if let Some(delayed) = &mut *self.delayed.lock() {
            delayed.push(channel.to_owned());
            return;
        }
        let mut subscribers = self.memory.inner.subscribers.lock();
        let handlers = subscribers.entry(channel.to_owned()).or_default();
        handlers.push(Arc::downgrade(&self.events));
        self.memory
            .inner
            .keyspace
            .lock()
            .set_subscribers(channel, handlers.len());
        drop(subscribers);
        self.events.on_event(Event::Subscribed(channel));
    }

    pub(super) fn unsubscribe(&self, channel: &str) {
        if let Some(delayed) = &mut *self.delayed.lock() {
            delayed.retain(|other| other != channel);
        }
        let mut subscribers = self.memory.inner.subscribers.lock();
        if let Some(handlers) = subscribers.get_mut(channel) {
            handlers.retain(|handler| !handler.ptr_eq(&Arc::downgrade(&self.events)));
            self.memory
                .inner
                .keyspace
                .lock()
                .set_subscribers(channel, handlers.len());
            if handlers.is_empty() {
                subscribers.remove(channel);
            }
        }
    }

    pub(super) fn scan_keys(&self, pattern: &str) -> Vec<String> {
        self.memory.with(|keyspace, _| {
            let names = keyspace.names().filter(|name| glob(pattern, name));
            names.map(str::to_owned).collect()
        })
    }

    /// Returns a number that distinguishes this [`Memory`] from the others in the process.
    pub(super) fn id(&self) -> u64 {
        Arc::as_ptr(&self.memory.inner).addr() as u64
    }
}

#[cfg(feature = "__test-util")]
impl MemoryStore {
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(crate) fn run_before_next_reply(&self, callback: Callback) {
        *self.before_reply.lock() = Some(callback);
    }

    /// Starts delaying new subscriptions, or activates those that were delayed.
    pub(crate) fn delay_subscriptions(&self, delay: bool) {
        let delayed = self.delayed.lock().take();
        for channel in delayed.unwrap_or_default() {
            self.subscribe(&channel);
        }
        *self.delayed.lock() = delay.then(Vec::new);
    }
}
