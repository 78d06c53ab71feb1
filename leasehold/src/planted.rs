//! Deprecated names of deliberate bugs, kept so that code that uses them still compiles.
//!
//! The library contains none of these bugs. The `planted-faults` feature only enables this module.
#![expect(deprecated, reason = "`Fault::ALL` names every variant")]

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The name of a deliberate bug. It has no effect.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[deprecated(note = "has no effect; remove the `planted-faults` feature")]
        #[expect(clippy::exhaustive_enums, reason = "released as exhaustive")]
        pub enum Fault {
            $($(#[$doc])* $name,)*
        }

        impl Fault {
            /// All variants, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

faults! {
    /// The lease deadline is computed from the time of the reply instead of the request.
    DeadlineFromReply,
    /// An acquire returns a guard even if the lease expired before the reply arrived.
    NoRecheck,
    /// An acquire that gets no reply is treated as successful.
    SilenceIsHeld,
    /// A renewal that gets no reply is treated as successful.
    SilenceRenews,
    /// A reply that arrives after the deadline makes a lost lock valid again.
    LossIsNotLatched,
    /// The watchdog stops renewing after one renewal gets no reply.
    FailedRenewalIsTheLast,
    /// The watchdog keeps renewing a released lock.
    RenewalOutlivesRelease,
    /// A renewal extends the lock without checking the holder.
    RenewalWithoutOwner,
    /// A renewal recreates a lock that no longer exists.
    RenewalMakesTheLock,
    /// Held locks are not revalidated after a reconnect.
    NoDistrust,
    /// A lock is created without a TTL.
    NoTtl,
    /// A shorter lease replaces a longer one.
    LeaseIsCutShort,
    /// A retried acquire increments the hold count twice.
    CopyCountsAgain,
    /// A release deletes the lock without checking the holder.
    ReleaseWithoutOwner,
    /// A release in the plain key format deletes the lock without checking the holder.
    PlainWithoutOwner,
    /// The first release of a reentrant lock unlocks it, regardless of the hold count.
    FirstLeaverFrees,
    /// Adoption succeeds even if the hold does not exist.
    AdoptedUnseen,
    /// A client reuses one hash field for all holds, so a delayed release ends a later hold.
    OneFieldForAll,
    /// A canceled acquire is not rolled back.
    DroppedClaimStays,
    /// The release notification is published before the lock is deleted.
    PublishBeforeDelete,
    /// A waiter does not recheck the lock after subscribing.
    NoSecondLook,
    /// A waiter relies only on notifications, so it misses the expiry of a crashed holder's lock.
    NoLookAtTheEnd,
    /// A canceled waiter at the head of the queue blocks the waiters behind it.
    TurnLeavesToo,
    /// A subscribe that races with the last unsubscribe from the same channel can be lost.
    NoTurnstile,
    /// An issued fencing token is not stored.
    TokenIsNotKept,
    /// Fencing tokens start over after the store loses its data.
    TokensBeginAnew,
    /// A `NOSCRIPT` error is treated as a busy lock.
    NoscriptIsBusy,
    /// An acquire succeeds without waiting for replicas.
    ReplicasAreNotAwaited,
    /// When a `MultiLock` or `RedLock` is lost, its remaining members are not released.
    RestStays,
    /// An atomic multi-lock acquire succeeds even if some of the locks are held.
    OneFreeIsAll,
    /// A release on Redis deletes the lock without checking the holder.
    ScriptWithoutOwner,
    /// The Lua acquire script does not set a TTL.
    ScriptWithoutTtl,
    /// The Lua semaphore script adds permits again when a request is retried.
    ScriptForgetsRequests,
    /// The Lua latch script decrements the count again when a request is retried.
    ScriptCountsDownAgain,
    /// The Lua permit scripts never reclaim expired permits.
    ScriptKeepsDeadPermits,
    /// A retried acquire consumes its permits twice.
    PermitCountsTwice,
    /// Releasing a permit that was already reclaimed increments the available count again.
    StruckPermitComesBack,
    /// Releasing a read lock deletes the whole read-write lock, including a writer's hold.
    ReaderFreesAll,
    /// A reader's renewal shortens another holder's longer lease.
    ReaderCutsOthers,
    /// Downgrading a write lock does not notify waiting readers.
    SilentDowngrade,
    /// The lease clock does not advance while the system is suspended.
    ClockSleeps,
    /// Releasing a fair lock wakes the last waiter instead of the first.
    LastIsWoken,
    /// A crashed waiter is never removed from the queue of a fair lock.
    DeadWaiterStays,
    /// A `RedLock` accepts half of the servers as a quorum.
    HalfIsEnough,
    /// A grant from a recently restarted server counts toward the quorum.
    ForgetfulVote,
    /// A server error counts as a grant.
    ErrorIsVote,
    /// A `RedLock` does not write the highest fencing token back to its servers.
    TokenIsNotSpread,
}
