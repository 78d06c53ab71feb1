//! What a store needs from its client after it may have lost locks.

use std::time::Duration;

use futures_util::future::BoxFuture;

use super::redis::Roster;
use crate::model::Unlocked;
use crate::model::roster::{Checked, EraId, Restore};

/// The master that asks for a check. Its era says nothing about the locks of another.
#[derive(Clone, Copy)]
pub(crate) struct Master<'a>(pub(super) Option<&'a Roster>);

/// The holds of one client. Only the futures may take long.
pub(crate) trait Holder: Send + Sync {
    /// Returns `true` if the client has a hold, or is acquiring or releasing one.
    fn has_holds(&self) -> bool;

    /// Returns for how long holds that the checks cannot restore may still be in use, as by a lost guard.
    fn missing_holds_in_use_for(&self) -> Duration;

    /// Keeps these holds from being restored.
    fn on_force_unlock(&self, holds: &[Unlocked]);

    /// Tells the client that a master has a replica, so that a failover can undo its releases.
    fn on_replica(&self);

    /// Checks the holds that `master` [may have](super::Store::may_have).
    fn check<'a>(
        &'a self,
        master: Master<'a>,
        restore: Restore,
        may_follow_restart: bool,
    ) -> BoxFuture<'a, Checked>;

    /// Writes back the claims of jobs on `master`, and wakes the waiters. Returns `false` if a request has failed.
    fn on_new_era<'a>(&'a self, master: Master<'a>, era: EraId) -> BoxFuture<'a, bool>;

    /// Frees the locks that a new `master` has kept, because it has missed their release.
    fn repeat_releases(&self, master: Master<'_>) -> BoxFuture<'_, ()>;
}
