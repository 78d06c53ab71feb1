//! The states of the hold and of the command while the command executes.
//!
//! The two change independently, because the lease and the supervisor each report their own events.

/// Whether the command may still use the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HoldState {
    Held,
    /// The lease is about to expire, so the command is being terminated.
    Expiring,
    /// The lease has ended, and the user has been told.
    Lost,
    /// The command has run for `--max-hold`, so it is being terminated.
    TimedOut,
    /// Both [`Self::TimedOut`] and [`Self::Lost`], in either order.
    TimedOutAndLost,
}

impl HoldState {
    /// Returns `false` once the command must end. `run` then exits as for a lost lock.
    pub(super) fn is_usable(self) -> bool {
        self == Self::Held
    }

    pub(super) fn is_lost(self) -> bool {
        matches!(self, Self::Lost | Self::TimedOutAndLost)
    }

    pub(super) fn is_timed_out(self) -> bool {
        matches!(self, Self::TimedOut | Self::TimedOutAndLost)
    }

    pub(super) fn on_expiring(&mut self) {
        if *self == Self::Held {
            *self = Self::Expiring;
        }
    }

    /// Records the loss, which both the lease and the supervisor may report.
    pub(super) fn on_loss(&mut self) {
        *self = match self {
            Self::Held | Self::Expiring | Self::Lost => Self::Lost,
            Self::TimedOut | Self::TimedOutAndLost => Self::TimedOutAndLost,
        };
    }

    pub(super) fn on_max_hold(&mut self) {
        debug_assert!(!self.is_timed_out(), "the supervisor times out only once");
        *self = if self.is_lost() {
            Self::TimedOutAndLost
        } else {
            Self::TimedOut
        };
    }
}

/// How the command ends, as far as the reports have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// Nothing has terminated the command because of its lock.
    Unforced,
    /// The command exited before it was terminated, so a termination affects only its descendants.
    ExitedFirst,
    /// The command is terminated because it may no longer use the lock.
    Terminated,
    /// Some of the command's processes could not be killed.
    Survived,
}

impl Ending {
    /// Records that the supervisor has begun to terminate the command.
    pub(super) fn on_termination(&mut self) {
        debug_assert!(
            matches!(self, Self::Unforced | Self::ExitedFirst),
            "the supervisor begins only one termination, and before any other process does"
        );
        self.set_unless_exited(Self::Terminated);
    }

    /// Records that the monitor or `run` terminates the command in place of a killed supervisor.
    pub(super) fn on_takeover(&mut self, hold: HoldState) {
        if hold.is_usable() {
            debug_assert_ne!(*self, Self::Terminated, "a hold never becomes usable again");
        } else {
            self.set_unless_exited(Self::Terminated);
        }
    }

    /// Records that the command has exited without being terminated.
    pub(super) fn on_exit(&mut self) {
        debug_assert_ne!(*self, Self::ExitedFirst, "the command exits only once");
        *self = Self::ExitedFirst;
    }

    pub(super) fn on_survivors(&mut self) {
        self.set_unless_exited(Self::Survived);
    }

    fn set_unless_exited(&mut self, next: Self) {
        if *self != Self::ExitedFirst {
            *self = next;
        }
    }
}

/// Whether the supervisor or the monitor has seen the job to its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Supervision {
    /// If the reports end in this state, both were killed, and `run` must end the job itself.
    Unfinished,
    Finished,
}
