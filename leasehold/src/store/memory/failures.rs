//! The failures that an application's tests can make a memory store simulate.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::Memory;
use crate::error::{Error, Result};
use crate::model::Timestamp;
use crate::store::Event;
use crate::sync::Mutex;

#[derive(Debug, Default)]
pub(in crate::store) struct Failures {
    is_down: AtomicBool,
    replies_to_lose: AtomicUsize,
    data_lost_at: Mutex<Option<Timestamp>>,
}

impl Failures {
    pub(in crate::store) fn is_available(&self) -> bool {
        !self.is_down.load(Ordering::Relaxed)
    }

    pub(in crate::store) fn check_available(&self) -> Result<()> {
        let outage = || Error::unavailable("the in-memory store simulates an outage");
        self.is_available().then_some(()).ok_or_else(outage)
    }

    pub(super) fn deliver_reply(&self) -> Result<()> {
        let (order, count) = (Ordering::Relaxed, &self.replies_to_lose);
        if count
            .fetch_update(order, order, |n| n.checked_sub(1))
            .is_err()
        {
            return Ok(());
        }
        Err(Error::unavailable("the in-memory store simulates a lost reply").with_unknown_outcome())
    }

    pub(in crate::store) fn data_lost_at(&self) -> Option<Timestamp> {
        *self.data_lost_at.lock()
    }
}

impl Memory {
    /// Starts or ends a simulated outage.
    ///
    /// While the store is unavailable, it executes no request. Calls retry as they do with a
    /// server, and then return [`Error::Unavailable`]. Leases become uncertain, and expire.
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
    /// `usize::MAX` to make a call fail with an [unknown outcome](Error::outcome_is_unknown), and
    /// then 0 to end that.
    pub fn lose_replies(&self, count: usize) {
        self.inner
            .failures
            .replies_to_lose
            .store(count, Ordering::Relaxed);
    }

    /// Deletes everything, as the restart of a server without persistence does.
    ///
    /// Holders detect their loss, and waiters retry. The store's date advances by a second, so that
    /// fencing tokens keep rising on a paused clock.
    #[doc(alias = "clear", alias = "flush", alias = "restart")]
    pub fn lose_data(&self) {
        self.inner.origin.fetch_add(1_000_000, Ordering::Relaxed);
        *self.inner.failures.data_lost_at.lock() = Some(self.inner.clock.now());
        self.with(|keyspace, _| {
            let keys: Vec<_> = keyspace.names().map(str::to_owned).collect();
            for key in keys {
                keyspace.remove(&key);
            }
        });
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
}
