//! The channels that a store subscribes to, and the detection of missed notifications.

use std::collections::{BTreeMap, BTreeSet};

/// Wake a waiter after this many consecutive polls find its lock free, even if it was notified.
const MAX_FREE_POLLS: u32 = 10;

/// The channels that a store's waiters subscribe to.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    channels: BTreeMap<String, Channel>,
    /// The channels of each lock file.
    by_file: BTreeMap<String, BTreeSet<String>>,
    last_id: u64,
}

#[derive(Debug)]
struct Channel {
    /// Distinguishes this subscription from an earlier one to the same channel.
    id: u64,
    /// A reference count, so that a late unsubscribe by one waiter does not cancel the next.
    subscribers: usize,
    /// The lock file that lists the channel's subscribers.
    file: String,
    /// The key that the subscribers are waiting for.
    key: String,
    /// Whether every subscriber has been told that the subscription is active.
    subscribed: bool,
    /// The number of notifications received.
    notifications: u64,
    last_poll: Option<PollState>,
}

/// The outcome of a channel's latest periodic poll.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct PollState {
    generation: u64,
    free: bool,
    notifications: u64,
    /// The number of consecutive polls that found the lock free at this generation.
    streak: u32,
    /// Whether a notification has arrived since the poll before this streak.
    notified: bool,
}

/// A copy of a subscription, taken while its lock file is locked.
#[derive(Debug)]
pub(super) struct ChannelSnapshot {
    pub(super) channel: String,
    pub(super) key: String,
    id: u64,
    /// Whether the subscription had been confirmed when the snapshot was taken.
    subscribed: bool,
}

/// What one poll of a lock file found for a channel.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// The file did not list our socket, and this poll added it.
    pub(super) newly_registered: bool,
    /// The lock may be available.
    pub(super) free: bool,
    /// The generation of the lock file after the poll.
    pub(super) generation: u64,
    /// Whether the timer triggered this poll. Only those polls are far enough apart for a
    /// notification to arrive in between.
    pub(super) periodic: bool,
}

/// The event to report to subscribers after a poll.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PollResult {
    Unchanged,
    /// The subscription is now active.
    Subscribed,
    /// A notification may have been missed. The subscription is active.
    Lagged,
}

impl Subscriptions {
    pub(super) fn add(&mut self, channel: &str, file: &str, key: &str) {
        self.last_id += 1;
        let id = self.last_id;
        let new_channel = || Channel {
            id,
            subscribers: 0,
            file: file.to_owned(),
            key: key.to_owned(),
            subscribed: false,
            notifications: 0,
            last_poll: None,
        };
        let entry = self
            .channels
            .entry(channel.to_owned())
            .or_insert_with(new_channel);
        let in_file = self.by_file.entry(entry.file.clone()).or_default();
        in_file.insert(channel.to_owned());
        entry.subscribers += 1;
        // The new subscriber needs its own confirmation.
        entry.subscribed = false;
    }

