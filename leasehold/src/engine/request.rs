//! What is asked of the acquire loop.

use std::time::Duration;

use super::{Core, Kind};
use crate::model::{Backoff, HoldId, LeaseTerm, Name, Owner, WaiterTtl};

/// What is asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Request {
    pub(crate) kind: Kind,
    /// Whether a fencing token is asked for.
    pub(crate) fenced: bool,
    pub(crate) name: Name,
    /// Further mutexes in the same slot, taken along with it: all of them or none.
    pub(crate) along: Vec<Name>,
    pub(crate) term: LeaseTerm,
    /// The pauses of one who asks again and again; none for one who is told. Boxed, since everybody
    /// who waits has room for it.
    pub(crate) polls: Option<Box<Backoff>>,
    /// How long a place in a queue at the store outlives a sign of life.
    pub(crate) place: WaiterTtl,
    /// Who may enter again what it holds; nobody, if none.
    pub(crate) owner: Option<Owner>,
    /// A write hold that is to become this read hold. Boxed, since most requests have none.
    pub(crate) downgrades: Option<Box<HoldId>>,
}

impl Request {
    /// The write hold that lets a reader in: its own, or that of its owner at this moment.
    pub(crate) fn under(&self, core: &Core) -> Option<HoldId> {
        if self.kind != Kind::Read {
            return None;
        }
        let writes = |owner| core.tenures.hold(owner, Kind::Write, &self.name);
        let own = self.downgrades.as_deref().cloned();
        own.or_else(|| self.owner.as_ref().and_then(writes))
    }
}

impl Request {
    /// All names but `front`.
    pub(crate) fn but<'a>(&'a self, front: &'a Name) -> impl Iterator<Item = &'a Name> {
        let names = std::iter::once(&self.name).chain(&self.along);
        names.filter(move |name| *name != front)
    }
}

/// How long the caller wants to wait.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience {
    /// One look; a store that does not answer is asked again within the call's limit.
    Once,
    /// While the lock is busy or the store is away, for this long.
    For(Duration),
    /// While the lock is busy; a store that stays away this long is an error.
    Outage(Duration),
}

impl Patience {
    /// At most `wait`; no time at all is one look.
    pub(crate) fn within(wait: Duration) -> Self {
        match wait {
            Duration::ZERO => Self::Once,
            wait => Self::For(wait),
        }
    }

    /// How long a store may stay away.
    pub(crate) fn outage(self) -> Duration {
        match self {
            Self::Outage(outage) => outage,
            Self::Once | Self::For(_) => Duration::MAX,
        }
    }
}
