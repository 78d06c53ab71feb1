//! The kinds of locks as an operator sees them.

use std::fmt;

/// The kind of object stored under a name, as inferred from its keys.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum LockKind {
    /// A mutex in the hash format. A fair mutex without waiters is also reported as this kind.
    Mutex,
    /// A fair mutex with at least one queued waiter.
    Fair,
    /// A read-write lock.
    ReadWrite,
    /// A lock in the [plain format](crate::Wire::Plain).
    Plain,
    /// A [`PermitSemaphore`](crate::PermitSemaphore) with at least one acquired permit.
    Permits,
    /// A semaphore, latch or counter. All are stored as a number, so they are indistinguishable.
    Number,
}

impl LockKind {
    /// Returns the name of the kind, such as `"mutex"` or `"read-write"`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Mutex => "mutex",
            Self::Fair => "fair",
            Self::ReadWrite => "read-write",
            Self::Plain => "plain",
            Self::Permits => "permits",
            Self::Number => "number",
        }
    }
}

impl fmt::Display for LockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
