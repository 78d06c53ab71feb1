//! The values of telemetry fields and metric labels. The strings are frozen.

use crate::model::lease::LossReason;

/// The target of every span and event that the manual lists.
pub(super) const TARGET: &str = "leasehold";
/// The target of the warnings about a program's settings and mistakes.
pub(super) const CONFIG_TARGET: &str = "leasehold::config";

/// The label that the application has given to a lock's metrics, as a number of its client.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct MetricLabel(pub(super) u8);

impl MetricLabel {
    pub(crate) const NONE: Self = Self(0);
}

/// Emits an event whose name and fields are stable. The name is also the value of `event`.
macro_rules! event {
    ($level:ident, $name:ident, $($fields:tt)+) => {
        ::tracing::$level!(
            name: stringify!($name),
            target: $crate::telemetry::labels::TARGET,
            event = stringify!($name),
            $($fields)+
        )
    };
}

pub(super) use event;

/// Defines an enum with a string per variant. `ALL` lists the variants by discriminant.
macro_rules! label {
    ($(#[$doc:meta])* $name:ident { $($(#[$note:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub(crate) enum $name {
            $($(#[$note])* $variant,)*
        }

        impl $name {
            #[allow(dead_code, reason = "only labels of metrics are enumerated")]
            pub(crate) const ALL: [Self; [$($text),*].len()] = [$(Self::$variant),*];

            pub(super) const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

label! {
    /// How an acquisition ended.
    AcquireOutcome {
        Held = "held",
        Busy = "busy",
        Failed = "failed",
        Cancelled = "cancelled",
    }
}

label! {
    /// What has ended the loop of a job or an election.
    LoopFailure {
        Error = "error",
        Panic = "panic",
    }
}

label! {
    /// How a release ended.
    ReleaseOutcome {
        Freed = "freed",
        Lost = "lost",
        Unconfirmed = "unanswered",
    }
}

label! {
    /// Who waited for the reply to a release.
    ReleasedBy {
        Caller = "caller",
        Reaper = "reaper",
    }
}

label! {
    /// Why a waiter was woken.
    WakeCause {
        Message = "message",
        /// A notification may have been lost.
        Gap = "gap",
        /// The holder's lease has ended.
        Timer = "timer",
        Poll = "look",
    }
}

label! {
    /// Why a hold was lost.
    LossLabel {
        Expired = "expired",
        KeyMissing = "gone",
        Closed = "closed",
    }
}

impl From<LossReason> for LossLabel {
    fn from(reason: LossReason) -> Self {
        match reason {
            LossReason::FixedLeaseEnded | LossReason::MaxHoldReached | LossReason::NotRenewed => {
                Self::Expired
            }
            LossReason::NotInStore | LossReason::MissingAtRenewal | LossReason::NoMajority => {
                Self::KeyMissing
            }
            LossReason::ClientClosed => Self::Closed,
        }
    }
}

label! {
    /// A gauge of which each client has its own value, and the process reports the largest.
    Age {
        LongestWait = "leasehold_longest_wait_seconds",
        OldestHold = "leasehold_oldest_hold_seconds",
    }
}

/// Returns the `cause` of the `lost` event, which refines its [`LossLabel`].
pub(super) const fn loss_cause(reason: LossReason) -> &'static str {
    match reason {
        LossReason::FixedLeaseEnded => "fixed_lease",
        LossReason::MaxHoldReached => "max_hold",
        LossReason::NotRenewed => "not_renewed",
        LossReason::NotInStore | LossReason::MissingAtRenewal => "removed",
        LossReason::NoMajority => "no_majority",
        LossReason::ClientClosed => "closed",
    }
}

label! {
    /// A server's result for a RedLock request.
    VoteLabel {
        Granted = "given",
        Busy = "busy",
        Quarantined = "forgetful",
        Failed = "failed",
        TimedOut = "silent",
    }
}
