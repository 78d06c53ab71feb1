//! Who owns the hold ID of a call: the call itself, or the state of its owner.

use std::sync::Arc;

use super::attempt::Attempt;
use super::owner_call::OwnerCall;
use crate::engine::hold::pending::PendingHold;
use crate::engine::spec::request::{AcquireRequest, WaitLimit};
use crate::engine::stall::call::Caller;
use crate::engine::state::Engine;

#[expect(clippy::large_enum_variant, reason = "most calls have no owner")]
pub(super) enum IdSource<'a> {
    /// `None` until the next request needs an ID.
    Alone(Option<Attempt<'a>>),
    Owner(Box<OwnerCall<'a>>),
}

impl<'a> IdSource<'a> {
    pub(super) fn new(
        engine: &'a Arc<Engine>,
        request: &'a AcquireRequest,
        caller: &'a Caller,
        limit: WaitLimit,
    ) -> Self {
        match &request.owner {
            Some(owner) => Self::Owner(Box::new(OwnerCall::new(
                engine, request, owner, caller, limit,
            ))),
            None => Self::Alone(None),
        }
    }

    pub(super) fn owner(&self) -> Option<&OwnerCall<'a>> {
        match self {
            Self::Alone(_) => None,
            Self::Owner(call) => Some(call),
        }
    }

    /// Reads the ID of the call's last request, if that is still in use.
    pub(super) fn with_pending<T>(&self, read: impl FnOnce(&PendingHold) -> T) -> Option<T> {
        match self {
            Self::Alone(attempt) => Some(read(attempt.as_ref()?.pending())),
            Self::Owner(call) => call.with_pending(read),
        }
    }

    /// Returns `true` if the call may already have the lock, so that canceling it needs a rollback.
    pub(super) fn is_unresolved(&self) -> bool {
        self.owner().is_some_and(OwnerCall::has_entry)
            || self.with_pending(PendingHold::is_unresolved) == Some(true)
    }

    /// Rolls back an ID that the store may have granted. Returns `true` if there was one.
    pub(super) fn give_up_if_unresolved(&mut self) -> bool {
        match self {
            Self::Alone(attempt) => attempt.take_if(|it| it.pending().is_unresolved()).is_some(),
            Self::Owner(call) => call.give_up_if_unresolved(),
        }
    }

    /// Waits until another call of the owner has made a request necessary.
    pub(super) async fn woken_by_sibling(&self) {
        match self {
            Self::Alone(_) => std::future::pending().await,
            Self::Owner(call) => Box::pin(call.until_request_is_due()).await,
        }
    }

    /// Removes the call's queue entry or intent from the store.
    pub(super) async fn dequeue(&mut self) {
        match self {
            Self::Alone(None) => {}
            Self::Alone(Some(attempt)) => attempt.dequeue().await,
            Self::Owner(call) => Box::pin(call.dequeue()).await,
        }
    }
}