    pub(super) fn remove(&mut self, channel: &str) {
        if let Some(entry) = self.channels.get_mut(channel) {
            entry.subscribers -= 1;
            if entry.subscribers == 0 {
                if let Some(in_file) = self.by_file.get_mut(&entry.file) {
                    in_file.remove(channel);
                    if in_file.is_empty() {
                        self.by_file.remove(&entry.file);
                    }
                }
                self.channels.remove(channel);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.channels.is_empty()
    }

    /// Returns the lock files of all channels, without duplicates.
    pub(super) fn files(&self) -> Vec<String> {
        self.by_file.keys().cloned().collect()
    }

    /// Returns the number of channels that belong to the lock file `file`.
    pub(super) fn count_in_file(&self, file: &str) -> usize {
        self.by_file.get(file).map_or(0, BTreeSet::len)
    }

    /// Returns the channels that belong to the lock file `file`.
    pub(super) fn in_file(&self, file: &str) -> Vec<ChannelSnapshot> {
        let channels = self.by_file.get(file).into_iter().flatten();
        channels
            .filter_map(|channel| self.channels.get_key_value(channel))
            .map(|(channel, entry)| ChannelSnapshot {
                channel: channel.clone(),
                key: entry.key.clone(),
                id: entry.id,
                subscribed: entry.subscribed,
            })
            .collect()
    }

    /// Counts a notification. Returns `true` if the channel has a subscriber.
    pub(super) fn on_notification(&mut self, channel: &str) -> bool {
        let entry = self.channels.get_mut(channel);
        entry.is_some_and(|entry| {
            entry.notifications += 1;
            true
        })
    }

    /// Records a poll and returns the event to report.
    pub(super) fn on_poll(
        &mut self,
        snapshot: &ChannelSnapshot,
        observation: Observation,
    ) -> PollResult {
        let entry = self.channels.get_mut(&snapshot.channel);
        let Some(entry) = entry.filter(|entry| entry.id == snapshot.id) else {
            return PollResult::Unchanged;
        };
        let missed = observation.periodic && entry.detect_missed_release(observation);
        if !std::mem::replace(&mut entry.subscribed, true) {
            return PollResult::Subscribed;
        }
        if missed || (observation.newly_registered && snapshot.subscribed) {
            return PollResult::Lagged;
        }
        PollResult::Unchanged
    }
}

impl Channel {
    /// Records a periodic poll. Returns `true` if a release may have been missed.
    ///
    /// That is the case when two consecutive polls find the lock free and no notification has
    /// arrived. After one poll, the notification may still be in flight. A notification that did
    /// arrive may be for an earlier release, so [`MAX_FREE_POLLS`] polls count as a miss
    /// regardless.
    fn detect_missed_release(&mut self, observation: Observation) -> bool {
        let Observation {
            generation, free, ..
        } = observation;
        let previous = self.last_poll;
        let unchanged = previous.filter(|poll| poll.generation == generation && poll.free);
        let notified = previous.is_some_and(|poll| poll.notifications != self.notifications);
        let poll = PollState {
            generation,
            free,
            notifications: self.notifications,
            streak: unchanged.map_or(1, |poll| poll.streak.saturating_add(1)),
            notified: notified || unchanged.is_some_and(|poll| poll.notified),
        };
        self.last_poll = Some(poll);
        free && (poll.streak == MAX_FREE_POLLS || (poll.streak == 2 && !poll.notified))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribed() -> (Subscriptions, ChannelSnapshot) {
        let mut subscriptions = Subscriptions::default();
        subscriptions.add("channel", "file", "key");
        let snapshot = subscriptions.in_file("file").remove(0);
        (subscriptions, snapshot)
    }

    fn observed(generation: u64, free: bool) -> Observation {
        Observation {
            newly_registered: false,
            free,
            generation,
            periodic: true,
        }
    }

    #[test]
    fn missed_release_is_reported_once() {
        let (mut subscriptions, snapshot) = subscribed();
        let mut poll =
            |generation, free| subscriptions.on_poll(&snapshot, observed(generation, free));
        assert_eq!(poll(5, false), PollResult::Subscribed);
        assert_eq!(poll(5, false), PollResult::Unchanged);
        assert_eq!(
            poll(6, true),
            PollResult::Unchanged,
            "may still be in flight"
        );
        assert_eq!(poll(6, true), PollResult::Lagged);
        assert_eq!(poll(6, true), PollResult::Unchanged);
        assert_eq!(poll(6, true), PollResult::Unchanged);
        assert_eq!(poll(7, false), PollResult::Unchanged);
        assert_eq!(poll(8, true), PollResult::Unchanged);
        assert_eq!(poll(8, true), PollResult::Lagged);
    }

    #[test]
    fn notified_release_is_not_reported_as_missed() {
        let (mut subscriptions, snapshot) = subscribed();
        assert_eq!(
            subscriptions.on_poll(&snapshot, observed(5, false)),
            PollResult::Subscribed
        );
        assert_eq!(
            subscriptions.on_poll(&snapshot, observed(6, true)),
            PollResult::Unchanged
        );
        assert!(subscriptions.on_notification("channel"));
        assert_eq!(
            subscriptions.on_poll(&snapshot, observed(6, true)),
            PollResult::Unchanged
        );
        assert_eq!(
            subscriptions.on_poll(&snapshot, observed(6, true)),
            PollResult::Unchanged
        );
        assert_eq!(
            subscriptions.on_poll(&snapshot, observed(7, false)),
            PollResult::Unchanged
        );
        assert!(subscriptions.on_notification("channel"));
        for _ in 1..MAX_FREE_POLLS {
            assert_eq!(
                subscriptions.on_poll(&snapshot, observed(8, true)),
                PollResult::Unchanged
            );
        }
        let last = subscriptions.on_poll(&snapshot, observed(8, true));
        assert_eq!(
            last,
            PollResult::Lagged,
            "the notification may be for an earlier release"
        );
    }

    #[test]
    fn only_periodic_polls_detect_missed_releases() {
        let (mut subscriptions, snapshot) = subscribed();
        let mut immediate = observed(6, true);
        assert_eq!(
            subscriptions.on_poll(&snapshot, immediate),
            PollResult::Subscribed
        );
        immediate.periodic = false;
        assert_eq!(
            subscriptions.on_poll(&snapshot, immediate),
            PollResult::Unchanged
        );
        assert_eq!(
            subscriptions.on_poll(&snapshot, observed(6, true)),
            PollResult::Lagged
        );
    }

    #[test]
    fn lost_registration_is_reported_as_lag() {
        let (mut subscriptions, first) = subscribed();
        let mut newly_registered = observed(5, false);
        newly_registered.newly_registered = true;
        assert_eq!(
            subscriptions.on_poll(&first, newly_registered),
            PollResult::Subscribed
        );
        let late = subscriptions.on_poll(&first, newly_registered);
        assert_eq!(
            late,
            PollResult::Unchanged,
            "the snapshot predates the subscription"
        );
        let second = subscriptions.in_file("file").remove(0);
        assert_eq!(
            subscriptions.on_poll(&second, newly_registered),
            PollResult::Lagged
        );
    }

    #[test]
    fn late_unsubscribe_keeps_the_next_subscription() {
        let (mut subscriptions, old) = subscribed();
        subscriptions.add("channel", "file", "key");
        subscriptions.remove("channel");
        assert!(subscriptions.on_notification("channel"));
        assert_eq!(
            subscriptions.on_poll(&old, observed(5, false)),
            PollResult::Subscribed
        );
        subscriptions.remove("channel");
        assert!(subscriptions.is_empty());
        subscriptions.add("channel", "file", "key");
        let stale = subscriptions.on_poll(&old, observed(5, false));
        assert_eq!(
            stale,
            PollResult::Unchanged,
            "that poll was for an earlier subscription"
        );
    }
}
