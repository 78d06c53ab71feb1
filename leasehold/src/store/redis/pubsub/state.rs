//! Tracks the desired and actual state of each subscription. Performs no I/O.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crate::store::{Event, EventHandler};

/// A request to the pub/sub task.
#[derive(Debug)]
pub(super) enum Command {
    Subscribe(String),
    Unsubscribe(String),
}

/// The desired state of each channel, and its state on the current connection.
pub(super) struct SubscriptionTable {
    pub(super) events: Arc<dyn EventHandler>,
    channels: HashMap<String, Channel>,
    /// How many of them are wanted.
    wanted: usize,
    /// Channels whose state may differ from the desired one.
    dirty: BTreeSet<String>,
}

#[derive(Debug)]
struct Channel {
    wanted: bool,
    state: SubscriptionState,
    /// Whether the current subscriber has received [`Event::Subscribed`].
    notified: bool,
}

/// A channel's state at the server. At most one command per channel is in flight, so a confirmation
/// cannot be attributed to the wrong command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SubscriptionState {
    Unsubscribed,
    Pending,
    Subscribed,
}

impl SubscriptionTable {
    pub(super) fn new(events: Arc<dyn EventHandler>) -> Self {
        Self {
            events,
            channels: HashMap::new(),
            wanted: 0,
            dirty: BTreeSet::new(),
        }
    }

    pub(super) fn apply(&mut self, command: Command) {
        let (Command::Subscribe(name) | Command::Unsubscribe(name)) = &command;
        let channel = self.channels.entry(name.clone()).or_insert(Channel {
            wanted: false,
            state: SubscriptionState::Unsubscribed,
            notified: false,
        });
        self.wanted -= usize::from(channel.wanted);
        channel.wanted = matches!(command, Command::Subscribe(_));
        self.wanted += usize::from(channel.wanted);
        channel.notified = false;
        self.reconcile(name);
    }

    /// Records the server's confirmation of a subscribe or unsubscribe.
    pub(super) fn confirm(&mut self, name: &str, state: SubscriptionState) {
        if let Some(channel) = self.channels.get_mut(name) {
            channel.state = state;
            self.reconcile(name);
        }
    }

    /// Records a rejected subscribe. The channel is not retried until [`Self::retry`].
    pub(super) fn on_rejected(&mut self, name: &str) {
        if let Some(channel) = self.channels.get_mut(name) {
            channel.state = SubscriptionState::Unsubscribed;
            if !channel.wanted {
                self.channels.remove(name);
            }
        }
    }

    /// Schedules rejected channels for another attempt.
    pub(super) fn retry(&mut self, names: impl Iterator<Item = String>) {
        self.dirty.extend(names);
    }

    /// Notifies the subscriber if the channel is subscribed, or marks it dirty if it needs a
    /// command.
    fn reconcile(&mut self, name: &str) {
        let Some(channel) = self.channels.get_mut(name) else {
            return;
        };
        match (channel.wanted, channel.state) {
            (true, SubscriptionState::Subscribed) => {
                if !std::mem::replace(&mut channel.notified, true) {
                    self.events.on_event(Event::Subscribed(name));
                }
            }
            (false, SubscriptionState::Unsubscribed) => {
                self.channels.remove(name);
                self.dirty.remove(name);
            }
            (_, SubscriptionState::Pending) => {}
            (true, SubscriptionState::Unsubscribed) | (false, SubscriptionState::Subscribed) => {
                self.dirty.insert(name.to_owned());
            }
        }
    }

    /// Returns the next channel that needs a command and whether to subscribe, and marks it
    /// pending.
    pub(super) fn next_change(&mut self) -> Option<(String, bool)> {
        while let Some(name) = self.dirty.pop_first() {
            let Some(channel) = self.channels.get_mut(&name) else {
                continue;
            };
            let subscribed = match channel.state {
                SubscriptionState::Unsubscribed => false,
                SubscriptionState::Subscribed => true,
                SubscriptionState::Pending => continue,
            };
            if channel.wanted != subscribed {
                channel.state = SubscriptionState::Pending;
                return Some((name, channel.wanted));
            }
        }
        None
    }

