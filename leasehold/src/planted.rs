//! Faults that can be planted to see that a test finds them. Feature `planted-faults`.
//!
//! The environment variable `LEASEHOLD_FAULT` selects the fault. It takes effect only with both the
//! feature and debug assertions, because Cargo's feature unification or `--all-features` can enable
//! the feature in a release build.

macro_rules! faults {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A fault that the tests must notice.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[cfg_attr(
            feature = "planted-faults",
            expect(clippy::exhaustive_enums, reason = "each one needs a test that finds it")
        )]
        #[cfg_attr(
            not(feature = "planted-faults"),
            expect(unreachable_pub, reason = "public with the feature only")
        )]
        pub enum Fault {
            $($(#[$doc])* $name,)*
        }

        #[cfg(feature = "planted-faults")]
        impl Fault {
            /// Every fault.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

faults! {
    /// The lease is counted from the reply instead of from before the request.
    DeadlineFromReply,
    /// A hold is returned although its lease ran out on the way.
    NoRecheck,
    /// An acquire without an answer counts as a lock.
    SilenceIsHeld,
    /// A renewal without an answer counts as renewed.
    SilenceRenews,
    /// An answer that comes after the deadline revives the hold.
    LossIsNotLatched,
    /// After a renewal without an answer there is no other.
    FailedRenewalIsTheLast,
    /// A released hold is still renewed.
    RenewalOutlivesRelease,
    /// A renewal confirms and prolongs a lock whoever holds it.
    RenewalWithoutOwner,
    /// A renewal makes a lock that is gone once more.
    RenewalMakesTheLock,
    /// A new connection is taken for the old one: what is held is not looked at.
    NoDistrust,
    /// A lock has no TTL.
    NoTtl,
    /// A shorter lease replaces a longer one.
    LeaseIsCutShort,
    /// An acquire that is sent twice counts twice.
    CopyCountsAgain,
    /// A release frees the lock whoever holds it.
    ReleaseWithoutOwner,
    /// A release of the plain format frees the lock whoever holds it.
    PlainWithoutOwner,
    /// Of several entries of an owner, the first that leaves frees the lock.
    FirstLeaverFrees,
    /// A hold is adopted although nobody has it.
    AdoptedUnseen,
    /// Every hold of a client has the same field, so a late release frees a later hold.
    OneFieldForAll,
    /// A dropped acquire leaves at the store what it asked for.
    DroppedClaimStays,
    /// Waiters are told before the lock is free.
    PublishBeforeDelete,
    /// A waiter that begins to listen does not look once more.
    NoSecondLook,
    /// A waiter counts on an announcement alone, which a dead holder does not make.
    NoLookAtTheEnd,
    /// A waiter that gives up takes along the turn of those behind it.
    TurnLeavesToo,
    /// A listener that comes while the last one goes may be forgotten.
    NoTurnstile,
    /// A fencing token is not written down.
    TokenIsNotKept,
    /// Fencing tokens begin anew where the store has forgotten them.
    TokensBeginAnew,
    /// A script that the server has forgotten reads as a busy lock.
    NoscriptIsBusy,
    /// A lock counts although no replica has it.
    ReplicasAreNotAwaited,
    /// When one of several locks is lost, the others are kept.
    RestStays,
    /// Several locks are taken together whoever has them.
    OneFreeIsAll,
    /// The server's script frees the lock whoever holds it.
    ScriptWithoutOwner,
    /// The server's script sets no TTL.
    ScriptWithoutTtl,
    /// The server's script adds permits again for a request that is sent again.
    ScriptForgetsRequests,
    /// The server's script counts a latch down again for a request that is sent again.
    ScriptCountsDownAgain,
    /// The server's script never takes back the permit of a holder that died.
    ScriptKeepsDeadPermits,
    /// An acquire of permits that is sent twice takes them twice.
    PermitCountsTwice,
    /// A permit that was struck off comes back once more when its holder gives it back.
    StruckPermitComesBack,
    /// A read hold that is given back takes the whole lock along, a writer's, too.
    ReaderFreesAll,
    /// A reader that renews its lease cuts the longer one of another.
    ReaderCutsOthers,
    /// A writer that goes on as a reader tells no reader that it may come.
    SilentDowngrade,
    /// Leases stand still while the machine sleeps.
    ClockSleeps,
    /// A fair lock that is freed wakes the last in its queue.
    LastIsWoken,
    /// A dead waiter keeps its place in the queue of a fair lock.
    DeadWaiterStays,
    /// A RedLock is had from half of the servers.
    HalfIsEnough,
    /// A server that may have forgotten a lock gives it all the same, and that counts.
    ForgetfulVote,
    /// A server that failed counts as one that gave the lock.
    ErrorIsVote,
    /// The token of a RedLock is the highest of its servers, and they are not told of it.
    TokenIsNotSpread,
}

#[cfg(feature = "planted-faults")]
mod switch {
    use std::sync::LazyLock;

    use super::Fault;

    static PLANTED: LazyLock<Option<Fault>> = LazyLock::new(|| {
        let name = std::env::var("LEASEHOLD_FAULT").ok()?;
        let named = |fault: &&Fault| format!("{fault:?}") == name;
        Fault::ALL.iter().find(named).copied()
    });

    pub(crate) fn planted(fault: Fault) -> bool {
        cfg!(debug_assertions) && *PLANTED == Some(fault)
    }
}

#[cfg(feature = "planted-faults")]
pub(crate) use switch::planted;

/// Whether the fault was planted.
#[cfg(not(feature = "planted-faults"))]
pub(crate) const fn planted(_fault: Fault) -> bool {
    false
}
