//! The columns of the table: their text and their sort order.

use std::cmp::Reverse;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::Instant;

use super::lock::{Lock, short_duration, short_name};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Column {
    #[default]
    Name,
    Kind,
    Holder,
    Label,
    Ttl,
    Waiters,
    Held,
}

impl Column {
    pub(super) const ALL: [Self; 7] = [
        Self::Name,
        Self::Kind,
        Self::Holder,
        Self::Label,
        Self::Ttl,
        Self::Waiters,
        Self::Held,
    ];

    pub(super) fn next(self) -> Self {
        Self::ALL[(self as usize + 1) % Self::ALL.len()]
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Name => "NAME",
            Self::Kind => "KIND",
            Self::Holder => "HOLDER",
            Self::Label => "LABEL",
            Self::Ttl => "TTL",
            Self::Waiters => "WAITERS",
            Self::Held => "HELD",
        }
    }

    pub(super) fn text(self, lock: &Lock) -> String {
        match self {
            Self::Name => short_name(&lock.status.name),
            Self::Kind => lock.kind().to_owned(),
            Self::Holder => lock.holder(usize::MAX),
            Self::Label => lock.label(),
            Self::Ttl if lock.has_stopped_holder() => "stopped".to_owned(),
            Self::Ttl => lock.countdown(lock.ttl()),
            Self::Waiters => lock.waiters().unwrap_or_else(|| "?".to_owned()),
            Self::Held => lock
                .held_for(Instant::now())
                .map_or_else(|| "-".to_owned(), short_duration),
        }
    }

    /// Returns `true` if [`sort`](Self::sort) puts the largest value first.
    pub(super) fn is_descending(self) -> bool {
        matches!(self, Self::Waiters | Self::Held)
    }

    /// Sorts locks that are in the order of their names. Ties keep that order.
    pub(super) fn sort(self, locks: &mut [Rc<Lock>]) {
        let now = Instant::now();
        let left = |lock: &Lock| lock.ttl().map_or(Duration::MAX, |ttl| lock.left(ttl, now));
        match self {
            Self::Name => {}
            Self::Kind | Self::Holder | Self::Label => locks.sort_by_cached_key(|lock| {
                let text = self.text(lock);
                (text.is_empty(), text)
            }),
            Self::Ttl => locks.sort_by_cached_key(|lock| left(lock)),
            Self::Waiters => locks.sort_by_key(|lock| Reverse(lock.waiting())),
            Self::Held => locks.sort_by_cached_key(|lock| Reverse(lock.held_for(now))),
        }
    }
}
