//! The kinds of locks, and what the engine has to know of each.

use std::time::Duration;

use super::Core;
use crate::model::{HoldId, Name, Timestamp, Wire};
use crate::op::renew::{self, Renewal};
use crate::op::{fair, permit, plain, rw};
use crate::store::{InFlight, Outcome, Store};

/// Which kind of lock, and which side of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Kind {
    Mutex,
    /// A mutex in the format of others.
    Plain,
    /// So many permits of a semaphore. Who wants another number stands in another line.
    Semaphore(Permits),
    Latch,
    /// So many permits at once, of a semaphore. Each number has a line of waiters of its own, so
    /// that who wants one does not stand behind who wants many.
    Permits(u16),
    /// The shared side of a read-write lock.
    Read,
    /// The side of it that has the lock alone.
    Write,
    /// A mutex with a queue at the store.
    Fair,
}

/// A number of permits. In bytes, which fit where whoever waits has room for a kind already.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Permits([u8; 4]);

impl Permits {
    pub(crate) const fn new(permits: u32) -> Self {
        Self(permits.to_be_bytes())
    }

    pub(crate) const fn get(self) -> u32 {
        u32::from_be_bytes(self.0)
    }
}

impl Kind {
    pub(crate) fn of_mutex(wire: Wire) -> Self {
        match wire {
            Wire::Redisson => Self::Mutex,
            Wire::Plain => Self::Plain,
        }
    }

    /// Whether what is got is held under a lease, and given back. If not, it is the caller's alone.
    pub(crate) fn leases(self) -> bool {
        match self {
            Self::Mutex | Self::Fair | Self::Plain | Self::Permits(_) => true,
            Self::Read | Self::Write => true,
            Self::Semaphore(_) | Self::Latch => false,
        }
    }

    /// Whether every holder announces its release; if not, waiters ask again and again.
    pub(crate) fn announces(self) -> bool {
        match self {
            Self::Mutex | Self::Fair | Self::Permits(_) => true,
            Self::Read | Self::Write => true,
            Self::Semaphore(_) | Self::Latch => true,
            Self::Plain => false,
        }
    }

    /// Whether one waiter of a client asks for all, and the others stand in line behind it. If not,
    /// each asks for itself.
    pub(crate) fn queues(self) -> bool {
        match self {
            Self::Mutex | Self::Plain | Self::Write => true,
            Self::Semaphore(_) | Self::Permits(_) => true,
            Self::Fair | Self::Read | Self::Latch => false,
        }
    }

    /// Whether one holder bars everybody else, so that what was busy for one is so for the next.
    pub(crate) fn excludes(self) -> bool {
        match self {
            Self::Mutex | Self::Fair | Self::Plain | Self::Write => true,
            Self::Read | Self::Semaphore(_) | Self::Permits(_) | Self::Latch => false,
        }
    }

    /// How long a hold may go at most until the store is asked about it again. A Java client that
    /// reads along lets the lock end after its own watchdog's timeout, whoever else reads longer.
    pub(crate) fn longest_rest(self) -> Duration {
        match self {
            Self::Read => Duration::from_secs(10),
            _ => Duration::MAX,
        }
    }

    /// Where a release of this kind of lock is announced to who asks for it by this hold.
    pub(crate) fn channel(self, name: &Name, hold: Option<&HoldId>) -> String {
        match (self, hold) {
            (Self::Fair, Some(hold)) => fair::channel(name, hold.as_str()),
            (Self::Mutex | Self::Fair, _) => name.mutex_channel(),
            (Self::Plain, _) => name.plain_channel(),
            (Self::Semaphore(_) | Self::Permits(_), _) => name.semaphore_channel(),
            (Self::Latch, _) => name.latch_channel(),
            (Self::Read | Self::Write, _) => name.rw_channel(),
        }
    }

    /// The identity of a new hold of this kind.
    pub(super) fn identity(self, core: &Core) -> HoldId {
        match self {
            Self::Permits(count) => core.fresh_permits(count),
            _ => core.fresh_hold(),
        }
    }

    /// Renews holds of this kind in one slot, in one command.
    pub(crate) async fn renew(
        self,
        store: &Store,
        renewals: Vec<Renewal>,
        in_flight: &InFlight,
        until: Timestamp,
    ) -> Outcome<Vec<bool>> {
        match self {
            Self::Semaphore(_) | Self::Latch => Outcome::Done(vec![false; renewals.len()]),
            Self::Permits(_) => {
                let batch = permit::Batch::new(renewals);
                store.run(&batch, in_flight, until).await
            }
            Self::Mutex | Self::Fair => store.run(&renew::Batch(renewals), in_flight, until).await,
            Self::Plain => store.run(&plain::Batch(renewals), in_flight, until).await,
            Self::Read => store.run(&rw::Batch::new(renewals), in_flight, until).await,
            Self::Write => store.run(&rw::writers(renewals), in_flight, until).await,
        }
    }
}