    /// Resets every subscription after the connection was lost.
    pub(super) fn on_disconnect(&mut self) {
        self.channels.retain(|_, channel| channel.wanted);
        self.dirty = self.channels.keys().cloned().collect();
        for (name, channel) in &mut self.channels {
            channel.state = SubscriptionState::Unsubscribed;
            if std::mem::replace(&mut channel.notified, false) {
                self.events.on_event(Event::Interrupted(name));
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.wanted == 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Default)]
    struct EventLog(Mutex<Vec<String>>);

    impl EventHandler for EventLog {
        fn on_event(&self, event: Event<'_>) {
            self.0.lock().unwrap().push(format!("{event:?}"));
        }
    }

    fn table() -> (SubscriptionTable, Arc<EventLog>) {
        let log = Arc::new(EventLog::default());
        let events = Arc::clone(&log) as Arc<dyn EventHandler>;
        (SubscriptionTable::new(events), log)
    }

    fn subscribe(table: &mut SubscriptionTable) {
        table.apply(Command::Subscribe("c".to_owned()));
    }

    fn unsubscribe(table: &mut SubscriptionTable) {
        table.apply(Command::Unsubscribe("c".to_owned()));
    }

    fn take_events(log: &EventLog) -> Vec<String> {
        std::mem::take(&mut log.0.lock().unwrap())
    }

    #[test]
    fn subscribed_is_reported_after_the_confirmation() {
        let (mut table, log) = table();
        subscribe(&mut table);
        assert_eq!(table.next_change(), Some(("c".to_owned(), true)));
        assert_eq!((table.next_change(), take_events(&log)), (None, vec![]));
        table.confirm("c", SubscriptionState::Subscribed);
        assert_eq!(take_events(&log), [r#"Subscribed("c")"#]);
    }

    #[test]
    fn subscribing_during_a_pending_unsubscribe_resubscribes() {
        let (mut table, log) = table();
        subscribe(&mut table);
        table.next_change();
        table.confirm("c", SubscriptionState::Subscribed);
        unsubscribe(&mut table);
        assert_eq!(table.next_change(), Some(("c".to_owned(), false)));
        subscribe(&mut table);
        take_events(&log);
        // The unsubscribe confirmation must not be mistaken for that of the new subscribe.
        table.confirm("c", SubscriptionState::Unsubscribed);
        assert_eq!(
            (table.next_change(), take_events(&log)),
            (Some(("c".to_owned(), true)), vec![])
        );
        table.confirm("c", SubscriptionState::Subscribed);
        assert_eq!(take_events(&log), [r#"Subscribed("c")"#]);
    }

    #[test]
    fn a_cancelled_subscribe_is_undone_without_events() {
        let (mut table, log) = table();
        subscribe(&mut table);
        table.next_change();
        unsubscribe(&mut table);
        table.confirm("c", SubscriptionState::Subscribed);
        assert_eq!(table.next_change(), Some(("c".to_owned(), false)));
        table.confirm("c", SubscriptionState::Unsubscribed);
        assert_eq!((table.next_change(), take_events(&log)), (None, vec![]));
        assert!(table.channels.is_empty() && table.is_idle());
    }

    #[test]
    fn an_active_subscription_is_reused_immediately() {
        let (mut table, log) = table();
        subscribe(&mut table);
        table.next_change();
        unsubscribe(&mut table);
        subscribe(&mut table);
        table.confirm("c", SubscriptionState::Subscribed);
        unsubscribe(&mut table);
        subscribe(&mut table);
        assert_eq!(
            take_events(&log),
            [r#"Subscribed("c")"#, r#"Subscribed("c")"#]
        );
        assert_eq!(table.next_change(), None);
    }

    #[test]
    fn a_disconnect_interrupts_active_channels_and_resubscribes_all() {
        let (mut table, log) = table();
        subscribe(&mut table);
        table.next_change();
        table.confirm("c", SubscriptionState::Subscribed);
        table.apply(Command::Subscribe("pending".to_owned()));
        table.next_change();
        table.apply(Command::Subscribe("left".to_owned()));
        table.apply(Command::Unsubscribe("left".to_owned()));
        take_events(&log);
        table.on_disconnect();
        assert_eq!(take_events(&log), [r#"Interrupted("c")"#]);
        let mut resubscribed: Vec<_> = std::iter::from_fn(|| table.next_change()).collect();
        resubscribed.sort();
        assert_eq!(
            resubscribed,
            [("c".to_owned(), true), ("pending".to_owned(), true)]
        );
    }

    #[test]
    fn channels_dropped_while_disconnected_are_removed() {
        let (mut table, _log) = table();
        for number in 0..1000 {
            table.apply(Command::Subscribe(format!("c{number}")));
            table.apply(Command::Unsubscribe(format!("c{number}")));
        }
        assert!(table.channels.is_empty());
        assert_eq!(table.dirty.len(), 0);
    }
}
