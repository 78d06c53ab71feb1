//! Routes a store's notifications to the waiters of one client.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::watch;

use super::shared::Shared;
use crate::model::Name;
use crate::planted::{Fault, planted};
use crate::store::{Event, EventHandler};
use crate::sync::{Mutex, MutexGuard};
use crate::telemetry::WakeCause;

/// The channels that a client's waiters have subscribed to.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    channels: Mutex<HashMap<String, Channel>>,
    /// Orders calls to the store. Without it, the last subscriber could remove a channel, a new one
    /// could subscribe, and only then would the first one's unsubscribe reach the store. It is not
    /// the lock on `channels`, because the store may report an event during the call.
    subscribe_lock: Mutex<()>,
    reconnects: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Channel {
    subscribers: usize,
    state: watch::Sender<ChannelState>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ChannelState {
    /// The store has confirmed the subscription, and delivers every notification.
    active: bool,
    messages: u64,
    /// How often notifications may have been lost.
    gaps: u64,
}

impl Subscriptions {
    /// Returns a receiver that is notified when the store reconnects.
    pub(super) fn reconnects(&self) -> watch::Receiver<()> {
        self.reconnects.subscribe()
    }

    /// Returns the number of channels, and the number of those whose subscription is active.
    #[cfg(feature = "test-util")]
    pub(super) fn counts(&self) -> (usize, usize) {
        let channels = self.channels.lock();
        let is_active = |channel: &&Channel| channel.state.borrow().active;
        (channels.len(), channels.values().filter(is_active).count())
    }

    fn lock_store_calls(&self) -> Option<MutexGuard<'_, ()>> {
        (!planted(Fault::NoTurnstile)).then(|| self.subscribe_lock.lock())
    }

    fn update(&self, channel: &str, change: impl FnOnce(&mut ChannelState)) {
        if let Some(channel) = self.channels.lock().get(channel) {
            channel.state.send_modify(change);
        }
    }
}

impl EventHandler for Subscriptions {
    fn on_event(&self, event: Event<'_>) {
        match event {
            // If the channel is already active, that confirmation was for an earlier subscriber.
            // The store has unsubscribed since, and may have missed a notification.
            Event::Subscribed(channel) => self.update(channel, |state| {
                state.gaps += u64::from(std::mem::replace(&mut state.active, true));
            }),
            Event::Message(channel) => self.update(channel, |state| state.messages += 1),
            Event::Interrupted(channel) => self.update(channel, |state| {
                state.active = false;
                state.gaps += 1;
            }),
            Event::Lagged(channel) => self.update(channel, |state| state.gaps += 1),
            Event::Reconnected => self.reconnects.send_replace(()),
        }
    }
}

/// One waiter's subscription to one channel. Dropping the last one unsubscribes from the store.
#[derive(Debug)]
pub(crate) struct Subscription {
    shared: Arc<Shared>,
    subscriptions: Arc<Subscriptions>,
    name: Name,
    channel: String,
    state: watch::Receiver<ChannelState>,
    /// The state at the last [`mark_seen`](Self::mark_seen).
    seen: ChannelState,
}

impl Subscription {
    /// Subscribes. Notifications can be missed until [`Subscription::active`] returns.
    pub(super) fn new(
        shared: &Arc<Shared>,
        subscriptions: &Arc<Subscriptions>,
        name: &Name,
        channel: String,
    ) -> Self {
        let _ordered = subscriptions.lock_store_calls();
        let (state, is_first) = {
            let mut channels = subscriptions.channels.lock();
            let entry = channels.entry(channel.clone()).or_default();
            entry.subscribers += 1;
            (entry.state.subscribe(), entry.subscribers == 1)
        };
        if is_first {
            shared.store.subscribe(name, &channel);
        }
        Self {
            shared: Arc::clone(shared),
            subscriptions: Arc::clone(subscriptions),
            name: name.clone(),
            channel,
            state,
            // Inactive even if the channel is active: this waiter has missed earlier notifications.
            seen: ChannelState::default(),
        }
    }

    pub(super) fn channel(&self) -> &str {
        &self.channel
    }

    /// Returns `true` if the subscription was active at the last [`mark_seen`](Self::mark_seen).
    pub(super) fn was_active(&self) -> bool {
        self.seen.active
    }

    /// Waits until the store delivers every notification.
    pub(crate) async fn active(&mut self) {
        let _ = self.state.wait_for(|state| state.active).await;
    }

    /// Discards the notifications so far. The caller must check the lock afterwards.
    pub(crate) fn mark_seen(&mut self) {
        self.seen = *self.state.borrow_and_update();
    }

    /// Waits until a notification has arrived, or may have been lost, since the last mark.
    pub(crate) async fn notified(&mut self) -> WakeCause {
        let seen = self.seen;
        let is_new = |now: &ChannelState| now.messages > seen.messages || now.gaps > seen.gaps;
        // The sender lives as long as any subscriber.
        let _ = self.state.wait_for(is_new).await;
        if self.state.borrow().messages > seen.messages {
            WakeCause::Message
        } else {
            WakeCause::Gap
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let _ordered = self.subscriptions.lock_store_calls();
        let mut channels = self.subscriptions.channels.lock();
        let Some(channel) = channels.get_mut(&self.channel) else {
            return;
        };
        channel.subscribers -= 1;
        if channel.subscribers == 0 {
            channels.remove(&self.channel);
            drop(channels);
            self.shared.store.unsubscribe(&self.name, &self.channel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_confirmation_counts_as_a_gap() {
        let subscriptions = Subscriptions::default();
        let channel = Channel::default();
        let state = channel.state.subscribe();
        subscriptions
            .channels
            .lock()
            .insert("c".to_owned(), channel);
        let gaps = || state.borrow().gaps;
        subscriptions.on_event(Event::Subscribed("c"));
        assert_eq!(gaps(), 0);
        subscriptions.on_event(Event::Subscribed("c"));
        assert_eq!(gaps(), 1);
        subscriptions.on_event(Event::Interrupted("c"));
        subscriptions.on_event(Event::Subscribed("c"));
        assert_eq!((gaps(), state.borrow().active), (2, true));
        subscriptions.on_event(Event::Lagged("c"));
        assert_eq!((gaps(), state.borrow().active), (3, true));
    }
}
