//! Owners for reentrant locking, and the identities that queries accept.

use std::fmt;
use std::num::NonZeroU64;

use super::{ClientId, HoldId};

/// An identity for reentrant locking, created by [`Client::owner`].
///
/// Handles that share an owner can re-enter each other's locks, as code on one thread can in
/// Redisson. Clones represent the same owner. An `Owner` holds no lock itself and does not keep its
/// client alive.
///
/// Using it with a handle from another client returns [`Error::Config`].
///
/// [`Client::owner`]: crate::Client::owner
/// [`Error::Config`]: crate::Error::Config
#[doc(alias = "threadId", alias = "reentrant")]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Owner {
    client: ClientId,
    /// Non-zero, so that the `Option<Owner>` in every waiter takes no extra space.
    serial: NonZeroU64,
}

impl Owner {
    pub(crate) fn new(client: ClientId, serial: u64) -> Self {
        let serial = NonZeroU64::MIN.saturating_add(serial);
        Self { client, serial }
    }

    pub(crate) fn belongs_to(&self, client: ClientId) -> bool {
        self.client == client
    }
}

impl fmt::Debug for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Owner({} of {})", self.serial, self.client)
    }
}

/// Identifies a holder when querying a lock: either a [`HoldId`] or an [`Owner`].
///
/// This trait is sealed and cannot be implemented outside this crate.
pub trait Identity: Named {}

impl Identity for HoldId {}
impl Identity for Owner {}

pub(crate) use sealed::IdentityRef;
use sealed::Named;

#[expect(unnameable_types, reason = "that is what seals the trait")]
mod sealed {
    use super::{HoldId, Owner};

    pub trait Named {
        fn as_identity(&self) -> IdentityRef<'_>;
    }

    /// An identity as the engine sees it.
    #[derive(Debug)]
    pub enum IdentityRef<'a> {
        Hold(&'a HoldId),
        Owner(&'a Owner),
    }

    impl Named for HoldId {
        fn as_identity(&self) -> IdentityRef<'_> {
            IdentityRef::Hold(self)
        }
    }

    impl Named for Owner {
        fn as_identity(&self) -> IdentityRef<'_> {
            IdentityRef::Owner(self)
        }
    }
}
