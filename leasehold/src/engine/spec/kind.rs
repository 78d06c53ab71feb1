//! The lock kinds, and the properties that the engine's algorithms depend on.

use std::time::Duration;

use crate::model::{HoldId, Name, Wire};
use crate::op::fair;

/// A kind of lock together with its lock mode.
///
/// Waiters share a wait queue only if their kinds are equal, so a request for one permit does not
/// wait behind a request for many.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Kind {
    /// A mutex in the hash format.
    Mutex,
    /// A mutex in the `SET NX PX` format.
    Plain,
    /// A mutex whose waiters queue in the store.
    Fair,
    Read,
    Write,
    /// This many permits with a lease.
    Permits(u16),
    /// This many permits without a lease.
    Semaphore(u32),
    Latch,
}

impl Kind {
    /// Returns how many permits a request for a semaphore takes.
    pub(crate) fn permits(self) -> Option<i64> {
        match self {
            Self::Permits(count) => Some(count.into()),
            Self::Semaphore(count) => Some(count.into()),
            _ => None,
        }
    }

    pub(crate) fn of_mutex(wire: Wire) -> Self {
        match wire {
            Wire::Redisson => Self::Mutex,
            Wire::Plain => Self::Plain,
        }
    }

    /// Returns `true` if a grant has a lease, which the client renews and releases.
    pub(crate) fn has_lease(self) -> bool {
        match self {
            Self::Mutex | Self::Plain | Self::Fair => true,
            Self::Read | Self::Write | Self::Permits(_) => true,
            Self::Semaphore(_) | Self::Latch => false,
        }
    }

    pub(in crate::engine) fn takes_unleased_permits(self) -> bool {
        matches!(self, Self::Semaphore(_))
    }

    /// Returns `true` if every holder publishes its release. Otherwise waiters must also poll.
    pub(in crate::engine) fn publishes_release(self) -> bool {
        match self {
            Self::Mutex | Self::Fair | Self::Read | Self::Write => true,
            Self::Permits(_) | Self::Semaphore(_) | Self::Latch => true,
            Self::Plain => false,
        }
    }

    /// Returns `true` if a client's waiters queue locally, and only the first one sends requests.
    pub(in crate::engine) fn queues_locally(self) -> bool {
        match self {
            Self::Mutex | Self::Plain | Self::Write => true,
            Self::Permits(_) | Self::Semaphore(_) => true,
            Self::Fair | Self::Read | Self::Latch => false,
        }
    }

    /// Returns `true` if a grant to one waiter means that the lock is busy for the next.
    pub(in crate::engine) fn is_exclusive(self) -> bool {
        match self {
            Self::Mutex | Self::Plain | Self::Fair | Self::Write => true,
            Self::Read | Self::Permits(_) | Self::Semaphore(_) | Self::Latch => false,
        }
    }

    /// Returns the maximum time between two renewals, whatever the TTL.
    ///
    /// A Redisson reader sets the shared key's TTL to its own watchdog timeout, even if another
    /// reader has a longer lease.
    pub(in crate::engine) fn max_renewal_interval(self) -> Duration {
        match self {
            Self::Read => Duration::from_secs(10),
            _ => Duration::MAX,
        }
    }

    /// Returns `true` if the [`channel`](Self::channel) depends on the hold ID.
    pub(in crate::engine) fn has_channel_per_hold(self) -> bool {
        self == Self::Fair
    }

    /// Returns the channel on which the waiter with the ID `hold` is notified of a release.
    pub(in crate::engine) fn channel(self, name: &Name, hold: Option<&HoldId>) -> String {
        match (self, hold) {
            (Self::Fair, Some(hold)) => fair::channel(name, hold.as_str()),
            (Self::Mutex | Self::Fair, _) => name.mutex_channel(),
            (Self::Plain, _) => name.plain_channel(),
            (Self::Read | Self::Write, _) => name.rw_channel(),
            (Self::Permits(_) | Self::Semaphore(_), _) => name.semaphore_channel(),
            (Self::Latch, _) => name.latch_channel(),
        }
    }
}
