//! The memory store: one mutex around a [`Keyspace`]. The executable specification of the others.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::clock::time_of_day;
use super::{Clock, Event, EventHandler, Outcome, SharedClientInfo};
use crate::model::Now;
use crate::op::keyspace::Notification;
use crate::op::{Keyspace, Operation};
use crate::planted::{Fault, planted};
use crate::sync::{Mutex, MutexGuard, task};

/// An in-memory store, shared by all clients that are created from it or its clones.
///
/// It uses tokio's clock, so a test with paused time can expire a lease without waiting for it.
#[doc(alias = "InMemory", alias = "mock")]
#[derive(Clone, Debug)]
pub struct Memory {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    clock: Clock,
    /// The time of day when the clock began. It goes on with that clock, paused or not.
    born: Duration,
    state: Mutex<Keyspace>,
    listeners: Mutex<HashMap<String, Vec<Listener>>>,
}

#[derive(Debug)]
struct Listener {
    client: usize,
    events: Weak<dyn EventHandler>,
}

impl Memory {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        let (state, listeners) = (Mutex::default(), Mutex::default());
        Self {
            shared: Arc::new(Shared {
                clock: Clock::tokio(),
                born: time_of_day(),
                state,
                listeners,
            }),
        }
    }

    fn now(&self) -> Now {
        let now = self.shared.clock.now();
        Now::new(now, self.shared.born + now.since_origin())
    }

    /// Runs `change` on the state, then tells the listeners what it announced.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Keyspace, Now) -> T) -> T {
        let now = self.now();
        let (result, outbox) = {
            let mut state = self.shared.state.lock();
            state.expire(now.mono_ms);
            let result = change(&mut state, now);
            (result, state.take_notifications())
        };
        if !planted(Fault::PublishBeforeDelete) {
            outbox
                .iter()
                .for_each(|notification| self.deliver(notification));
        }
        result
    }

    /// The planted fault: tells what the operation would announce. Whether it was anything.
    fn preannounce<O: Operation>(&self, op: &O) -> bool {
        let mut preview = self.with(|state, _| state.clone());
        let _ = op.apply(&mut preview, self.now());
        let outbox = preview.take_notifications();
        outbox
            .iter()
            .for_each(|notification| self.deliver(notification));
        !outbox.is_empty()
    }

    fn deliver(&self, notification: &Notification) {
        let listeners: Vec<_> = {
            let all = self.shared.listeners.lock();
            let here = all
                .get(&notification.channel)
                .map_or(&[][..], Vec::as_slice);
            here.iter()
                .filter_map(|listener| listener.events.upgrade())
                .collect()
        };
        for events in listeners {
            events.on_event(Event::Message(&notification.channel));
        }
    }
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
    /// Subscriptions that a test holds back, as a slow server would; none while none are.
    held_back: Mutex<Option<Vec<String>>>,
    /// What a test lets happen between the next operation and its reply.
    #[cfg(feature = "test-util")]
    meanwhile: Mutex<Option<Meanwhile>>,
}

#[cfg(feature = "test-util")]
type Meanwhile = Box<dyn FnOnce() + Send>;

impl MemoryStore {
    pub(crate) fn new(memory: &Memory, events: Arc<dyn EventHandler>) -> Self {
        Self {
            memory: memory.clone(),
            events,
            held_back: Mutex::default(),
            #[cfg(feature = "test-util")]
            meanwhile: Mutex::default(),
        }
    }

    pub(crate) fn clock(&self) -> Clock {
        self.memory.shared.clock
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(crate) async fn run<O: Operation>(&self, op: &O) -> Outcome<O::Reply> {
        if planted(Fault::PublishBeforeDelete) && self.memory.preannounce(op) {
            for _ in 0..16 {
                task::yield_now().await;
            }
        }
        let applied = self.memory.with(|state, now| op.apply(state, now));
        #[cfg(feature = "test-util")]
        self.happen();
        match applied {
            Ok(reply) => Outcome::Done(reply),
            Err(error) => Outcome::NotExecuted(error),
        }
    }

    /// Writes the record of the client.
    pub(crate) fn introduce(&self, introduction: &SharedClientInfo) {
        if let Some(record) = introduction.record() {
            let written = self.memory.with(|state, now| record.apply(state, now));
            introduction.written(written.unwrap_or_default());
        }
    }

    /// Lets something happen between the next operation and its reply.
    #[cfg(feature = "test-util")]
    pub(crate) fn meanwhile(&self, event: Meanwhile) {
        *self.meanwhile.lock() = Some(event);
    }

    #[cfg(feature = "test-util")]
    fn happen(&self) {
        let event = self.meanwhile.lock().take();
        if let Some(event) = event {
            event();
        }
    }

    pub(crate) fn subscribe(&self, channel: &str) {
        if let Some(held_back) = &mut *self.held_back() {
            held_back.push(channel.to_owned());
            return;
        }
        self.add_subscriber(channel);
    }

    /// Holds subscriptions back, or lets go those that were.
    #[cfg(feature = "test-util")]
    pub(crate) fn hold_back(&self, hold: bool) {
        let before = std::mem::replace(&mut *self.held_back(), hold.then(Vec::new));
        before
            .unwrap_or_default()
            .iter()
            .for_each(|channel| self.add_subscriber(channel));
    }

    fn held_back(&self) -> MutexGuard<'_, Option<Vec<String>>> {
        self.held_back.lock()
    }

    fn add_subscriber(&self, channel: &str) {
        let listener = Listener {
            client: self.identity(),
            events: Arc::downgrade(&self.events),
        };
        self.listeners(|all| all.entry(channel.to_owned()).or_default().push(listener));
        self.events.on_event(Event::Subscribed(channel));
    }

    pub(crate) fn unsubscribe(&self, channel: &str) {
        if let Some(held_back) = &mut *self.held_back() {
            held_back.retain(|waiting| waiting != channel);
        }
        self.listeners(|all| {
            if let Some(here) = all.get_mut(channel) {
                here.retain(|listener| listener.client != self.identity());
                if here.is_empty() {
                    all.remove(channel);
                }
            }
        });
    }

    pub(crate) fn names(&self, pattern: &str) -> Vec<String> {
        self.memory.with(|state, _| {
            let names = state.names().filter(|name| super::glob(pattern, name));
            names.map(str::to_owned).collect()
        })
    }

    /// What tells this memory from others of this process.
    pub(crate) fn number(&self) -> u64 {
        Arc::as_ptr(&self.memory.shared).addr() as u64
    }

    fn identity(&self) -> usize {
        Arc::as_ptr(&self.events).cast::<()>().addr()
    }

    fn listeners<T>(&self, change: impl FnOnce(&mut HashMap<String, Vec<Listener>>) -> T) -> T {
        change(&mut self.memory.shared.listeners.lock())
    }
}

impl std::fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryStore").finish_non_exhaustive()
    }
}
