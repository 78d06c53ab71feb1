//! Decides when a client has waited for one lock for too long.
//!
//! A *streak* is a time in which the client's calls wait for the lock or give up on it. It ends when a
//! call gets the lock and no other is waiting, or after [`MAX_GAP`] without a waiting call.

use std::time::Duration;

use crate::model::Timestamp;

/// How long a wait, or a streak of them, may last before the client warns.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(60);
/// With this gap, it takes at least three short calls to cause a warning.
const MAX_GAP: Duration = Duration::from_secs(LONG_WAIT.as_secs() / 2);

pub(super) struct Streak {
    pub(super) since: Timestamp,
    pub(super) waiters: usize,
    /// When a call has last stopped waiting.
    pub(super) last_end: Timestamp,
    pub(super) is_reported: bool,
    /// Orders the streaks that are due at the same time.
    pub(super) number: u64,
}

/// What must happen next to a streak, unless a call begins or ends first.
pub(super) enum Due {
    Warning(Timestamp),
    End(Timestamp),
}

impl Streak {
    pub(super) fn new(since: Timestamp, number: u64) -> Self {
        Self {
            since,
            waiters: 0,
            last_end: since,
            is_reported: false,
            number,
        }
    }

    pub(super) fn due(&self) -> Option<Due> {
        let warn_at = self.since.after(LONG_WAIT);
        if !self.is_reported && (self.waiters > 0 || self.last_end >= warn_at) {
            Some(Due::Warning(warn_at))
        } else {
            (self.waiters == 0).then(|| Due::End(self.last_end.after(MAX_GAP)))
        }
    }

    /// Returns the streak's place among the checks of its client.
    pub(super) fn check_key(&self) -> Option<(Timestamp, u64)> {
        let (Due::Warning(at) | Due::End(at)) = self.due()?;
        Some((at, self.number))
    }
}
