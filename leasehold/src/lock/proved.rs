//! Makes rustc prove early that the guards are `Send` and `Sync`.

use std::marker::PhantomData;
use std::sync::Arc;

use super::{ActiveRun, LeaderGuard, Lease, MultiGuard, MutexGuard, RedLockGuard, ValueGuard};

/// A field of the client and of each handle.
///
/// The proof for these types is deep, and rustc caches it. A spawned task owns its client or handle,
/// so the proof happens there. It then uses none of the recursion limit of the nested functions that
/// hold a guard.
pub(crate) type ProvedSend = PhantomData<
    Arc<(
        Lease,
        MutexGuard,
        MultiGuard,
        RedLockGuard,
        LeaderGuard,
        ValueGuard<()>,
        ActiveRun,
    )>,
>;
